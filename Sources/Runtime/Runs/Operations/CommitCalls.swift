import FlotillaIO
import FlotillaRaft
package import FlotillaValues

extension WorkflowOperation {
    /// Records a durable object's new state atomically with the replies to the calls that made it. Under the run's epoch.
    package struct CommitCalls: Hashable, Sendable {
        package struct Reply: Hashable, Sendable {
            package var message: StepKey
            package var value: [UInt8]

            package init(message: StepKey, value: [UInt8]) { (self.message, self.value) = (message, value) }
        }

        package var address: RunAddress
        /// Nil if the calls left the recorded state unchanged.
        package var state: [UInt8]?
        package var replies: [Reply]
    }

    package static func commitCalls(
        _ address: RunAddress, state: [UInt8]?, replies: [CommitCalls.Reply]
    ) -> WorkflowOperation {
        .commitCalls(CommitCalls(address: address, state: state, replies: replies))
    }
}

extension WorkflowOperation.CommitCalls: ReplicatedOperation {
    static var number: OperationNumber { .commitCalls }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        if let state { writer.bytesAlways(3, state) }
        for reply in replies {
            writer.message(4) { writer in
                writer.string(1, reply.message.name.text)
                writer.varint(2, reply.message.occurrence)
                writer.bytes(3, reply.value)
            }
        }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var (state, replies): ([UInt8]?, [Reply]) = (nil, [])
        while let field = try reader.next() {
            switch field {
            case 3: state = try reader.bytes()
            case 4:
                var inner = try reader.message()
                replies.append(try Self.reply(from: &inner))
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), state: state, replies: replies)
    }

    private static func reply(from reader: inout ProtobufReader) throws(WireError) -> Reply {
        var reply = Reply(message: StepKey("", 0), value: [])
        while let field = try reader.next() {
            switch field {
            case 1: reply.message.name = ByteText(try reader.string())
            case 2: reply.message.occurrence = try reader.varint()
            case 3: reply.value = try reader.bytes()
            default: throw reader.unknownField(in: "a reply of commitCalls")
            }
        }
        return reply
    }

    func apply(to group: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let result = try group.withOwnedRun(address, context) { run throws(Refused) in
            for reply in replies {
                guard let call = run.messages?.messages[reply.message] else {
                    throw Refused(.noSuchMessage, "run \(address.runID) has no message \(reply.message)")
                }
                // A duplicate of the command must not bring back an older state.
                guard call.reply == nil else { return OperationResult(wasDone: true) }
            }
            if let state { run.record(state, as: .objectState, context) }
            for reply in replies {
                let recorded = RunMessages.Reply(content: .value(reply.value), recordedAt: run.place(context))
                run.withMessages { _ = $0.messages.update(reply.message) { $0.reply = recorded } }
            }
            return OperationResult()
        }
        if !result.wasDone { group.changes.published.append(RunKey(context.namespace, address.workflowID)) }
        return result
    }
}
