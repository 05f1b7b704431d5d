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
        if isStale(record), state.withLock({ $0.unclaimed.has(record) }) { try noteShift(of: value) }
    }

    /// Decides whether such a value may be drawn. If no outcome has followed the previous one, this may be that call, whose
    /// record an added one has taken.
    func admit(value: StepKey) throws {
        guard value.occurrence > 0, let previous = recorded.steps[StepKey(value.name.text, value.occurrence - 1)],
            state.withLock({ $0.scheduler.position.ofWaits < previous.recordedAt }), let later = laterRecord
        else { return }
        notes?.note(newCall: RecordKey(.step, value), before: later)
        try noteShift(of: value)
    }

    func noteShift(of value: StepKey) throws {
        let marker = ReplayMarker(.shifted, RecordKey(.step, value))
        guard isStrict, recorded.steps[marker.key] == nil else { return warn(marker) }
        throw pause("in strict mode, \(marker.warning ?? "")", accepting: "matches the calls by position")
    }

    private static let earlyReceipt = ReplayMarker(.stale, RecordKey(.step, StepKey("early", 0)))

    /// Call this before a wait that is not in the history takes a message that was waiting for it.
    func noteNewReceipt(madeAt position: Int64) {
        let isEarly = state.withLock { state in
            (state.unclaimed.first(after: state.scheduler.position.ofWaits)
                ?? state.unclaimed.firstPassed(after: position)) != nil
                && state.markers.insert(Self.earlyReceipt).inserted
        }
        if isEarly, recorded.steps[Self.earlyReceipt.key] == nil { record(Self.earlyReceipt) }
    }

    /// Pauses the run if a wait after the end of the history would get a message that the run has received before.
    ///
    /// A receipt has the time of its message, so only the replay's progress shows that. The next replay has a longer history,
    /// and finds this position in a record.
    func checkReceipt(of ask: StepKey) throws {
        let (isUnclaimed, isPastHistory, position) = state.withLock { state in
            let position = state.scheduler.position.ofWaits
            // Code that was rolled back meanwhile may have received the message beyond the end of this code's history.
            let isInOrder = !state.matcher.hasJumps && state.scheduler.position.added.isEmpty
            let isPast = state.hasEndedLastWait || position > recorded.lastPlace
            return (state.unclaimed.has(RecordKey(.receipt, ask)), isPast && isInOrder, position)
        }
        guard isUnclaimed, recorded.messages?.receipt(of: ask) != nil, recorded.steps[Self.earlyReceipt.key] == nil
        else { return }
        let key = ReplayMarker(.stale, RecordKey(.step, ask)).key
        let known: Int64? = try recorded.steps[key].map { try decode($0.value, "a position") }
        guard isPastHistory || known.map({ $0 <= position }) == true else { return }
        if known == nil, !isDryRun {
            forward(.recordStep(address, key, value: try encode(position, "a position"))) { _ in }
        }
        throw pause(
            "the recorded wait \(ask) came earlier in the run than this code's, which would get its message again",
            accepting: "delivers that message again")
    }
}
