import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// A stored run, or the summary of a segment, as it is on disk.
package struct StoredRow: Hashable, Sendable {
    package var number: UInt64
    package var bytes: [UInt8]
}

/// Names a row, and verifies it.
struct RowReference: Hashable, Sendable {
    var number: UInt64
    var checksum: UInt32
    var epochFloor: UInt64 = 0
}

extension RowReference {
    init(summaryOf segment: RowManifest.Segment, _ number: UInt64) {
        self.init(number: RowManifest.row(number, generation: segment.generation), checksum: segment.checksum)
    }
}

/// Reads and decodes the rows of one group. Its calls block.
package struct RowSource: Sendable {
    let group: GroupID
    let read: @Sendable (GroupID, UInt64) throws(LogError) -> [UInt8]?
    /// Hears of a row that should be there, and cannot be read.
    var onFailure: @Sendable (LogError) -> Void = { _ in }

    /// - Returns: nil if the row is missing, or is a leftover of an earlier incarnation of the group.
    func bytes(_ row: RowReference) throws(LogError) -> [UInt8]? {
        try read(group, row.number).flatMap { CRC32C.checksum($0) == row.checksum ? $0 : nil }
    }

    func run(_ row: RowReference) throws(LogError) -> Run {
        try decode(row) { bytes throws(WireError) in
            var reader = ProtobufReader(bytes)
            var run = try Run.read(from: &reader).1
            run.epoch = max(run.epoch, row.epochFloor)
            return run
        }
    }

    func summary(_ row: RowReference) throws(LogError) -> SegmentSummary {
        try decode(row) { bytes throws(WireError) in try SegmentSummary(decoding: bytes) }
    }

    private func decode<Value>(
        _ row: RowReference, _ decode: ([UInt8]) throws(WireError) -> Value
    ) throws(LogError) -> Value {
        guard let bytes = try bytes(row) else {
            let error = LogError.damagedCheckpoints(
                "the run store", "row \(row.number) of \(group) is missing or has changed")
            onFailure(error)
            throw error
        }
        do {
            return try decode(bytes)
        } catch {
            throw LogError(.unknownVersion, "row \(row.number) of \(group) cannot be read by this version: \(error)")
        }
    }
}

extension RowSource {
    init(_ group: GroupID, in store: (any CheckpointStore)?) {
        self.init(group: group) { group, number throws(LogError) in try store?.row(number, of: group) }
    }
}
