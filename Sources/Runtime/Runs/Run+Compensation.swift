import FlotillaIO
import FlotillaValues

extension Run {
    /// Whether the run has undone the work that a child was part of. False if its records do not show that.
    package func hasCompensated(for link: RunRelations.Parent) -> Bool {
        // An abandoned child is listed until the function has got its end.
        guard link.runID == runID, link.execution == execution, relations?.children[link.child]?.policy != .abandon
        else { return false }
        let calls = effects
        if let endedAt = steps[ChildKey.end(of: link.child)]?.recordedAt,
            calls.filter({ $0.time > endedAt }).min(by: { $0.time < $1.time })?.isUndo == true
        {
            return true
        }
        guard let retryPlan, retryPlan.isCompensated, let startedAt = steps[link.child]?.recordedAt else {
            return false
        }
        let scopeStart = retryPlan.forkStep.map { steps[$0]?.recordedAt ?? .min } ?? .max
        return scopeStart <= startedAt && startedAt < calls.filter(\.isUndo).map(\.time).max() ?? .max
    }

    /// Whether an undo step is unfinished, or so recent that the next one may have no record yet.
    func isCompensating(at time: Int64) -> Bool {
        var found = effects.contains { $0.isUndo && time &- $0.time < 3_000_000_000 }
        func check(_ key: StepKey, _ fingerprint: UInt64) {
            if !fingerprint.isMultiple(of: 2), outcome(of: RecordKey(.step, key)) == nil, !isArchived(key) {
                found = true
            }
        }
        attempts.visit { check($0, $1.fingerprint) }
        for (key, step) in progress { check(key, step.fingerprint) }
        return found
    }

    /// The steps and child starts that are in memory. The fingerprint of an undo step is odd.
    private var effects: [(time: Int64, isUndo: Bool)] {
        var found: [(time: Int64, isUndo: Bool)] = []
        func add(_ key: StepKey, _ time: Int64, _ fingerprint: UInt64) {
            if RecordKey(.step, key).isEffect { found.append((time, !fingerprint.isMultiple(of: 2))) }
        }
        steps.visit { add($0, $1.recordedAt, $1.fingerprint) }
        attempts.visit { add($0, $1.startedAt, $1.fingerprint) }
        for (key, step) in progress { add(key, step.begunAt, step.fingerprint) }
        return found
    }
}
