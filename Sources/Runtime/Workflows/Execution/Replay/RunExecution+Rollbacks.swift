import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A rollback cannot be told from a retired patch until the patch returns. So the `unpatched` markers of a patch enclose
// what code without it has recorded: an even occurrence begins such a period, and an odd one ends it.

extension RunExecution {
    private struct Rollback {
        var patch: Substring
        var start: Int64
        var end: Int64
    }

    private static func marker(of patch: ByteText, _ number: Int) -> ReplayMarker {
        ReplayMarker(.unpatched, RecordKey(.step, StepKey(patch.text, UInt64(number))))
    }

    private func markerTimes(of patch: ByteText) -> [Int64] {
        var times: [Int64] = []
        while let step = recorded.steps[Self.marker(of: patch, times.count).key] { times.append(step.recordedAt) }
        return times
    }

    func markRollback(of patch: ByteText, hasEnded: Bool) {
        guard case let count = markerTimes(of: patch).count, count.isMultiple(of: 2) != hasEnded else { return }
        let marker = Self.marker(of: patch, count)
        if state.withLock({ $0.markers.insert(marker).inserted }) { record(marker) }
    }

    /// Call this before a new step starts.
    func markMissingPatches(until position: Int64) {
        for patch in state.withLock({ $0.unclaimed.missingPatches(until: position) }) {
            markRollback(of: patch.key.name, hasEnded: false)
        }
    }

    /// The rollbacks of the patches that this code has asked for.
    private var rollbacks: [Rollback] {
        let names: [ByteText] = state.withLock { $0.unclaimed.hasRollback ? Array($0.patches.keys) : [] }
        var found: [Rollback] = []
        for name in names {
            let (patch, times) = (name.text.dropFirst(StepKey.patchPrefix.count), markerTimes(of: name) + [Int64.max])
            for end in stride(from: 1, to: times.count, by: 2) {
                found.append(Rollback(patch: patch, start: times[end - 1], end: times[end]))
            }
        }
        return found.sorted { $0.start < $1.start }
    }

    /// Pauses the run if the function continues without a call that ran during the rollback of a patch.
    func checkRestoredPatches(_ action: @autoclosure () -> String) throws {
        for rollback in rollbacks {
            guard let step = state.withLock({ $0.unclaimed.firstOldSide(after: rollback.start, until: rollback.end) })
            else { continue }
            throw pause(after: rollback, step, "\(action()) before it has called that one")
        }
    }

    /// The same for a call that differs from its record.
    func checkRestoredPatches(taking record: RecordKey, recordedAt time: Int64, _ difference: String) throws {
        guard let rollback = rollbacks.first(where: { $0.start < time && time < $0.end }),
            recorded.isChecked(time)
        else { return }
        throw pause(after: rollback, record, "calls that step \(difference)")
    }

    private func pause(after rollback: Rollback, _ step: RecordKey, _ action: String) -> CancellationError {
        pause(
            "code without the patch '\(rollback.patch)' has run step \(step.key), and this code \(action)",
            remedy: "deploy the code without the patch",
            accepting: "continues, so that the run may take parts of both sides of the patch")
    }

    /// Pauses the run if this code lacks a patch that the run took, and a call that may be on its new side.
    func checkSkippedPatch(_ action: @autoclosure () -> String) throws {
        let marker = state.withLock {
            $0.unclaimed.patchBeforeDroppedStep ?? $0.unclaimed.unfinishedPatch(in: recorded)
        }
        guard let marker else { return }
        throw pause(
            "the run took the patch '\(marker.name.text.dropFirst(StepKey.patchPrefix.count))', and this code \(action()) "
                + "without it and without a call after it", remedy: "deploy the code that has the patch",
            accepting: "skips the rest of the patch")
    }

    /// The same if the replay has passed such a call. Other branches may still have records ahead.
    func checkPassedPatch(_ action: @autoclosure () -> String) throws {
        guard state.withLock({ !$0.unclaimed.patches.isEmpty && !$0.scheduler.hasAddedCall }) else { return }
        // This moves the records before the position to the passed ones.
        _ = laterRecord
        if state.withLock({ $0.unclaimed.patchBeforeDroppedStep != nil }) { try checkSkippedPatch(action()) }
    }

    /// Call this before a started step runs again. Without a patch, it may lack the result of a step on the new side, or
    /// another closure of its name may have got its record.
    func checkPatches(continuing step: RecordKey) throws {
        // An added call may lie before a patch that the code still has.
        guard state.withLock({ !$0.unclaimed.patches.isEmpty && !$0.scheduler.hasAddedCall }) else { return }
        try checkShadowedPatches()
        let (known, next) = (recorded.fingerprint(of: step.key), StepKey(step.key.name.text, step.key.occurrence + 1))
        let mayBeSwapped =
            (known == 0 || Fingerprint.isUnknownUndo(known))
            && (step.key.occurrence > 0 || recorded.steps[next] != nil || recorded.begunAt(of: next) != nil)
        let time = recorded.attempts[step.key]?.failedAt ?? recorded.begunAt(of: step.key) ?? .min
        guard mayBeSwapped || state.withLock({ $0.unclaimed.patches.contains { $0.value < time } }) else { return }
        // This moves the records before the position to the passed ones.
        _ = laterRecord
        if let patch = state.withLock({ $0.unclaimed.patchBeforeDroppedStep ?? $0.unclaimed.patchBeforeUnclaimedStep })
        {
            try pause(passing: patch, at: step)
        }
    }

    // MARK: Stacked patches

    /// Call this when a patch without a record is false. A run that takes `b` in `if patched(b) … else if patched(a)`
    /// never asks for `a`, so after the rollback of `b` it looks older than both.
    /// - Returns: whether the answer is recorded later.
    func defersOldSide(of id: String) -> Bool {
        guard !id.hasPrefix(StepKey.sdkPatchPrefix) else {
            guard isUpgraded else { return false }
            state.withLock { $0.oldSDKPatches.append(StepKey(StepKey.patchPrefix + id, 0)) }
            return true
        }
        let (isDeferred, lacksEarlierPatch) = state.withLock { state in
            let position = state.scheduler.position.ofRecords
            let taken = state.unclaimed.takenPatches(at: position, in: recorded)
            if !taken.isEmpty { state.shadowedPatches.append((StepKey(StepKey.patchPrefix + id, 0), taken)) }
            return (!taken.isEmpty, !state.unclaimed.missingPatches(until: position).isEmpty)
        }
        if lacksEarlierPatch { warn(ReplayMarker(.shadowed, RecordKey(.step, StepKey(id, 0)))) }
        return isDeferred
    }

    /// Call this before an effect starts. Bad code may reach an SDK's patch too early, and if it then pauses, a recorded
    /// answer would outlast its rollback.
    func recordOldSDKPatches() throws {
        for patch in state.withLock({ exchange(&$0.oldSDKPatches, with: []) }) {
            try record(PatchAnswer(isTaken: false, isImmediate: true), as: patch)
        }
    }

    /// Call this when the replay has delivered all that it can, because the code may ask for the taken patch next.
    func checkShadowedPatches() throws {
        let deferred = state.withLock { exchange(&$0.shadowedPatches, with: []) }
        for (asked, taken) in deferred {
            let missing = state.withLock { state in taken.filter { state.unclaimed.has(RecordKey(.step, $0)) } }
            if let first = missing.min() { throw pause(asking: asked, for: first) }
        }
        for (asked, _) in deferred where !isDryRun {
            try record(PatchAnswer(isTaken: false, isImmediate: isUpgraded), as: asked)
        }
    }

    private func pause(asking asked: StepKey, for taken: StepKey) -> CancellationError {
        let names = [taken, asked].map { $0.name.text.dropFirst(StepKey.patchPrefix.count) }
        return pause(
            "the run took the patch '\(names[0])', and this code asks for '\(names[1])' in its place",
            remedy: "deploy the code that has '\(names[0])'",
            accepting: "takes the old side of '\(names[1])', which is right only if that patch is newer than the run")
    }
}
