import FlotillaIO
import FlotillaRuns
import FlotillaValues

// How the cancellation of a run reaches the calls that follow its position. The scheduler ends the calls that are
// pending there, and `CancellationObservers` knows which tasks have observed it.

extension RunExecution {
    static let cancelled = WorkflowError.runCancelled

    /// Whether the function has observed the run's cancellation.
    package var isCancelled: Bool { state.withLock { $0.scheduler.cancellation.isObserved } }

    /// Whether the calling task observes the cancellation now, which it does once. Only for `SemanticsVersion.v2`.
    func observesCancellation(_ observation: CancellationObservers.Observation?) -> Bool {
        guard observation == nil || observation == .owed, isCancelled, !Task.isCancelled else { return false }
        noteObservation()
        return true
    }

    /// From here on, the calls of the current task are cleanup.
    package func noteObservation() {
        guard semantics == .v2 else { return }
        state.withLock { $0.scheduler.cancellation.noteThrown() }
        executor.trackObservations()
        restore(.late)
    }

    /// A loop that catches every error also drops the cancellation, and a second request does not reach it.
    func warnIfLooping(at wait: RecordKey) {
        guard wait.key.occurrence > 0, wait.kind != .step || ConditionKey(step: wait.key) != nil, followsRelease4,
            !isRecorded(wait)
        else { return }
        warn(ReplayMarker(.uncancelled, RecordKey(.step, wait.key)))
    }

    /// Call this when the function ends. An SDK calls a skipped cleanup step again.
    /// - Parameter onlyHandlers: the run ends as cancelled, which explains the other steps.
    func warnOfPreemptedSteps(onlyHandlers: Bool) {
        let steps = state.withLock { state in
            state.preemptedSteps.filter { $0.followsError || !onlyHandlers }.map(\.key).filter {
                state.names.cursor($0.name.text, .steps).occurrence == $0.occurrence + 1
            }
        }
        for step in steps.prefix(10) where followsRelease4 { warn(ReplayMarker(.preempted, RecordKey(.step, step))) }
    }

    /// Sets what the current task has observed after a call, whichever task resumed it.
    func restore(_ observation: CancellationObservers.Observation?) {
        // The parent of a cancelled task discards its error, so that task must not pass an observation on.
        executor.observation = Task.isCancelled ? .owed : observation ?? .owed
    }

    /// Whether a function that throws this error ends as cancelled, and not as failed.
    func isCancellation(_ error: any Error) -> Bool {
        if error is CancellationError { return semantics == .v2 && (isCancelled || cancel.isMade) }
        return (error as? WorkflowError)?.code == .cancelled && isCancelled
    }

    /// Whether the function's final error is one of the user's that holds the run's cancellation.
    func wrapsCancellation(_ error: any Error) -> Bool {
        func holdsCancellation(_ value: Any, depth: Int) -> Bool {
            if let error = value as? WorkflowError { return error.code == .cancelled }
            if value is CancellationError { return true }
            return depth > 0
                && Mirror(reflecting: value).children.prefix(16).contains {
                    holdsCancellation($0.value, depth: depth - 1)
                }
        }
        return semantics == .v2 && isCancelled && !(error is WorkflowError) && holdsCancellation(error, depth: 4)
    }

    /// Returns whether the run was cancelled. Each check gets the same answer in every replay.
    package func checkCancellation(_ name: String) async throws -> Bool {
        if !name.isEmpty { try checkName(name) }
        guard enclosingStep == nil else { return cancel.isMade }
        guard semantics == .v2 else { return try await checkCancellationAsVersion1(name) }
        let scope = BranchScope.current
        let check = count(scope.name(name), counter: .cancellationChecks)
        let step = StepKey(StepKey.cancellationCheckPrefix + check.name.text, check.occurrence)
        if !isCancelled {
            guard recorded.steps[step] != nil || isCheckingInLoop() else { return false }
            _ = try await value(at: step) { _ in true }
        }
        if !scope.isShielded { noteObservation() }
        return true
    }

    /// A loop of checks never lets the function reach the position of a cancellation, so the check that ends the loop
    /// is recorded. No other check may see the request early: an earlier execution may have passed it and started a step.
    private func isCheckingInLoop() -> Bool {
        guard !isDryRun, state.withLock({ $0.scheduler.cancellation.isPending }), hasCaughtUp || isPastHistory else {
            return false
        }
        let now = environment.loop.now
        return state.withLock { $0.scheduler.cancellation.isCheckedInLoop(at: now) }
    }
}
