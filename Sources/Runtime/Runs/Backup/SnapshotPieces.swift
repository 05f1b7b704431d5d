import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// Serializes a snapshot piece by piece. The pieces together are a state that `WorkflowSnapshot` reads.
package struct SnapshotPieces: Sendable {
    package let runCount: Int
    /// Until the first piece.
    private var snapshot: (rest: WorkflowSnapshot, runs: RunMap)?
    private var runs: [(key: RunKey, value: Boxed<Run>)] = []
    /// It also keeps the rows on disk.
    private var pin: RowPin?
    private var segments: [StoredRuns.Segment] = []
    private var entries: [StoredRuns.Entry] = []
    private var pending: ArraySlice<UInt8> = []

    package init(_ snapshot: WorkflowSnapshot) {
        var rest = snapshot
        let runs = rest.takeRuns()
        (runCount, self.snapshot) = (runs.count, (rest, runs))
    }

    /// Blocks.
    /// - Parameter history: receives the history that the piece's runs have in `group`.
    /// - Returns: the next piece and the number of runs that begin in it; nil after the last piece.
    package mutating func next(bytesMax: Int, of group: GroupID, expecting history: inout ExpectedHistory) throws -> (
        bytes: [UInt8], runCount: Int
    )? {
        if let (rest, all) = snapshot.take() {
            (pending, runs) = (rest.serialize()[...], all.newestFirst())
            (pin, segments) = (all.pin, all.stored.segments.reversed())
            for moving in rest.movingRuns { history.expect(moving.run, moving.key, in: group) }
        }
        var count = 0
        if pending.count < bytesMax {
            var writer = ProtobufWriter(reservingCapacity: bytesMax)
            while writer.bytes.count + pending.count < bytesMax, try writeRun(to: &writer, group, &history) {
                count += 1
            }
            pending = (Array(pending) + writer.bytes)[...]
        }
        guard !pending.isEmpty else { return nil }
        defer { pending = pending.dropFirst(bytesMax) }
        return (Array(pending.prefix(bytesMax)), count)
    }

    /// - Returns: false after the last run.
    private mutating func writeRun(to writer: inout ProtobufWriter, _ group: GroupID, _ history: inout ExpectedHistory)
        throws -> Bool
    {
        while entries.isEmpty, let segment = segments.popLast() {
            entries = segment.live.map { segment[$0] }.reversed()
        }
        if let entry = entries.popLast(), let source = pin?.source {
            // A row has the encoding of a backup.
            if entry.epochFloor == 0, !entry.outline.hasHistory, let bytes = try source.bytes(entry.reference) {
                writer.bytes(3, bytes)
                return true
            }
            runs.append((entry.key, Boxed(try source.run(entry.reference))))
        }
        guard let (key, run) = runs.popLast() else { return false }
        writer.message(3) { run.value.write(key, to: &$0) }
        history.expect(run.value, key, in: group)
        return true
    }
}
