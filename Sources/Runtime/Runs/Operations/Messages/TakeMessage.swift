import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension MessageOperation {
    /// Hands an ask a message of its mailbox, or else, where its time is over, ends it. Under the run's epoch.
    package struct Take: Hashable, Sendable {
        package var address: RunAddress
        package var ask: StepKey
        /// The message that the body was told of; nil for the next, if there is one.
        package var message: UInt64?
        /// The ask ends where there is no message.
        package var isDue: Bool
        /// From `FeatureLevel.release4` on: the ask ends despite a later message. See `Run.place(_:earlier:)`.
        package var time: Int64?
    }

    package static func take(
        _ address: RunAddress, ask: StepKey, number: UInt64? = nil, isDue: Bool = false, at time: Int64? = nil
    ) -> MessageOperation {
        .take(Take(address: address, ask: ask, message: number, isDue: isDue, time: time))
    }
}

extension MessageOperation.Take: ReplicatedOperation {
    static var number: OperationNumber { .take }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, ask)
        writer.bool(10, isDue)
        if let message { writer.varintAlways(12, message) }
        writer.signed(15, time ?? 0)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try MessageFields(of: Self.number, from: &reader)
        self.init(
            address: try fields.address(), ask: fields.key, message: fields.message, isDue: fields.isDue,
            time: fields.time)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        guard let box = Mailbox(ask.name) else { throw Refused(.wrongState, "\(ask) is no ask for a message") }
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            var result = OperationResult()
            if let known = run.messages?.receipt(of: ask) {
                result.wasDone = true
                result.messages = MessageResult(receipt: known)
            } else if time == nil, let next = message ?? run.messages?.next(in: box) {
                guard let message = run.messages?.messages[StepKey(ask.name.text, next)] else {
                    throw Refused(.noSuchMessage, "run \(address.runID) was not told message \(next) of \(ask.name)")
                }
                // A receipt says that the code accepted the message, so only the function may ask for one.
                guard !isDue || run.semantics == .v1 else { return result }
                // The place of a message is its arrival, whenever the body asks for it.
                let place = run.lastPlace == 0 ? context.time : message.sentAt
                // A fork and a replay need to know which steps had ended when the function took the message.
                let earliest = box.kind == .awakeable || place == .max ? place : place + 1
                let askedAt = context.featureLevel >= FeatureLevel.release4 ? max(earliest, run.lastPlace) : nil
                run.withMessages { $0.take(next, for: ask, at: place, askedAt: askedAt) }
                run.noteReceipt(context)
                result.messages = MessageResult(receipt: run.messages?.receipt(of: ask))
            } else if isDue {
                guard let deadline = run.messages?.end(of: ask), min(context.time, time ?? .max) >= deadline else {
                    throw Refused(.notYet, "the time of \(ask) is not over in the group's time")
                }
                let place = try run.place(context, earlier: time)
                run.withMessages { $0.end(ask, with: .timedOut, at: place) }
                result.messages = MessageResult(receipt: .timedOut)
            }
            return result
        }
        if !result.wasDone, result.messages?.receipt == .timedOut { state.note(.receipt, ask, of: address, context) }
        return result
    }
}
