import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Values, conditions and waits for messages have no fingerprint, and are matched by position. If a deploy adds or removes one,
// another call of its name gets its record.

extension RunExecution {
    /// Whether a call comes too late to be the one that made its record.
    func isStale(_ record: RecordKey) -> Bool {
        guard let time = recorded.steps[record.key]?.recordedAt, followsRelease4 else { return false }
        // A loop over a set takes its steps' records out of order.
        return state.withLock { time < $0.scheduler.position.ofWaits && !$0.matcher.hasJumps }
    }

    /// Decides whether a call of `now`, `random` or `uuid` may take its record.
    func checkRecord(ofValue value: StepKey) throws {
        let record = RecordKey(.step, value)
        if isStale(record), state.withLock({ $0.unclaimed.noteDifference(at: record) }) { try noteShift(of: value) }
    }

    /// Decides whether such a value may be drawn. Before the end of the history, it may replace one that steps have used.
    func admit(value: StepKey) throws {
        guard let next = laterRecord else { return }
        let record = RecordKey(.step, value)
        // If no outcome has followed the previous one, this may be that call, whose record an added one has taken.
        if value.occurrence > 0, let previous = recorded.steps[StepKey(value.name.text, value.occurrence - 1)],
            state.withLock({ $0.scheduler.position.ofWaits < previous.recordedAt })
        {
            notes?.note(newCall: record, before: next)
            return try noteShift(of: value)
        }
        guard let later = state.withLock({ $0.unclaimed.firstSource(after: $0.scheduler.position.ofWaits) }) else {
            return
        }
        notes?.note(newCall: record, before: later)
        guard isStrict else { return warn(ReplayMarker(.drawn, record)) }
        throw pause(
            "in strict mode, this code draws the value \(value), which is new before the recorded \(later.kind) "
                + "\(later.key)", remedy: "roll back, or guard the call with 'patched'",
            accepting: "draws it, so later steps may get another value than earlier ones")
    }

    func noteShift(of value: StepKey) throws {
        let marker = ReplayMarker(.shifted, RecordKey(.step, value))
        guard isStrict, recorded.steps[marker.key] == nil else { return warn(marker) }
        throw pause("in strict mode, \(marker.warning ?? "")", accepting: "matches the calls by position")
    }

    /// A poll alternates between steps and sleeps of one name. If it ends sooner, the next poll would get its results.
    func checkPoll(_ step: StepKey) throws {
        guard let time = recorded.steps[step]?.recordedAt else { return }
        let isLeftOver = state.withLock { state in
            let sleep = state.names.cursor(step.name.text, .timers)
            return recorded.timers[sleep]?.firedAt ?? .max < time && state.unclaimed.has(RecordKey(.sleep, sleep))
                && state.hasPassedInOrder(time)
        }
        guard isLeftOver else { return }
        throw pause(
            "the recorded step \(step) belongs to an earlier poll of that name, which this code ends sooner",
            remedy: "roll back, or guard the change with 'patched'", accepting: "gives this poll those old results")
    }

    // MARK: Conditions

    /// Call this if a record says that a condition held, and its predicate did not. The predicate may have been edited.
    /// If other conditions share its name, the record may also be theirs.
    func noteUnmet(_ condition: StepKey) throws {
        let step = ConditionKey(condition.name.text, condition.occurrence).step
        guard let time = recorded.steps[step]?.recordedAt, recorded.isChecked(time) else { return }
        state.withLock { $0.unmetConditions[condition.name] = condition }
        let next = ConditionKey(condition.name.text, condition.occurrence + 1)
        if isStrict || recorded.steps[next.step] != nil || recorded.messages?.asks[next.ask] != nil {
            try checkUnmet(condition.name)
        }
    }

    func checkUnmet(_ name: ByteText) throws {
        guard let condition = state.withLock({ $0.unmetConditions.isEmpty ? nil : $0.unmetConditions[name] })
        else { return }
        throw pause(
            "the recorded condition \(condition) held, and this code's predicate is false; it was edited, or "
                + "conditions of that name were removed or reordered", accepting: "continues as if it held")
    }

    // MARK: Waits that have expired

    /// Decides whether a wait may take a record that says that its time was over.
    /// - Parameters:
    ///   - next: the record of the next wait of that name.
    ///   - limit: the call's own limit.
    func checkExpired(_ wait: RecordKey, as ask: StepKey, next: RecordKey, limit: Duration?) throws {
        guard followsRelease4, let known = recorded.messages?.asks[ask], let deadline = known.deadline,
            let endedAt = wait.kind == .receipt ? known.recordedAt : recorded.steps[wait.key]?.recordedAt,
            endedAt >= deadline, recorded.isChecked(endedAt), wait.kind == .step || known.outcome == .timedOut
        else { return }
        if state.withLock({ $0.hasPassedInOrder(endedAt) }) {
            throw pause(
                "the recorded wait \(ask) had expired earlier in the run than this code's wait begins",
                accepting: "ends this code's wait at once, as expired")
        }
        // The recorded wait began after the latest outcome, so its limit was at most this long.
        let start = max(recorded.startedAt, state.withLock { $0.scheduler.position.ofWaits })
        let longest = Duration.nanoseconds(deadline &- start) + .milliseconds(10)
        if let limit, limit > longest, start <= deadline { state.withLock { $0.outlastedWait = (wait, next) } }
    }

    /// A smaller difference may be jitter.
    static func isClearlyLonger(_ length: Int64, than recorded: Int64) -> Bool { length / 5 > recorded / 4 }

    /// Pauses the run if a wait may get the deadline of a removed one with a shorter limit.
    func checkDeadline(of ask: StepKey, limit: Duration?) throws {
        guard let limit, let known = recorded.messages?.asks[ask], let deadline = known.deadline else { return }
        let isDoubtful = state.withLock { state in
            // An ask with an outcome has lost the time at which it began.
            let start =
                known.outcome == nil ? known.recordedAt : max(recorded.startedAt, state.scheduler.position.ofWaits)
            let added = state.scheduler.position.ofAddedStep
            return added > recorded.replayBaseline
                && Self.isClearlyLonger(limit.clampedNanoseconds, than: deadline &- start)
                && state.mayFollowRemovedWait(begunAt: start, endedAt: deadline)
        }
        guard isDoubtful, recorded.messages?.receipt(of: ask) == nil || known.outcome == .timedOut else { return }
        throw pause(
            "the recorded wait \(ask) has a shorter limit than this code's, which follows an added step",
            accepting: "gives this code's wait the recorded deadline")
    }

    /// Pauses the run if a longer wait has taken an expired record, and the code has not reached the next wait of that name.
    func checkOutlastedWait() throws {
        guard
            let wait = state.withLock({ state in
                state.outlastedWait.flatMap { state.unclaimed.has($0.next) ? $0.wait : nil }
            })
        else { return }
        throw pause(
            "the recorded wait \(wait.key) had a shorter limit than this code's, which ends as expired before a later "
                + "recorded wait of that name", accepting: "ends this code's wait at once, as expired")
    }

    // MARK: Messages

    private static let earlyReceipt = ReplayMarker(.stale, RecordKey(.step, StepKey("early", 0)))

    /// Call this before a wait that is not in the history takes a message that was waiting for it.
    /// - Returns: whether the wait comes before the end of the history.
    func admit(receipt: RecordKey, madeAt position: Int64) throws -> Bool {
        let (place, later) = state.withLock { state in
            let place = state.scheduler.position.retract(receipt.key)
            let later = state.unclaimed.first(after: state.scheduler.position.ofWaits)
            return (place, later ?? state.unclaimed.firstPassed(after: position))
        }
        defer { if let place { state.withLock { $0.scheduler.position.advance(to: place, .wait) } } }
        guard let later else {
            markBypassedCalls()
            markIfAccepted(receipt, madeAt: position)
            return false
        }
        // A wait whose message has arrived already never starts, so nothing else has admitted it.
        if !state.withLock({ $0.scheduler.position.isAdded(receipt) }) {
            // Other runs pause at their next call, and the reason must name the graver difference.
            if isStrict { try checkCompensation("starts \(receipt.kind) \(receipt.key)") }
            try admit(receipt, before: later, hasEffect: false)
        }
        if recorded.steps[Self.earlyReceipt.key] == nil,
            state.withLock({ $0.markers.insert(Self.earlyReceipt).inserted })
        {
            record(Self.earlyReceipt)
        }
        return true
    }

    /// Pauses the run if a wait after the end of the history would get a message that the run has received before.
    ///
    /// A receipt has the time of its message, so only the replay's progress shows that. The next replay has a longer history,
    /// and finds this position in a record.
    func checkReceipt(of ask: StepKey) throws {
        guard recorded.messages?.receipt(of: ask) != nil, recorded.steps[Self.earlyReceipt.key] == nil else { return }
        let (isPastHistory, position) = state.withLock { state in
            let position = state.scheduler.position.ofWaits
            // Code that was rolled back meanwhile may have received the message beyond the end of this code's history.
            let isInOrder = !state.matcher.hasJumps && state.scheduler.position.added.isEmpty
            let isPast = state.hasEndedLastWait || position > recorded.lastPlace
            return (isPast && isInOrder, position)
        }
        let key = ReplayMarker(.stale, RecordKey(.step, ask)).key
        let known: Int64? = try recorded.steps[key].map { try decode($0.value, "a position") }
        guard isPastHistory || isLate(ask) || known.map({ $0 <= position }) == true,
            state.withLock({ $0.unclaimed.noteDifference(at: RecordKey(.receipt, ask)) })
        else { return }
        if known == nil, !isDryRun {
            forward(.recordStep(address, key, value: try encode(position, "a position"))) { _ in }
        }
        throw pause(
            "the recorded wait \(ask) came earlier in the run than this code's, which would get its message again",
            accepting: "delivers that message again")
    }

    /// Whether the run took this wait's message before an outcome that the function has got already. A step that was left
    /// out before that outcome may be one of a loop over a set.
    private func isLate(_ ask: StepKey) -> Bool {
        guard let time = takenAt(ask) ?? timeIfRemoved(ask) else { return false }
        return state.withLock { state in
            state.hasPassedInOrder(time)
                && state.unclaimed.firstEffect(after: .min)
                    == state.unclaimed.firstEffect(after: state.scheduler.position.ofWaits)
        }
    }

    /// When a wait took its message, if the call may be the next recorded wait of that name. Otherwise it has only moved.
    private func timeIfRemoved(_ ask: StepKey) -> Int64? {
        guard let time = recorded.messages?.timeOfTaking(ask), recorded.isChecked(time) else { return nil }
        let next = RecordKey(.receipt, StepKey(ask.name.text, ask.occurrence + 1))
        return state.withLock { time < $0.scheduler.position.withoutReceipts && $0.unclaimed.has(next) ? time : nil }
    }

    /// When a strict run took the message of a wait, if that is recorded.
    func takenAt(_ ask: StepKey) -> Int64? {
        isStrict ? recorded.steps[ReplayMarker(.received, RecordKey(.step, ask)).key]?.recordedAt : nil
    }

    /// Pauses the run if its execution would end without messages that earlier code was collecting. They count as received,
    /// so nothing else would report them. An acceptance of another difference does not cover this.
    func checkDroppedMessages(isContinuing: Bool) throws {
        guard let messages = recorded.messages, followsRelease4 else { return }
        for (name, box) in messages.boxes.sorted() {
            let delivered = state.withLock { $0.scheduler.inbox.deliveredCount(in: name) }
            guard delivered < box.takenCount, let mailbox = Mailbox(name),
                mailbox.kind == .signal || mailbox.kind == .update,
                let sentAt = messages.messages[StepKey(name.text, box.takenCount - 1)]?.sentAt,
                sentAt > recorded.replayBaseline || recorded.isBaselineOfOperator
            else { continue }
            let wasListening = state.withLock {
                $0.claims.startedCalls.contains { $0.kind == .receipt && $0.key.name == name }
            }
            let wasCollecting =
                delivered > 0 && wasListening || state.withLock { sentAt > $0.scheduler.position.ofWaits }
            let marker = ReplayMarker(.stale, RecordKey(.step, StepKey("dropped \(name)", box.takenCount)))
            guard recorded.steps[marker.key]?.recordedAt ?? .max > recorded.replayBaseline else { continue }
            guard wasCollecting || (delivered > 0 || wasListening) && (isContinuing || isStrict) else {
                if delivered > 0 || wasListening {
                    warn(ReplayMarker(.unread, RecordKey(.step, StepKey(mailbox.name, 0))))
                }
                continue
            }
            let action = isContinuing ? "continues as new" : "returns"
            record(marker, beforeStop: true)
            if isContinuing { record(Self.earlyContinuation, beforeStop: true) }
            throw pause(
                "this code \(action) before the recorded receipt of the last \(box.takenCount - delivered) of the run's "
                    + "\(mailbox.kind)s to '\(mailbox.name)'",
                accepting:
                    "drops those \(mailbox.kind)s and the rest of the history; 'workflow history' has their values")
        }
    }
}

extension ExecutionState {
    /// Whether a call follows an added step, while the run had not got past the wait that is recorded for it. The code may
    /// then have removed that wait, and the step only looks added.
    mutating func mayFollowRemovedWait(begunAt: Int64, endedAt: Int64) -> Bool {
        begunAt < scheduler.position.ofAddedStep && !unclaimed.hasRecord(after: endedAt)
            && !unclaimed.hasExempt(after: endedAt)
    }

    /// Whether the replay is past a time of the history. A loop over a set takes its steps' records in another order in
    /// each replay, so its waits only seem to come too late.
    func hasPassedInOrder(_ time: Int64) -> Bool {
        let position = scheduler.position.ofWaits
        return time < position && time > matcher.timers.reorderedUntil && !matcher.hasJumps
            && !unclaimed.hasKeyedStep(before: position)
    }
}
