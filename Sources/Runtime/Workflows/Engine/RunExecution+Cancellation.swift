import FlotillaIO
import FlotillaRuns
import FlotillaValues

// How the cancellation of a run reaches the calls that follow its position. The journal ends the calls that are
// outstanding there, and `CancellationHearings` knows which tasks have heard.

extension RunExecution {
    static let cancelled = WorkflowError(.cancelled, "the workflow was cancelled; clean up and rethrow this error")

    /// Whether the calling task hears of the cancellation now, which it does once. Only for `SemanticsVersion.v2`.
    func hearsCancellation(_ hearing: CancellationHearings.Hearing?) -> Bool {
        guard hearing == nil || hearing == .owed, isCancelled, !Task.isCancelled else { return false }
        noteHearing()
        return true
    }

    /// From here on, the calls of the current task are cleanup.
    package func noteHearing() {
        guard semantics == .v2 else { return }
        progress.withLock { $0.hasThrownCancellation = true }
        executor.trackHearings()
        restore(.late)
    }

    /// Sets what the current task has heard after a call, whichever task resumed it.
    func restore(_ hearing: CancellationHearings.Hearing?) {
        // The parent of a cancelled task discards its error, so that task must not pass a hearing on.
        executor.hearing = Task.isCancelled ? .owed : hearing ?? .owed
    }

    /// Whether a body that throws this error ends as cancelled, and not as failed.
    func isCancellation(_ error: any Error) -> Bool {
        if error is CancellationError { return semantics == .v2 && (isCancelled || cancel.isMade) }
        return (error as? WorkflowError)?.code == .cancelled && isCancelled
    }

    /// Whether the run was cancelled. The same looks see the same in each replay.
    package func lookForCancellation(_ name: String) async throws -> Bool {
        if !name.isEmpty { try checkName(name) }
        guard enclosingStep == nil else { return cancel.isMade }
        guard semantics == .v2 else { return try await lookAsNamedCall(name) }
        let scope = BranchScope.current
        let look = count(scope.name(name), counter: .looks)
        let step = StepKey(EndRequest.lookPrefix + look.name.text, look.occurrence)
        if !isCancelled {
            guard recorded.steps[step] != nil || isLookingInLoop() else { return false }
            _ = try await value(at: step) { _ in true }
        }
        if !scope.isShielded { noteHearing() }
        return true
    }

    /// So many looks in a row, or two that are a second apart, are taken for a loop.
    private static let looksOfLoop = 64

    /// A loop of looks never lets the body reach the position of a cancellation, so the look that ends it is recorded.
    /// Any other look must not see the request early: an earlier execution may have passed it and started a step.
    private func isLookingInLoop() -> Bool {
        guard replay == nil, progress.withLock({ !$0.journal.end.isSilent }), hasCaughtUp else { return false }
        let now = environment.loop.now
        return progress.withLock { progress in
            let (count, since) = progress.looksSinceRest ?? (0, now)
            progress.looksSinceRest = (count + 1, since)
            return count >= Self.looksOfLoop || since.duration(to: now) >= .seconds(1)
        }
    }

    /// Under `v1` a look can be the one call that hears: where an earlier life went on behind one, it saw nothing there.
    private func lookAsNamedCall(_ name: String) async throws -> Bool {
        let look = count(name, counter: .looks)
        let record = RecordKey(.step, StepKey(EndRequest.lookPrefix + name, look.occurrence))
        let hasCaughtUp = hasCaughtUp
        let mayHear = progress.withLock { progress in
            let end = progress.journal.end
            return !end.isHeard && (end.isRecorded(for: record) || end.isRequested && hasCaughtUp)
        }
        if mayHear { _ = try await ask(record, .wait) { [self] in answer(record) } }
        return isCancelled
    }
}
