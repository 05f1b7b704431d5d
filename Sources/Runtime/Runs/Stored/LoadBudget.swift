import FlotillaActors
package import FlotillaIO
import FlotillaValues

/// Limits the bytes of stored runs that a leader makes active at a time. Timers that are due together could otherwise
/// load more than the node's memory.
package struct LoadBudget: Sendable {
    private struct Load {
        var sequence: UInt64
        var bytes: Int
        var time: MonotonicTime
    }

    /// Smaller runs are limited well enough by their number.
    private static let rowBytesMin = 4 << 10
    /// A run counts no longer, so that slow steps do not stop the timers of other runs.
    private static let countedFor = Duration.seconds(15)

    private var loads: ArraySlice<Load> = []
    private var bytes = 0

    /// Counts the runs of the next `AssignRuns`.
    /// - Returns: that command's limit, or 0 if it has to wait.
    package mutating func take(
        _ limit: Int, wakingUntil due: Int64?, in state: WorkflowState, bytesMax: Int, at now: MonotonicTime
    ) -> Int {
        for _ in 0..<min(2 * limit, loads.count) {
            let load = loads.removeFirst()
            let isActive = state.residentOrder[load.sequence].flatMap(state.runs.resident)?.value.isIdle == false
            if isActive, load.time.duration(to: now) < Self.countedFor {
                loads.append(load)
            } else {
                bytes -= load.bytes
            }
        }
        guard !state.runs.stored.isEmpty else { return limit }
        let sequences = state.nextAssignments(limit: limit, wakingUntil: due)
        for (place, sequence) in sequences.enumerated() {
            guard let size = state.runs.stored[sequence: sequence]?.rowBytes, size >= Self.rowBytesMin else { continue }
            guard bytes == 0 || bytes + size <= bytesMax else { return place }
            loads.append(Load(sequence: sequence, bytes: size, time: now))
            bytes += size
        }
        // More runs may be due when the command is applied.
        return bytes == 0 ? limit : sequences.count
    }
}
