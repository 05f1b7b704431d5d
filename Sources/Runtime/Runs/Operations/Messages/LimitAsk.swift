import FlotillaIO
package import FlotillaValues

extension MessageOperation {
    /// Gives an ask a time limit. Under the run's epoch.
    package struct Limit: Hashable, Sendable {
        package var address: RunAddress
        package var ask: StepKey
        /// Nanoseconds from the group's time.
        package var duration: Int64
    }

    package static func limit(_ address: RunAddress, ask: StepKey, _ duration: Int64) -> MessageOperation {
        .limit(Limit(address: address, ask: ask, duration: duration))
    }
}

extension MessageOperation.Limit: ReplicatedOperation {
    static var number: OperationNumber { .limit }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, ask)
        writer.signed(9, duration)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try MessageFields(of: Self.number, from: &reader)
        self.init(address: try fields.address(), ask: fields.key, duration: fields.duration)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        try state.withOwnedRun(address, context) { run in
            let place = run.place(context)
            return run.withMessages { messages in
                if var known = messages.asks[ask], let deadline = known.deadline {
                    guard context.isAhead(known.recordedAt) else {
                        return OperationResult(wasDone: true, deadline: deadline)
                    }
                    known.deadline = min(deadline, context.time(after: duration))
                    messages.asks.insert(known, for: ask)
                    return OperationResult(wasDone: true, deadline: known.deadline ?? deadline)
                }
                let deadline = context.time(after: duration)
                messages.asks.insert(RunMessages.Ask(deadline: deadline, recordedAt: place), for: ask)
                return OperationResult(deadline: deadline)
            }
        }
    }
}
