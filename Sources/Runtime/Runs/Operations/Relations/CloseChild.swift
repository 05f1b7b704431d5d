import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension RelationOperation {
    /// Tells a child that its parent has ended.
    package struct CloseChild: Hashable, Sendable {
        package var workflowID: String
        package var parent: RunID
        package var policy: ParentClosePolicy
        /// Whether a timeout has ended the parent. From `FeatureLevel.release4` on.
        var hasTimedOut: Bool
        /// Whether a cancelled child may finish. From `FeatureLevel.release4` on.
        var sparesCleanup: Bool
        /// Whether an operator can reopen the parent. From `FeatureLevel.release4` on.
        var mayBeRetried: Bool
        /// The parent's `RunRelations.cancelsChildrenFrom`.
        var cancelsChildrenFrom: Int64
        /// The parent is open, and its function has asked for this. From `FeatureLevel.release4` on.
        var isRequested: Bool
    }

    package static func closeChild(
        workflowID: String, parent: RunID, _ policy: ParentClosePolicy, hasTimedOut: Bool = false,
        sparesCleanup: Bool = false, mayBeRetried: Bool = false, cancelsChildrenFrom: Int64 = 0,
        isRequested: Bool = false
    ) -> RelationOperation {
        .closeChild(
            CloseChild(
                workflowID: workflowID, parent: parent, policy: policy, hasTimedOut: hasTimedOut,
                sparesCleanup: sparesCleanup, mayBeRetried: mayBeRetried, cancelsChildrenFrom: cancelsChildrenFrom,
                isRequested: isRequested))
    }
}

extension RelationOperation.CloseChild: ReplicatedOperation {
    static var number: OperationNumber { .closeChild }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(RunAddress(workflowID: workflowID, runID: parent))
        writer.varint(3, UInt64(policy.rawValue))
        writer.bool(11, hasTimedOut)
        writer.bool(12, sparesCleanup)
        writer.bool(13, mayBeRetried)
        writer.signed(14, cancelsChildrenFrom)
        writer.bool(16, isRequested)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try RelationFields(of: Self.number, from: &reader)
        guard let policy = fields.policy else {
            throw WireError(.invalidValue, "a parent's end without its policy")
        }
        self.init(
            workflowID: fields.address.workflowID, parent: fields.address.runID, policy: policy,
            hasTimedOut: fields.hasTimedOut, sparesCleanup: fields.sparesCleanup, mayBeRetried: fields.mayBeRetried,
            cancelsChildrenFrom: fields.cancelsChildrenFrom, isRequested: fields.isRequested)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let run = state.runs[key] else { throw state.absence(of: key) }
        // The parent has ended before it heard of this result.
        if context.featureLevel >= FeatureLevel.release4, run.status == .completed, !mayBeRetried, !isRequested,
            run.relations?.parent?.runID == parent
        {
            state.update(key) { $0.relations?.isClosedByParent = true }
        }
        guard run.relations?.parent?.runID == parent, !run.status.isFinished else {
            return OperationResult(wasDone: true)
        }
        // Its grace period ends it, and it may be compensating.
        if run.isTimedOut { return OperationResult(wasDone: true) }
        if isRequested {
            if mayBeRetried, run.cancellation == nil {
                state.update(key) { $0.withRelations { ($0.isClosedByParent, $0.isKeptForParent) = (true, true) } }
            }
            return try state.control(workflowID, .cancel, reason: Run.cancelledByParent, context)
        }
        let reason = "its parent has ended"
        var policy = policy
        state.cancelChildren(of: key, from: cancelsChildrenFrom)
        // A retry of the parent leaves a child alone that an operator has cancelled, or was about to.
        let isSelected =
            run.expectsCancellation || cancelsChildrenFrom != 0 && !run.existed(before: cancelsChildrenFrom)
        let isCancelled = run.cancellation != nil || isSelected
        if sparesCleanup, policy == .terminate {
            if isCancelled || run.isCompensating(at: context.time) {
                policy = .cancel
                if run.steps[ReplayMarker.spared.key] == nil {
                    state.update(key) { $0.record(Array("true".utf8), as: ReplayMarker.spared.key, context) }
                }
            } else if hasTimedOut, state.fireImminentTimeout(of: key, context) {
                return OperationResult()
            }
        }
        if hasTimedOut, policy != .abandon, !isCancelled {
            state.update(key) { $0.isClosedByParentsTimeout = true }
        }
        if policy != .abandon, !isCancelled, context.featureLevel >= FeatureLevel.release3 {
            state.update(key) { $0.withRelations { $0.isClosedByParent = true } }
        }
        if context.featureLevel >= FeatureLevel.release4, policy != .abandon, let gate = run.gate,
            gate.phase == .delayed, !gate.hasRun
        {
            state.update(key) { $0.gate?.delayedUntil = gate.dueAt }
        }
        if mayBeRetried { state.update(key) { $0.relations?.isKeptForParent = true } }
        switch policy {
        case .abandon: return OperationResult(wasDone: true)
        case .cancel: return try state.control(workflowID, .cancel, reason: reason, context)
        case .terminate: return try state.control(workflowID, .terminate, reason: reason, context)
        }
    }
}
