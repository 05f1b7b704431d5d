import FlotillaRaft
import FlotillaValues

// Operations under a run's epoch go through here.

extension WorkflowState {
    /// Changes the run that the command's owner owns. A stale owner cannot get past here.
    /// - Parameter whilePaused: whether the operation is also accepted during the grace period of a pause or a move.
    mutating func withOwnedRun(
        _ address: RunAddress, _ context: ApplyContext, whilePaused: Bool = true,
        _ body: (inout Run) throws(Refused) -> OperationResult
    ) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        let result = try update(key) { run throws(Refused) -> OperationResult? in
            guard run.runID == address.runID else { return nil }
            if whilePaused, run.pausedOwner != nil, run.epoch == context.ownerEpoch { return try body(&run) }
            guard run.epoch == context.ownerEpoch, run.status != .parked, run.status != .paused, !run.isDormant,
                !run.isQueued, whilePaused || !run.hasOutdatedExecution
            else {
                throw Refused(
                    .staleOwner,
                    "run \(run.runID) is in epoch \(run.epoch), the command came from \(context.ownerEpoch)"
                )
            }
            guard run.status == .running else {
                throw Refused(.runEnded, "run \(run.runID) is \(run.status)")
            }
            return try body(&run)
        }
        guard let result, let result else {
            throw Refused(
                .noSuchRun,
                "there is no run \(address.runID) of workflow id '\(address.workflowID)'")
        }
        return result
    }

    /// Tells the owner's body of something that is recorded now.
    mutating func note(_ kind: EventPosition.Kind, _ key: StepKey, of address: RunAddress, _ context: ApplyContext) {
        changes.records.append((RunKey(context.namespace, address.workflowID), RecordKey(kind, key)))
    }
}
