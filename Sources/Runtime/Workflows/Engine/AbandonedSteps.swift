import FlotillaIO
package import FlotillaValues

/// The runs whose steps are still executing in this process, although nothing waits for their results. A hold names them.
package final class AbandonedSteps: Sendable {
    package let changes = Bell()
    private let counts = Lock<[String: Int]>([:])

    package init() {}

    package var workflowIDs: [String] {
        Array(counts.withLock { $0 }.keys.sorted().prefix(InterruptedRuns.limit))
    }

    package func add(_ workflowID: String) { change(workflowID, by: 1) }

    package func remove(_ workflowID: String) { change(workflowID, by: -1) }

    /// A removal may overtake its addition, because an execution stops and ends on different threads.
    private func change(_ workflowID: String, by difference: Int) {
        counts.withLock { counts in
            let count = counts[workflowID, default: 0] + difference
            counts[workflowID] = count == 0 ? nil : count
        }
        changes.ring()
    }
}
