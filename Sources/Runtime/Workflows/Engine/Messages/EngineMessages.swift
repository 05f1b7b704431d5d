import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// What others tell a run. Any node of the group takes it.

extension WorkflowEngine {
    // MARK: Signals

    /// Sends a signal to a run. When this method returns, the signal is durable and will be received once.
    /// - Parameters:
    ///   - value: the signal's value, as JSON.
    ///   - sender: a sender ID and a sequence number, which starts at 1 for each run. Duplicates are dropped.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` if the run has finished; `mailboxFull`,
    ///   `messageOutOfOrder`, `invalidName`, `invalidInput`, `inputTooLarge`, `overloaded`, `diskFull`, `unavailable`
    ///   or `stopped`; `CancellationError`.
    public func signal(
        _ id: String, name: String, value: [UInt8], from sender: (name: String, number: UInt64)
    ) async throws {
        _ = try await send(Mailbox(.signal, name), to: id, value, sender.name, sender.number)
    }

    // MARK: Updates

    /// Sends an update to a run, and waits for the workflow function's reply.
    /// - Parameters:
    ///   - input: the update's input, as JSON.
    ///   - updateID: the idempotency key. An update is executed once, even if it is sent several times.
    ///   - timeout: the maximum time to wait. Nil waits for as long as the run is open.
    /// - Returns: nil if the timeout expires. The update stays pending, and you can get its reply with the same ID.
    /// - Throws: the errors of `signal`.
    public func update(
        _ id: String, name: String, input: [UInt8], updateID: String, timeout: Duration? = nil
    ) async throws -> UpdateOutcome? {
        try await update(id, name: name, input: input, updateID: updateID, timeout: timeout, comparesInput: true)
    }

    /// - Parameter comparesInput: false for a call that the engine repeats, which its ID alone identifies.
    package func update(
        _ id: String, name: String, input: [UInt8], updateID: String, timeout: Duration?, comparesInput: Bool,
        headers: RunHeaders? = nil
    ) async throws -> UpdateOutcome? {
        let deadline = timeout.map { environment.loop.now.advanced(by: $0) }
        do {
            _ = try await send(Mailbox(.update, name), to: id, input, updateID, 1, headers: headers)
        } catch let error as WorkflowError where error.code == .conflict && !comparesInput {
            // The run has the call already, in another encoding.
        }
        return try await outcome(ofUpdate: updateID, name: name, of: id, until: deadline)
    }

    /// Waits for the answer to an update that was sent before.
    package func outcome(ofUpdate updateID: String, name: String, of id: String, timeout: Duration) async throws
        -> UpdateOutcome?
    {
        let deadline = environment.loop.now.advanced(by: timeout)
        try await namingErrors { [environment] in try await environment.client.barrier() }
        return try await outcome(ofUpdate: updateID, name: name, of: id, until: deadline, comparesName: true)
    }

    /// Returns the node that should validate a new update before it is sent, or nil if that has to wait for its receipt.
    package func validatingNode(ofUpdate updateID: String, name: String, of id: String) async throws -> NodeID? {
        let (key, node) = (RunKey(defaultNamespace, id), node)
        let look: @Sendable (Run) -> NodeID? = { run in
            // The messages that wait may change the verdict.
            guard run.status == .running, run.steps[ReplayMarker(validatorOf: name).key] != nil,
                run.messages?.senders[Mailbox(.update, name).sender(updateID)] == nil,
                run.messages?.waitingCount ?? 0 == 0
            else { return nil }
            return run.isDormant ? node : run.owner ?? node
        }
        return try await namingErrors { [environment] in
            // Most updates have no validator, and need no read from a majority.
            guard try await environment.withMachine({ $0.state.runs.read(key, look) ?? nil }) != nil else { return nil }
            return try await environment.readMachine { $0.state.runs.read(key, look) ?? nil }
        }
    }

    private func outcome(
        ofUpdate updateID: String, name: String, of id: String, until deadline: MonotonicTime?,
        comparesName: Bool = false
    )
        async throws -> UpdateOutcome?
    {
        let key = RunKey(defaultNamespace, id)
        while true {
            let bell = environment.bells.bell(for: key)
            defer { environment.bells.giveBack(bell, for: key) }
            let found = try await namingErrors { [environment] in
                try await environment.withMachine {
                    UpdateLook($0.state.runs[key], Mailbox(.update, name), updateID, comparesName: comparesName)
                }
            }
            switch found {
            case .replied(.value(let value)): return .replied(try environment.codec.decode(value))
            case .replied(.failure(let failure)): return .rejected(failure.mappingCause(environment.codec.decode))
            case .unanswered(let status):
                throw WorkflowError(.wrongState, "workflow '\(id)' is \(status), and has not answered '\(updateID)'")
            case .removed: throw notFound(id)
            case .unknown:
                throw WorkflowError(.notFound, "workflow '\(id)' has no update '\(name)' with the ID '\(updateID)'")
            case .forgotten:
                throw WorkflowError(
                    .wrongState,
                    "'\(updateID)' was sent to an earlier execution of '\(id)'; \(WorkflowError.forgottenReply)")
            case .waits: break
            }
            let cancelTimer = deadline.map { environment.loop.promise(bell, fulfilledAt: $0, with: ()).cancel }
            defer { cancelTimer?() }
            if let deadline, environment.loop.now >= deadline { return nil }
            try await bell.wait()
            guard !environment.bells.isClosed else {
                throw WorkflowError(.stopped, "\(node) is shutting down; use another node")
            }
        }
    }

    // MARK: Awakeables

    /// Completes an awakeable; the same again does nothing.
    /// - Parameters:
    ///   - token: as the run gave it.
    ///   - value: JSON; nil rejects it with `reason`.
    ///   - type: of the failure that it is rejected with; nil for the usual one.
    /// - Throws: `WorkflowError` with `notFound` for a token that no run has; `alreadyCompleted`; otherwise as
    ///   `signal`.
    package func complete(_ token: String, value: [UInt8]?, reason: String = "", type: String? = nil) async throws {
        let token = try AwakeableToken(checking: token)
        let content: MessageContent
        if let value {
            content = .value(try messagePayload(value))
        } else {
            let usual = WorkflowFailure(WorkflowError(.rejected, reason))
            content = .failure(type.map { WorkflowFailure(type: $0, message: reason) } ?? usual)
        }
        _ = try await proposing(
            .complete(token.run, token.awakeable, secret: token.secret, content))
    }

    /// Says that an awakeable is still worked on.
    /// - Throws: `WorkflowError` with `notFound`; `wrongState` where nobody waits for it any more; `unavailable` while
    ///   the fleet has nodes of a version that does not know this.
    package func heartbeat(_ token: String) async throws {
        let token = try AwakeableToken(checking: token)
        guard environment.context.featureLevel.agreed >= FeatureLevel.release2 else {
            throw WorkflowError(
                .unavailable, "the fleet is being upgraded; heartbeats work once all nodes are upgraded")
        }
        _ = try await proposing(.heartbeat(token.run, token.awakeable, secret: token.secret))
    }

    // MARK: Below

    package func send(
        _ box: Mailbox, to id: String, _ value: [UInt8], _ sender: String, _ number: UInt64, headers: RunHeaders? = nil
    ) async throws -> OperationResult {
        for (what, name, limit) in [
            ("name", box.name, WorkflowLimits.nameBytesMax),
            ("sender or id", sender, WorkflowLimits.workflowIDBytesMax),
        ] {
            guard !name.isEmpty, name.utf8.count <= limit, !name.hasPrefix("$") else {
                throw WorkflowError(
                    .invalidName, "'\(name)' is not a \(what) of 1 to \(limit) bytes that does not begin with '$'")
            }
        }
        guard number > 0 else { throw WorkflowError(.invalidInput, "a sender's messages are numbered from 1") }
        // A change to a schedule or a recurring job contains its input.
        let isChange =
            box.kind == .update && [InternalID.schedulePrefix, InternalID.jobPrefix].contains { id.hasPrefix($0) }
        let encoded = try messagePayload(value, allowing: isChange ? environment.limits.inputBytesMax : 0)
        return try await proposing(
            .send(
                MessageOperation.Sending(
                    workflowID: id, box: box, value: encoded, sender: sender, number: number,
                    headers: try headers?.encoded(by: environment.codec))),
            // Pausing a schedule is one way to relieve an overloaded fleet.
            isAdmitted: isChange && value.count <= 4_096)
    }

    private func proposing(_ operation: MessageOperation, isAdmitted: Bool = false) async throws -> OperationResult {
        try await admitting(isAdmitted ? nil : operation.payloadBytes) { [environment] in
            do {
                return try environment.result(
                    of: try await environment.client.propose(
                        [WorkflowOperation.message(operation).encoded], ownerEpoch: 0))
            } catch let refused as Refused where refused.code == .conflict || refused.code == .alreadyCompleted {
                guard let same = try await self.repetition(of: operation) else { throw refused }
                return same
            }
        }
    }

    private func messagePayload(_ value: [UInt8], allowing size: Int = 0) throws -> [UInt8] {
        try payload(value, limit: max(size, WorkflowLimits.messageBytesMax), "the message")
    }
}

/// How an update stands.
private enum UpdateLook: Sendable {
    case waits
    case replied(MessageContent)
    /// The run has ended without an answer.
    case unanswered(WorkflowStatus)
    case removed
    case unknown
    /// By an execution that is over.
    case forgotten

    init(_ run: Run?, _ box: Mailbox, _ id: String, comparesName: Bool) {
        let sender = box.sender(id)
        guard let run, let messages = run.messages else {
            self = run == nil ? .removed : .unknown
            return
        }
        if let reply = messages.answers[sender] {
            let isOther = comparesName && messages.senders[sender]?.hasOtherName(than: box) == true
            self = isOther ? .unknown : .replied(reply.content)
            return
        }
        guard let message = messages.senders[sender]?.message else {
            self = messages.senders[sender] == nil ? .unknown : .forgotten
            return
        }
        if message.name != box.text, comparesName {
            self = .unknown
        } else if let reply = messages.messages[message]?.reply {
            self = .replied(reply.content)
        } else {
            self = run.status.isFinished ? .unanswered(run.status) : .waits
        }
    }
}

extension WorkflowError {
    fileprivate static let forgottenReply = "its reply is not retained"

    /// Whether an update was handled too long ago. Released nodes send no other sign of that than the text.
    package var isForgottenReply: Bool { code == .wrongState && message.hasSuffix(Self.forgottenReply) }
}
