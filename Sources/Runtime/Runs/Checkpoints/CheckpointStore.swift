package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// The history of the values that runs record by key. It may outgrow memory, so it stands beside the replicated state,
/// which holds each key's last value and their number only.
///
/// Every replica writes it as it applies commands, and again after a crash: changes can be repeated, in their order,
/// from any earlier point on. Calls block; any thread may make them, one at a time.
package protocol CheckpointStore: AnyObject, Sendable {
    /// Makes the changes in their order. Durable after the next `sync`.
    /// - Throws: `diskFull` where the same changes may be made again. After any other error nobody knows what is on the
    ///   disk.
    func apply(_ changes: [CheckpointChange]) throws(LogError)
    /// The record with the highest sequence number; nil if the key has none.
    func latest(of key: CheckpointKey) throws(LogError) -> CheckpointRecord?
    /// The records of a key in their order.
    /// - Parameters:
    ///   - start: the first sequence number of interest.
    ///   - limit: how many at most.
    ///   - bytesMax: at least one record, and no more behind those that take so much together on disk.
    func history(
        of key: CheckpointKey, from start: UInt64, limit: Int, bytesMax: Int
    ) throws(LogError) -> [CheckpointRecord]
    /// A row of the group's stored runs. Unlike other calls, it may overlap any call but `close`.
    func row(_ number: UInt64, of group: GroupID) throws(LogError) -> [UInt8]?
    /// Begins to free the space of everything that was removed, however little that is.
    func reclaim()
    /// Begins to read the records that a group has now.
    func scan(_ group: GroupID) -> HistoryScan
    /// Makes everything durable that was applied.
    /// - Throws: `diskFull` where it may be called again.
    func sync() throws(LogError)
    func close()
}

extension CheckpointStore {
    package func reclaim() {}

    package func append(_ record: CheckpointRecord, to key: CheckpointKey) throws(LogError) {
        try apply([.append(key, record)])
    }

    /// Removes all but the newest records of a key.
    package func prune(_ key: CheckpointKey, keepLast count: Int) throws(LogError) {
        guard let last = try latest(of: key), last.sequence + 1 > UInt64(count) else { return }
        try apply([.prune(key, before: last.sequence + 1 - UInt64(count))])
    }
}

/// A run whose checkpoints are kept.
package struct CheckpointRun: Hashable, Sendable {
    package var group: GroupID
    package var run: RunKey
    /// A workflow id whose run is gone may be used again, by another run.
    package var runID: RunID
}

package struct CheckpointKey: Hashable, Sendable {
    package var run: CheckpointRun
    package var name: ByteText

    package init(run: CheckpointRun, name: ByteText) {
        self.run = run
        self.name = name
    }
}

package struct CheckpointRecord: Hashable, Sendable {
    /// Counts the key's records, from 0.
    package var sequence: UInt64
    /// JSON. It is empty after `CheckpointChange.dropValues`.
    package var value: [UInt8]
    /// The group's time, in nanoseconds since 1970.
    package var recordedAt: Int64

    package init(sequence: UInt64, value: [UInt8], recordedAt: Int64) {
        self.sequence = sequence
        self.value = value
        self.recordedAt = recordedAt
    }
}

package enum CheckpointChange: Hashable, Sendable {
    case append(CheckpointKey, CheckpointRecord)
    /// Removes the key's records with lower sequence numbers.
    case prune(CheckpointKey, before: UInt64)
    /// Empties the values of these records. Their times stay, because a replay delivers outcomes in that order.
    case dropValues(CheckpointKey, Range<UInt64>)
    case remove(CheckpointRun)
    case putRows(GroupID, [StoredRow])
    case removeRows(GroupID, [Range<UInt64>])

    /// What it takes in memory, about.
    package var bytes: Int {
        switch self {
        case .append(let key, let record): record.value.count + key.name.text.utf8.count + 128
        case .putRows(_, let rows): rows.reduce(0) { $0 + $1.bytes.count + 64 }
        case .prune, .dropValues, .remove, .removeRows: 128
        }
    }
}

// MARK: Keys as bytes

extension CheckpointRun {
    /// What the keys of all its records begin with. Every part is preceded by its length or has a fixed one, so no
    /// character in an id can make two keys one.
    package var bytes: [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(128)
        bytes.append(bigEndian: group.rawValue)
        bytes.append(counted: run.namespace)
        bytes.append(counted: run.workflowID)
        bytes += runID.bytes
        return bytes
    }
}

extension GroupID {
    /// What the keys of all its records begin with.
    var historyPrefix: [UInt8] { withUnsafeBytes(of: rawValue.bigEndian) { Array($0) } }

    /// The keys of all rows begin with this byte, so they follow all history.
    static let rowPrefix: UInt8 = 0xFF

    func key(ofRow number: UInt64) -> [UInt8] {
        var bytes: [UInt8] = []
        bytes.reserveCapacity(17)
        bytes.append(Self.rowPrefix)
        bytes.append(bigEndian: rawValue)
        bytes.append(bigEndian: number)
        return bytes
    }
}

extension CheckpointKey {
    package var bytes: [UInt8] {
        var bytes = run.bytes
        bytes.append(counted: name)
        return bytes
    }

    /// Sorts by sequence number.
    package func bytes(sequence: UInt64) -> [UInt8] {
        var bytes = bytes
        bytes.append(bigEndian: sequence)
        return bytes
    }
}

extension [UInt8] {
    fileprivate mutating func append(bigEndian number: UInt64) {
        Swift.withUnsafeBytes(of: number.bigEndian) { append(contentsOf: $0) }
    }

    fileprivate mutating func append(counted text: ByteText) {
        append(bigEndian: UInt64(text.text.utf8.count))
        append(contentsOf: text.text.utf8)
    }

    /// The first key behind all those that begin with this one, which has a byte below 0xFF.
    package var prefixEnd: [UInt8] {
        var end = self
        while let last = end.popLast() {
            guard last == 0xFF else { return end + [last + 1] }
        }
        return end
    }
}

// MARK: Records as bytes

extension CheckpointRecord {
    package var encoded: [UInt8] {
        var writer = ProtobufWriter(reservingCapacity: value.count + 16)
        writer.bytes(1, value)
        writer.signed(2, recordedAt)
        return writer.bytes
    }

    package init(sequence: UInt64, decoding bytes: [UInt8]) throws(WireError) {
        self.init(sequence: sequence, value: [], recordedAt: 0)
        var reader = ProtobufReader(bytes)
        while let field = try reader.next() {
            switch field {
            case 1: value = try reader.bytes()
            case 2: recordedAt = try reader.signed()
            default: throw reader.unknownField(in: "a checkpoint")
            }
        }
    }
}
