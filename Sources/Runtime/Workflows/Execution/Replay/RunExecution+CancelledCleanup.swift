import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A cancellation ends a new call before it is admitted, and an SDK then repeats that call as cleanup. So the cleanup
// after an error in the middle of a replay has to pause the run before it gets the cancellation.

extension RunExecution {
    /// Call this before the cancellation is recorded.
    func checkPendingCleanup() throws {
        let pending = state.withLock { state in
            state.scheduler.calls.members.compactMap { key, call -> (key: RecordKey, traits: PendingCall.Traits)? in
                guard case .new = call.phase, call.outcome == nil, call.traits.listens else { return nil }
                return (key, call.traits)
            }
        }
        for (call, traits) in pending.sorted(by: { $0.key < $1.key }) {
            if let position = traits.madeAt, let cause = traits.undoCause {
                try admit(call, madeAt: position, undoing: cause)
            }
        }
    }

    /// Call this when the cancellation has ended a step. An earlier execution may have recorded that cancellation.
    func checkCancelledCleanup(_ step: RecordKey, _ traits: PendingCall.Traits) throws {
        guard let position = traits.madeAt, let cause = traits.undoCause,
            let cancelledAt = recorded.steps[.endRequest]?.recordedAt
        else { return }
        let hasSkippedRecord = state.withLock { state in
            state.unclaimed.next(after: position).flatMap { state.unclaimed.time(of: $0) } ?? .max < cancelledAt
        }
        if hasSkippedRecord { try admit(step, madeAt: position, undoing: cause) }
    }
}
