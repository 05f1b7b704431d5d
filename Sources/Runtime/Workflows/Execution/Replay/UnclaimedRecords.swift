import FlotillaRuns
package import FlotillaValues

/// The records of the history that the function has not claimed yet. They show how far an earlier execution got.
///
/// Unchanged code claims every record before it starts a new call, because the scheduler delivers all recorded outcomes
/// first. So a record that is left, and is later than the replay's position, proves that the code has changed.
struct UnclaimedRecords {
    /// Each record with its time. Archived steps are left out, because each name also has later steps in memory.
    private var times: [RecordKey: Int64] = [:]
    /// The records that the replay's position has passed, and the time of the latest one.
    private var passed: [RecordKey: Int64] = [:]
    private var passedUntil = Int64.min
    /// The records of undo steps.
    private var undos: [RecordKey: Int64] = [:]
    /// The timers of timeouts that have expired, with the times of that.
    private var timeouts: [RecordKey: Int64] = [:]
    /// The markers of patches that the run has taken, with their times.
    private var patches: [RecordKey: Int64] = [:]

    /// The calls that took a record by position right after such a marker, by that marker.
    private var replacements: [StepKey: RecordKey] = [:]

    var isEmpty: Bool { times.isEmpty && patches.isEmpty && undos.isEmpty && timeouts.isEmpty }
    var hasTimeouts: Bool { !timeouts.isEmpty }

    init() {}

    /// - Parameters:
    ///   - baseline: records up to this time are left out, because an operator has accepted or redirected the run.
    ///   - isTaken: whether the value of a patch marker says that the run took the patch.
    init(_ run: Run, after baseline: Int64, isTaken: ([UInt8]) -> Bool) {
        func add(_ kind: EventPosition.Kind, _ key: StepKey, _ time: Int64, _ fingerprint: UInt64 = 0) {
            guard time > baseline else { return }
            times[RecordKey(kind, key)] = time
            if Fingerprint.isUndo(fingerprint) { undos[RecordKey(kind, key)] = time }
        }
        run.steps.visit { key, step in
            guard key != .endRequest, !InnerKey.isInner(key) else { return }
            // A replay records that the run has not taken a patch, so that marker says nothing about progress.
            guard !key.isPatchMarker || isTaken(step.value) else { return }
            add(.step, key, step.recordedAt, step.fingerprint)
            if step.recordedAt > baseline, key.isPatchMarker { patches[RecordKey(.step, key)] = step.recordedAt }
        }
        for (step, progress) in run.progress where progress.begunAt != 0 {
            add(.step, step, progress.begunAt, progress.fingerprint)
        }
        run.attempts.visit { add(.step, $0, $1.failedAt, $1.fingerprint) }
        run.timers.visit { key, timer in
            add(.sleep, key, timer.startedAt)
            if let firedAt = timer.firedAt, firedAt > baseline, Fingerprint.isTimeout(timer.fingerprint, name: key.name) {
                timeouts[RecordKey(.sleep, key)] = firedAt
            }
        }
        run.checkpoints.visit { name, latest in
            guard CheckpointWriter(name, in: run).writtenBySteps.last?.upperBound != latest.count else { return }
            add(.checkpoint, StepKey(name.text, latest.count - 1), latest.recordedAt)
        }
        run.messages?.asks.visit { key, wait in
            guard let condition = ConditionKey(ask: key) else { return add(.receipt, key, wait.recordedAt) }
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
    }

    func contains(_ record: RecordKey) -> Bool { times[record] != nil }

    mutating func claim(_ record: RecordKey) {
        guard !isEmpty || !passed.isEmpty else { return }
        (times[record], patches[record], passed[record]) = (nil, nil, nil)
        (undos[record], timeouts[record]) = (nil, nil)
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

    /// The waits for messages after `position`.
    func waits(after position: Int64) -> [StepKey] {
        times.filter { $0.key.kind == .receipt && $0.value > position }.map(\.key.key)
    }

    var firstUndo: RecordKey? { Self.earliest(of: undos) }

    func firstTimeout(after start: Int64, until end: Int64) -> RecordKey? {
        Self.earliest(of: timeouts.filter { start < $0.value && $0.value <= end })
    }

    private static func earliest(of records: [RecordKey: Int64]) -> RecordKey? {
        records.min { ($0.value, $0.key) < ($1.value, $1.key) }?.key
    }

    /// A call has taken a record with another fingerprint. Another branch may still claim a patch before it.
    mutating func noteTaken(_ record: RecordKey, at position: Int64) {
        if let patch = passedPatch(at: position), replacements[patch] == nil { replacements[patch] = record }
    }

    /// A patch that is still unclaimed, and the call that has taken the record after it.
    var replacedPatch: (patch: StepKey, call: RecordKey)? {
        replacements.filter { patches[RecordKey(.step, $0.key)] != nil }.min { $0.key < $1.key }.map { ($0, $1) }
    }

    /// Returns the patch marker that a call has passed over, if the call was made at `position`.
    ///
    /// A marker is not passed yet while a record before it is still to be claimed. Receipts do not count, because they
    /// have the time of their message.
    func passedPatch(at position: Int64) -> StepKey? {
        guard let (marker, time) = patches.filter({ $0.value > position }).min(by: { $0.value < $1.value }),
            !times.contains(where: { $0.key.kind != .receipt && position < $0.value && $0.value < time })
        else { return nil }
        return marker.key
    }
}

extension StepKey {
    package static let patchPrefix = "$patched/"

    fileprivate var isPatchMarker: Bool { name.text.hasPrefix(Self.patchPrefix) }
}
