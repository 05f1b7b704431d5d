import FlotillaRuns
import FlotillaValues

// Durations with jitter equal each other by chance. So a call leaves the timer at its position only after a replay has proven
// that the code dropped or added a timer.

extension CallMatcher {
    struct Timers {
        /// Timers that a sleep took by position, by the later timer that has the sleep's fingerprint.
        fileprivate var doubtful: [RecordKey: RecordKey] = [:]
        /// The latest timer that a call has taken, and when it fired.
        fileprivate var previous: (key: RecordKey, firedAt: Int64)?
        /// The timers that may have gone to another call than their own, by fingerprint, and where that shift began.
        fileprivate var shifted: [UInt64: (record: Record, start: RecordKey)] = [:]
        /// The fingerprints of added calls, with the time of the proof. The code of a loop is added to all iterations.
        fileprivate var added: [UInt64: Int64] = [:]
        fileprivate var takenAhead: Set<RecordKey> = []
        /// Timers have the same number if no outcome was recorded between their starts. Empty if no timer is reserved.
        fileprivate var batches: [StepKey: Int] = [:]
        fileprivate var reservedCount = 0
        /// The latest position at which a step took a record from before it.
        fileprivate(set) var reorderedUntil = Int64.min
        /// By fingerprint, the timers that equal calls have skipped as too early.
        fileprivate var skipped: [UInt64: [RecordKey]] = [:]

        init() {}

        init(_ run: Run, reservedCount: Int) {
            self.reservedCount = reservedCount
            guard reservedCount > 0 else { return }
            var events: [(time: Int64, start: StepKey?)] = []
            run.steps.visit { if !InnerKey.isInner($0) { events.append(($1.recordedAt, nil)) } }
            run.attempts.visit { events.append(($1.failedAt, nil)) }
            run.messages?.messages.visit { events.append(($1.sentAt, nil)) }
            run.timers.visit { events += [($1.startedAt, $0), ($1.firedAt ?? .max, nil)] }
            var batch = 0
            for (_, start) in events.sorted(by: {
                ($0.time, $0.start == nil ? 1 : 0) < ($1.time, $1.start == nil ? 1 : 0)
            }) {
                if let start { batches[start] = batch } else { batch += 1 }
            }
        }
    }

    /// Durations that keep changing are jitter, and must not drop one timer after another.
    private static let droppedTimersMax = 8
    /// Each reserved timer costs a replay.
    private static let reservedTimersMax = 32

    mutating func noteReordering(at position: Int64) { timers.reorderedUntil = position }

    /// - Parameters:
    ///   - isInOrder: the function takes its steps' records in their order, so even an equal timer can be too early.
    ///   - isLast: no record follows the timer at the call's position.
    ///   - removed: a timer that the code may have removed, unless it has the call's duration.
    mutating func matchTimer(
        _ fingerprint: UInt64, cursor: inout StepKey, at position: Int64, isInOrder: Bool, isLast: Bool,
        removed: RecordKey?
    )
        -> Decision
    {
        // The step before a skipped timer has turned out to be moved, and not removed.
        if position == timers.reorderedUntil, let key = timers.skipped[fingerprint]?.popLast() {
            (open[key], unclaimed[key]) = ((fingerprint, nil), nil)
            return .take(key.key)
        }
        var key = RecordKey(.sleep, cursor)
        let isAccepted = isAccepted(passing: key)
        var sleepsAgain = false
        while true {
            while !timers.takenAhead.isEmpty, timers.takenAhead.remove(key) != nil { key.key.occurrence += 1 }
            guard let record = unclaimed[key], record.fingerprint != 0 else { break }
            if record.fingerprint == fingerprint {
                guard isInOrder, record.time < position,
                    isAccepted || isStale(record, at: position) || has(.dropped, key)
                else { break }
            }
            if position <= record.time, let other = leave(key, record, for: fingerprint, at: position) {
                cursor = key.key
                (open[other], unclaimed[other]) = ((fingerprint, nil), nil)
                return .take(other.key)
            }
            let isRolledBack = record.fingerprint != fingerprint && (key == removed || isRolledBack(key))
            let isStale = isStale(record, at: position) || isRolledBack
            let hasLater = timer(fingerprint, after: key, since: position) != nil
            // Code without an open call has slept ahead of it. After a rollback, those sleeps start over behind that call.
            sleepsAgain =
                isStale && has(.added, key) && (sleepsAgain || record.fingerprint == fingerprint)
                && !Run.Timer.isTimeout(record.fingerprint, name: key.key.name)
            guard
                sleepsAgain || has(.dropped, key) || isAccepted && (record.time < position || isRolledBack)
                    || isStale && hasLater
                    || isOfFailedPath(record, at: position)
            else {
                if isStale { return .pause(key) }
                if isGuarded(key, record), !hasLater { return .differs(key) }
                break
            }
            if isStale, record.fingerprint == fingerprint { timers.skipped[fingerprint, default: []].append(key) }
            key.key.occurrence += 1
        }
        if hasRecords, let start = noteShift(of: fingerprint, to: key, at: position) {
            if timers.reservedCount < Self.reservedTimersMax { return .rematch(ReplayMarker(.reserved, start)) }
            if timers.shifted[fingerprint]?.record.time ?? .min > baseline { return .differs(start) }
        }
        // The sleep right before this one has this timer's duration, so this one would end too soon.
        if isLast, let (previous, firedAt) = timers.previous, timers.doubtful[key] == previous, firedAt == position,
            unclaimed[key]?.fingerprint != fingerprint, mayDropTimer
        {
            return .rematch(ReplayMarker(.dropped, previous))
        }
        cursor.occurrence = key.key.occurrence + 1
        open[key] = (fingerprint, nil)
        guard hasRecords else { return .take(key.key) }
        timers.doubtful[key] = nil
        timers.previous = unclaimed[key].map { (key, $0.firedAt) }
        let recorded = unclaimed.removeValue(forKey: key)?.fingerprint ?? 0
        guard recorded != 0, recorded != fingerprint else { return .take(key.key) }
        if let equal = timer(fingerprint, after: key, since: position), timers.doubtful[equal] == nil {
            timers.doubtful[equal] = key
        }
        return .take(key.key, marker: isStrict ? nil : mark(.edited, key), match: .byPosition)
    }

    /// Returns another key for a call, if the timer at its position is proven to belong to a later call.
    private mutating func leave(_ key: RecordKey, _ record: Record, for fingerprint: UInt64, at position: Int64)
        -> RecordKey?
    {
        guard timers.reservedCount > 0 else { return nil }
        if let time = markers[ReplayMarker(.reserved, key)] { timers.added[fingerprint] = time }
        guard record.time <= timers.added[fingerprint] ?? .min else { return nil }
        guard let own = timer(fingerprint, after: key, since: position), own.key.name == key.key.name,
            let batch = timers.batches[key.key], timers.batches[own.key] == batch
        else { return RecordKey(.sleep, insert(fingerprint, before: key, at: position)) }
        // The call is not new: concurrent branches were reordered.
        timers.takenAhead.insert(own)
        return own
    }

    /// Returns the start time of a call's timer by position, if that has another duration and no later timer has the call's.
    mutating func doubt(_ fingerprint: UInt64, at key: RecordKey, _ position: Int64) -> Int64? {
        guard let record = unclaimed[key], record.fingerprint != 0, record.fingerprint != fingerprint, !hasJumps,
            timers.reservedCount < Self.reservedTimersMax, record.time > timers.added[fingerprint] ?? .min,
            !has(.reserved, key), !has(.dropped, key), timer(fingerprint, after: key, since: position) == nil
        else { return nil }
        return record.time
    }

    /// Keeps a timer for a later call.
    mutating func reserve(_ key: RecordKey) -> ReplayMarker? {
        timers.reservedCount += 1
        return mark(.reserved, key)
    }

    /// Returns a timer that an earlier call has taken, and that can belong to a call at this position.
    private func shifted(_ fingerprint: UInt64, at position: Int64) -> (record: Record, start: RecordKey)? {
        timers.shifted[fingerprint].flatMap { position <= $0.record.time && !has(.reserved, $0.start) ? $0 : nil }
    }

    /// An added timer shifts those after it, so that each call equals a timer that an earlier call has taken.
    /// - Returns: the first shifted timer, once a call is left without one that can be its own.
    private mutating func noteShift(of fingerprint: UInt64, to key: RecordKey, at position: Int64) -> RecordKey? {
        let shifted = shifted(fingerprint, at: position)
        guard let record = unclaimed[key] else { return shifted?.start }
        // A timeout cannot wait for that proof, because the wrong deadline would undo work. It rarely has jitter.
        if let shifted, Run.Timer.isTimeout(fingerprint, name: key.key.name),
            record.fingerprint != fingerprint || record.time > shifted.record.firedAt
        {
            return shifted.start
        }
        if shifted != nil || record.fingerprint != fingerprint {
            let earlier = shifted ?? self.shifted(record.fingerprint, at: position)
            timers.shifted[record.fingerprint] = (record, earlier?.start ?? key)
        }
        return nil
    }

    private mutating func timer(_ fingerprint: UInt64, after key: RecordKey, since position: Int64) -> RecordKey? {
        // The cursor and the position only advance, so the timers before them are never needed again.
        while let timer = first(fingerprint) {
            if timer > key, unclaimed[timer]?.time ?? .min >= position { return timer }
            records[fingerprint]?.removeFirst()
        }
        return nil
    }

    var hasDoubtfulTimers: Bool { !timers.doubtful.isEmpty }
    /// Whether a call may have taken the record of another.
    var hasDoubts: Bool { hasDoubtfulTimers || !takenByPosition.isEmpty }

    /// Call this when the function does something new. A timer that is unclaimed then belongs to an earlier sleep.
    func droppedTimer() -> ReplayMarker? {
        guard let timer = timers.doubtful.values.min(), mayDropTimer else { return nil }
        return ReplayMarker(.dropped, timer)
    }

    private var mayDropTimer: Bool { markers.keys.count { $0.kind == .dropped } < Self.droppedTimersMax }
}
