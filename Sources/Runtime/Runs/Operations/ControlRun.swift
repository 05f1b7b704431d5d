import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaValues

extension WorkflowOperation {
    /// Does to a run what somebody asked for from outside.
    package struct ControlRun: Hashable, Sendable {
        package var workflowID: String
        package var action: WorkflowAction
        package var reason: String
        /// With `resume`, from `FeatureLevel.release4` on: the differences between code and history are intended.
        package var accepts: Bool
        /// With `cancel`, from `FeatureLevel.release4` on: it only sets `Run.expectsCancellation`.
        package var isAnnouncement = false
        /// With an owner's `pause`, from `FeatureLevel.release4` on: no step was running, so none comes into doubt.
        package var isInOrder = false
        /// With `cancel`, from `FeatureLevel.release4` on: see `RunRelations.cancelsChildrenFrom`.
        package var cancelsChildrenFrom: Int64 = 0
        /// With `resume`, from `FeatureLevel.release4` on: a run that was paused after this time stays paused.
        package var orderedAt: Int64 = 0

        package init(workflowID: String, action: WorkflowAction, reason: String, accepts: Bool = false) {
            (self.workflowID, self.action, self.reason, self.accepts) = (workflowID, action, reason, accepts)
        }
    }

    package static func controlRun(workflowID: String, _ action: WorkflowAction, reason: String) -> WorkflowOperation {
        .controlRun(ControlRun(workflowID: workflowID, action: action, reason: reason))
    }
}

extension WorkflowOperation.ControlRun: ReplicatedOperation {
    static var number: OperationNumber { .controlRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        writer.varint(2, UInt64(action.rawValue))
        writer.string(3, reason)
        writer.bool(4, accepts)
        writer.bool(5, isAnnouncement)
        writer.bool(6, isInOrder)
        writer.signed(7, cancelsChildrenFrom)
        writer.signed(8, orderedAt)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var (workflowID, reason) = ("", "")
        var action: WorkflowAction?
        var (cancelsChildrenFrom, orderedAt): (Int64, Int64) = (0, 0)
        var (accepts, isAnnouncement, isInOrder) = (false, false, false)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: action = UInt8(exactly: try reader.varint()).flatMap(WorkflowAction.init(rawValue:))
            case 3: reason = try reader.string()
            case 4: accepts = try reader.bool()
            case 5: isAnnouncement = try reader.bool()
            case 6: isInOrder = try reader.bool()
            case 7: cancelsChildrenFrom = try reader.signed()
            case 8: orderedAt = try reader.signed()
            default: throw reader.unknownField(in: "controlRun")
            }
        }
        guard let action else { throw WireError(.invalidValue, "an action on a run that this version does not know") }
        self.init(workflowID: workflowID, action: action, reason: reason, accepts: accepts)
        (self.isAnnouncement, self.isInOrder) = (isAnnouncement, isInOrder)
        (self.cancelsChildrenFrom, self.orderedAt) = (cancelsChildrenFrom, orderedAt)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        // An owner does it to its own run in its epoch; others have none.
        if context.ownerEpoch > 0, let run = state.runs[RunKey(context.namespace, workflowID)],
            run.epoch != context.ownerEpoch
        {
            throw Refused(
                .staleOwner, "run \(run.runID) is in epoch \(run.epoch), the command came from \(context.ownerEpoch)")
        }
        let key = RunKey(context.namespace, workflowID)
        if orderedAt != 0, state.runs.read(key, { $0.wasStopped(after: orderedAt) }) == true {
            throw Refused(.wrongState, "workflow '\(workflowID)' was stopped after this resume was ordered")
        }
        state.cancelChildren(of: key, from: cancelsChildrenFrom)
        if isAnnouncement {
            guard state.runs.outline(key) != nil else { throw state.absence(of: key) }
            state.transition(key) { $0.expectsCancellation = true }
            return OperationResult()
        }
        if accepts, action == .resume, state.runs.read(key, { $0.isPausedForDifference }) == true {
            state.update(key) { $0.acceptHistory(byOperator: true, context) }
        }
        // The operator's decision replaces the timeout, so that a retry of timed-out runs does not undo it.
        if let end: WorkflowStatus = [.cancel: .cancelled, .terminate: .terminated][action],
            state.runs.read(
                key,
                {
                    (!$0.status.isFinished || $0.status == end)
                        && ($0.isStoppedByTimeout || $0.relations?.isKeptForParent == true)
                }) == true
        {
            state.transition(key) { run in
                run.cancellation?.reason = reason
                run.isClosedByParentsTimeout = false
                run.relations?.isClosedByParent = false
            }
        }
        if action == .terminate, context.featureLevel >= FeatureLevel.release4,
            state.runs.read(key, { !$0.status.isFinished && $0.relations?.isClosedByParent == true }) == true
        {
            state.update(key) { $0.relations?.isClosedByParent = false }
        }
        // The operator may have cleaned up by hand, so no later resume may do it again.
        if action == .terminate, state.runs.read(key, { $0.hasUnfinishedCleanup }) == true {
            state.transition(key) { run in
                run.abandonCleanup(reason: reason)
                run.note(WorkflowDeed.Kind(action), context)
            }
        }
        return try state.control(workflowID, action, reason: reason, isInOrder: isInOrder, context)
    }
}

extension WorkflowState {
    mutating func control(
        _ workflowID: String, _ action: WorkflowAction, reason: String, isInOrder: Bool = false, _ context: ApplyContext
    ) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let run = runs[key] else { throw absence(of: key) }
        let request = Run.Request(reason: reason, requestedAt: context.time)
        let isInterrupted = !isInOrder && mayBeExecuting(run, key)
        switch (action, run.status) {
        case (.cancel, .running), (.cancel, .parked), (.cancel, .paused):
            guard run.cancellation == nil else { return OperationResult(wasDone: true) }
            guard run.gate?.hasRun != false else {
                cancelUnstarted(key, request)
                break
            }
            transition(key) { run in
                run.cancellation = request
                guard context.featureLevel >= FeatureLevel.release4, run.gate?.phase == .delayed else { return }
                run.gate?.dueAt = context.time
            }
            wake(key, at: context.time)
        case (.terminate, .running), (.terminate, .parked), (.terminate, .paused):
            transition(key) { run in
                if isInterrupted { run.noteInterruption(at: context.time) }
                run.status = .terminated
                run.intervention = request
                run.finishedAt = context.time
            }
            changes.stopped.append(key)
            closeRelations(key, time: context.time)
        case (.pause, .running), (.pause, .parked):
            // An owner that pauses its own run has stopped it already.
            let hasGracePeriod = context.featureLevel >= FeatureLevel.release3 && context.ownerEpoch == 0
            let owner = run.owner.flatMap { node -> Run.PausedOwner? in
                // Only an execution ends the grace period, and a hold may have stopped it already.
                guard isInterrupted, isOwned(run, by: node) else { return nil }
                return executors[node].map { Run.PausedOwner(node: node, registration: $0.registration) }
            }
            transition(key) { run in
                if isInterrupted { run.noteInterruption(at: context.time) }
                run.status = .paused
                // A lease between two owners waits for the next one, as if its owner was lost after the pause.
                let lost = run.lease.map { _ in Run.PausedOwner(node: run.owner ?? NodeID(0), registration: 0) }
                (run.owner, run.pausedOwner) = (nil, hasGracePeriod ? owner ?? lost : nil)
                run.intervention = request
            }
        case (.resume, .terminated) where run.hasUnfinishedCleanup: continueCleanup(key, context)
        case (.retry, .terminated) where run.hasUnfinishedCleanup:
            guard !run.failingCleanup.isEmpty else { throw Self.refusal(toRetryCleanupOf: workflowID) }
            continueCleanup(key, context)
        case (.resume, let status) where run.traps != nil && status != .paused:
            // Its queries are answered again.
            transition(key) { $0.traps = nil }
        case (.resume, .paused):
            // A new epoch would discard the results of steps that are still in their grace period.
            let owner = run.pausedOwner.flatMap { mayContinue(run, on: $0) ? $0.node : nil }
            transition(key) { run in
                (run.status, run.owner) = (owner == nil ? .parked : .running, owner)
                if context.featureLevel >= FeatureLevel.release4 {
                    run.formerPauseAt = run.intervention?.requestedAt ?? 0
                }
                run.intervention = nil
                run.traps = nil
            }
            if owner == nil || newerType(ofObject: run, key) != nil { assign(run.sequence) }
        case (.pause, .paused) where context.featureLevel >= FeatureLevel.release4 && context.ownerEpoch == 0:
            // This keeps an earlier bulk operation from resuming the run.
            update(key) { $0.formerPauseAt = context.time }
            return OperationResult(wasDone: true)
        case (.retry, .failed): try retry(key, context)
        case (.retry, let status) where status.isFinished && run.isTimedOut: try retry(key, context)
        case (.cancel, .cancelled), (.terminate, .terminated), (.pause, .paused), (.resume, .running),
            (.resume, .parked):
            return OperationResult(wasDone: true)
        case (.cancel, _), (.terminate, _), (.pause, _), (.resume, _), (.retry, _):
            throw Refused(.wrongState, "workflow '\(workflowID)' is \(run.status); '\(action)' is not for those")
        }
        update(key) { $0.note(WorkflowDeed.Kind(action), context) }
        return OperationResult()
    }

    private func mayContinue(_ run: Run, on owner: Run.PausedOwner) -> Bool {
        guard let executor = executors[owner.node] else { return false }
        return isLive(owner)
            && (run.hasOutdatedExecution ? !executor.capabilities.isEmpty : executor.capabilities.contains(run.type))
    }
}

extension Run {
    /// Whether a pause or a termination has come after a time.
    func wasStopped(after time: Int64) -> Bool { max(intervention?.requestedAt ?? 0, formerPauseAt) > time }
}
