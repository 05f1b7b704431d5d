import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// Returns whether the run takes the new branch of a code change.
    ///
    /// The result is true for a run that first reaches this point with the new code. It is false for a run that had
    /// reached the old code here, even if that step or wait has not finished. Each run keeps its answer.
    ///
    /// ```swift
    /// if try await context.patched("fraud-check") { try await context.step("check fraud") { ... } }
    /// ```
    /// - Parameter id: the name of the change. Keep it for as long as there are runs that started before the change.
    ///   See `flotilla workflow versions`.
    public func patched(_ id: String) async throws -> Bool { try await execution.isPatched(id) }
}

extension RunExecution {
    private static func unpatched(_ id: String) -> ReplayMarker {
        ReplayMarker(.unpatched, RecordKey(.step, StepKey(id, 0)))
    }

    /// Whether the answer false reaches a hosted function before the calls of its other branches start. The code that made the
    /// history did not wait there. Earlier versions did wait, and the calls that they recorded afterwards have that order.
    package func keepsTurn(atPatch id: String) -> Bool {
        recorded.steps[StepKey(StepKey.patchPrefix + id, 0)] == nil
            ? followsRelease4 : recorded.steps[Self.unpatched(id).key] != nil
    }

    package func isPatched(_ id: String) async throws -> Bool {
        try checkName(id)
        // One answer for the run, however often it asks.
        let step = StepKey(StepKey.patchPrefix + id, 0)
        if let known = state.withLock({ $0.patches[step.name] }) { return known }
        let known: Bool? = try recorded.steps[step].map { try decode($0.value, "patch '\(id)'") }
        // A step always runs the deployed code, and its calls record nothing.
        guard enclosingStep == nil else { return known ?? true }
        // What is recorded behind this place was recorded by code without the change.
        let isNew = hasCaughtUp && state.withLock { $0.claims.startedCalls.isEmpty }
        let hasFinished = recorded.status.isFinished || notes?.isComplete == true
        guard !isDryRun || known != nil || isNew && !hasFinished else { return false }
        var answer = false
        if semantics == .v1 || known ?? isNew {
            answer = try await value(at: step) { _ in isNew }
        } else if known == nil {
            // The old code did not wait here. Waiting would let another branch overtake this one and win its race.
            if isForeign, followsRelease4 { record(Self.unpatched(id)) }
            submit(false, as: step)
        } else {
            claim(RecordKey(.step, step))
        }
        state.withLock { $0.patches[step.name] = answer }
        return answer
    }
}
