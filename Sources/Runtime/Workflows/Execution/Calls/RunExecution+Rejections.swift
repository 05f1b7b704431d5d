import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

// Messages that the code cannot decode. A new one is rejected once, on record, and stays rejected under any later code.
// One that earlier code accepted pauses the run.

/// What a wait for a message got.
package enum Received<Value> {
    case value(Value, message: StepKey, sender: String, headers: RunHeaders?)
    /// The message could not be decoded, or a validator has refused it.
    case rejected(message: StepKey, problem: String)
    /// An outside system rejected the awakeable.
    case failure(WorkflowFailure)
    case timedOut
}

/// The timeout of a wait. It keeps its deadline when the wait goes on after a rejected message.
package final class WaitLimit: Sendable {
    private let duration: Int64
    private let deadline = Lock<Int64?>(nil)

    package init(_ duration: Duration) { self.duration = max(0, duration.clampedNanoseconds) }

    var length: Duration { .nanoseconds(duration) }

    func keep(_ recorded: Int64) { deadline.withLock { $0 = $0 ?? recorded } }

    /// The first call starts the clock, unless an earlier execution has.
    func left(at now: Int64) -> Duration {
        deadline.withLock { deadline in
            if let deadline { return .nanoseconds(max(deadline, now) - now) }
            let (sum, isTooLarge) = now.addingReportingOverflow(duration)
            deadline = isTooLarge ? .max : sum
            return .nanoseconds(duration)
        }
    }
}

/// Why a function in another language cannot decode a message.
struct WrongType: Error, CustomStringConvertible {
    var expected: String
    var description: String
}

extension RunExecution {
    /// Asks a function in another language whether it can decode a message.
    /// - Returns: nil if it can, and for a Swift function.
    func verdict(on receipt: MessageReceipt) async throws -> WrongType? {
        guard isForeign, let check = MessageCheck.current,
            case .message(_, .value(let bytes), _, _) = try readable(receipt)
        else { return nil }
        return try await check.problem(bytes).map { WrongType(expected: check.type, description: $0) }
    }

    func decodeMessage<Value: Decodable>(
        _ bytes: [UInt8], _ message: StepKey, in box: Mailbox, from sender: String, _ headers: RunHeaders?,
        _ verdict: WrongType?
    ) throws -> Received<Value> {
        let rejection = recordedRejection(of: message, in: box)
        if let rejection, semantics == .v2 { return .rejected(message: message, problem: rejection) }
        do {
            if let verdict { throw verdict }
            return .value(
                try JSONCoding.decode(Value.self, from: bytes), message: message, sender: sender, headers: headers)
        } catch {
            let type = verdict?.expected ?? "\(Value.self)"
            let what = "\(box.kind) \(message.occurrence) '\(box.name)' of '\(sender)'"
            if semantics == .v2, recorded.messages?.messages[message]?.takenAt != nil, !mutated(.dropsReceivedMessages)
            {
                throw mismatch(
                    "\(what) was received, and is not a \(type): \(error)", at: RecordKey(.message, message))
            }
            // Lists show the beginning.
            let problem =
                switch box.kind {
                case .signal: "not a \(type), so it is dropped: \(what): \(error)"
                case .update: "update '\(box.name)' takes a \(type): \(error)"
                case .awakeable: "the value of awakeable '\(box.name)' is not a \(type): \(error)"
                }
            let failure = WorkflowFailure(WorkflowError(.undecodableInput, problem))
            // Under `v1` only signals are rejected here.
            if semantics == .v2 || box.kind == .signal {
                if rejection == nil { reject(message, in: box, failure) } else { claim(box.rejection(of: message)) }
            }
            return .rejected(message: message, problem: failure.message)
        }
    }

    /// The body goes on only once the rejection is recorded, because newer code might accept the message.
    func untilRejected(_ message: StepKey, in box: Mailbox) async throws {
        if semantics == .v2 { _ = try await schedule(box.rejection(of: message), .record) {} }
    }

    /// The same for a handler. Nothing is delivered meanwhile, so that no other mailbox overtakes this one's next message.
    func passOver(_ message: StepKey, in box: Mailbox) async throws {
        let rejection = box.rejection(of: message)
        guard recorded.outcome(of: rejection) == nil else { return claim(rejection) }
        state.withLock { _ = $0.scheduler.expected.remove(rejection) }
        // The receipt is recorded after the rejection.
        try await withoutDeliveries { try await receiptsAreRecorded() }
    }

    private func recordedRejection(of message: StepKey, in box: Mailbox) -> String? {
        guard box.kind == .update else { return recorded.attempts[.rejection(of: message)]?.failure.message }
        return recorded.messages?.messages[message]?.earlyRejection?.message
    }

    /// The sender of an update gets the rejection as its reply; other senders find it in the history.
    func reject(_ message: StepKey, in box: Mailbox, _ failure: WorkflowFailure) {
        guard !isDryRun else { return }
        if semantics == .v2 { state.withLock { _ = $0.scheduler.expected.insert(box.rejection(of: message)) } }
        guard box.kind != .update else {
            return submit(
                .message(.reply(address, message, .failure(failure))),
                refused: { [self] in fail(box.rejection(of: message), $0) })
        }
        environment.logger.log(.error, failure.message, metadata)
        guard environment.context.featureLevel.agreed >= FeatureLevel.release2 else { return }
        submitFailure(StepFailure(failure: failure, effort: StepEffort()), of: .rejection(of: message))
    }
}

extension Mailbox {
    fileprivate func rejection(of message: StepKey) -> RecordKey {
        kind == .update ? RecordKey(.reply, message) : RecordKey(.step, .rejection(of: message))
    }
}
