import FlotillaIO
package import FlotillaValues

extension RelationOperation {
    /// Tells a child that its parent is being retried. The child reports its end again afterwards.
    package struct RetryChild: Hashable, Sendable {
        package var workflowID: String
        /// The parent, with the number of this retry.
        package var parent: RunRelations.Parent
        /// A new ID, for the record of a cancelled execution.
        package var formerID: RunID
        /// The parent has ended again, so the child only learns the number. From `FeatureLevel.release4` on.
        var isWithdrawn = false
    }

    package static func retryChild(
        workflowID: String, parent: RunRelations.Parent, formerID: RunID, isWithdrawn: Bool = false
    ) -> RelationOperation {
        .retryChild(RetryChild(workflowID: workflowID, parent: parent, formerID: formerID, isWithdrawn: isWithdrawn))
    }
}

extension RelationOperation.RetryChild: ReplicatedOperation {
    static var number: OperationNumber { .retryChild }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(RunAddress(workflowID: workflowID, runID: formerID))
        writer.message(10) { parent.write(to: &$0) }
        writer.bool(15, isWithdrawn)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try RelationFields(of: Self.number, from: &reader)
        guard let parent = fields.parent else { throw WireError(.invalidValue, "a child's retry without its parent") }
        self.init(workflowID: fields.address.workflowID, parent: parent, formerID: fields.address.runID)
        isWithdrawn = fields.isWithdrawn
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let run = state.runs[key] else { throw state.absence(of: key) }
        guard let known = run.relations?.parent, known.runID == parent.runID else {
            throw Refused(.noSuchRun, "workflow '\(workflowID)' is not a child of '\(parent.workflowID)'")
        }
        guard known.retry ?? 0 < parent.retry ?? 0 else { return OperationResult(wasDone: true) }
        func reportEnd() {
            let report = OutboxMessage(workflowID: parent.workflowID, content: .reportEnd, createdAt: context.time)
            state.transition(key) { $0.withRelations { $0.add(report, in: run.epoch) } }
            state.noteOutbox(key)
        }
        if isWithdrawn {
            state.update(key) { $0.relations?.parent = parent }
            if run.status.isFinished { reportEnd() }
            return OperationResult()
        }
        let wasClosed = run.relations?.isClosedByParent == true
        // A cancelled child that has undone nothing continues as after a timeout. Starting over would repeat its steps.
        let continues = wasClosed && run.relations?.isKeptForParent == true && run.isCancelledWithoutCleanup
        guard run.status.isFinished || !wasClosed && !run.isTimedOut, !run.isClosingChildrenAfterTimeout,
            !(continues && run.isClosingChildren)
        else {
            throw Refused(.notYet, "workflow '\(workflowID)' is still cleaning up after its cancellation")
        }
        state.update(key) { run in
            run.withRelations { ($0.parent, $0.isClosedByParent) = (parent, false) }
            run.steps.remove(ReplayMarker.spared.key)
        }
        if run.relations?.isKeptForParent == true { state.transition(key) { $0.relations?.isKeptForParent = false } }
        switch run.status {
        case .running, .parked, .paused, .continued: break
        case .cancelled where continues:
            state.update(key) { $0.isClosedByParentsTimeout = true }
            try state.retry(key, context)
        case .failed where run.planForRetry?.isCompensated != true: try state.retry(key, context)
        case _ where run.status != .failed && run.planAfterTimeout?.isCompensated == false:
            try state.retry(key, context)
        case .terminated where wasClosed && run.planAfterTimeout == nil: try state.retry(key, context)
        case .cancelled
        where wasClosed && !run.isClosedByParentsTimeout && run.steps[ReplayMarker.spared.key] == nil
            && run.content?.inputBytes == nil:
            // It has undone its work, so it starts over.
            state.beginNextExecution(
                of: key, type: run.type, input: run.input, formerID: formerID, transcripts: [], context)
        case .completed, .failed, .terminated, .cancelled:
            reportEnd()
        }
        return OperationResult()
    }
}

extension Run {
    /// Whether the message would reopen a child that a later end of this run is about to close.
    package func hasWithdrawn(_ message: OutboxMessage, number: UInt64) -> Bool {
        guard message.content == .retryChild, let step = message.former?.step else { return false }
        let child = relations?.children[step]
        if child?.workflowID == message.workflowID, child?.retry ?? 0 > number { return true }
        return status.isFinished && child?.policy != .abandon
    }
}

/// Keeps the order of queued children through their parent's retry: one retry is delivered at a time, and new queued children follow.
package struct RetryOrder {
    private var hasOpenRetry = false
    private var delayedIDs: Set<ByteText> = []

    package init() {}

    /// Call this for each message of an outbox, in order.
    package mutating func delays(_ message: OutboxMessage, number: UInt64, of run: Run) -> Bool {
        guard hasOpenRetry || message.content == .retryChild, !run.status.isFinished else { return false }
        let isRetry =
            message.content == .retryChild
            && message.former.flatMap { run.relations?.children[$0.step]?.retry } == number
        guard hasOpenRetry else {
            // Resumed cleanup may have closes behind older retries, and an earlier close waits for those.
            hasOpenRetry = isRetry && run.hasQueuedChildren && run.cancellation == nil
            return false
        }
        let id = ByteText(message.workflowID)
        if isRetry || message.options?.queue != nil { delayedIDs.insert(id) }
        return delayedIDs.contains(id)
    }
}
