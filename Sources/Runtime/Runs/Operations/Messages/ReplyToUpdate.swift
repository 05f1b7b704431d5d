import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension MessageOperation {
    /// Answers an update. Under the run's epoch.
    package struct Reply: Hashable, Sendable {
        package var address: RunAddress
        package var message: StepKey
        package var content: MessageContent
    }

    package static func reply(
        _ address: RunAddress, _ message: StepKey, _ content: MessageContent
    ) -> MessageOperation {
        .reply(Reply(address: address, message: message, content: content))
    }
}

extension MessageOperation.Reply: ReplicatedOperation {
    static var number: OperationNumber { .reply }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, message)
        content.write(to: &writer)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try MessageFields(of: Self.number, from: &reader)
        self.init(address: try fields.address(), message: fields.key, content: fields.content)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            // The receipt may follow.
            guard let known = run.messages?.messages[message],
                known.takenAt != nil || context.featureLevel >= FeatureLevel.release2
            else {
                throw Refused(.noSuchMessage, "run \(address.runID) has not received \(message)")
            }
            guard known.reply == nil else { return OperationResult(wasDone: true) }
            let place = run.place(context)
            run.withMessages { messages in
                messages.messages.update(message) { $0.reply = .init(content: content, recordedAt: place) }
            }
            return OperationResult()
        }
        guard !result.wasDone else { return result }
        state.note(.reply, message, of: address, context)
        // Whoever sent it waits for this.
        state.changes.published.append(RunKey(context.namespace, address.workflowID))
        return result
    }
}
