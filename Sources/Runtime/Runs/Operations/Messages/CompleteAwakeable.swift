import FlotillaIO
package import FlotillaValues

extension MessageOperation {
    /// Completes an awakeable from outside.
    package struct Complete: Hashable, Sendable {
        package var address: RunAddress
        package var awakeable: StepKey
        package var secret: [UInt8]
        package var content: MessageContent
    }

    package static func complete(
        _ address: RunAddress, _ awakeable: StepKey, secret: [UInt8], _ content: MessageContent
    ) -> MessageOperation {
        .complete(Complete(address: address, awakeable: awakeable, secret: secret, content: content))
    }
}

extension MessageOperation.Complete: ReplicatedOperation {
    static var number: OperationNumber { .complete }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, awakeable)
        content.write(to: &writer)
        writer.bytes(11, secret)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try MessageFields(of: Self.number, from: &reader)
        self.init(
            address: try fields.address(), awakeable: fields.key, secret: fields.secret, content: fields.content)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        let (run, known) = try state.find(awakeable, of: address, secret: secret, context)
        let box = Mailbox(awakeable: awakeable)
        if let first = run.messages?.messages[StepKey(box.text.text, 0)] {
            guard first.content == content else {
                throw Refused(.alreadyCompleted, "the awakeable '\(awakeable.name)' was completed otherwise before")
            }
            return OperationResult(wasDone: true)
        }
        guard !run.status.isFinished else {
            throw Refused(
                .wrongState, "workflow '\(address.workflowID)' is \(run.status); it waits for nothing any more")
        }
        try known.checkTime(awakeable, context)
        state.wake(key, at: context.time)
        let added = state.update(key) { run in
            let place = run.placeOfMessage(context)
            return run.withMessages {
                $0.add(RunMessages.Message(content: content, sender: "", sentAt: place), to: box)
            }
        }
        if let added { state.changes.records.append((key, RecordKey(.message, added))) }
        state.changes.told.append(key)
        return OperationResult()
    }
}

extension WorkflowState {
    /// - Throws: unless whoever asks knows the awakeable's secret.
    func find(
        _ awakeable: StepKey, of address: RunAddress, secret: [UInt8], _ context: ApplyContext
    ) throws(Refused) -> (run: Run, awakeable: RunMessages.Awakeable) {
        guard let run = runs[RunKey(context.namespace, address.workflowID)], run.runID == address.runID,
            let known = run.messages?.awakeables[awakeable], known.secret == secret
        else { throw Refused(.wrongToken, "no run has such an awakeable; it may have been removed since") }
        return (run, known)
    }
}

extension RunMessages.Awakeable {
    /// - Throws: once its time is over.
    func checkTime(_ awakeable: StepKey, _ context: ApplyContext) throws(Refused) {
        guard let end, context.time >= end else { return }
        throw Refused(
            .wrongState,
            "the time of the awakeable '\(awakeable.name)' was over at \(WallTime(nanoseconds: end).rfc3339)")
    }
}
