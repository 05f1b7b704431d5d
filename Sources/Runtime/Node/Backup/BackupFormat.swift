import FlotillaIO
import FlotillaValues

// A backup, format 1. Numbers are little-endian.
//
//   magic "FLOTBKUP", format u32
//   records, each:
//     kind u8, group u64, count u32, size u32, stored size u32, checksum u32
//     the stored bytes, checksum u32
//
// The stored bytes are one Zstandard frame, unless they have the full size. Checksums are CRC-32C, and each continues
// the one before it, so a record that is missing or out of place does not verify either.
//
// The records are: the manifest (JSON), the management state, the states of all workflow groups, their histories, and
// the end. A state is the concatenation of its records, in the format of snapshots. History records are
// `CheckpointChange` messages in field 1. Both are described in the .proto files.

package struct BackupRecord: Codable, Sendable {
    package enum Kind: UInt8, Codable, Sendable {
        case manifest = 1
        case management, state, history, end
    }

    /// A record is cut after about this many bytes, before compression.
    static let targetSize = 512 << 10
    /// A history record can hold one value of the largest size beyond the target.
    static let sizeMax = 64 << 20

    package var kind: Kind
    package var group: UInt64
    /// How many runs or history entries begin in it.
    package var count: UInt32
    var size: UInt32
    @Base64 var stored: [UInt8]

    /// Compresses the bytes; not for a loop.
    init(_ kind: Kind, group: UInt64 = 0, count: Int = 0, _ bytes: [UInt8]) {
        self.init(
            kind, group: group, count: UInt32(count), size: UInt32(bytes.count), Zstandard.compress(bytes) ?? bytes)
    }

    fileprivate init(_ kind: Kind, group: UInt64, count: UInt32, size: UInt32, _ stored: [UInt8]) {
        (self.kind, self.group, self.count, self.size) = (kind, group, count, size)
        self.stored = stored
    }

    func bytes() throws(BackupError) -> [UInt8] {
        guard stored.count != size else { return stored }
        guard let bytes = Zstandard.decompress(stored, sizeLimit: Int(size)), bytes.count == size else {
            throw .damaged("a record cannot be decompressed")
        }
        return bytes
    }
}

/// Why a backup cannot be used. The description continues the name of its file.
package enum BackupError: Error, Hashable, CustomStringConvertible {
    case notABackup
    case truncated(bytes: Int)
    case damaged(String)
    /// Every byte is as it was written, but the fleet had more.
    case incomplete(String)
    case tooNew(String)

    package var description: String {
        switch self {
        case .notABackup: "is not a Flotilla backup; if it was compressed or encrypted afterwards, undo that first"
        case .truncated(let bytes): "is truncated: it ends after \(bytes) bytes, before the end of the backup"
        case .damaged(let reason): "is corrupted: \(reason)"
        case .incomplete(let reason): "is incomplete, and cannot be restored: \(reason)"
        case .tooNew(let what): "needs a newer version of Flotilla: it has \(what)"
        }
    }

    /// - Returns: nil if there are none.
    package static func text(ofIncompleteRuns ids: [String]) -> String? {
        guard let first = ids.first else { return nil }
        let others = ids.count == 1 ? "" : " and \(ids.count - 1) more"
        return
            "a leader lacks some history of the run \(first.debugDescription)\(others). Run 'flotilla storage verify' "
            + "on the nodes, and replace the data of one that is damaged. Prune these runs only if every replica lacks it"
    }
}

private enum Layout {
    static let magic = Array("FLOTBKUP".utf8)
    static let format: UInt32 = 1
    static let startSize = 12
    static let headerSize = 21
    static let checksumSize = 4
}

struct BackupWriter: Sendable {
    private var checksum: UInt32?

    /// Returns the next bytes of the backup.
    mutating func encode(_ records: [BackupRecord]) -> [UInt8] {
        var bytes = checksum == nil ? Layout.magic + Self.bytes(of: Layout.format) : []
        var checksum = checksum ?? CRC32C.checksum(bytes)
        for record in records {
            var header = [record.kind.rawValue] + Self.bytes(of: record.group)
            for number in [record.count, record.size, UInt32(record.stored.count)] { header += Self.bytes(of: number) }
            for part in [header, record.stored] {
                checksum = CRC32C.checksum(part, seed: checksum)
                bytes += part
                bytes += Self.bytes(of: checksum)
            }
        }
        self.checksum = checksum
        return bytes
    }

    private static func bytes(of number: some FixedWidthInteger) -> [UInt8] {
        withUnsafeBytes(of: number.littleEndian) { Array($0) }
    }
}

/// Verifies a backup as its bytes arrive, and holds no more than one record.
package struct BackupReader {
    private var buffer: [UInt8] = []
    /// The offset of the buffer in the backup.
    private var offset = 0
    private var checksum: UInt32?
    private var lastKind: BackupRecord.Kind?

    package init() {}

    package var byteCount: Int { offset + buffer.count }
    package var isAtEnd: Bool { lastKind == .end }

    /// - Returns: the records that these bytes complete.
    package mutating func read(_ bytes: [UInt8]) throws(BackupError) -> [BackupRecord] {
        buffer += bytes
        var rest = buffer[...]
        if checksum == nil {
            guard Layout.magic.starts(with: rest.prefix(Layout.magic.count)) else { throw .notABackup }
            guard rest.count >= Layout.startSize else { return [] }
            checksum = CRC32C.checksum(rest.prefix(Layout.startSize))
            rest = rest.dropFirst(Layout.magic.count)
            let format: UInt32 = rest.takeNumber()
            guard format == Layout.format else { throw .tooNew("format \(format), or its first bytes are corrupted") }
        }
        var records: [BackupRecord] = []
        while let record = try next(in: &rest) { records.append(record) }
        if rest.startIndex > 0 { (offset, buffer) = (offset + rest.startIndex, Array(rest)) }
        return records
    }

    /// Call it after the last byte.
    package func finish() throws(BackupError) {
        guard isAtEnd else { throw .truncated(bytes: byteCount) }
    }

    private mutating func next(in bytes: inout ArraySlice<UInt8>) throws(BackupError) -> BackupRecord? {
        let place = offset + bytes.startIndex
        guard lastKind != .end || bytes.isEmpty else { throw .damaged("other data follows its end at byte \(place)") }
        var (rest, sum) = (bytes, checksum ?? 0)
        func take(_ count: Int) throws(BackupError) -> ArraySlice<UInt8>? {
            guard rest.count >= count + Layout.checksumSize else { return nil }
            let part = rest.prefix(count)
            (rest, sum) = (rest.dropFirst(count), CRC32C.checksum(part, seed: sum))
            guard rest.takeNumber() == sum else { throw .damaged("the record at byte \(place) fails its checksum") }
            return part
        }
        guard var header = try take(Layout.headerSize) else { return nil }
        let (number, group): (UInt8, UInt64) = (header.takeNumber(), header.takeNumber())
        let (count, size, stored): (UInt32, UInt32, UInt32) = (
            header.takeNumber(), header.takeNumber(), header.takeNumber()
        )
        guard let kind = BackupRecord.Kind(rawValue: number) else { throw .tooNew("a record of kind \(number)") }
        guard max(size, stored) <= BackupRecord.sizeMax, (kind == .manifest) == (lastKind == nil),
            number >= lastKind?.rawValue ?? 0
        else { throw .damaged("the record at byte \(place) is invalid") }
        guard let body = try take(Int(stored)) else { return nil }
        (bytes, checksum, lastKind) = (rest, sum, kind)
        return BackupRecord(kind, group: group, count: count, size: size, Array(body))
    }
}

extension ArraySlice<UInt8> {
    fileprivate mutating func takeNumber<Number: FixedWidthInteger>() -> Number {
        defer { self = dropFirst(Number.bitWidth / 8) }
        return prefix(Number.bitWidth / 8).reversed().reduce(0) { $0 << 8 | Number($1) }
    }
}
