import FlotillaActors
import FlotillaIO
import FlotillaValues

extension RelationOperation {
    /// Takes a message that the group's leader has delivered out of the outbox.
    package struct CompleteDelivery: Hashable, Sendable {
        package var address: RunAddress
        package var number: UInt64
        /// The answer, which is recorded like a step's result; nil where nobody waits for it.
        package var value: [UInt8]?
        package var isFailure: Bool
    }

    package static func completeDelivery(
        _ address: RunAddress, number: UInt64, _ value: [UInt8]?, isFailure: Bool
    ) -> RelationOperation {
        .completeDelivery(CompleteDelivery(address: address, number: number, value: value, isFailure: isFailure))
    }
}

extension RelationOperation.CompleteDelivery: ReplicatedOperation {
    static var number: OperationNumber { .settle }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        writer.varint(5, number)
        if let value { writer.bytesAlways(6, value) }
        writer.bool(7, isFailure)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try RelationFields(of: Self.number, from: &reader)
        self.init(address: fields.address, number: fields.number, value: fields.value, isFailure: fields.isFailure)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        guard let run = state.runs[key], run.runID == address.runID else { throw state.absence(of: key) }
        guard run.relations?.outbox[number] != nil else { return OperationResult(wasDone: true) }
        var answered: StepKey?
        // The last one lets a run that has ended be removed.
        state.transition(key) { run in
            guard let message = run.withRelations({ $0.remove(number) }), let step = message.step else { return }
            // One of an earlier execution may have the same name.
            let execution = run.execution
            if isFailure, run.relations?.children[step]?.execution == execution {
                run.withRelations { _ = $0.children.remove(step) }
            }
            // A run that failed may be tried again: then it would send once more what has no answer.
            let mayAsk =
                !run.status.isFinished || (run.status == .failed && !mutated(.forgetsAnswersOfFailedRuns))
                || run.relations?.isClosedByParent == true || run.hasUnfinishedCleanup || run.isStoppedByTimeout
            guard mayAsk, let value else { return }
            run.record(value, as: step, context)
            if message.fingerprint != 0 { run.steps.update(step) { $0.fingerprint = message.fingerprint } }
            if run.isStoppedByTimeout || run.relations?.isKeptForParent == true,
                message.createdAt < run.cancellation?.requestedAt ?? .min
            {
                run.mark(.sentEarlier, step, context)
            }
            answered = step
        }
        if let answered {
            state.wake(key, at: context.time)
            state.changes.records.append((key, RecordKey(.step, answered)))
        }
        state.noteOutbox(key)
        return OperationResult()
    }
}
