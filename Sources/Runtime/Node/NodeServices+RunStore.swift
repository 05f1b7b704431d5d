import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRuns

// The memory and the disk that this node's runs take.

extension NodeServices {
    private func visitStates(_ body: (WorkflowState) -> Void) async {
        for group in core.hosted.all where group.identity.kind == .workflow {
            if let state = try? await group.withState({ ($0 as? WorkflowStateMachine)?.state }) { body(state) }
        }
    }

    /// Takes time in proportion to the resident runs, off the loop.
    func estimatedRunBytes() async -> Int {
        // The run store itself is then in memory.
        if case .memory = configuration.data { return .max }
        var bytes = 0
        await visitStates { bytes += $0.estimatedMemoryBytes }
        return bytes
    }

    func runStoreGauges() async -> [NodeCounter] {
        var (runs, bytes, cached, lateness) = (0, UInt64(0), 0, Int64(0))
        let now = core.loop.wallNow.nanoseconds
        await visitStates { state in
            runs += state.runs.storedCount
            bytes += state.storedBytes
            cached += state.cachedBytes
            if let due = state.assignments.firstWake?.time, due > 1 { lateness = max(lateness, now - due) }
        }
        return [
            .gauge("flotilla_stored_runs", "Idle runs that this node has on disk only.", UInt64(runs)),
            .gauge(
                "flotilla_stored_run_bytes",
                "Size of the runs on disk before compression, without checkpoints and archived large values.", bytes),
            .gauge("flotilla_run_cache_bytes", "Estimated size of the idle runs in memory.", UInt64(clamping: cached)),
            .gauge(
                "flotilla_dormant_overdue_seconds", "How long the earliest timer of a dormant run has been due.",
                UInt64(lateness / 1_000_000_000)),
        ]
    }
}
