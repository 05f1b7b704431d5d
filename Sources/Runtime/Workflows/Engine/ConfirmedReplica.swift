import FlotillaIO
import FlotillaRuns

// A node that was frozen or cut off does not know that its runs have moved or stopped. Work that starts without a commit,
// and has no fencing token, asks the group first.

extension EngineEnvironment {
    /// Waits until this node has applied what its group had committed a second ago.
    package func confirmReplica() async throws {
        // The process may freeze during the first barrier. More rounds would starve a slow group.
        for _ in 0..<2 {
            let now = loop.now
            if let last = context.confirmedAt.withLock({ $0[group] }), last.duration(to: now) < .seconds(1) { return }
            try await catchUp()
            // The engine has handled the applied commands by the loop's next turn.
            try await withMachine { [context, group] _ in
                context.confirmedAt.withLock { $0[group] = max($0[group] ?? now, now) }
            }
        }
    }
}

extension RunExecution {
    /// Returns when a current replica shows that this node may execute the run.
    /// - Throws: `CancellationError` if the execution has stopped.
    package func confirmOwnership() async throws {
        while true {
            try await environment.confirmReplica()
            let isHeld = try await environment.withMachine { $0.state.timeoutClock.isHeld }
            if let reason = stop.value { throw halt(reason) }
            guard isHeld, !isDraining else { return }
            // The node learns of the hold separately, and then drains this execution.
            try await environment.loop.sleep(for: .milliseconds(100))
        }
    }
}
