import FlotillaActors
import FlotillaIO

/// Reads all history records of a group as they were when the scan began.
package final class HistoryScan: Sendable {
    typealias Next = () throws(LogError) -> CheckpointChange?

    private struct State {
        var next: Next?
    }

    private let state: Lock<State>

    init(_ next: @escaping Next) { state = Lock(State(next: next)) }

    /// Blocks.
    /// - Returns: records of about `bytesMax` bytes, or none after the last.
    package func next(bytesMax: Int) throws -> [CheckpointChange] {
        try state.withLock { state in
            guard let next = state.next else { throw LogError(.closed, "the scan of the history has ended") }
            var (records, bytes) = ([CheckpointChange](), 0)
            while bytes < bytesMax, let record = try next() {
                records.append(record)
                bytes += record.bytes
            }
            return records
        }
    }

    /// Releases the store's snapshot. It must come before the store is closed.
    package func end() { state.withLock { $0.next = nil } }

    var hasEnded: Bool { state.withLock { $0.next == nil } }
}
