import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

// Connects the function's calls and its executor to the `ReplayScheduler`.

extension RunExecution {
    /// Makes a call, and waits until the scheduler delivers its reply.
    /// - Parameters:
    ///   - watcher: checks on the loop whether a change of the run is what the call waits for.
    ///   - work: starts the call if it has no recorded outcome. A step's caller does that itself.
    func schedule(
        _ record: RecordKey, _ kind: PendingCall.Kind, watcher: PendingCall.Watcher? = nil,
        traits: PendingCall.Traits = PendingCall.Traits(), work: (@Sendable () -> Void)? = nil
    ) async throws -> PendingCall.Reply {
        if isOver { try await refuse() }
        if kind == .wait { try Task.checkCancellation() }
        if record.kind == .receipt, isContinuing, record.isCarriedOver {
            throw refuseWhileContinuing(record, isCleanup: BranchScope.current.isShielded)
        }
        var traits = traits
        traits.listens = traits.listens && kind != .record && (kind == .step || !BranchScope.current.isShielded)
        let observation = executor.observation
        if traits.listens, semantics == .v2 {
            if observesCancellation(observation) { return .cancelled }
            traits.listens = observation == nil || observation == .owed
            if !traits.listens, kind == .wait { warnIfLooping(at: record) }
        }
        let addedAt = kind == .wait ? positionIfAdded(record) : nil
        defer { if let addedAt { noteEnd(of: record, addedAt: addedAt) } }
        do {
            let reply = try await enter(record, kind, watcher, traits, work)
            if kind == .wait, BranchScope.current.isShielded { try checkShield(around: record) }
            if case .cancelled = reply { restore(.atPosition) } else { restore(observation) }
            return reply
        } catch {
            restore(observation)
            throw error
        }
    }

    private func enter(
        _ record: RecordKey, _ kind: PendingCall.Kind, _ watcher: PendingCall.Watcher?, _ traits: PendingCall.Traits,
        _ work: (@Sendable () -> Void)?
    ) async throws -> PendingCall.Reply {
        var work = work
        var traits = traits
        if let start = work, let position = positionIfNew(record) {
            if kind == .wait, !ChildKey.isEnd(record.key), !record.key.isContinuing { traits.madeAt = position }
            traits.undoCause = BranchScope.current.handledError
            work = { [self, isChecked = traits.madeAt != nil, cause = traits.undoCause] in
                let isAdmitted = mayStart {
                    try isChecked ? admit(record, madeAt: position, undoing: cause) : checkMatches()
                    if record.key.isValue { try admit(value: record.key) }
                }
                if isAdmitted { start() }
            }
        }
        if let start = work, kind == .wait, let position = positionBeforeTimeouts {
            work = { [self] in
                if mayStart({ try checkTimeouts(of: record, since: position, hasEnded: false) }) { start() }
            }
        }
        let known = try await claimOutcome(of: record, kind)
        let isLast = executor.isLastJob
        let now = environment.loop.now
        let isCleanup = kind != .record && (Task.isCancelled || BranchScope.current.isShielded)
        let (reply, isToBeWatched) = state.withLock { state -> (PendingCall.Reply?, Bool) in
            state.eviction.touch(at: now)
            if kind != .record { state.failures.noteCall(isCleanup: isCleanup) }
            var traits = traits
            traits.isInDoubt = traits.isInDoubt && state.scheduler.deliveredUntil <= recorded.interruptedAt
            traits.keepsRetrying = traits.wasInDoubt || traits.keepsRetrying && traits.isInDoubt
            if traits.hasResult, kind == .step { traits.isInDoubt = true }
            let isToBeWatched = kind == .step && known == nil && !state.isWatched
            if isToBeWatched { state.isWatched = true }
            let isLast = isLast && state.foreign?.function.allowsShortcut != false
            let reply = state.scheduler.add(record, kind, known, isLast: isLast, work, watcher: watcher, traits: traits)
            return (reply, isToBeWatched)
        }
        if isToBeWatched { watchForSlowSteps() }
        if let reply { return reply }
        guard kind == .wait else { return try await nextReply(to: record) }
        let id = state.withLock { $0.scheduler.makeWaiterID() }
        return try await withTaskCancellationHandler {
            try await self.reply(to: record, id, listens: traits.listens)
        } onCancel: {
            cancel(record, waiter: id)
        }
    }

    /// Waits for the next reply to a pending call.
    func nextReply(to record: RecordKey) async throws -> PendingCall.Reply { try await reply(to: record, 0) }

    /// - Parameter id: identifies a caller that can be cancelled, and is 0 for others.
    private func reply(to record: RecordKey, _ id: UInt64, listens: Bool? = nil) async throws -> PendingCall.Reply {
        try await withUnsafeThrowingContinuation { waiter in
            let isAttached = state.withLock {
                !$0.isOver && $0.scheduler.attach(waiter, id, to: record, listens: listens)
            }
            guard isAttached else { return waiter.resume(throwing: CancellationError()) }
            if id != 0, Task.isCancelled { cancel(record, waiter: id) }
            executor.wake()
        }
    }

    private func cancel(_ record: RecordKey, waiter id: UInt64) {
        let waiter = state.withLock { state in
            // A message that is only waiting in the mailbox has ended no wait. A child's end may be that of a later wait.
            if !state.unclaimed.isEmpty, !ChildKey.isEnd(record.key),
                let time = state.scheduler.calls[record]?.outcome?.place.time,
                record.kind != .receipt || recorded.messages?.receipt(of: record.key) != nil
            {
                state.noteLoser(record, isAdded: false, at: time)
            }
            return state.scheduler.cancel(record, waiter: id)
        }
        waiter?.resume(throwing: CancellationError())
    }

    /// Waits for something outside the scheduler. Meanwhile nothing is delivered, and a dry run does not end.
    package func withoutDeliveries<Value>(_ body: () async throws -> Value) async rethrows -> Value {
        holdDeliveries()
        defer { releaseDeliveries() }
        return try await body()
    }

    package func holdDeliveries() { state.withLock { $0.scheduler.beginRead() } }

    package func releaseDeliveries() {
        state.withLock { $0.scheduler.endRead() }
        executor.wake()
    }

    /// Gives a pending call an outcome that is not recorded.
    func resolve(_ record: RecordKey, _ outcome: Outcome = .done) {
        let place = EventPosition(time: .max, kind: record.kind, key: record.key)
        state.withLock { $0.scheduler.resolve(record, RecordedOutcome(place: place, outcome: outcome)) }
        executor.wake()
    }

    /// Fails a pending call with an error that is not recorded.
    func fail(_ record: RecordKey, _ error: any Error) {
        let waiters = state.withLock { $0.scheduler.remove(record)?.waiters ?? [] }
        for waiting in waiters { waiting.waiter.resume(throwing: error) }
    }

    // MARK: Claims

    /// Returns the replay's position if a call is not in the history and records are left to claim.
    func positionIfNew(_ call: RecordKey) -> Int64? {
        state.withLock { state in
            guard
                !state.unclaimed.isEmpty || state.matcher.hasDoubts || state.positionOfLaterWait != nil
                    || !state.newBranchErrors.isEmpty || !state.handlers.rejected.isEmpty,
                !state.claims.startedCalls.contains(call),
                call.kind != .sleep || recorded.timers[call.key] == nil
            else { return nil }
            return state.scheduler.position.ofRecords
        }
    }

    /// Returns the outcome of a call if the history has it, and marks the record as claimed.
    private func claimOutcome(of record: RecordKey, _ kind: PendingCall.Kind) async throws -> RecordedOutcome? {
        let childEnd = state.withLock { state in
            let isOpen = state.claims.reach(record)
            if isOpen { state.scheduler.hasOldCallInTurn = true }
            // Values, receipts and the ends of children are recorded without a start.
            if kind != .record, state.unclaimed.rulesOutEarlierUndo(record),
                isOpen || record.kind != .receipt && !ChildKey.isEnd(record.key)
            {
                state.scheduler.noteOldCall(record)
            }
            if kind != .record, state.unclaimed.hasHistory {
                let scope = BranchScope.current
                state.unclaimed.noteCall(
                    record, at: state.scheduler.position.ofWaits, isStep: kind == .step,
                    isShielded: scope.isShielded || scope.handledError != nil)
            }
            state.unclaimed.claim(record)
            return record.kind == .step ? state.childEnds[record.key] : nil
        }
        if record.kind == .receipt {
            if recorded.messages?.receipt(of: record.key) != nil { claim(record) }
            return nil
        }
        if let childEnd {
            return RecordedOutcome(
                place: EventPosition(time: .min, kind: .step, key: record.key), outcome: .value(childEnd))
        }
        var known = recorded.outcome(of: record)
        if known == nil { known = try await archivedOutcome(of: record) }
        if record.kind == .checkpoint, let place = inheritedPlace(of: record) {
            if known != nil { claim(record) }
            state.withLock { $0.scheduler.hasOldCallInTurn = true }
            return RecordedOutcome(place: place, outcome: known?.outcome ?? .value([]))
        }
        guard known != nil || record.kind == .sleep && recorded.timers[record.key] != nil else { return nil }
        claim(record)
        let isLate = state.withLock { state in
            state.scheduler.hasOldCallInTurn = true
            let position = state.scheduler.position.ofWaits
            guard let known, known.place.time < position, record.isEffectOrSignal else { return false }
            state.matcher.noteReordering(at: position)
            return true
        }
        if isLate, let known { try checkPatches(before: record, recordedAt: known.place.time) }
        if kind == .step, let known { try checkBatch(of: record, recordedAt: known.place.time) }
        if isLate, let known { try checkPostponed(record, recordedAt: known.place.time) }
        return known
    }

    /// The function has repeated the call that made a record.
    package func claim(_ record: RecordKey) {
        state.withLock { state in
            state.claims.claim()
            state.unclaimed.claim(record)
        }
        notes?.claim(record)
    }

    /// Whether the function has claimed all outcomes of the history.
    package var hasCaughtUp: Bool {
        let position: UInt64 = recorded.steps[StepKey.endRequest] == nil ? 0 : 1
        return state.withLock { state in
            // Under `v2` the position of a cancellation belongs to no call.
            let isPassed = state.scheduler.cancellation.isDelivered || semantics == .v2
            return state.claims.claimedCount + (isPassed ? position : 0) >= state.claims.recordCount
        }
    }

    /// Whether an earlier execution got further than this point.
    package var isReplaying: Bool {
        isDryRun || !(hasCaughtUp && state.withLock { $0.claims.startedCalls.isEmpty } || isPastHistory)
    }
}

extension RunExecution: RunExecutorHost {
    package func functionIsIdle() -> Bool {
        let (action, foreign) = state.withLock { state -> (ReplayScheduler.Action, (any ForeignFunction)?) in
            if let foreign = state.foreign { return (.none, foreign.function) }
            return (state.nextAction(), nil)
        }
        guard let foreign else { return perform(action) }
        let turn = foreign.advance()
        guard turn == .idle || turn == .running && mutated(.opensGate) else { return turn == .advanced }
        let next = state.withLock { state in
            let next = state.nextAction()
            if case .none = next { state.foreign?.isDelivering = false } else { state.foreign?.isDelivering = true }
            return next
        }
        if perform(next) { return true }
        foreign.didSettle()
        return false
    }

    /// - Returns: whether the function may have something to do now.
    private func perform(_ action: ReplayScheduler.Action) -> Bool {
        switch action {
        case .deliver(let waiters, let reply):
            if case .cancelled = reply {
                notes?.claim(RecordKey(.step, StepKey.endRequest))
                if semantics == .v2 { executor.trackObservations() }
            }
            for waiter in waiters { waiter.resume(returning: reply) }
        case .work(let work): work()
        case .expire(let call, let wait, let time): expire(call, wait, at: time)
        case .recordCancellation(let steps, let time):
            guard mayStart(checkPendingCleanup) else { return false }
            recordCancellation(withoutAddedSteps(steps) + unreachedStepsInDoubt, at: time)
        case .recordVersion1Cancellation(let call): recordCancellation(Version1Cancellation.name(of: call))
        case .drained:
            _ = halt(.drained)
            return false
        case .none:
            unblockContinuation()
            if state.withLock({ !$0.newBranchErrors.isEmpty && $0.scheduler.hasDeliveredAll }),
                !mayStart(checkNewBranchErrors)
            {
                return false
            }
            if state.withLock({ !$0.shadowedPatches.isEmpty && $0.scheduler.hasDeliveredAll }),
                !mayStart(checkShadowedPatches)
            {
                return false
            }
            if recorded.messages != nil, state.withLock({ !$0.hasReplayed && $0.scheduler.hasDeliveredAll }) {
                // A worker is also idle before its function has begun.
                releaseReceipts(hasReplayed: state.withLock { $0.scheduler.calls.count > 0 })
            }
            if recorded.replayBaseline > .min { narrowBaseline() }
            rejectUnansweredUpdates()
            watchIdlePosition()
            releaseAlarm()
            return false
        case .settled:
            notes?.end.fulfill(nil)
            return false
        }
        return true
    }

    package func functionIsBusy() {
        let now = environment.loop.now
        guard state.withLock({ $0.eviction.reportsBusy(at: now) }), !isDryRun else { return }
        environment.logger.log(
            .warning,
            "the workflow function of run \(key) has not suspended for a second, so it receives no events: to wait "
                + "for another branch, use context.condition instead of a loop", metadata)
    }

    private func recordCancellation(_ position: some Encodable, at time: Int64? = nil) {
        do {
            // The state machine reads this list at a timeout. The names of steps are never encrypted.
            let json = try JSONCoding.encode(position)
            let value = followsRelease4 ? json : try environment.codec.encode(json)
            submit(.recordStep(address, StepKey.endRequest, value: value, at: time))
        } catch {
            environment.logger.log(.error, "the end of run \(key) cannot be recorded: \(error)", metadata)
            _ = halt(.shutdown)
        }
    }
}
