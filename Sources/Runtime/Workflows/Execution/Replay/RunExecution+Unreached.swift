import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Code that differs from the history without making a new call, returning or throwing.

extension RunExecution {
    /// Call this when nothing but the engine can wake the function. Without a pending call, it is in a deadlock.
    package func pauseIfBlocked() {
        guard !isDryRun, state.withLock({ !$0.isOver && $0.scheduler.isEmpty }), let later = laterRecord else { return }
        _ = pause(
            "this code blocks forever before the recorded \(later.kind) \(later.key), for example on a lock",
            accepting: "leaves the run blocked")
    }

    /// Whether the function has got a new outcome. No call claims the records of a removed step or of a retried handler.
    var isPastHistory: Bool { followsRelease4 && state.withLock { $0.scheduler.position.ofWaits } > recorded.lastPlace }

    /// Whether a dry run has left only such records.
    var hasPassedAllRecords: Bool {
        guard followsRelease4, laterRecord == nil else { return false }
        let isRetried = recorded.checkedUntil > .min
        return state.withLock { state in
            let newCalls = state.scheduler.unresolved.compactMap { state.scheduler.calls[$0]?.traits.madeAt }
            let position = newCalls.min() ?? state.scheduler.position.ofWaits
            return state.unclaimed.firstPassed(after: position) == nil
                && (isRetried || !state.unclaimed.hasExempt(after: position))
        }
    }

    /// Reports the open calls and the patches that a dry run has left out. No recorded outcome shows those.
    func noteUnreached() {
        if let later = laterRecord,
            state.withLock({ $0.claims.startedCalls.contains(later) && !$0.scheduler.hasAddedCall })
        {
            notes?.note(loss: "this code never reaches the open \(later.kind) \(later.key)")
        }
        for (key, step) in recorded.steps.sorted() where key.isPatchMarker && step.value == Array("false".utf8) {
            guard state.withLock({ $0.patches[key.name] == nil }) else { continue }
            let patch = key.name.text.dropFirst(StepKey.patchPrefix.count)
            // The SDKs ask for their own patches only when they need them.
            guard !patch.hasPrefix(StepKey.sdkPatchPrefix) else { continue }
            notes?.note(
                loss:
                    "the run has the old side of the patch '\(patch)', and this code does not ask for it; that is safe "
                    + "only in a rollback")
        }
    }
}
