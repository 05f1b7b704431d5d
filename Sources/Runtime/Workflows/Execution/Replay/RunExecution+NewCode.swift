import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Decides a patch that has no record. No call claims the records of a removed step, a retired patch or a retried handler,
// so a run can be in new code although records are left.

extension RunExecution {
    private enum Doubt {
        /// A retry or a deploy has left a call behind that may be the patch's old side.
        case unknown
        /// This step is either removed, or still to be called.
        case step(RecordKey)
    }

    /// Whether no earlier execution has passed this point.
    /// - Throws: `CancellationError` if the run is paused.
    func isInNewCode(patch id: String) throws -> Bool {
        if followsRelease4, state.withLock({ $0.isInOldTurn }) { return false }
        let isOfSDK = id.hasPrefix(StepKey.sdkPatchPrefix)
        let (isNew, doubt): (Bool, Doubt?) =
            hasCaughtUp && state.withLock { $0.claims.startedCalls.isEmpty }
            ? (true, hasSiblingsToRedo ? .unknown : nil) : weighLeftovers(isOfSDK: isOfSDK)
        guard let doubt, !isOfSDK, !recorded.status.isFinished, notes?.isComplete != true else { return isNew }
        if case .step(let step) = doubt, isStrict {
            throw pause(
                "in strict mode, this code reaches the patch '\(id)' without having called the recorded step \(step.key)",
                accepting: "takes the patch, which is right unless that step is on its old side")
        }
        warn(ReplayMarker(.doubtful, RecordKey(.step, StepKey(id, isNew ? 1 : 0))))
        return isNew
    }

    /// Whether a retry has just forgotten the steps of several branches.
    private var hasSiblingsToRedo: Bool {
        isAccepted && recorded.steps.members.count { ReplayMarker($0.key)?.kind == .redone } > 1
    }

    private func weighLeftovers(isOfSDK: Bool) -> (isNew: Bool, doubt: Doubt?) {
        let (isPast, isInMap) = (isPastHistory, !BranchScope.current.prefix.isEmpty)
        return state.withLock { state in
            let position = state.scheduler.position
            guard state.unclaimed.hasHistory, let latest = position.latest else { return (false, nil) }
            let call = RecordKey(latest.kind, latest.key)
            // Another branch may be further than this one. A receipt has the time of its message.
            let time = call.kind == .receipt ? position.ofWaits : min(latest.time, position.ofWaits)
            guard !position.isAdded(call) else {
                // After a deploy has removed the call that the run was in, all later calls count as added.
                let left = state.unclaimed.all(after: position.ofWaits)
                guard left.allSatisfy({ recorded.outcome(of: $0) == nil }) else { return (false, nil) }
                let hasMovedOn = isOfSDK || position.ofAllWaits > position.ofWaits
                return (
                    hasMovedOn && !left.contains(where: { isOfSDK ? $0.isEffect : $0.kind != .receipt })
                        && !state.claims.startedCalls.contains(where: position.isAdded), .unknown
                )
            }
            guard !state.unclaimed.hasUnclaimed(after: time) else { return (false, nil) }
            guard !state.unclaimed.hasObsolete(after: time) else {
                return (false, recorded.checkedUntil > .min ? .unknown : nil)
            }
            guard !isOfSDK, state.unclaimed.hasUnexplainedRecord else {
                return (
                    true,
                    state.unclaimed.obsolete(isRetried: true).contains(where: \.isEffect)
                        && recorded.steps[ReplayMarker(.redone, call).key] != nil ? .unknown : nil
                )
            }
            let hasNewOutcome = isPast || call.kind == .receipt && !state.scheduler.inbox.hasReceipt(call.key)
            guard let step = state.unclaimed.firstEffect(after: .min) else { return (hasNewOutcome, nil) }
            // Other items have got further, under a higher concurrency or in another order.
            if isInMap && step.key.name.text.contains("/") || step.key.hasKey { return (false, nil) }
            return (hasNewOutcome, .step(step))
        }
    }
}
