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

/// A run's answer to `patched`.
struct PatchAnswer {
    var isTaken: Bool
    /// The caller gets the answer before other branches continue. Their calls then have the order that they have in code
    /// without the `patched` call. Versions before 0.3.0 waited, and their histories must still replay.
    var isImmediate: Bool
}

extension RunExecution {
    /// Whether the answer reaches a hosted function before the calls of its other branches start.
    package func keepsTurn(atPatch id: String) -> Bool {
        state.withLock { $0.patches[ByteText(StepKey.patchPrefix + id)]?.isImmediate } ?? isUpgraded
    }

    /// Whether each recorded patch keeps its caller's turn.
    package var recordedPatches: [String: Bool] {
        var patches: [String: Bool] = [:]
        for (key, step) in recorded.steps.members where key.isPatchMarker {
            let id = String(decoding: key.name.text.utf8.dropFirst(StepKey.patchPrefix.utf8.count), as: UTF8.self)
            patches[id] = step.fingerprint == Fingerprint.immediatePatch
        }
        return patches
    }

    /// Whether a step lacks a fingerprint. If an SDK describes all its steps, that one is from before version 0.3.0.
    package var hasUndescribedSteps: Bool {
        var isFound = state.withLock { $0.matcher.hasUndescribedArchive }
        recorded.steps.visit { key, step in
            isFound = isFound || step.fingerprint == 0 && key.isOfUser
        }
        return isFound
    }

    package func isPatched(_ id: String) async throws -> Bool {
        try checkName(id)
        // One answer for the run, however often it asks.
        let step = StepKey(StepKey.patchPrefix + id, 0)
        if let known = state.withLock({ $0.patches[step.name] }) { return known.isTaken }
        let known: Bool? = try recorded.steps[step].map { try decode($0.value, "patch '\(id)'") }
        // A step always runs the deployed code, and its calls record nothing.
        guard enclosingStep == nil else { return known ?? true }
        let isNew = try known == nil && isInNewCode(patch: id)
        let hasFinished = recorded.status.isFinished || notes?.isComplete == true
        let isDeferred = known == nil && !isNew && !hasFinished && defersOldSide(of: id)
        guard !isDryRun || known != nil || isNew && !hasFinished else { return false }
        var answer = PatchAnswer(
            isTaken: known ?? isNew,
            isImmediate: recorded.steps[step].map { $0.fingerprint == Fingerprint.immediatePatch } ?? isUpgraded)
        if semantics == .v1 || answer.isTaken && !answer.isImmediate {
            answer.isTaken = try await value(at: step) { _ in isNew }
        } else if known == nil {
            if !isDryRun, !isDeferred { try record(answer, as: step) }
        } else {
            claim(RecordKey(.step, step))
            state.withLock { $0.matcher.claim(RecordKey(.step, step)) }
            markRollback(of: step.name, hasEnded: true)
        }
        state.withLock { $0.patches[step.name] = answer }
        return answer.isTaken
    }

    /// Does not wait. No call starts before a taken patch is committed, so that older code cannot run the other side too.
    func record(_ answer: PatchAnswer, as step: StepKey) throws {
        let (record, value) = (RecordKey(.step, step), try encode(answer.isTaken, "the answer of a patch"))
        let isLast = executor.isLastJob
        state.withLock { state in
            let isAlone = isLast && state.scheduler.calls.count == 0 && state.foreign?.function.allowsShortcut != false
            // No earlier owner can have run the steps that follow.
            if answer.isTaken, isAlone { state.scheduler.noteDelivery(after: recorded.interruptedAt) }
            state.matcher.claim(record, stamp: answer.isImmediate ? Fingerprint.immediatePatch : nil)
            if answer.isTaken { state.scheduler.beginRead() }
        }
        defer { close(record) }
        guard answer.isTaken else { return submit(.recordStep(address, step, value: value)) }
        submit(
            .recordStep(address, step, value: value), refused: { [self] in stop(afterLostRecords: $0) },
            done: { [self] _ in releaseDeliveries() })
    }
}
