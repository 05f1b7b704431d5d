import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A baseline exempts the whole history from the checks, which would also hide the differences of later deploys. So the first
// execution that has replayed all that it will records what it has left unclaimed. From then on, only that is exempt.

extension RunExecution {
    /// With more records than this, the whole history stays exempt.
    private static let droppedRecordsMax = 200

    /// Returns the records that a replay is checked against.
    static func recordsToCheck(of run: Run, _ key: RunKey, in environment: EngineEnvironment) -> UnclaimedRecords {
        // Below that level, a pause could not be accepted.
        guard run.lastPlace != 0, followsRelease4(run, key, in: environment) else { return UnclaimedRecords() }
        let dropped = (run.steps[run.droppedRecordsKey] ?? run.droppedSoFar).flatMap {
            try? JSONCoding.decode(Set<String>.self, from: environment.codec.decode($0.value))
        }
        return UnclaimedRecords(run, dropped: dropped) { value in
            (try? environment.codec.decode(value)) == Array("true".utf8)
        }
    }

    /// Whether an operator has accepted the history after the latest delivered outcome.
    var isAccepted: Bool { recorded.replayBaseline > state.withLock { $0.scheduler.waitedUntil } }

    /// Like `isAccepted`, but a retry does not cover the calls before its failure.
    var isExempt: Bool { isAccepted && state.withLock { $0.scheduler.waitedUntil } >= recorded.checkedUntil }

    /// Call this when an SDK suspects a loss, such as a recorded result that may have become another value.
    /// - Parameter isOfPath: the code leaves the history's path here, so a fork must keep no step after it.
    package func pauseUnlessAccepted(_ doubt: String, isOfPath: Bool) {
        guard followsRelease4 else { return }
        let text = doubt.cut(600)
        let marker = ReplayMarker(.excused, RecordKey(.step, StepKey(BranchScope.digest(Array(text.utf8)), 0)))
        // A baseline that only retries have set is no acceptance.
        if isAccepted, recorded.checkedUntil == .min {
            guard recorded.steps[marker.key] == nil else { return }
            if excusesNewDoubt(isOfPath: isOfPath) {
                if state.withLock({ $0.markers.insert(marker).inserted }) { record(marker) }
                return
            }
        }
        _ = pause(text, accepting: "continues with what this code does")
    }

    /// Only the first replay after an acceptance or a fork does, because a later one may have other code.
    private func excusesNewDoubt(isOfPath: Bool) -> Bool {
        guard !recorded.isBaselineOfRetry, recorded.steps[recorded.droppedRecordsKey] == nil,
            recorded.droppedSoFar == nil
        else { return false }
        return !isOfPath || recorded.isBaselineOfOperator
            || state.withLock { $0.unclaimed.firstExemptEffect(after: $0.scheduler.position.ofWaits) == nil }
    }

    /// The times of the failures that have a `retried` marker, in the order of their retries.
    package var retriedFailures: [Int64] {
        state.withLock { $0.matcher.retries }.sorted { $0.retriedAt < $1.retriedAt }.map(\.failedAt)
    }

    /// Marks a new call before an exempt record as added, so that later replays do not pass that record.
    func markIfAccepted(_ call: RecordKey, madeAt position: Int64) {
        guard recorded.isBaselineOfOperator, state.withLock({ $0.unclaimed.hasExempt(after: position) }) else { return }
        _ = markAdded(call)
    }

    /// Checks a new step that the function calls before a retried failure. It may replace one that ended after that.
    func checkRetried(_ call: RecordKey, madeAt position: Int64) throws {
        let failedAt = recorded.checkedUntil
        guard position < failedAt, failedAt < .max, call.isEffect, !ChildKey.isStart(call.key),
            recorded.steps[ReplayMarker.retried(at: failedAt).key]?.value == Array("true".utf8),
            recorded.steps[ReplayMarker(.redone, call).key] == nil,
            let later = state.withLock({ $0.unclaimed.firstExemptEffect(after: position) })
        else { return }
        if isStrict { return try admit(call, before: later, hasEffect: true) }
        environment.logger.log(
            .warning,
            "run \(key) starts step \(call.key), which is new before the retried failure; if it replaces the recorded "
                + "step \(later.key), its effect happens twice", metadata)
    }

    /// Call this when the function is idle and nothing can be delivered.
    func narrowBaseline() {
        let dropped = state.withLock { state -> [RecordKey]? in
            guard state.unclaimed.isUnderBaseline, !state.isOver, !state.scheduler.hasAddedCall,
                !state.unclaimed.hasExempt(after: state.scheduler.position.ofWaits) || state.scheduler.isWaiting
            else { return nil }
            return state.unclaimed.takeExempt()
        }
        record(dropped: dropped, as: recorded.droppedRecordsKey)
        // An added call may stay open for days, and the execution that gets past it may have other code.
        let droppedSoFar = state.withLock { state -> [RecordKey]? in
            guard state.unclaimed.isUnderBaseline, state.scheduler.hasAddedCall, !state.scheduler.hasAddedUndo,
                recorded.isBaselineOfOperator
            else { return nil }
            return state.unclaimed.listExempt(until: state.scheduler.position.ofWaits)
        }
        // A position gets one list, so a second acceptance there covers the rest of the history.
        let position = UInt64(clamping: state.withLock { $0.scheduler.position.ofWaits })
        record(dropped: droppedSoFar, as: StepKey(recorded.droppedRecordsKey.name.text, position))
    }

    private func record(dropped: [RecordKey]?, as key: StepKey) {
        guard let dropped, dropped.count <= Self.droppedRecordsMax, !isDryRun else { return }
        submit(dropped.map(UnclaimedRecords.text).sorted(), as: key)
    }
}

extension Run {
    /// Stands in for `droppedRecordsKey` if the execution has stopped at an added call.
    fileprivate var droppedSoFar: Step? {
        guard isBaselineOfOperator else { return nil }
        let (name, baseline) = (droppedRecordsKey.name, replayBaseline)
        var found: Step?
        steps.visit { if $0.name == name, $1.recordedAt > baseline { found = $1 } }
        return found
    }
}
