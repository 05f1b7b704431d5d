import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The differences between code and history that a replay can prove. Each pauses the run before it has an effect.
// docs/guarantees.md has the rules.

extension RunExecution {
    /// The number of added calls that a run marks. Past it, the rest of the old history counts as dropped.
    private static let addedCallsMax = 100

    /// The earliest record that proves that an earlier execution got further than this one.
    var laterRecord: RecordKey? {
        state.withLock { state in
            let position = state.scheduler.position.ofWaits
            return state.unclaimed.first(after: position) ?? state.unclaimed.firstUnreached
        }
    }

    /// Decides whether a call that is not in the history may start.
    /// - Parameters:
    ///   - position: where the function made the call.
    ///   - cause: the error that an undo step or another cleanup step follows.
    /// - Throws: `CancellationError` if the run is paused.
    func admit(_ call: RecordKey, madeAt position: Int64, undoing cause: (any Error)? = nil) throws {
        try checkMatches()
        let later = laterRecord ?? state.withLock { $0.unclaimed.firstPassed(after: position) }
        if let cause, let later = later ?? recordAfterError ?? record(afterUndo: call, madeAt: position),
            !mutated(.failsDuringReplay)
        {
            let fingerprint = state.withLock { $0.matcher.fingerprint(of: call) }
            let role = call.kind == .step && (fingerprint == 0 || Fingerprint.isUndo(fingerprint)) ? "undo" : "cleanup"
            throw pause(
                afterError: WorkflowFailure(cause), before: later, "would start the \(role) \(call.kind) \(call.key)")
        }
        if let patch = state.withLock({ $0.unclaimed.passedPatch(at: position) ?? $0.unclaimed.skippedPatch }) {
            try pause(passing: patch, at: call)
        }
        if call.isEffectOrSignal { try checkRejectedHandlers(before: call) }
        if cause == nil { try checkCompensation("starts \(call.kind) \(call.key)") }
        let hasEffect = call.kind != .receipt && ConditionKey(step: call.key) == nil
        if hasEffect, call.kind == .step { state.withLock { $0.matcher.noteNewCall() } }
        try checkRace("starts \(call.kind) \(call.key)")
        try checkNewBranchErrors()
        if call.isEffectOrSignal { try checkRestoredPatches("starts step \(call.key)") }
        if call.isEffectOrSignal { try checkAnswersOfPeople("starts step \(call.key)") }
        guard let later else {
            if call.isEffectOrSignal {
                try checkAnnouncedContinuation("starts step \(call.key)")
                if !mutated(.ignoresPatchMarkers) { try checkSkippedPatch("starts step \(call.key)") }
            }
            try checkPassedMessages(before: call)
            try checkRetried(call, madeAt: position)
            try checkShiftedCall(call, before: nil)
            markBypassedCalls()
            if call.isEffectOrSignal { markMissingPatches(until: position) }
            return markIfAccepted(call, madeAt: position)
        }
        // A loop over a set makes its keyed steps in any order.
        if let error = state.withLock({ $0.unclaimed.latestBranchError }), !call.key.hasKey || !later.key.hasKey {
            throw pause(afterBranchError: error, before: later)
        }
        // The call may be the old side of a patch whose new side is that later record.
        if let patch = state.withLock({ $0.unclaimed.firstPatch(before: call, at: position) }) {
            try pause(passing: patch, at: call)
        }
        if call.isEffect, !call.key.hasKey, !isStrict, !mutated(.ignoresPatchMarkers),
            let marker = state.withLock({ $0.unclaimed.patch(soonAfter: position) })
        {
            throw pause(
                "this code starts step \(call.key), which is new before the run took the patch "
                    + "'\(marker.name.text.dropFirst(StepKey.patchPrefix.count))'",
                remedy: "restore that patch if it was rolled back, or guard the call with a new one",
                accepting: "starts the call, which is safe if this code still has the patch")
        }
        if hasEffect, call.kind == .step,
            let moved = state.withLock({ $0.movedBranches.record(repeatedBy: call.key, among: $0.unclaimed) })
        {
            throw pause(
                "this code starts step \(call.key), which is recorded as \(moved.key): a map of that name was added or "
                    + "removed, or its keys or its order have changed", accepting: "runs the step again")
        }
        try checkShiftedCall(call, before: later)
        try admit(call, before: later, hasEffect: hasEffect)
        if call.isEffectOrSignal { markMissingPatches(until: position) }
    }

    /// Pauses a strict run for a call that is new before a record, and marks it as added in any other.
    func admit(_ call: RecordKey, before later: RecordKey, hasEffect: Bool) throws {
        guard !isStrict else {
            throw pause(
                "in strict mode, this code starts \(call.kind) \(call.key), which is new before the recorded "
                    + "\(later.kind) \(later.key)", remedy: "roll back, or guard the call with 'patched'",
                accepting: "starts the call, which repeats its effect if it was only renamed")
        }
        notes?.note(newCall: call, before: later)
        guard markAdded(call) else { return }
        environment.logger.log(
            .warning,
            "run \(key) starts \(call.kind) \(call.key), which is new before the recorded \(later.kind) \(later.key); if "
                + (hasEffect
                    ? "it replaces a recorded call, its effect happens twice"
                    : "it replaces a recorded wait, the run can take another path"),
            metadata)
    }

    /// - Returns: false if the call is not marked now.
    func markAdded(_ call: RecordKey) -> Bool {
        guard !isDryRun, state.withLock({ $0.scheduler.position.markAdded(call, limit: Self.addedCallsMax) }) else {
            return false
        }
        record(ReplayMarker(.added, call))
        return true
    }

    /// Call this when the function continues past the history. A rollback may restore the open calls that it has left out.
    func markBypassedCalls() {
        for outcome in state.withLock({ $0.unclaimed.takeOpenOutcomes() }).prefix(Self.addedCallsMax) {
            let marker = ReplayMarker(.bypassed, RecordKey(.step, outcome))
            guard recorded.steps[marker.key] == nil else { continue }
            state.withLock { $0.scheduler.position.ignore(marker.call) }
            record(marker)
        }
    }

    /// Returns the replay's position if a call is not in the history, or was added to it by a deploy.
    func positionIfAdded(_ call: RecordKey) -> Int64? {
        state.withLock { state in
            guard !state.unclaimed.isEmpty, !state.scheduler.cancellation.isObserved,
                state.scheduler.position.isAdded(call)
                    || !state.claims.startedCalls.contains(call) && recorded.outcome(of: call) == nil
                        && (call.kind != .sleep || recorded.timers[call.key] == nil)
            else { return nil }
            return state.scheduler.position.ofWaits
        }
    }

    /// Removes the steps that have not started and are new before the end of the history. No earlier owner has run them.
    func withoutAddedSteps(_ steps: [StepKey]) -> [StepKey] {
        guard laterRecord != nil || state.withLock({ $0.unclaimed.hasExempt(after: $0.scheduler.position.ofWaits) })
        else { return steps }
        return state.withLock { state in
            steps.filter { step in
                let record = RecordKey(.step, step)
                guard let call = state.scheduler.calls[record], case .new = call.phase else { return true }
                return call.traits.madeAt == nil || state.scheduler.position.isAdded(record)
            }
        }
    }

    /// Call this when such a call has ended. If it was cancelled, the function does not reach the steps that are recorded
    /// after it, and so would not register their undo steps.
    func noteEnd(of call: RecordKey, addedAt position: Int64) {
        guard Task.isCancelled || isCancelled else { return }
        let isAccepted = isAccepted || !recorded.isBaselineOfOperator
        let isRunCancelled = isCancelled
        state.withLock { state in
            // Unchanged code also cancels waits that were too young to be recorded.
            let end = isRunCancelled || state.scheduler.position.isAdded(call) ? .max : state.scheduler.waitedUntil
            state.unclaimed.noteInterruption(
                at: position, until: end, isAccepted: isAccepted, isRunCancelled: isRunCancelled)
        }
        guard !isCancelled, !isOver else { return }
        // The timer of a timeout that the run had left in time fires as soon as an added call waits inside it.
        let skipped = state.withLock { state -> RecordKey? in
            guard state.scheduler.position.isAdded(call) else { return nil }
            // A block that ends cancels its own timer, which skips nothing. An added call inside it is checked itself.
            if call.kind == .sleep, Run.Timer.isTimeout(state.matcher.fingerprint(of: call), name: call.key.name) {
                return nil
            }
            _ = state.unclaimed.first(after: state.scheduler.position.ofWaits)
            return state.unclaimed.firstPassed(after: position)
        }
        guard let skipped else { return }
        _ = pause(
            "a timeout or another branch has cancelled \(call.kind) \(call.key), which this code has added before the "
                + "recorded \(skipped.kind) \(skipped.key)", accepting: "lets the cancellation take effect")
    }

    /// The steps that an earlier owner has begun and this code has not called. After a rollback, they must finish before
    /// the cancellation, so that they are undone.
    var unreachedStepsInDoubt: [StepKey] {
        guard recorded.interruptedAt != 0, followsRelease4 else { return [] }
        return state.withLock { $0.claims.startedCalls }.filter(\.isEffect).map(\.key).filter { step in
            recorded.begunAt(of: step) != nil && recorded.attempts[step]?.nextAt ?? .min <= recorded.interruptedAt
                && !Fingerprint.isUndo(
                    recorded.progress[step]?.fingerprint ?? recorded.attempts[step]?.fingerprint ?? 0)
        }.sorted()
    }

    /// Pauses the run if it would end as cancelled before steps that it may have to undo.
    func checkCancelledEnd() throws {
        try checkCompensation("ends as cancelled", accepting: "ends the run without the remaining undo steps")
        try checkPassedPatch("ends as cancelled")
        guard let step = state.withLock({ $0.unclaimed.firstUnreached }) else { return }
        throw pause(
            "the run was cancelled at a call that this code has added before the recorded \(step.kind) \(step.key)",
            accepting: "ends the run without undoing the steps from there on")
    }

    var hasRecordAhead: Bool { state.withLock { $0.unclaimed.hasRecord(after: $0.scheduler.position.ofWaits) } }

    /// Pauses the run if a saga that began at `start` would compensate without a step that it may have to undo.
    /// - Parameter hasBegun: whether the saga has called an undo step.
    func checkUndoSteps(since start: Int64, after error: any Error, hasBegun: Bool) throws {
        // An acceptance starts an added step, and does not cover its failure.
        let hasFailedSince = recorded.isBaselineOfOperator && !isAccepted && !isCancelled
        guard !isContinuing, !hasRecordAhead,
            let step = state.withLock({ state in
                let position = state.scheduler.position.ofWaits
                // An idle run records an added step after the outcome that wakes it. A later one can also be a handler
                // of the error, but only if the history has the compensation.
                let end = hasBegun || state.unclaimed.hasExempt(after: position) ? state.scheduler.waitedUntil : .max
                return state.unclaimed.firstEffect(after: start)
                    ?? state.unclaimed.firstAddedEffect(after: start, until: end)
                    ?? (hasFailedSince ? state.unclaimed.firstExemptEffect(after: position) : nil)
            }), laterRecord == nil
        else {
            guard let later = recordBeforeCleanup else { return }
            throw pause(afterError: WorkflowFailure(error), before: later, "would compensate")
        }
        try checkFailedBranch()
        throw pause(
            "this code would compensate without having called the recorded step \(step.key), and so without its undo "
                + "step: \("\(WorkflowFailure(error))".cut(600))",
            accepting: "compensates for the other steps")
    }

    /// Logs a marker's warning and records it for `describe`, once for the run.
    func warn(_ marker: ReplayMarker) {
        guard !isDryRun, recorded.steps[marker.key] == nil, state.withLock({ $0.markers.insert(marker).inserted })
        else { return }
        record(marker)
        environment.logger.log(.warning, "run \(key): \(marker.warning ?? "")", metadata)
    }

    /// The failure of a cancelled run whose accepted code has left a compensation unfinished. The run must neither
    /// complete nor be retried, because part of its work is undone.
    var abandonedCompensation: WorkflowFailure? {
        guard cancel.isMade, recorded.isBaselineOfOperator else { return nil }
        let dropped = state.withLock { state in
            // Such code may have renamed its undo steps.
            state.scheduler.cancellation.isObserved && state.failures.hasCompensated
                ? [] : state.unclaimed.all(after: .min)
        }
        let hasUndo = dropped.contains { $0.isEffect && Fingerprint.isUndo(recorded.fingerprint(of: $0.key)) }
        let message = "undo the rest by hand: the cancelled run had begun to compensate, and this code does not"
        return hasUndo ? WorkflowFailure(WorkflowError(.compensationFailed, message)) : nil
    }

    private func checkAnswersOfPeople(_ action: @autoclosure () -> String) throws {
        guard state.withLock({ $0.unclaimed.hasAnswerOfPerson() }) else { return }
        throw pause(
            "this code \(action()) without having reached a recorded denial, or the answer to an interrupt, so it may "
                + "do what a person has refused",
            remedy: "roll back, or guard the change with 'patched'", accepting: "follows this code")
    }

    private func checkAnnouncedContinuation(_ action: @autoclosure () -> String) throws {
        guard state.withLock({ $0.unclaimed.has(RecordKey(.step, .continuing(0))) }) else { return }
        throw pause(
            "the run had begun to continue as new, and this code \(action()) instead",
            accepting: "drops that continuation")
    }

    /// Decides whether the function may fail or continue as new, after the end of its history.
    func checkEnd(_ action: String) throws {
        try checkCompensation(action, accepting: "skips the remaining undo steps")
        try checkRestoredPatches(action)
        try checkSkippedPatch(action)
    }

    /// Decides whether the function may return.
    func checkReturn() throws {
        if cancel.isMade {
            try checkCompensation("returns", accepting: "ends the run without the remaining undo steps")
        }
        try checkCompensation("returns")
        try checkRace("returns")
        try checkOutlastedWait()
        try checkDroppedMessages(isContinuing: false)
        try checkRestoredPatches("returns")
        try checkAnswersOfPeople("returns")
        try checkAnnouncedContinuation("returns")
        let later = laterRecord
        try checkSkippedPatch("returns")
        guard let later else { return }
        notes?.note(loss: "this code returns before the recorded \(later.kind) \(later.key)")
        guard isStrict else { return warn(ReplayMarker(.skipped, later)) }
        throw pause(
            "in strict mode, this code returns before the recorded \(later.kind) \(later.key)",
            remedy: "roll back, or guard the change with 'patched'", accepting: "drops the rest of the history")
    }

    /// Pauses the run because a call that differs from the history stands where the run took a patch.
    func pause(passing marker: StepKey, at call: RecordKey, keepsRecord: Bool = false) throws {
        guard !mutated(.ignoresPatchMarkers) else { return }
        let patch = marker.name.text.dropFirst(StepKey.patchPrefix.count)
        throw pause(
            "the run took the patch '\(patch)', and this code starts \(call.kind) \(call.key) without asking for it",
            remedy: "deploy the code that has the patch",
            accepting: (keepsRecord ? "gives the call the patch's timer" : "starts the call")
                + ", so that the run may take both sides of the patch, and drops the patch's undo steps")
    }

    /// Call this when a step takes a record from before the replay's position. That record may lie inside a patch.
    func checkPatches(before call: RecordKey, recordedAt time: Int64) throws {
        // A loop over a set takes its records in any order.
        guard !call.key.hasKey, state.withLock({ !$0.matcher.hasJumps }) else { return }
        try checkRestoredPatches(taking: call, recordedAt: time, "later")
        guard let marker = state.withLock({ $0.unclaimed.patch(around: call, at: time) }) else { return }
        throw pause(
            "the run took the patch '\(marker.name.text.dropFirst(StepKey.patchPrefix.count))', and this code lacks it and "
                + "calls step \(call.key) later than it was recorded", remedy: "deploy the code that has the patch",
            accepting: "gives the call that record, so that it does not run, and drops the patch's undo steps")
    }

    /// Pauses the run if the function continues where an earlier execution began to compensate.
    func checkCompensation(
        _ action: @autoclosure () -> String, accepting: String = "continues although work was undone"
    ) throws {
        guard let undo = state.withLock({ $0.unclaimed.firstUndo }) else { return }
        throw pause(
            "the run had begun to compensate with the undo step \(undo.key), and this code \(action()) instead",
            remedy: "deploy the code that compensates", accepting: accepting)
    }

    /// The replay's position, if the history has an expired timeout that no call has claimed.
    var positionBeforeTimeouts: Int64? {
        state.withLock { $0.unclaimed.hasTimeouts ? $0.scheduler.position.ofWaits : nil }
    }

    /// Pauses the run if a wait that began at `start` outlasts a timeout that this code lacks.
    /// - Parameter hasEnded: the wait has got its outcome; otherwise the replay is blocked on it.
    func checkTimeouts(of wait: RecordKey, since start: Int64, hasEnded: Bool) throws {
        let timeout = state.withLock {
            $0.unclaimed.firstTimeout(after: start, until: hasEnded ? $0.scheduler.position.ofWaits : .max)
        }
        if timeout != nil { throw pause(reopening: wait) }
    }

    func pause(reopening wait: RecordKey) -> CancellationError {
        pause(
            "a recorded timeout has expired, and this code continues with \(wait.kind) \(wait.key) without that timeout",
            accepting: "drops the timeout")
    }

    /// Pauses the run if a step was cancelled with its branch, and this code has not cancelled that branch.
    func checkCancelled(_ failed: StepAttempts, of step: StepKey) throws {
        guard failed.failure == .cancelledStep || failed.failure == .interruptedStep, !Task.isCancelled,
            let attempts = recorded.attempts[step], attempts.nextAt == nil, followsRelease4
        else { return }
        // A retry after an error of the function's own keeps the cancellation of an at-most-once step.
        let isKept = failed.failure == .interruptedStep && recorded.isBaselineOfRetry
        guard isKept || recorded.isChecked(attempts.failedAt) else { return }
        throw pause(
            "the recorded step \(step) was cancelled with its branch, and this code does not cancel that branch",
            remedy: "roll back, or fork the run from that step to run it again",
            accepting: "gives the call that cancellation")
    }

    /// A record that an error has made the function skip. The outcome of recorded cleanup moves the position past it.
    private var recordBeforeCleanup: RecordKey? {
        guard !isCancelled, !Task.isCancelled, !isContinuing, !hasRecordAhead else { return nil }
        return state.withLock {
            $0.matcher.hasJumps ? nil : $0.unclaimed.firstBeforeCleanup(in: recorded, at: $0.scheduler.position.ofWaits)
        }
    }

    /// Pauses the run if its function has failed before the end of the history.
    /// - Returns: whether it did.
    func pausesForEarlyFailure(_ error: any Error) -> Bool {
        guard !isOver, let later = recordAfterError ?? recordBeforeCleanup, !mutated(.failsDuringReplay) else {
            return false
        }
        _ = pause(afterError: WorkflowFailure(error), before: later, "would fail")
        return true
    }

    /// Pauses the run if it would continue as new before the end of its history, and so repeat the rest.
    func checkContinuation() throws {
        try checkDroppedMessages(isContinuing: true)
        try checkAnswersOfPeople("continues as new")
        try checkNewBranchErrors()
        guard let later = laterRecord ?? stepBehindAcceptance else { return try checkEnd("continues as new") }
        record(Self.earlyContinuation, beforeStop: true)
        throw pause(
            "this code continues as new before the recorded \(later.kind) \(later.key)",
            accepting: "drops the rest of the history, whose steps can then run again")
    }

    static let earlyContinuation = ReplayMarker(.stale, RecordKey(.step, StepKey("continuation", 0)))

    /// A step that the next execution may repeat. An acceptance of another difference does not cover that.
    private var stepBehindAcceptance: RecordKey? {
        guard recorded.isBaselineOfOperator,
            recorded.steps[Self.earlyContinuation.key]?.recordedAt ?? .max > recorded.replayBaseline
        else { return nil }
        return state.withLock { $0.unclaimed.firstExemptEffect(after: $0.scheduler.position.ofWaits) }
    }

    private static let undecodableInputType = WorkflowFailure(WorkflowError(.undecodableInput, "")).type

    /// Applies the checks that an execution would apply next. Call it when a dry run has delivered all that it can.
    func forecast() {
        guard !isOver else { return }
        do {
            try checkMatches()
            if case .failure(let failure)?? = notes?.end.value, failure.type == Self.undecodableInputType {
                throw pause("the run's input does not decode: \(failure.message)", accepting: "fails the run")
            }
            if case .failure(let failure)?? = notes?.end.value, let later = recordAfterError ?? recordBeforeCleanup {
                throw pause(afterError: failure, before: later, "would fail")
            }
            if case .failure?? = notes?.end.value { try checkEnd("fails") }
            if case .cancelled?? = notes?.end.value { try checkCancelledEnd() }
            if case .success?? = notes?.end.value { try checkReturn() }
            for call in state.withLock({ $0.scheduler.unresolved }) {
                try checkWait(for: call, until: .max)
                if call.key.isContinuing { try checkContinuation() }
                noteSplitBatch(before: call)
                if call.key.isValue { try admit(value: call.key) }
                if state.withLock({ $0.matcher.noteStart(of: call) }) { notes?.note(continuing: call) }
                if call.kind == .step { try checkDroppedCall(before: call) }
                if let start = positionBeforeTimeouts { try checkTimeouts(of: call, since: start, hasEnded: false) }
                if call.isEffect, recorded.begunAt(of: call.key) != nil { try checkPatches(continuing: call) }
                guard let traits = state.withLock({ $0.scheduler.calls[call]?.traits }), let position = traits.madeAt
                else { continue }
                if traits.runsAtMostOnce { try checkShiftedCalls(before: call) }
                try admit(call, madeAt: position, undoing: traits.undoCause)
            }
            try checkNewBranchErrors()
            noteUnreached()
        } catch {
            // The execution has kept the reason.
        }
    }

    /// Pauses the run if it accepts an update that it has rejected, or the reverse.
    func checkAnswer(_ content: MessageContent, to message: StepKey) throws {
        // Only the first answer counts, and that one claims the record.
        guard let known = recorded.messages?.messages[message], let reply = known.reply,
            (reply.content.value == nil) != (content.value == nil),
            state.withLock({ $0.unclaimed.noteDifference(at: RecordKey(.reply, message)) })
        else { return }
        let (was, now) = content.value == nil ? ("accepted", "rejects") : ("rejected", "accepts")
        throw pause(
            "update '\(Mailbox(message.name)?.name ?? "")' with the ID '\(known.sender)' was \(was), and this code \(now) it",
            accepting: "keeps the recorded answer and follows this code")
    }

    package var isStrict: Bool { state.withLock { $0.matcher.isStrict } }

    /// Pauses a strict run because of something that is nearly always a bug, unless that was accepted at this position.
    /// - Returns: whether it did.
    package func pausesIfStrict(_ suspicion: String) -> Bool {
        guard isStrict, !isOver else { return false }
        // An accepted error comes by again in each scope that it leaves, after that scope's undo steps.
        let headline = String(suspicion.prefix { $0 != "\n" })
        // An acceptance of another difference does not cover an error that no pause has shown.
        let kind = BranchScope.digest(Array(headline.utf8.prefix { $0 != UInt8(ascii: ":") }))
        let marker = ReplayMarker(.suspected, RecordKey(.step, StepKey(kind, 0)))
        let wasShown = recorded.steps[marker.key]?.recordedAt ?? .max < recorded.replayBaseline
        if isExempt, wasShown || !recorded.isBaselineOfOperator {
            state.withLock { _ = $0.lifecycle.acceptedSuspicions.insert(headline) }
        }
        guard state.withLock({ !$0.lifecycle.acceptedSuspicions.contains(headline) }) else { return false }
        record(marker, beforeStop: true)
        _ = pause(
            "in strict mode, \(suspicion.cut(600))", accepting: "lets it take effect",
            stack: state.withLock { $0.lifecycle.errorStack })
        return true
    }

    /// Keeps the stack of an error in another language, in case that error pauses the run.
    package func note(stack: String) { state.withLock { $0.lifecycle.errorStack = stack } }

    private func pause(afterError error: WorkflowFailure, before later: RecordKey, _ effect: String)
        -> CancellationError
    {
        let isWait = ReplayMarker(later.key)?.kind == .idle
        let record = isWait ? "wait for another branch" : "\(later.kind) \(later.key)"
        let accepting =
            state.withLock { $0.unclaimed.firstUndo } == nil
            ? "lets the error take effect, and the steps from that record on are never undone"
            : "lets the error take effect, although other undo steps have run already"
        // A handler of the error looks like an added step, and a rollback does not undo it.
        let added = state.withLock { $0.scheduler.position.ofAddedStep > .min ? $0.scheduler.position.latest : nil }
        let check = added.map { "step \($0.key) has run as an added call, so first check whether it has undone work; " }
        return pause(
            "the run \(effect) during replay, before the recorded \(record): \("\(error)".cut(600))",
            remedy: (check ?? "") + "roll back or fix the code",
            accepting: accepting,
            stack: state.withLock { $0.lifecycle.errorStack })
    }

    package func pause(
        _ difference: String, remedy: String = "roll back or fix the code", accepting: String, stack: String? = nil
    ) -> CancellationError {
        let text =
            Run.differencePrefix + "\(difference); \(remedy), then resume the run. If the change is intended, "
            + "'workflow resume --accept' \(accepting)"
        note(mismatch: (text + (stack.map { "\n" + $0 } ?? "")).cut(WorkflowLimits.reasonBytesMax - 64))
        notes?.end.fulfill(.failure(WorkflowFailure(WorkflowError(.undecodableResult, difference))))
        return haltForMismatch()
    }
}
