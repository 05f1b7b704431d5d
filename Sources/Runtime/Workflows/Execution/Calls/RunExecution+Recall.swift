import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

// An attempt that waits for a thread of its host has not started. A pause, a handover or a cancellation takes it back.

/// A host has given an attempt back without calling its code.
package struct AttemptNotStarted: Error { package init() {} }

extension RunExecution {
    /// Whether the start of an at-most-once step can be taken back.
    var supportsRecall: Bool { environment.context.featureLevel.agreed >= FeatureLevel.release4 }

    /// Whether the scheduler would no longer start this step.
    package func shouldRecall(_ step: StepKey) -> Bool {
        guard supportsRecall, semantics == .v2 else { return false }
        return state.withLock { state in
            if state.scheduler.isFrozen { return true }
            guard let traits = state.scheduler.calls[RecordKey(.step, step)]?.traits, traits.listens,
                !traits.isInDoubt, !traits.keepsRetrying
            else { return false }
            return state.scheduler.cancellation.runningSteps?.contains(step) ?? state.scheduler.cancellation.isRequested
        }
    }

    func recallQueuedAttempts() { state.withLock { $0.foreign?.function }?.recallQueuedAttempts() }

    /// Makes a step wait for its start again.
    /// - Returns: `begin` for the same attempt.
    func requeue(_ step: StepKey, runs: StepRuns) async throws -> PendingCall.Reply {
        let record = RecordKey(.step, step)
        if runs == .atMostOnce {
            state.withLock { $0.scheduler.exemptFromSweeps(record) }
            _ = try await proposeUncancellably(.recordProgress(address, step, attempt: 0, value: []))
        }
        state.withLock { $0.scheduler.retry(record) }
        return try await nextReply(to: record)
    }
}
