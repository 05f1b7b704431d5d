import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// How a body hears from outside. A message is taken when the body is told of it, in the order of what is recorded; the
// receipt is recorded behind that, for histories, for the next execution, and so that the mailbox has room again.

extension RunExecution {
    /// Waits for the next message of a mailbox, and decodes it.
    /// - Parameters:
    ///   - limit: nil waits as long as it takes; a time that is over is recorded as well.
    ///   - hasEnd: whether what it waits for has a time of its own, which others may move.
    ///   - handler: set if a handler gets the message.
    package func receive<Value: Decodable>(
        _ box: Mailbox, as type: Value.Type, within limit: WaitLimit? = nil, hasEnd: Bool = false,
        for handler: HandlerWait? = nil
    ) async throws -> Received<Value> {
        try checkOutsideStep("a wait for \(box.kind) '\(box.name)'")
        try begin("\(box.kind)", box.name, counter: .receives)
        defer { finish("\(box.kind)", box.name) }
        let ask = count(box.text.text, counter: .receives)
        let record = RecordKey(.receipt, ask)
        let next = RecordKey(.receipt, StepKey(ask.name.text, ask.occurrence + 1))
        if !hasEnd {
            try checkExpired(record, as: ask, next: next, limit: limit?.length)
            try checkDeadline(of: ask, limit: limit?.length)
        }
        if let known = recorded.messages?.asks[ask], let deadline = known.deadline, !isAhead(known.recordedAt) {
            limit?.keep(deadline)
        }
        try checkReceipt(of: ask)
        let position = positionBeforeTimeouts
        let madeAt = recorded.messages?.asks[ask] == nil ? positionIfNew(record) : nil
        var traits = PendingCall.Traits(overdue: overdue(ask: ask))
        if handler != nil {
            // Handlers keep receiving while a cancelled run cleans up.
            traits.listens = !isCancelled
            state.withLock { $0.handlers.waits[box] = record }
        }
        let reply: PendingCall.Reply
        do {
            reply = try await self.schedule(record, .wait, traits: traits) { [self] in
                let left = limit?.left(at: environment.loop.wallNow.nanoseconds)
                if hasEnd { return waitForEnd(of: ask, within: left) }
                wait(record, as: ask, within: left) { self.endWait(ask) }
            }
        } catch let error as WorkflowError where error.code == .wrongState && limit != nil {
            guard timesOutWhileContinuing(box) else { throw error }
            return .timedOut
        }
        switch reply {
        case .outcome(.receipt(let receipt)):
            if let position, recorded.messages?.receipt(of: ask) == nil {
                try checkTimeouts(of: record, since: position, hasEnded: true)
            }
            if case .timedOut = receipt, limit == nil, !hasEnd, followsRelease4,
                recorded.isChecked(recorded.messages?.asks[ask]?.recordedAt)
            {
                throw pause(reopening: record)
            }
            if let known = recorded.messages?.asks[ask], known.outcome == nil {
                state.withLock { if !$0.scheduler.position.isAdded(record) { $0.hasEndedLastWait = true } }
            }
            if let time = takenAt(ask) { state.withLock { $0.scheduler.position.noteReceipt(ask, takenAt: time) } }
            // The time of an early wait would look like progress to the code that has made the later records.
            let isEarly = try madeAt.map { try admit(receipt: record, madeAt: $0) } ?? false
            warnIfMisordered()
            let verdict = try await verdict(on: receipt)
            let refusal = verdict == nil ? try await refusal(of: receipt, in: box, by: handler?.validator) : nil
            let received: Received<Value> = try accept(receipt, for: ask, in: box, verdict, refusal, isEarly: isEarly)
            if case .rejected(let message, _) = received {
                try await handler == nil ? untilRejected(message, in: box) : passOver(message, in: box)
            }
            return received
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }

    private func accept<Value: Decodable>(
        _ receipt: MessageReceipt, for ask: StepKey, in box: Mailbox, _ verdict: WrongType?,
        _ refusal: WorkflowFailure?, isEarly: Bool
    ) throws -> Received<Value> {
        // After a rejection, so that a receipt without one proves that the code accepted the message.
        defer { recordReceipt(receipt, for: ask, isEarly: isEarly) }
        switch try readable(receipt) {
        case .timedOut: return .timedOut
        case .message(_, .failure(let failure), _, _): return .failure(failure)
        case .message(let number, .value(let bytes), let sender, let headers):
            let message = StepKey(box.text.text, number)
            guard let refusal else { return try decodeMessage(bytes, message, in: box, from: sender, headers, verdict) }
            reject(message, in: box, refusal.mappingCause(environment.codec.encode))
            return .rejected(message: message, problem: refusal.message)
        }
    }

    /// The time of a wait is over.
    private func endWait(_ ask: StepKey) {
        let record = RecordKey(.receipt, ask)
        submit(
            .message(.take(address, ask: ask, isDue: true)),
            // This clock has been set back, or runs ahead of the one that stamped the command.
            refused: { [self] _ in wait(record, until: soon) { self.endWait(ask) } },
            done: { [self] result in
                // A waiting message kept the timeout from being recorded, and another call may take that message.
                if result.messages?.receipt == nil { wait(record, until: soon) { self.endWait(ask) } }
            })
    }

    /// Waits for something that has an end of its own as well.
    private func waitForEnd(of ask: StepKey, within limit: Duration?) {
        let known = recorded.messages?.asks[ask]
        let operation: MessageOperation
        if let limit, known?.deadline == nil {
            operation = .limit(address, ask: ask, max(0, limit.clampedNanoseconds))
        } else if known == nil {
            operation = .announce(address, ask: ask)
        } else {
            return waitForEnd(of: ask, from: 0)
        }
        submit(
            .message(operation), refused: { self.fail(RecordKey(.receipt, ask), $0) },
            done: { _ in self.waitForEnd(of: ask, from: 0) })
    }

    /// - Parameter earliest: before this there is no other try.
    private func waitForEnd(of ask: StepKey, from earliest: Int64) {
        inspect(about: ask) { [self] run in
            let end = run.messages?.end(of: ask) ?? .max
            wait(RecordKey(.receipt, ask), until: max(end, earliest)) { [self] in
                submit(
                    .message(.take(address, ask: ask, isDue: true)),
                    // It was moved, or the clocks differ.
                    refused: { _ in self.waitForEnd(of: ask, from: self.soon) })
            }
        }
    }

    /// Returns the payload of a mailbox's next message, without consuming it.
    package func nextPayload(in box: Mailbox) -> [UInt8]? {
        state.withLock { $0.scheduler.inbox.nextValue(in: box.text) }
    }

    // MARK: Answers

    /// Answers an update that was received; the first answer stands.
    package func reply(to message: StepKey, _ content: MessageContent) async throws {
        try checkOutsideStep("the reply to an update")
        try checkAnswer(content, to: message)
        var content = content
        if let value = content.value { content = .value(try environment.codec.encode(value)) }
        let record = RecordKey(.reply, message)
        // Older members answer what is received alone.
        if environment.context.featureLevel.agreed < FeatureLevel.release2 { try await receiptsAreRecorded() }
        _ = try await schedule(record, .record) { [self, content] in
            submit(.message(.reply(address, message, content)), refused: { self.fail(record, $0) }) { result in
                // Another branch has answered it.
                if result.wasDone { self.resolve(record) }
            }
        }
    }

    // MARK: Awakeables

    /// Makes an awakeable; its key, and what outside systems know it by.
    package func createAwakeable(
        _ name: String, _ limits: MessageOperation.AwakeableLimits
    ) async throws -> (key: StepKey, token: String) {
        try checkName(name)
        try checkOutsideStep("awakeable '\(name)'")
        let awakeable = count(BranchScope.name(name), counter: .awakeables)
        let record = RecordKey(.awakeable, awakeable)
        try checkBranch(of: record)
        let reply = try await schedule(record, .record) { [self] in
            var writer = ProtobufWriter()
            writer.fixed64(1, environment.random())
            writer.fixed64(2, environment.random())
            let operation = MessageOperation.createAwakeable(
                address, awakeable, secret: writer.bytes, limits: limits)
            let work = { @Sendable in self.submit(.message(operation), refused: { self.fail(record, $0) }) }
            if limits.isEmpty { work() } else { whenAllAreUpgraded(record, work) }
        }
        guard case .outcome(.value(let secret)) = reply else { throw unexpected(record) }
        let token = AwakeableToken(group: environment.group, run: address, awakeable: awakeable, secret: secret)
        state.withLock { $0.tokens.add(token.text, of: awakeable) }
        return (awakeable, token.text)
    }
}
