import FlotillaRuns
import FlotillaValues

/// Decides which record belongs to a call that has a fingerprint. docs/internals/replay.md gives the reasons.
///
/// The cursor of a name is the occurrence after the highest one that a call has taken.
struct CallMatcher {
    enum Match {
        case expected
        /// The call has passed over unclaimed records.
        case ahead
        /// The record has another fingerprint.
        case byPosition
    }

    enum Decision {
        /// The call uses this key, whether it has a record or not.
        /// - Parameters:
        ///   - marker: is to be recorded.
        ///   - match: how the record differs from the one that the call made.
        case take(StepKey, marker: ReplayMarker? = nil, match: Match = .expected)
        /// An earlier call took the wrong record. A replay with this marker matches correctly.
        case rematch(ReplayMarker)
        /// The record at the call's position was made before the call could have been.
        case pause(RecordKey)
        /// The record at the call's position has another fingerprint, in strict mode or after too many repairs.
        case differs(RecordKey)
        /// The record at a transactional call's position is unfinished, and has another fingerprint.
        case mayHaveCommitted(RecordKey)
        /// Another call has continued this call's unfinished step, and used its idempotency key.
        case usurped(RecordKey)
        /// Another call has taken this call's record, and new calls may have used its result.
        case misused(RecordKey)
    }

    struct Record {
        var fingerprint: UInt64
        var time: Int64
        /// The step has begun, and the call that takes the record runs it again.
        var isUnfinished = false
        var firedAt = Int64.max
    }

    /// Counts the equal calls since the last time that none was open. A call stays open if it took a record by
    /// position, or got none.
    private struct Ordinals {
        var next: UInt64 = 0
        var open = 0
    }

    /// The first call of a name that passed over a record, and how many have done so.
    private struct Jump {
        var call: UInt64
        var passed: RecordKey
        var count = 1
    }

    /// Markers stay in memory, and a handler may contain a long loop.
    private static let handlerMarkersMax = 1000

    /// Calls that are inserted before a reserved record are counted under their name with this suffix.
    private static let insertedSuffix = "[$new]"

    var unclaimed: [RecordKey: Record] = [:]
    /// The records of each fingerprint, in order. Claimed ones are removed lazily.
    var records: [UInt64: ArraySlice<RecordKey>] = [:]
    /// The time of each step name's latest record.
    private var latest: [ByteText: Int64] = [:]
    private(set) var markers: [ReplayMarker: Int64] = [:]
    /// Whether an archived step of the user's lacks a fingerprint.
    private(set) var hasUndescribedArchive = false
    let baseline: Int64
    /// A fork or a retry may redo the calls from this time to the baseline in another order.
    private let orderedUntil: Int64
    /// A fork has set the baseline, or a retry without a failed call.
    private let isBaselineOfFork: Bool
    /// An operator has accepted a pause at a stale record. Calls may pass the records before this time, in any branch.
    private var acceptedPassingUntil = Int64.min
    /// The records inside a patch whose rollback an operator has accepted. No call takes them by position.
    private var replaced: Set<RecordKey> = []
    /// The times of each retried failure and of its retry.
    private(set) var retries: [(failedAt: Int64, retriedAt: Int64)] = []
    /// The steps that were recorded between such a failure and its retry, by name and in order.
    private var failedPath: [ByteText: ArraySlice<RecordKey>] = [:]
    /// The fingerprints of the steps that a retry has forgotten and no call has taken.
    private var forgotten: [RecordKey: UInt64] = [:]
    private(set) var retriedWrites: [ByteText: [RetriedWrites]] = [:]
    private(set) var lastStepAt = Int64.min

    /// The records that went by position, by fingerprint, with the position and `newCallCount` of that moment.
    private(set) var takenByPosition:
        [UInt64: (record: RecordKey, time: Int64, call: UInt64, position: Int64, newCalls: Int)] = [:]
    /// The latest of those for each name, unless an acceptance or a fork covers it, and the position of that moment.
    private var lastEdited: [ByteText: (record: RecordKey, position: Int64)] = [:]
    /// A call without a record that began together with an edited one of its name. A deploy may have inserted a call, so
    /// that each later one has moved to the next record.
    private(set) var surplus: (call: RecordKey, edited: RecordKey)?
    /// A retry has forgotten steps that `forgotten` lacks.
    private var hasUnlistedRetry = false
    private var handlerMarkerCount = 0
    private var newCallCount = 0
    /// The unfinished steps that went by position, and whether their new call has started.
    private var continued: [RecordKey: Bool] = [:]
    private var jumps: [ByteText: Jump] = [:]
    /// By the first key of each name.
    private var insertedCursors: [RecordKey: UInt64] = [:]
    private var takenInserted: Set<RecordKey> = []
    var timers = Timers()
    private var ordinals: [UInt64: Ordinals] = [:]
    /// The fingerprints of the calls that have not returned, and the entry of `ordinals` that each one holds.
    var open: [RecordKey: (fingerprint: UInt64, call: UInt64?)] = [:]

    /// Whether the history has fingerprints.
    private(set) var hasRecords = false
    var salt: [UInt8]?
    /// Whether differences that cannot be proven pause the run too.
    var isStrict = false
    /// Only the records of added calls are left after the replay's position.
    var isPastHistory = false

    init(_ run: Run) {
        (baseline, orderedUntil) = (run.replayBaseline, run.isBaselineOfOperator ? .max : run.checkedUntil)
        isBaselineOfFork = run.replayBaseline > .min && !run.isBaselineOfOperator && !run.isBaselineOfRetry
        var names: Set<ByteText> = []
        run.steps.visit { key, step in
            if !InnerKey.isInner(key) { lastStepAt = max(lastStepAt, step.recordedAt) }
            guard let marker = ReplayMarker(key) else { return }
            markers[marker] = step.recordedAt
            if marker.kind == .handling { handlerMarkerCount += 1 }
            if marker.kind == .retried, step.value == Array("false".utf8) { hasUnlistedRetry = true }
            if marker.kind == .written { retriedWrites[marker.call.key.name, default: []].append(.init(key, step)) }
        }
        retries = markers.filter { $0.key.kind == .retried }.map {
            (Int64(clamping: $0.key.call.key.occurrence), $0.value)
        }
        for marker in markers.keys where marker.kind == .redone {
            forgotten[marker.call] = run.forgottenFingerprint(of: marker.call.key)
        }
        let pausedAt = markers.filter { $0.key.kind == .passed && $0.value < run.replayBaseline }.values.max()
        // A retry moves the baseline too, but accepts nothing.
        if let pausedAt, run.checkedUntil == .min { acceptedPassingUntil = run.isBaselineOfRetry ? pausedAt : baseline }
        for (marker, time) in markers where marker.kind == .replaced && run.hasAccepted(pauseAt: time) {
            replaced.insert(marker.call)
        }
        Self.visitRecords(of: run) { key, record in if record.fingerprint != 0 { names.insert(key.key.name) } }
        guard !names.isEmpty else { return }
        hasRecords = true
        timers = Timers(run, reservedCount: markers.keys.count { $0.kind == .reserved && $0.call.kind == .sleep })
        Self.visitRecords(of: run) { key, record in
            let name = key.key.name
            if names.contains(name) || names.contains(Self.inserted(name)) { add(key, record) }
        }
    }

    /// Later visits of a key replace earlier ones.
    private static func visitRecords(of run: Run, _ visit: (RecordKey, Record) -> Void) {
        func step(_ key: StepKey, _ fingerprint: UInt64, _ time: Int64, isUnfinished: Bool = false) {
            let fingerprint = Fingerprint.isUnknownUndo(fingerprint) ? 0 : fingerprint
            visit(RecordKey(.step, key), Record(fingerprint: fingerprint, time: time, isUnfinished: isUnfinished))
        }
        for (key, progress) in run.progress where progress.begunAt != 0 {
            step(key, progress.fingerprint, max(progress.recordedAt, progress.begunAt), isUnfinished: true)
        }
        for (_, message) in run.relations?.outbox.elements ?? [] {
            if let key = message.step { step(key, message.fingerprint, message.createdAt) }
        }
        run.attempts.visit { step($0, $1.fingerprint, $1.failedAt, isUnfinished: $1.nextAt != nil) }
        run.steps.visit { step($0, $1.fingerprint, $1.recordedAt) }
        run.timers.visit { key, timer in
            let record = Record(fingerprint: timer.fingerprint, time: timer.startedAt, firedAt: timer.firedAt ?? .max)
            visit(RecordKey(.sleep, key), record)
        }
    }

    private static func inserted(_ name: ByteText) -> ByteText { ByteText(name.text + insertedSuffix) }

    private mutating func add(_ key: RecordKey, _ record: Record) {
        unclaimed[key] = record
        if key.kind == .step { latest[key.key.name] = max(latest[key.key.name] ?? .min, record.time) }
    }

    /// Whether the archived steps of a name have to be added.
    func knows(_ name: ByteText) -> Bool { latest[name] != nil }

    mutating func add(archived step: Run.Step, as key: StepKey) {
        if step.fingerprint == 0, key.isOfUser { hasUndescribedArchive = true }
        add(
            RecordKey(.step, key),
            Record(
                fingerprint: Fingerprint.isUnknownUndo(step.fingerprint) ? 0 : step.fingerprint, time: step.recordedAt))
    }

    /// Call this once, after all archived steps were added.
    mutating func index() {
        for (key, record) in unclaimed where record.fingerprint != 0 {
            records[record.fingerprint, default: []].append(key)
        }
        // Each has the rank that it will have once it is redone, so that later replays choose alike.
        for (key, fingerprint) in forgotten where fingerprint != 0 { records[fingerprint, default: []].append(key) }
        for (fingerprint, keys) in records where keys.count > 1 {
            let hasOneName = keys.allSatisfy { $0.key.name == keys[keys.startIndex].key.name }
            func rank(_ key: RecordKey) -> (Int64, StepKey) {
                (hasOneName ? 0 : unclaimed[key]?.time ?? .max, key.key)
            }
            records[fingerprint] = keys.sorted { rank($0) < rank($1) }[...]
        }
        guard !retries.isEmpty else { return }
        let keys = unclaimed.filter { $0.key.kind == .step && retryTime(after: $0.value, at: .max) != nil }.keys
        failedPath = Dictionary(grouping: keys.sorted { $0.key < $1.key }, by: \.key.name).mapValues { $0[...] }
    }

    private func retryTime(after record: Record, at position: Int64) -> Int64? {
        retries.filter { $0.failedAt <= position && $0.failedAt < record.time && record.time < $0.retriedAt }.map(
            \.retriedAt
        ).min()
    }

    /// Returns the fingerprint to look for. After a retry, equal calls overlap differently, so their ordinals differ.
    private mutating func expectedFingerprint(of call: UInt64, _ ordinal: UInt64, _ name: ByteText, at position: Int64)
        -> UInt64
    {
        let own = Fingerprint.mix(call, ordinal: ordinal)
        guard !failedPath.isEmpty, let keys = failedPath[name]?.drop(while: { unclaimed[$0] == nil }) else {
            return own
        }
        failedPath[name] = keys
        let exact = first(own).flatMap { unclaimed[$0]?.time } ?? .max
        if retries.allSatisfy({ exact < $0.retriedAt }) { return own }
        for key in keys {
            // A record from after the retry must not change this choice in a replay.
            if let record = unclaimed[key], Fingerprint.isMix(record.fingerprint, of: call),
                let retriedAt = retryTime(after: record, at: position), exact >= retriedAt
            {
                return record.fingerprint
            }
        }
        return own
    }

    // MARK: Open calls

    var hasOpenCalls: Bool { !open.isEmpty }

    /// Returns 0 if the call has no fingerprint.
    func fingerprint(of call: RecordKey) -> UInt64 { open[call]?.fingerprint ?? 0 }

    /// The call has ended.
    /// - Parameter hasOutcome: false if it was cancelled first. It then keeps its ordinal, so that it cannot take the
    ///   record of a later equal call in a replay.
    mutating func close(_ key: RecordKey, hasOutcome: Bool) {
        guard hasOpenCalls, let call = open.removeValue(forKey: key)?.call, hasOutcome else { return }
        ordinals[call]?.open -= 1
        if ordinals[call]?.open == 0 { ordinals[call] = nil }
    }

    /// The call's step is about to run.
    /// - Returns: whether it continues a record with another fingerprint.
    mutating func noteStart(of key: RecordKey) -> Bool {
        guard continued[key] != nil else { return false }
        continued[key] = true
        return true
    }

    /// A step, a child or a signal that is not in the history is about to start.
    mutating func noteNewCall() { newCallCount += 1 }

    /// A call without a fingerprint has taken a key.
    /// - Parameter stamp: is recorded in place of a fingerprint, until the call is closed.
    mutating func claim(_ key: RecordKey, stamp: UInt64? = nil) {
        if hasRecords { (unclaimed[key], forgotten[key]) = (nil, nil) }
        if let stamp { open[key] = (stamp, nil) }
    }

    mutating func hasUnclaimedRecord(of call: UInt64) -> Bool {
        first(Fingerprint.mix(call, ordinal: ordinals[call]?.next ?? 0)) != nil
    }

    mutating func first(_ fingerprint: UInt64) -> RecordKey? {
        guard !unclaimed.isEmpty || !forgotten.isEmpty else {
            // The replay is over, and the tables of a long history are large.
            if !records.isEmpty { (unclaimed, records) = ([:], [:]) }
            return nil
        }
        while let key = records[fingerprint]?.first {
            if unclaimed[key] != nil || forgotten[key] != nil { return key }
            records[fingerprint]?.removeFirst()
        }
        return nil
    }

    func has(_ kind: ReplayMarker.Kind, _ key: RecordKey) -> Bool {
        !markers.isEmpty && markers[ReplayMarker(kind, key)] != nil
    }

    /// Returns nil if the run has the marker already.
    mutating func mark(_ kind: ReplayMarker.Kind, _ key: RecordKey) -> ReplayMarker? {
        guard !has(kind, key) else { return nil }
        markers[ReplayMarker(kind, key)] = .max
        return ReplayMarker(kind, key)
    }

    /// Returns the marker for an error handler's call, if it needs one.
    mutating func markHandling(_ call: RecordKey) -> ReplayMarker? {
        let fingerprint = fingerprint(of: call)
        guard fingerprint != 0, !Fingerprint.isUndo(fingerprint), handlerMarkerCount < Self.handlerMarkersMax,
            let marker = mark(.handling, call)
        else { return nil }
        handlerMarkerCount += 1
        return marker
    }

    /// Returns the latest record of a name that went to a call with other arguments.
    func editedRecord(named name: ByteText) -> RecordKey? { lastEdited[name]?.record }

    /// Returns a step that a retry has forgotten, if a new call overtakes it before anything else has happened.
    func forgottenStep(overtakenBy call: RecordKey, at position: Int64) -> RecordKey? {
        guard !has(.redone, call), !hasUnlistedRetry else { return nil }
        return forgotten.keys.filter { markers[ReplayMarker(.redone, $0)] ?? .min > position }.min()
    }

    /// Whether a call that is made at `position` comes too late to be the record's call. An acceptance of another
    /// difference does not change that, because the call would never run.
    func isStale(_ record: Record, at position: Int64) -> Bool {
        (record.time < orderedUntil || baseline < record.time) && record.time < position
    }

    /// Whether a record is that of an added call which the code has dropped again. Its time is too late to show that.
    func isRolledBack(_ key: RecordKey) -> Bool {
        has(.added, key) && unclaimed[key] != nil && (isPastHistory || has(.passed, key) || isAfterRolledBack(key))
    }

    /// Bad code may have added several calls in a row, and the run pauses only at the first.
    private func isAfterRolledBack(_ key: RecordKey) -> Bool {
        guard key.key.occurrence > 0 else { return false }
        return isRolledBack(RecordKey(key.kind, StepKey(key.key.name.text, key.key.occurrence - 1)))
    }

    /// Whether a record followed a failure, and the call at `position` follows its retry.
    func isOfFailedPath(_ record: Record, at position: Int64) -> Bool {
        retries.contains { $0.failedAt < record.time && record.time < $0.retriedAt && $0.retriedAt < position }
    }

    func isBetweenFailureAndRetry(_ key: RecordKey) -> Bool {
        unclaimed[key].flatMap { retryTime(after: $0, at: .max) } != nil
    }

    /// Whether strict mode keeps a record from a call with another fingerprint. Edits from before that mode stay.
    /// - Parameter call: that of a step. After a retried failure, equal calls may have other ordinals.
    func isGuarded(_ key: RecordKey, _ record: Record, from call: UInt64? = nil) -> Bool {
        guard isStrict, record.fingerprint != 0, record.time > markers[ReplayMarker(.edited, key)] ?? .min else {
            return false
        }
        if record.time > baseline { return true }
        guard orderedUntil != .max, orderedUntil != .min || isBaselineOfFork else { return false }
        // No operator has accepted anything.
        return record.time < orderedUntil || call.map { !Fingerprint.isMix(record.fingerprint, of: $0) } == true
    }

    /// Whether an operator has accepted that calls pass over this record, if they come too late for it.
    func isAccepted(passing key: RecordKey) -> Bool {
        unclaimed[key]?.time ?? .max < acceptedPassingUntil
    }

    /// Whether a call has taken a record ahead of others.
    var hasJumps: Bool { !jumps.isEmpty }
}

// MARK: Steps

extension CallMatcher {
    /// Matches a step, a child's start or a signal to another run.
    mutating func matchStep(
        _ call: UInt64, cursor: inout StepKey, at position: HistoryPosition, isTransactional: Bool,
        isInErrorHandler: Bool = false
    ) -> Decision {
        let ordinal = ordinals[call]?.next ?? 0
        let fingerprint = expectedFingerprint(of: call, ordinal, cursor.name, at: position.ofWaits)
        let decision =
            hasRecords
            ? choose(call, fingerprint, cursor: cursor, at: position, isInErrorHandler: isInErrorHandler)
            : .take(cursor)
        guard case .take(let step, var marker, _) = decision else { return decision }
        let key = RecordKey(.step, step)
        if isTransactional, let record = unclaimed[key], record.isUnfinished,
            markers[ReplayMarker(mayHaveCommitted: step)] ?? .max > baseline,
            record.fingerprint != 0, record.fingerprint != fingerprint
        {
            return .mayHaveCommitted(key)
        }
        if step.name == cursor.name {
            cursor.occurrence = max(cursor.occurrence, step.occurrence + 1)
        } else {
            takenInserted.insert(key)
        }
        if hasRecords, forgotten.removeValue(forKey: key) == nil, step.name == cursor.name, unclaimed[key] == nil,
            !hasUnlistedRetry, let edited = lastEdited[step.name], edited.position == position.ofWaits,
            open[edited.record] != nil
        {
            surplus = surplus ?? (key, edited.record)
        }
        ordinals[call] = Ordinals(next: ordinal + 1, open: (ordinals[call]?.open ?? 0) + 1)
        open[key] = (fingerprint, call)
        guard hasRecords, let record = unclaimed.removeValue(forKey: key), record.fingerprint != 0,
            record.fingerprint != fingerprint
        else { return decision }
        // A finished record keeps its fingerprint, so that the next replay makes the same decision.
        if record.isUnfinished { continued[key] = false } else { open[key] = (record.fingerprint, nil) }
        takenByPosition[record.fingerprint] = (key, record.time, call, position.ofWaits, newCallCount)
        if record.time > baseline || orderedUntil != .min && orderedUntil != .max {
            lastEdited[step.name] = (key, position.ofWaits)
        }
        if !isStrict { marker = marker ?? mark(.edited, key) }
        return .take(step, marker: marker, match: .byPosition)
    }

    private mutating func choose(
        _ call: UInt64, _ fingerprint: UInt64, cursor: StepKey, at replay: HistoryPosition, isInErrorHandler: Bool
    ) -> Decision {
        let position = replay.ofWaits
        var key = RecordKey(.step, cursor)
        if unclaimed[key]?.fingerprint == 0 || has(.positional, key) { return .take(cursor) }
        if let equal = first(fingerprint) {
            // The position ignores a record that is ahead, but a redone step must move each replay past its retry.
            let isAhead =
                equal.key.name == cursor.name && equal.key.occurrence > cursor.occurrence && unclaimed[key] != nil
                && !has(.redone, equal)
            if isAhead { jumps[cursor.name, default: Jump(call: call, passed: key, count: 0)].count += 1 }
            let isSettled = !takenInserted.isEmpty && has(.reserved, equal)
            return .take(
                equal.key, marker: isSettled ? mark(.settled, equal) : nil, match: isAhead ? .ahead : .expected)
        }
        // In strict mode, an operator has given that record to the other call. A message since then makes this a new one.
        let isGivenAway = isStrict && baseline > .min && orderedUntil == .max && replay.ofReceipts > baseline
        if let taken = takenByPosition[fingerprint], taken.call != call, !isGivenAway || continued[taken.record] == true
        {
            guard continued[taken.record] != true else { return .usurped(taken.record) }
            // A record after the marker was made by an execution in which the call had taken this record already.
            let markedAt = markers[ReplayMarker(.edited, taken.record)] ?? .max
            let isUsed = newCallCount > taken.newCalls || position > max(taken.position, markedAt, baseline)
            // After a message, this may be a later call whose arguments the earlier one had before an edit.
            if isUsed || replay.ofReceipts > max(taken.time, baseline) { return .misused(taken.record) }
            return .rematch(ReplayMarker(has(.reserved, taken.record) ? .contested : .reserved, taken.record))
        }
        // Only the last record of a name can precede a wait that was too young to be recorded.
        let passedUntil = unclaimed[key]?.time == latest[cursor.name] ? replay.ofAllWaits : position
        if isAccepted(passing: key) {
            while unclaimed[key]?.time ?? .max < min(passedUntil, acceptedPassingUntil) || isRolledBack(key)
                || !isInErrorHandler && isAccepted(passing: key) && isOfRetriedHandler(key)
            {
                key.key.occurrence += 1
            }
        }
        guard let record = unclaimed[key] else { return start(call, as: key.key, at: position) }
        guard isOpen(key, record, to: call) else { return .take(insert(call, before: key, at: position)) }
        if isStale(record, at: passedUntil) || isRolledBack(key) || isOfFailedPath(record, at: position)
            || !isInErrorHandler && isOfRetriedHandler(key)
        {
            return .pause(key)
        }
        return isGuarded(key, record, from: call) ? .differs(key) : .take(key.key)
    }

    /// Whether a step that is about to run may be another call than the one that had its key.
    /// - Parameters:
    ///   - known: the fingerprint of that call, or 0.
    ///   - laterStart: when the next unclaimed step of its name began.
    func mayBeShifted(_ key: RecordKey, known: UInt64, laterStart: Int64) -> Bool {
        guard let call = open[key]?.call, !Fingerprint.isUndo(call), known == 0 || !Fingerprint.isMix(known, of: call)
        else { return false }
        if takenByPosition.values.contains(where: { $0.record.key.name == key.key.name }) { return true }
        // A step that began after a retried failure may be cleanup, which the function calls after the redone step.
        return known != 0 && (isStrict || !retries.contains { $0.failedAt <= laterStart && laterStart < $0.retriedAt })
    }

    /// Whether the handler of a retried failure has made a record. A branch that has outlived that failure reaches it
    /// before the redone step ends.
    private func isOfRetriedHandler(_ key: RecordKey) -> Bool {
        !retries.isEmpty && has(.handling, key) && isBetweenFailureAndRetry(key)
    }

    /// Whether a record may go to a call with another fingerprint.
    private func isOpen(_ key: RecordKey, _ record: Record, to call: UInt64) -> Bool {
        (!has(.reserved, key) || isReleased(key)) && !replaced.contains(key)
            && Fingerprint.isUndo(record.fingerprint) == Fingerprint.isUndo(call)
    }

    /// Whether the calls that were inserted before a reserved record have taken theirs. The next call is then at its
    /// position, and would repeat its effect if a later deploy has changed its arguments.
    private func isReleased(_ key: RecordKey) -> Bool {
        guard has(.settled, key), !has(.contested, key) else { return false }
        let name = Self.inserted(key.key.name)
        return !takenInserted.isEmpty && !unclaimed.keys.contains { $0.key.name == name }
    }

    /// An argument such as today's date makes all calls equal the last records. The first call then passes over the
    /// earlier records, and a later one is left without any.
    private mutating func start(_ call: UInt64, as key: StepKey, at position: Int64) -> Decision {
        guard let jump = jumps[key.name], jump.count == 1, jump.call == call, unclaimed[jump.passed] != nil,
            !has(.reserved, jump.passed)
        else { return .take(key) }
        if position > latest[key.name] ?? .min { return .take(key, marker: mark(.reserved, jump.passed)) }
        if let passed = unclaimed[jump.passed], isGuarded(jump.passed, passed) { return .differs(jump.passed) }
        return .rematch(ReplayMarker(.positional, jump.passed))
    }

    /// Inserted calls have occurrences of their own. Those of the name may belong to steps in doubt.
    mutating func insert(_ call: UInt64, before reserved: RecordKey, at position: Int64) -> StepKey {
        let first = RecordKey(reserved.kind, StepKey(Self.inserted(reserved.key.name).text, 0))
        var key = first
        key.key.occurrence = insertedCursors[first] ?? 0
        while takenInserted.contains(key)
            || unclaimed[key].map({
                !isOpen(key, $0, to: call) || isStale($0, at: position) || isOfFailedPath($0, at: position)
            }) == true
        {
            key.key.occurrence += 1
        }
        insertedCursors[first] = key.key.occurrence + 1
        return key.key
    }
}

extension ReplayMarker {
    /// The run was paused for this transactional step. An acceptance of another difference does not cover that.
    init(mayHaveCommitted step: StepKey) {
        self.init(.stale, RecordKey(.step, StepKey("committed \(step.name)", step.occurrence)))
    }
}
