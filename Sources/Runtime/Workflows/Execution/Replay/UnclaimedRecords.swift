import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The records of the history that the function has not claimed yet. They show how far an earlier execution got.
///
/// Unchanged code claims every record before it starts a new call, because the scheduler delivers all recorded outcomes
/// first. So a record that is left, and is later than the replay's position, proves that the code has changed.
struct UnclaimedRecords {
    /// Each record with its time. Archived steps are left out, because each name also has later steps in memory.
    private(set) var times: [RecordKey: Int64] = [:]
    /// The records that the replay's position has passed, and the time of the latest one.
    private(set) var passed: [RecordKey: Int64] = [:]
    private var passedUntil = Int64.min
    /// The steps and children that a deploy has added. A saga may have to undo them after a rollback.
    private var addedEffects: [RecordKey: Int64] = [:]
    /// The steps and children that have not ended, with the keys of their outcomes to come.
    private var open: [RecordKey: [StepKey]] = [:]
    /// The records of undo steps.
    private var undos: [RecordKey: Int64] = [:]
    /// The timers of timeouts that have expired, with the times of that.
    private var timeouts: [RecordKey: Int64] = [:]
    /// The markers of patches that the run has taken, with their times.
    private(set) var patches: [RecordKey: Int64] = [:]
    /// The step that follows each of them directly. Code that has only dropped the `patched` call still claims it.
    private(set) var followers: [RecordKey: RecordKey] = [:]
    /// The user's patches that were taken since version 0.3.0. Released programs rely on looser checks of the others.
    private(set) var recentPatches: Set<RecordKey> = []

    /// The records of `now`, `random` and `uuid` that follow another of their name.
    private var values: [RecordKey: Int64] = [:]
    /// The markers for `hasAnswerOfPerson`. Claimed ones are removed lazily.
    private var answers: [RecordKey] = []
    /// The records before the baseline, while it is not known which of them the code has dropped.
    private var exempt: [RecordKey: Int64] = [:]
    /// The records that were exempt, and that the code of that time dropped or differed from.
    private var excused: [RecordKey: Int64] = [:]
    /// The exempt records that calls have claimed despite a difference.
    private var accepted: Set<RecordKey> = []
    /// The timeouts that expired before the baseline. The position stays before a dropped one while its wait is open.
    private var exemptTimeouts: Set<RecordKey> = []
    private var hasListedExempt = false
    private(set) var isUnderBaseline = false
    /// False for a run whose differences are not checked.
    private(set) var hasHistory = false
    /// Whether code has continued the run without a patch that the run had taken.
    private(set) var hasRollback = false

    /// From each unrecorded call to its cancellation. If a deploy has added it, the code has skipped the steps in between.
    private var interruptions: [(start: Int64, end: Int64)] = []
    /// The position of the first such call that the run's cancellation has ended.
    private var cancelledAt: Int64?
    /// The first error that a branch has thrown by itself, and its position.
    private var failedBranch: (error: String, position: Int64)?
    /// The latest such error, until the function claims another record.
    private(set) var latestBranchError: String?

    /// The times around the latest recorded calls, if an error may have led the function to them as its cleanup.
    private var unwinding: (start: Int64, end: Int64)?

    /// The calls that took a record by position right after such a marker, by that marker.
    private(set) var replacements: [StepKey: RecordKey] = [:]

    /// The steps and children, latest first, once a timer has needed them.
    private var effects: [(key: RecordKey, value: Int64)]?

    /// The records in order, once a saga or a race has needed them. Claimed ones are removed lazily.
    private var ordered: ArraySlice<RecordKey>?

    var isEmpty: Bool {
        times.isEmpty && patches.isEmpty && undos.isEmpty && timeouts.isEmpty && values.isEmpty && exempt.isEmpty
            && open.isEmpty && (interruptions.isEmpty && failedBranch == nil && !hasRollback || passed.isEmpty)
            && (!hasRollback || addedEffects.isEmpty)
    }
    var hasTimeouts: Bool { !timeouts.isEmpty }

    init() {}

    /// - Parameters:
    ///   - dropped: the records that are left out because an operator has accepted or redirected the run. If nil, all
    ///     records up to the baseline are.
    ///   - isTaken: whether the value of a patch marker says that the run took the patch.
    init(_ run: Run, dropped: Set<String>?, isTaken: ([UInt8]) -> Bool) {
        let baseline = dropped == nil ? run.replayBaseline : .min
        (hasHistory, isUnderBaseline) = (true, baseline > .min)
        let checkedUntil = run.checkedUntil
        /// - Returns: whether the record counts.
        @discardableResult
        func add(_ kind: EventPosition.Kind, _ key: StepKey, _ time: Int64, _ fingerprint: UInt64 = 0) -> Bool {
            let record = RecordKey(kind, key)
            guard dropped?.contains(Self.text(record)) != true else {
                excused[record] = time
                return false
            }
            // A receipt has the time of its message, so it may follow the failure all the same.
            guard time > baseline || time < checkedUntil && kind != .receipt else {
                exempt[record] = time
                return false
            }
            times[record] = time
            if Fingerprint.isUndo(fingerprint) { undos[record] = time }
            return true
        }
        run.steps.visit { key, step in
            if ReplayMarker(key)?.kind == .unpatched { hasRollback = true }
            // A map records its items before any branch can pause the run, and a rollback must not find that record.
            guard key != .endRequest, !InnerKey.isInner(key), !key.name.text.hasPrefix(FanOut.itemsPrefix) else {
                return
            }
            // A replay records that the run has not taken a patch, so that marker says nothing about progress.
            guard !key.isPatchMarker || isTaken(step.value) else { return }
            guard add(.step, key, step.recordedAt, step.fingerprint) else { return }
            if key.isPatchMarker { patches[RecordKey(.step, key)] = step.recordedAt }
            if key.isPatchMarker, step.fingerprint == Fingerprint.immediatePatch,
                !key.name.text.hasPrefix(StepKey.patchPrefix + StepKey.sdkPatchPrefix)
            {
                recentPatches.insert(RecordKey(.step, key))
            }
            if key.isValue, key.name.text.utf8.contains("flotilla.answer".utf8) {
                answers.append(RecordKey(.step, key))
            }
            if key.occurrence > 0, key.isValue { values[RecordKey(.step, key)] = step.recordedAt }
        }
        for (end, time) in run.awaitedChildren { add(.step, end.key, time) }
        for (step, progress) in run.progress where progress.begunAt != 0 {
            add(.step, step, progress.begunAt, progress.fingerprint)
        }
        run.attempts.visit { add(.step, $0, $1.failedAt, $1.fingerprint) }
        run.timers.visit { key, timer in
            let counts = add(.sleep, key, timer.startedAt) || isUnderBaseline
            guard counts, let firedAt = timer.firedAt, Run.Timer.isTimeout(timer.fingerprint, name: key.name) else {
                return
            }
            if firedAt > baseline {
                timeouts[RecordKey(.sleep, key)] = firedAt
            } else {
                exemptTimeouts.insert(RecordKey(.sleep, key))
            }
        }
        run.checkpoints.visit { name, latest in
            guard CheckpointWriter(name, in: run).writtenBySteps.last?.upperBound != latest.count else { return }
            add(.checkpoint, StepKey(name.text, latest.count - 1), latest.recordedAt)
        }
        run.messages?.asks.visit { key, wait in
            guard let condition = ConditionKey(ask: key) else {
                let taken = run.steps[ReplayMarker(.received, RecordKey(.step, key)).key]
                add(.receipt, key, taken?.recordedAt ?? wait.recordedAt)
                return
            }
            if run.steps[condition.step] == nil, !run.isArchived(condition.step) {
                add(.step, condition.step, wait.recordedAt)
            }
        }
        run.messages?.messages.visit { key, message in
            if let reply = message.reply { add(.reply, key, reply.recordedAt) }
        }
        run.messages?.awakeables.visit { add(.awakeable, $0, $1.createdAt) }
        for (_, message) in run.relations?.outbox.elements ?? [] {
            if let step = message.step { add(.step, step, message.createdAt) }
        }
        for call in times.keys where call.isEffect {
            let keys = ChildKey.isStart(call.key) ? [call.key, ChildKey.end(of: call.key)] : [call.key]
            let missing = keys.filter { run.outcome(of: RecordKey(.step, $0)) == nil && !run.isArchived($0) }
            if !missing.isEmpty { open[call] = missing }
        }
        for (patch, time) in patches {
            let next = Self.earliest(
                of: times.filter { $0.value > time && $0.key.kind != .receipt && patches[$0.key] == nil })
            if next?.kind == .step { followers[patch] = next }
        }
        // An added call stands before older records, so its time proves nothing. Code that is rolled back lacks that call.
        for call in dropped?.isEmpty != false ? HistoryPosition(run).added : [] {
            if let time = times.removeValue(forKey: call), undos[call] == nil,
                hasRollback ? call.isEffectOrSignal : call.isEffect && run.steps[call.key] != nil
            {
                addedEffects[call] = time
            }
        }
    }

    func contains(_ record: RecordKey) -> Bool { times[record] != nil }

    /// Whether a record proves that the undo steps before its call had started. A retry forgets such starts.
    func rulesOutEarlierUndo(_ record: RecordKey) -> Bool {
        contains(record) && undos[record] == nil && !isUnderBaseline
    }

    mutating func claim(_ record: RecordKey) {
        if !addedEffects.isEmpty { addedEffects[record] = nil }
        if !open.isEmpty { open[record] = nil }
        if !excused.isEmpty { excused[record] = nil }
        guard !isEmpty || !passed.isEmpty else { return }
        if latestBranchError != nil, has(record) { latestBranchError = nil }
        (times[record], patches[record], passed[record]) = (nil, nil, nil)
        (undos[record], timeouts[record], values[record], exempt[record]) = (nil, nil, nil, nil)
    }

    /// Returns the outcomes that unclaimed calls have yet to record, once.
    mutating func takeOpenOutcomes() -> [StepKey] { exchange(&open, with: [:]).values.joined().sorted() }

    /// Whether a record is unclaimed, even if the position has passed it.
    func has(_ record: RecordKey) -> Bool { times[record] != nil || passed[record] != nil }

    func time(of record: RecordKey) -> Int64? { times[record] ?? passed[record] }

    /// Call this before a call claims a record that it differs from. An accepted difference stays exempt in later replays.
    /// - Returns: whether the difference counts.
    mutating func noteDifference(at record: RecordKey) -> Bool {
        if exempt[record] != nil { accepted.insert(record) }
        return has(record)
    }

    func steps(startingWith prefix: String) -> [RecordKey] {
        [times, passed].flatMap { $0.keys.filter { $0.kind == .step && $0.key.name.text.hasPrefix(prefix) } }.sorted()
    }

    /// Whether the function has not reached a marker that the adapters of agents record after a possible refusal.
    mutating func hasAnswerOfPerson() -> Bool {
        while let last = answers.last, !has(last) { answers.removeLast() }
        return !answers.isEmpty
    }

    /// Removes and returns a value that the position has passed, although a call has taken an earlier one of its name.
    mutating func takeShiftedValue(at position: Int64, _ names: CallNames) -> RecordKey? {
        guard !values.isEmpty else { return nil }
        let left = values.filter { $0.value <= position }
        for record in left.keys { values[record] = nil }
        return Self.earliest(of: left.filter { names.cursor($0.key.key.name.text, .steps).occurrence > 0 })
    }

    func hasKeyedStep(before position: Int64) -> Bool {
        [times, passed].contains { records in
            records.contains {
                $0.value < position && $0.key.isEffect && $0.key.key.hasKey
            }
        }
    }

    /// Whether a record after a position is unclaimed, even if the replay has passed it.
    func hasUnclaimed(after position: Int64) -> Bool {
        [times, passed].contains { $0.values.contains { $0 > position } }
    }

    /// The same for the records that count as no difference.
    func hasObsolete(after position: Int64) -> Bool {
        hasExempt(after: position) || excused.values.contains { $0 > position }
    }

    /// The records of both kinds, and the added steps, in no order.
    func all(after position: Int64) -> [RecordKey] {
        [times, passed, exempt, excused, addedEffects].flatMap { $0.filter { $0.value > position }.keys }
    }

    /// Whether a record is left that reordered code may still claim.
    var hasUnexplainedRecord: Bool {
        [times, passed].contains { $0.keys.contains { !$0.key.isPatchMarker } }
            || exempt.keys.contains { $0.kind == .receipt }
    }

    /// The records that an operator's acceptance or retry has left behind.
    func obsolete(isRetried: Bool) -> [RecordKey] { Array(excused.keys) + (isRetried ? Array(exempt.keys) : []) }

    func hasExempt(after position: Int64) -> Bool { exempt.contains { $0.value > position } }

    func firstExemptEffect(after position: Int64) -> RecordKey? {
        Self.earliest(of: exempt.filter { $0.value > position && $0.key.isEffect })
    }

    /// Returns the exempt records that the code has dropped so far, once.
    mutating func listExempt(until position: Int64) -> [RecordKey]? {
        exchange(&hasListedExempt, with: true)
            ? nil
            : Array(accepted.union(exempt.filter { $0.value <= position || exemptTimeouts.contains($0.key) }.keys))
    }

    mutating func takeExempt() -> [RecordKey] {
        isUnderBaseline = false
        excused.merge(exempt) { time, _ in time }
        return Array(accepted.union(exchange(&exempt, with: [:]).keys))
    }

    static func text(_ record: RecordKey) -> String { "\(record.kind) \(record.key)" }

    /// Whether a record is later than a position. Unlike `first(after:)`, it is cheap enough for unchanged code.
    mutating func hasRecord(after position: Int64) -> Bool {
        trimOrdered()
        return ordered?.last.flatMap { times[$0] } ?? .min > position
    }

    /// Returns the earliest record after a time, even if the position has passed it. It is as cheap.
    mutating func next(after time: Int64) -> RecordKey? {
        trimOrdered()
        return firstPassed(after: time) ?? ordered?.first { times[$0] ?? .min > time }
    }

    private mutating func trimOrdered() {
        if ordered == nil { ordered = times.sorted { ($0.value, $0.key) < ($1.value, $1.key) }.map(\.key)[...] }
        while let record = ordered?.first, times[record] == nil { ordered?.removeFirst() }
        while let record = ordered?.last, times[record] == nil { ordered?.removeLast() }
    }

    /// Returns the earliest record after `position`, which never decreases.
    mutating func first(after position: Int64) -> RecordKey? {
        guard !times.isEmpty else { return nil }
        for (record, time) in times.filter({ $0.value <= position }) {
            (times[record], passed[record], passedUntil) = (nil, time, max(passedUntil, time))
        }
        return Self.earliest(of: times)
    }

    /// Returns the earliest record that another branch has moved the position past, since a call was made at `position`.
    func firstPassed(after position: Int64) -> RecordKey? {
        position < passedUntil ? Self.earliest(of: passed.filter { $0.value > position }) : nil
    }

    /// - Parameter isAccepted: an operator has accepted the history after the cancellation.
    mutating func noteInterruption(at position: Int64, until end: Int64, isAccepted: Bool, isRunCancelled: Bool) {
        if isRunCancelled { cancelledAt = min(cancelledAt ?? .max, position) }
        interruptions.append((position, end))
        guard !isAccepted else { return }
        for (record, time) in exempt where time > position && record.kind == .step {
            (exempt[record], times[record]) = (nil, time)
        }
    }

    /// The earliest step that the cancellation of an added call has kept the function from reaching. In a cancelled run a
    /// wait counts too, because the code before it may register an undo step.
    var firstUnreached: RecordKey? {
        guard !interruptions.isEmpty else { return nil }
        let step = Self.earliest(
            of: steps(after: .min).filter { record, time in
                !record.key.isPatchMarker && interruptions.contains { $0.start < time && time <= $0.end }
            })
        guard step == nil, let cancelledAt else { return step }
        return Self.earliest(
            of: times.merging(passed) { time, _ in time }.filter {
                ($0.key.kind == .receipt || $0.key.kind == .sleep) && cancelledAt < $0.value
            })
    }

    /// The earliest unclaimed step or child of the user's after a position.
    func firstEffect(after position: Int64, until end: Int64 = .max) -> RecordKey? {
        Self.earliest(of: steps(after: position).filter { $0.value <= end && $0.key.isEffect })
    }

    /// The earliest unclaimed step, child or signal from the rollback of a patch.
    func firstOldSide(after start: Int64, until end: Int64) -> RecordKey? {
        Self.earliest(of: steps(after: start).filter { $0.value < end && $0.key.isEffectOrSignal })
            ?? firstAddedEffect(after: start, until: end)
    }

    func firstAddedEffect(after start: Int64, until end: Int64) -> RecordKey? {
        Self.earliest(of: addedEffects.filter { start < $0.value && $0.value <= end })
    }

    /// The earliest unclaimed step or drawn value after a position. A new value may have replaced it.
    func firstSource(after position: Int64) -> RecordKey? {
        Self.earliest(of: steps(after: position).filter { $0.key.isEffect || $0.key.key.isValue })
    }

    /// Whether the last step or child before `time` is unclaimed and later than `position`, even if it was accepted.
    mutating func hasEffect(after position: Int64, rightBefore time: Int64) -> Bool {
        if effects == nil {
            effects = times.merging(exempt) { time, _ in time }.filter(\.key.isEffect).sorted {
                ($0.value, $0.key) > ($1.value, $1.key)
            }
        }
        // Timers are matched in order, so the earlier records are not needed again.
        while let count = effects?.count, count > 1, effects?[count - 2].value ?? .max < time { effects?.removeLast() }
        guard let (record, recordedAt) = effects?.last, position < recordedAt, recordedAt < time else { return false }
        return times[record] != nil || exempt[record] != nil
    }

    /// The unclaimed steps after a position, also those that the replay has passed.
    private func steps(after position: Int64) -> [RecordKey: Int64] {
        let left = position < passedUntil ? times.merging(passed) { time, _ in time } : times
        return left.filter { $0.key.kind == .step && $0.value > position }
    }

    /// Call this before a step or a wait claims its record. Any step may be cleanup, because not every language shows that.
    mutating func noteCall(_ call: RecordKey, at position: Int64, isStep: Bool, isShielded: Bool) {
        if !isShielded, !isStep || !has(call) { unwinding = nil }
        guard isStep || isShielded, undos[call] == nil, let time = time(of: call) else { return }
        unwinding = (unwinding?.start ?? position, time)
    }

    /// A recorded failure explains the error that follows it.
    mutating func noteRecordedFailure() { unwinding = nil }

    /// The earliest record that the function has left out on its way to that cleanup.
    func firstBeforeCleanup(in run: Run, at position: Int64) -> RecordKey? {
        guard let (start, end) = unwinding, !hasKeyedStep(before: end) else { return nil }
        return [passed, times].lazy.compactMap { records in
            Self.earliest(
                of: records.filter { record, time in
                    let time = record.kind == .receipt ? run.messages?.timeOfTaking(record.key) ?? .max : time
                    return start <= time && time < min(end, position) && !record.key.isPatchMarker
                })
        }.first
    }

    mutating func noteFailedBranch(_ error: String, at position: Int64) {
        (failedBranch, latestBranchError) = (failedBranch ?? (error, position), error)
    }

    func stepAfterFailedBranch(until end: Int64) -> (step: RecordKey, error: String)? {
        guard let (error, start) = failedBranch else { return nil }
        let left = steps(after: start).filter { $0.value <= end && !$0.key.key.isPatchMarker }
        return Self.earliest(of: left).map { ($0, error) }
    }

    /// The waits for messages after `position`.
    func waits(after position: Int64) -> [StepKey] {
        times.filter { $0.key.kind == .receipt && $0.value > position }.map(\.key.key)
    }

    var firstUndo: RecordKey? { Self.earliest(of: undos) }

    func firstTimeout(after start: Int64, until end: Int64) -> RecordKey? {
        Self.earliest(of: timeouts.filter { start < $0.value && $0.value <= end })
    }

    static func earliest(of records: [RecordKey: Int64]) -> RecordKey? {
        records.min { ($0.value, $0.key) < ($1.value, $1.key) }?.key
    }

    /// A call has taken a record with another fingerprint. Another branch may still claim a patch before it.
    mutating func noteTaken(_ record: RecordKey, at position: Int64) {
        if let patch = passedPatch(at: position), replacements[patch] == nil { replacements[patch] = record }
    }
}

extension RecordKey {
    /// Whether it waits for a message that the next execution would get. An awakeable ends with its execution.
    var isCarriedOver: Bool { kind == .receipt && Mailbox(key.name)?.kind != .awakeable }
}

extension StepKey {
    /// The start of the names of the patches that guard the SDKs' own changes.
    static let sdkPatchPrefix = "flotilla."

    var isPatchMarker: Bool { name.text.hasPrefix(Self.patchPrefix) }

    var isOfUser: Bool { name.text.utf8.first != UInt8(ascii: "$") }

    var hasKey: Bool { name.text.utf8.last == UInt8(ascii: "]") }

    var isValue: Bool {
        ["$now", "$random", "$uuid", "$attributesRead"].contains { name.text.utf8.starts(with: $0.utf8) }
    }
}
