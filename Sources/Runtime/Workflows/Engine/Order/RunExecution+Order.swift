import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Every call of the context that waits for something recorded comes through `ask`, and returns when the journal says
// so.

extension RunExecution {
    /// Asks for something, and waits until the body is told what came of it.
    /// - Parameters:
    ///   - look: looks whether others have told the run what is asked for; on the loop.
    ///   - work: has it done and recorded, where it is not on record. A step's caller does that itself.
    package func ask(
        _ record: RecordKey, _ manner: Journal.Manner, look: Journal.Look?, traits: Journal.Traits = Journal.Traits(),
        work: (@Sendable () -> Void)?
    ) async throws -> Journal.Reply {
        if isOver { try await refuse() }
        if manner == .wait { try Task.checkCancellation() }
        var traits = traits
        traits.listens = traits.listens && manner != .record && (manner == .step || !BranchScope.current.isShielded)
        let hearing = executor.hearing
        if traits.listens, semantics == .v2 {
            if hearsCancellation(hearing) { return .cancelled }
            traits.listens = hearing == nil || hearing == .owed
        }
        do {
            let reply = try await enter(record, manner, look, traits, work)
            if case .cancelled = reply { restore(.atPosition) } else { restore(hearing) }
            return reply
        } catch {
            restore(hearing)
            throw error
        }
    }

    package func ask(
        _ record: RecordKey, _ manner: Journal.Manner, work: (@Sendable () -> Void)? = nil
    ) async throws -> Journal.Reply {
        try await ask(record, manner, look: nil, work: work)
    }

    private func enter(
        _ record: RecordKey, _ manner: Journal.Manner, _ look: Journal.Look?, _ traits: Journal.Traits,
        _ work: (@Sendable () -> Void)?
    ) async throws -> Journal.Reply {
        let known = try await find(record)
        let isLast = executor.isLastJob
        let now = environment.loop.now
        let (reply, isToBeWatched) = progress.withLock { progress -> (Journal.Reply?, Bool) in
            progress.activity.last = now
            if manner != .record { progress.failures.noteCall() }
            var traits = traits
            traits.isInDoubt = traits.isInDoubt && progress.journal.toldUntil <= recorded.interruptedAt
            let isToBeWatched = manner == .step && known == nil && !progress.isWatched
            if isToBeWatched { progress.isWatched = true }
            let isLast = isLast && progress.gate?.allowsShortcut != false
            let reply = progress.journal.ask(record, manner, known, isLast: isLast, work, look: look, traits: traits)
            return (reply, isToBeWatched)
        }
        if isToBeWatched { watchForSlowSteps() }
        if let reply { return reply }
        guard manner == .wait else { return try await nextReply(to: record) }
        return try await nextReplyUnlessCancelled(to: record, listens: traits.listens)
    }

    /// Waits until the body is told what came of something that it has asked for.
    package func nextReply(to record: RecordKey) async throws -> Journal.Reply { try await reply(to: record, 0) }

    /// The same for a wait, which takes nothing once its task is cancelled.
    private func nextReplyUnlessCancelled(to record: RecordKey, listens: Bool) async throws -> Journal.Reply {
        let id = progress.withLock { $0.journal.makeWaiterID() }
        return try await withTaskCancellationHandler {
            try await reply(to: record, id, listens: listens)
        } onCancel: {
            giveUp(record, id)
        }
    }

    /// - Parameter id: names the waiter where it may give up; 0 where it does not.
    private func reply(to record: RecordKey, _ id: UInt64, listens: Bool? = nil) async throws -> Journal.Reply {
        try await withUnsafeThrowingContinuation { waiter in
            let isAttached = progress.withLock {
                !$0.isOver && $0.journal.attach(waiter, id, to: record, listens: listens)
            }
            guard isAttached else { return waiter.resume(throwing: CancellationError()) }
            if id != 0, Task.isCancelled { giveUp(record, id) }
            executor.ring()
        }
    }

    private func giveUp(_ record: RecordKey, _ id: UInt64) {
        progress.withLock { $0.journal.giveUp(record, id) }?.resume(throwing: CancellationError())
    }

    /// What earlier lives of the body have on record; counts it as asked for.
    private func find(_ record: RecordKey) async throws -> RecordedOutcome? {
        if hasStartedCalls { progress.withLock { _ = $0.startedCalls.remove(record) } }
        if record.kind == .receipt {
            if recorded.messages?.receipt(of: record.key) != nil { meet(record) }
            return nil
        }
        if record.kind == .step, let end = progress.withLock({ $0.ends[record.key] }) {
            return RecordedOutcome(
                place: EventPosition(time: .min, kind: .step, key: record.key), outcome: .value(end))
        }
        let known: RecordedOutcome?
        if let inState = recorded.outcome(of: record) {
            known = inState
        } else {
            known = try await findInHistory(record)
        }
        if known != nil || record.kind == .sleep && recorded.timers[record.key] != nil { meet(record) }
        return known
    }

    /// The body has come to something that is recorded.
    package func meet(_ record: RecordKey) {
        progress.withLock { $0.metCount += 1 }
        replay?.meet(record)
    }

    /// The body has asked for all that was recorded before this life of it.
    package var hasCaughtUp: Bool {
        let end: UInt64 = recorded.steps[StepKey.endRequest] == nil ? 0 : 1
        return progress.withLock { progress in
            // Under `v2` the position of a cancellation belongs to no call.
            progress.metCount + (progress.journal.end.isHeard || semantics == .v2 ? end : 0) >= recordedCount
        }
    }

    /// Whether an earlier execution has been here: something is recorded, or was waited for, behind this point.
    package var isReplaying: Bool {
        replay != nil || !hasCaughtUp || hasStartedCalls && !progress.withLock { $0.startedCalls.isEmpty }
    }

    // MARK: What happens

    /// Something was recorded. On the loop, in the order of the record.
    package func learn(_ record: RecordKey, _ known: RecordedOutcome) {
        if let loan { return loan.tell(.recorded(record, known)) }
        let now = environment.loop.now
        let gate = progress.withLock { progress in
            progress.activity.last = now
            if record.key == StepKey.endRequest, case .value(let value) = known.outcome {
                progress.journal.end.record(try? environment.codec.decode(value), at: known.place.time)
            } else if record.kind == .step, recorded.relations?.number(of: record.key) != nil {
                progress.journal.learnInherited(record, known)
            } else {
                progress.journal.learn(record, known)
            }
            return progress.gate
        }
        gate?.didRecord()
        executor.ring()
    }

    /// Whether the body waits for what others may have told the run.
    /// - Parameter child: as of `look(at:child:)`.
    package func looks(at child: StepKey?) -> Bool {
        loan != nil ? child != nil : progress.withLock { !$0.isOver && $0.journal.looks(at: child) }
    }

    /// Others have told the run something, which may be what the body waits for. On the loop.
    /// - Parameter child: the one whose end the run was told of.
    package func look(at run: Run, child: StepKey?) {
        if let loan, let child { return loan.tell(.childEnded(child, run)) }
        let looks = progress.withLock { $0.isOver ? [] : $0.journal.looks(child: child) }
        for look in looks { look(run) }
    }

    /// The state was replaced. On the loop.
    package func lookAgain(at run: Run) {
        if let loan { return loan.tell(.replaced) }
        let unanswered = progress.withLock { progress in
            progress.journal.mail.replace(by: run.messages)
            return progress.journal.unanswered
        }
        for record in unanswered {
            if record.kind == .receipt {
                let known = progress.withLock { $0.journal.mail.outcome(of: record.key) }
                if let known { progress.withLock { $0.journal.learn(record, known) } }
            } else if let known = run.outcome(of: record) {
                learn(record, known)
            }
        }
        let end = RecordKey(.step, StepKey.endRequest)
        if let known = run.outcome(of: end) { learn(end, known) }
        for look in progress.withLock({ $0.isOver ? [] : $0.journal.allLooks }) { look(run) }
        executor.ring()
    }

    /// The run was asked to end.
    package func requestEnd() {
        if let loan { return loan.tell(.endRequested) }
        let gate = progress.withLock { progress in
            progress.journal.end.request()
            return progress.gate
        }
        gate?.didCancelRun()
        executor.ring()
    }

    /// Something that is not recorded came of what the body asked for.
    package func answer(_ record: RecordKey, _ outcome: Outcome = .done) {
        let place = EventPosition(time: .max, kind: record.kind, key: record.key)
        progress.withLock { $0.journal.learn(record, RecordedOutcome(place: place, outcome: outcome)) }
        executor.ring()
    }

    /// What the body asked for cannot be had.
    package func fail(_ record: RecordKey, _ error: any Error) {
        let waiters = progress.withLock { $0.journal.remove(record)?.waiters ?? [] }
        for waiting in waiters { waiting.waiter.resume(throwing: error) }
    }
}

extension RunExecution: RunExecutorHost {
    package func bodyRests() -> Bool {
        let (turn, gate) = progress.withLock { progress -> (Journal.Turn?, (any ExecutionGate)?) in
            guard progress.gate == nil else { return (nil, progress.gate) }
            progress.looksSinceRest = nil
            return (progress.isOver ? Journal.Turn.none : progress.journal.next(), nil)
        }
        guard let gate else { return take(turn ?? .none) }
        let state = gate.advance()
        guard state == .open || state == .closed && mutated(.opensGate) else { return state == .advanced }
        let next = progress.withLock { progress in
            progress.looksSinceRest = nil
            let next = progress.isOver ? .none : progress.journal.next()
            if case .none = next { progress.isTelling = false } else { progress.isTelling = true }
            return next
        }
        if take(next) { return true }
        gate.didSettle()
        return false
    }

    /// - Returns: whether the body goes on.
    private func take(_ turn: Journal.Turn) -> Bool {
        switch turn {
        case .tell(let waiters, let reply):
            if case .cancelled = reply {
                replay?.meet(RecordKey(.step, StepKey.endRequest))
                if semantics == .v2 { executor.trackHearings() }
            }
            for waiter in waiters { waiter.resume(returning: reply) }
            return true
        case .work(let work):
            work()
            return true
        case .recordEnd(let call):
            recordEnd(EndRequest.name(of: call))
            return true
        case .recordCancellation(let steps):
            recordEnd(steps)
            return true
        case .drained:
            _ = halt(.drained)
            return false
        case .none: return false
        case .settled:
            replay?.end.fulfill(nil)
            return false
        }
    }

    package func bodyGoesOn() {
        let now = environment.loop.now
        let isLong = progress.withLock { progress in
            guard !progress.activity.isNamed, progress.activity.last.duration(to: now) > .seconds(1) else {
                return false
            }
            progress.activity.isNamed = true
            return true
        }
        guard isLong, replay == nil else { return }
        environment.logger.log(
            .warning,
            "the workflow function of run \(key) has not suspended for a second, so it receives no events: to wait "
                + "for another branch, use context.condition instead of a loop", metadata)
    }

    private func recordEnd(_ position: some Encodable) {
        do {
            let value = try environment.codec.encode(JSONCoding.encode(position))
            submit(.recordStep(address, StepKey.endRequest, value: value))
        } catch {
            environment.logger.log(.error, "the end of run \(key) cannot be recorded: \(error)", metadata)
            _ = halt(.shutdown)
        }
    }
}

// MARK: After the end

extension RunExecution {
    /// So many calls after the run has stopped here fail at once: a body that lets the first error pass makes none.
    private static let lateCallsAtOnce = 3
    private static let latePauseMax: Duration = .seconds(60)

    /// The context is used after the run has stopped on this node. Each call waits longer, so that a body which goes
    /// on after every error costs little, and nobody waits for it.
    package func refuse() async throws -> Never {
        let (count, error) = progress.withLock { progress -> (Int, any Error) in
            progress.lateCalls += 1
            if progress.activity.rests { progress.activity.isDisturbed = true }
            return (
                progress.lateCalls, progress.bodyHasEnded && !progress.activity.rests ? overError : CancellationError()
            )
        }
        guard count > Self.lateCallsAtOnce else { throw error }
        if count == Self.lateCallsAtOnce + 1, !bodyHasEnded { leaveBehind() }
        let pause = Backoff.delay(from: .milliseconds(10), after: count, upTo: Self.latePauseMax)
        let (loop, hasClock) = (environment.loop, replay == nil)
        await withUnsafeContinuation { (waiter: UnsafeContinuation<Void, Never>) in
            guard hasClock else { return }
            loop.execute { _ = loop.schedule(at: loop.now.advanced(by: pause)) { waiter.resume() } }
        }
        throw error
    }

    private var overError: WorkflowError {
        WorkflowError(.contextEnded, "the context of run \(runID) was used after the run had ended on this node")
    }

    private func leaveBehind() {
        environment.logger.log(
            .warning,
            "run \(key) was stopped on this node, but its workflow function ignores every error: it is abandoned, and "
                + "has no effect; rethrow CancellationError", metadata)
        departure.open()
    }
}
