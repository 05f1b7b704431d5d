import FlotillaIO
package import FlotillaRuns
import FlotillaValues

// A handler is a `receive` followed by a branch, so it adds no kind of record. These rules hold for every language.

struct HandlerState {
    /// The prefixes of the messages that were received, and whose handlers have not ended.
    var running: Set<String> = []
    /// No further message goes to a handler in this execution.
    var isStopped = false
    /// The updates whose handlers were cancelled.
    var unanswered: [StepKey] = []
    /// The running handlers whose updates an earlier execution has rejected.
    var rejected: Set<StepKey> = []
    /// The open wait of each mailbox that has a handler.
    var waits: [Mailbox: RecordKey] = [:]
    /// The steps of handlers that the replay has left unclaimed, by their own names. The first new step fills it.
    var droppedSteps: [Substring: [RecordKey]]?

    /// The handlers take no more messages, and some have yet to end. Their waits do not show that the function continues.
    var isUnwinding: Bool { waits.isEmpty && !running.isEmpty && !isStopped }
}

/// The settings of a wait whose message goes to a handler.
package struct HandlerWait: Sendable {
    var validator: UpdateValidator?
    /// The same validator for a query. A hosted function answers that between its turns.
    var earlyValidator: UpdateValidator?

    package init(validator: UpdateValidator? = nil, earlyValidator: UpdateValidator? = nil) {
        (self.validator, self.earlyValidator) = (validator, earlyValidator ?? validator)
    }
}

/// A received message, which must be passed to `RunExecution.handle`.
package struct HandledMessage<Value: Sendable>: Sendable {
    package let value: Value
    package let sender: String
    let box: Mailbox
    let key: StepKey
    let headers: [String: String]

    var prefix: String { key.handlerPrefix }
}

extension StepKey {
    /// The calls of a handler are named after its message, so concurrent handlers cannot take each other's records.
    fileprivate var handlerPrefix: String { "\(name)[\(occurrence)]/" }

    fileprivate var ownName: Substring { inHandler?.name ?? name.text[...] }
}

extension RunExecution {
    private struct HandlersStopped: Error {}
    private static let interruption = "the handler was cancelled before it had finished"

    /// Waits for the next valid message of a handler.
    /// - Returns: nil if this execution handles no more messages.
    package func nextMessage<Value: Decodable & Sendable>(
        in box: Mailbox, as type: Value.Type, _ wait: HandlerWait
    ) async throws -> HandledMessage<Value>? {
        guard semantics == .v2 else {
            throw WorkflowError(.wrongState, "a run from before version 0.2.0 cannot have handlers; use receive")
        }
        guard state.withLock({ $0.handlers.waits[box] == nil }) else {
            throw WorkflowError(.duplicateStep, "\(box.kind) '\(box.name)' has a handler already")
        }
        if let validator = wait.earlyValidator { offer(validator, for: box.name) }
        defer {
            state.withLock { state in
                state.handlers.waits[box] = nil
                if wait.validator != nil { state.queries[ByteText(ValidationQuery.name(of: box.name))] = nil }
            }
        }
        do {
            while !isContinuing, state.withLock({ !$0.handlers.isStopped }) {
                guard case .value(let value, let key, let sender, let own) = try await receive(box, as: type, for: wait)
                else { continue }
                let headers = try texts(of: own)
                let message = HandledMessage(value: value, sender: sender, box: box, key: key, headers: headers)
                state.withLock { _ = $0.handlers.running.insert(message.prefix) }
                return message
            }
        } catch is HandlersStopped {}
        return nil
    }

    /// Runs the handler of a message, and answers an update with its result or its error.
    /// - Throws: the error of a signal's handler, which has no sender to go to, and so must fail the function.
    package func handle<Value>(_ message: HandledMessage<Value>, _ body: () async throws -> [UInt8]) async throws {
        defer {
            state.withLock { _ = $0.handlers.running.remove(message.prefix) }
            watchers.tell()
        }
        // A handler that starts after the run's cancellation is no cleanup.
        restore(.owed)
        var scope = BranchScope.current
        (scope.prefix, scope.handledMessage) = (message.prefix, message.key)
        scope.headers.merge(message.headers) { $1 }
        let answer: MessageContent
        do {
            let wasRejected = recorded.messages?.messages[message.key]?.reply?.content.failure != nil
            if wasRejected { state.withLock { _ = $0.handlers.rejected.insert(message.key) } }
            defer { if wasRejected { state.withLock { _ = $0.handlers.rejected.remove(message.key) } } }
            answer = .value(try await BranchScope.$current.withValue(scope) { try await body() })
        } catch {
            guard !isOver else { return }
            if error is CancellationError || isCancellation(error) {
                return noteInterruption(of: message.key, in: message.box)
            }
            if message.box.kind == .signal { throw joinFailures([error], as: error) }
            if recorded.messages?.messages[message.key]?.reply == nil {
                try checkEnd(ofHandler: message.prefix, after: error)
            }
            state.withLock { $0.failures.noteRejection(byHandler: message.prefix) }
            answer = .failure(WorkflowFailure(withCauseOf: error).mappingCause(environment.codec.encode))
        }
        if message.box.kind == .update { try await reply(to: message.key, answer) }
    }

    /// An update stays unanswered if the run ends, because an operator's retry may finish its handler.
    private func noteInterruption(of message: StepKey, in box: Mailbox) {
        if let reply = recorded.messages?.messages[message]?.reply {
            if reply.content.failure != nil {
                claim(RecordKey(.reply, message))
                state.withLock { $0.failures.noteRejection(byHandler: message.handlerPrefix) }
            }
        } else if box.kind == .update {
            state.withLock { $0.handlers.unanswered.append(message) }
        }
        // After an error in the middle of a replay, the warning would outlast the rollback.
        guard recordAfterError == nil, followsRelease4 else { return }
        warn(ReplayMarker(.unfinished, RecordKey(.step, message)))
    }

    /// Call this when the function is idle. If it has continued without a handler, the sender must not wait for its end.
    func rejectUnansweredUpdates() {
        guard state.withLock({ !$0.handlers.unanswered.isEmpty }), !isDryRun, !cancel.isMade, mismatch == nil,
            laterRecord == nil, state.withLock({ !$0.handlers.isUnwinding }),
            state.withLock({ $0.scheduler.calls.members.contains { $1.kind == .wait && $1.traits.listens } })
        else { return }
        let failure = WorkflowFailure(WorkflowError(.rejected, Self.interruption))
        for message in state.withLock({ exchange(&$0.handlers.unanswered, with: []) }) {
            state.withLock { $0.failures.noteRejection(byHandler: message.handlerPrefix) }
            submit(.message(.reply(address, message, .failure(failure))))
        }
    }

    /// Returns the error of a function that a handler's failure has cancelled. A failed compensation must not be hidden.
    package func failure(ofHandler failure: any Error, andFunction error: any Error) -> any Error {
        (error as? WorkflowError)?.code == .compensationFailed ? error : joinFailures([failure], as: failure)
    }

    /// Call this before a new effect. Unchanged code has repeated all rejections by then.
    func checkRejectedHandlers(before call: RecordKey) throws {
        let accepting = "starts the call, although the sender has got a rejection"
        for message in state.withLock({ $0.handlers.rejected.sorted() }) {
            // The marker shows that an acceptance was for this update.
            let marker = ReplayMarker(.stale, RecordKey(.step, StepKey("rejected \(message.name)", message.occurrence)))
            if state.withLock({ $0.unclaimed.noteDifference(at: RecordKey(.reply, message)) }) {
                record(marker, beforeStop: true)
                throw pause(
                    "the handler of \(message) has rejected it, and this code starts step \(call.key) instead",
                    remedy: "roll back, or guard the change with 'patched'", accepting: accepting)
            }
            // A retry exempts the rejection, and removes the failure that had cancelled the handler.
            if recorded.steps[marker.key]?.recordedAt ?? .max > recorded.replayBaseline,
                recorded.messages?.messages[message]?.reply?.content.failure?.message == Self.interruption,
                call.key.name.text.utf8.contains(message.handlerPrefix.utf8)
            {
                record(marker, beforeStop: true)
                throw pause(
                    "\(message) was rejected when its handler was cancelled, and that handler would now start step \(call.key)",
                    remedy: "let the handler throw for this update", accepting: accepting)
            }
        }
    }

    /// Pauses the run if a new step may repeat one that this code has dropped from the handler of an earlier message.
    func checkMovedFromHandler(_ step: RecordKey) throws {
        let dropped = state.withLock { state -> RecordKey? in
            if state.handlers.droppedSteps == nil {
                let records = ["signal/", "update/"].flatMap(state.unclaimed.steps(startingWith:))
                state.handlers.droppedSteps = Dictionary(grouping: records) { $0.key.ownName }
            }
            guard state.handlers.droppedSteps?.isEmpty == false else { return nil }
            let own = step.key.inHandler
            return state.handlers.droppedSteps?[step.key.ownName]?.first { record in
                guard let message = record.key.inHandler?.message, message != own?.message else { return false }
                // A loop over a set may have yet to register that handler.
                let isDue =
                    !state.matcher.hasJumps || state.handlers.waits.keys.contains { message.hasPrefix("\($0.text)[") }
                return isDue && state.unclaimed.has(record) && !state.handlers.running.contains("\(message)/")
            }
        }
        guard let dropped, recorded.begunAt(of: step.key) == nil else { return }
        throw pause(
            "this code starts step \(step.key), and has not called the recorded step \(dropped.key)",
            remedy: "roll back, or guard the change with 'patched'",
            accepting: "starts the call, which repeats that step's effect if it has only moved")
    }

    /// Reports a step that a dry run would start after a changed call of its name. A handler's waits do not show that.
    func noteSplitBatch(before step: RecordKey) {
        let changed = state.withLock { state -> RecordKey? in
            guard step.isEffect, !state.handlers.waits.isEmpty else { return nil }
            return state.matcher.takenByPosition.values.map(\.record).filter { $0.key.ownName == step.key.ownName }
                .min()
        }
        guard let changed, recorded.begunAt(of: step.key) == nil else { return }
        notes?.note(newCall: step, afterChanged: changed)
    }

    /// Pauses the run if a replay fails in an update's handler that had got further.
    private func checkEnd(ofHandler prefix: String, after error: any Error) throws {
        let later = state.withLock { state in
            state.unclaimed.times.keys.filter { $0.key.name.text.utf8.contains(prefix.utf8) }.min()
        }
        if let later { throw pause(afterBranchError: "\(WorkflowFailure(error))".cut(600), before: later) }
    }

    package func waitForHandlers(stopping: Bool) async throws {
        try checkOutsideStep("a wait for the handlers")
        try checkOutsideHandler("wait for the handlers")
        if stopping {
            let waits = state.withLock { state in
                state.handlers.isStopped = true
                return state.handlers.waits.values.sorted()
            }
            for wait in waits { fail(wait, HandlersStopped()) }
        }
        let haveFinished: @Sendable () -> Bool = { [self] in state.withLock { $0.handlers.running.isEmpty } }
        _ = try await condition("handlers", within: nil, isBuiltIn: true, holds: haveFinished) {
            haveFinished() ? true : nil
        }
    }

    func checkOutsideHandler(_ action: String) throws {
        guard BranchScope.current.handledMessage != nil else { return }
        throw WorkflowError(
            .wrongState, "a handler cannot \(action); set a variable, and let the workflow function do that")
    }
}
