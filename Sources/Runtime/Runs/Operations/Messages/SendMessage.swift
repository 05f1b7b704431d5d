import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension MessageOperation {
    /// Tells a run something from outside.
    package struct Sending: Hashable, Sendable {
        package var workflowID: String
        /// Nil for whichever run has the workflow id.
        package var runID: RunID?
        package var box: Mailbox
        package var value: [UInt8]
        package var sender: String
        /// Counts the sender's messages to the run, from 1.
        package var number: UInt64
        package var headers: RunHeaders?

        package init(
            workflowID: String, runID: RunID? = nil, box: Mailbox, value: [UInt8], sender: String, number: UInt64,
            headers: RunHeaders? = nil
        ) {
            self.headers = headers
            self.workflowID = workflowID
            self.runID = runID
            self.box = box
            self.value = value
            self.sender = sender
            self.number = number
        }
    }
}

extension MessageOperation.Sending: ReplicatedOperation {
    static var number: OperationNumber { .send }
    var subject: String? { workflowID }
    var byteCount: Int { value.count + (headers?.payload.count ?? 0) }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        if let runID { writer.bytes(2, runID.bytes) }
        writer.string(3, box.text.text)
        writer.bytes(5, value)
        writer.string(7, sender)
        writer.varint(8, number)
        if let headers { writer.bytes(16, headers.payload) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try MessageFields(of: Self.number, from: &reader)
        let name = fields.key.name
        guard let box = Mailbox(name), case .value(let value) = fields.content else {
            throw WireError(.invalidValue, "'\(name)' is no mailbox that this version knows, or it gets no value")
        }
        self.init(
            workflowID: fields.workflowID, runID: fields.runID, box: box, value: value, sender: fields.sender,
            number: fields.count, headers: fields.headers)
    }

    /// It is apart from `apply`, because a copy of the run that outlived it would make the change copy the mailbox.
    /// - Returns: the answer to a duplicate, or nil for a new message.
    private func check(_ key: RunKey, in state: WorkflowState, _ context: ApplyContext) throws(Refused)
        -> OperationResult?
    {
        guard let run = state.runs[key], runID.map({ $0 == run.runID }) ?? true else {
            throw Refused(.noSuchRun, "there is no workflow '\(workflowID)'")
        }
        let last = run.messages?.senders[box.sender(sender)]
        if let last, number <= last.number, !mutated(.takesRepeatedMessages) { return try repetition(in: run, last) }
        guard number == (last?.number ?? 0) + 1 || mutated(.takesRepeatedMessages) else {
            throw Refused(
                .messageOutOfOrder,
                "message \(number) of '\(sender)' to '\(workflowID)' comes before number \((last?.number ?? 0) + 1)")
        }
        guard !run.status.isFinished else {
            throw Refused(.wrongState, "workflow '\(workflowID)' is \(run.status); it hears nothing any more")
        }
        var (count, bytes) = (run.messages?.waitingCount ?? 0, run.messages?.waitingBytes ?? 0)
        if context.featureLevel >= FeatureLevel.release4 {
            count -= run.messages?.waitingAnswerCount ?? 0
            bytes -= run.messages?.waitingAnswerBytes ?? 0
        }
        guard count < WorkflowLimits.waitingMessagesMax,
            bytes + byteCount <= WorkflowLimits.waitingMessageBytesMax
        else {
            throw Refused(
                .mailboxFull,
                "\(count) messages with \(bytes) bytes wait for '\(workflowID)'; there may be "
                    + "\(WorkflowLimits.waitingMessagesMax) with \(WorkflowLimits.waitingMessageBytesMax) bytes")
        }
        return nil
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        if let duplicate = try check(key, in: state, context) { return duplicate }
        state.wake(key, at: context.time)
        let outdated = state.runs.read(key) {
            $0.status == .running && state.newerType(ofObject: $0, key) != nil ? $0.sequence : nil
        }
        if let sequence = outdated ?? nil { state.assign(sequence) }
        let added = state.update(key) { run in
            let place = run.placeOfMessage(context)
            return run.withMessages { messages in
                let added = messages.add(
                    RunMessages.Message(
                        content: .value(value), sender: sender, sentAt: place, principal: context.principal,
                        headers: headers), to: box)
                messages.senders.insert(
                    RunMessages.Sender(number: number, message: added, sentAt: place), for: box.sender(sender))
                return added
            }
        }
        state.noteMessage(bytes: byteCount, to: key)
        var result = OperationResult()
        result.messages = MessageResult(message: added)
        if let added { state.changes.records.append((key, RecordKey(.message, added))) }
        state.changes.told.append(key)
        return result
    }

    /// The answer to a message that the run was told before.
    private func repetition(in run: Run, _ last: RunMessages.Sender) throws(Refused) -> OperationResult {
        var result = OperationResult(wasDone: true)
        var conflict: Refused {
            Refused(.conflict, "'\(sender)' has told '\(workflowID)' something else under that id")
        }
        guard !last.hasOtherName(than: box) else { throw conflict }
        guard number == last.number, let message = last.message else { return result }
        guard message.name == box.text, run.messages?.messages[message]?.content == .value(value) else {
            throw conflict
        }
        result.messages = MessageResult(message: last.message)
        return result
    }
}
