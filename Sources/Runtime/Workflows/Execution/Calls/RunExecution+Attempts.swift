import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The attempts at a step that has no recorded outcome. However they end, the end is recorded before the body is told:
// a cancellation that stops them is recorded as the step's failure.

extension RunExecution {
    /// Makes attempts until the step has ended, and waits until the body may be told.
    /// - Returns: also what the last one threw.
    func attempts(
        at step: StepKey, _ call: StepCall, _ scope: BranchScope, _ body: (StepContext) async throws -> [UInt8]
    ) async throws -> (PendingCall.Reply, (any Error)?) {
        guard scope.compensation != nil, !scope.isShielded, keepsRetrying(step) else {
            return try await repeatAttempts(at: step, call, scope, body)
        }
        // The grace period of a step in doubt also covers its retries.
        return try await sparing(step) {
            do { return .success(try await repeatAttempts(at: step, call, scope, body)) } catch {
                return .failure(error)
            }
        }.get()
    }

    private func repeatAttempts(
        at step: StepKey, _ call: StepCall, _ scope: BranchScope, _ body: (StepContext) async throws -> [UInt8]
    ) async throws -> (PendingCall.Reply, (any Error)?) {
        let isOverdue = outlastsOverdueTimer(step, scope) || call.runs == .atMostOnce && isRedoneAfterLoss(step)
        releaseReceipts(hasReplayed: true)
        try recordOldSDKPatches()
        try await untilWritten()
        if recorded.hasTimeout || recorded.interruptedAt != 0 && cancel.isMade { markIfCleanup(step) }
        let tried = recorded.attempts[step]
        let first = Int(tried?.effort.attempt ?? 0) + 1
        if call.runs == .atMostOnce, hasBegun(attempt: first, at: step) {
            let unknown = Self.unknownOutcome(of: step, "had begun when it was interrupted or its process was lost")
            let reply = try await end(step, with: failure(unknown, StepEffort(attempt: UInt32(clamping: first)), nil))
            return (reply, nil)
        }
        if let nextAt = tried?.nextAt, nextAt > environment.loop.wallNow.nanoseconds || isDraining {
            let reply = try await nextAttempt(at: step, nextAt)
            guard case .begin = reply else { return (reply, nil) }
        }
        var (begunAt, heart) = (recorded.begunAt(of: step).map { max($0, recorded.restartedAt) }, StepHeart?.none)
        var attempt = first
        while true {
            // No effects of a run that is being stopped.
            guard !isOver else { throw CancellationError() }
            var stop = cancellation(of: step, before: attempt, isFirst: attempt == first)
            if stop == nil, call.runs == .atMostOnce,
                call.policy?.deadline(from: begunAt) ?? .max <= environment.loop.wallNow.nanoseconds
            {
                // An attempt that times out would have an unknown outcome.
                let late = WorkflowError(.stepTimedOut, "attempt \(attempt) came too late to begin")
                stop = failure(late, StepEffort(attempt: UInt32(clamping: attempt)), nil)
            }
            if stop == nil, call.runs == .atMostOnce || begunAt == nil && (isOverdue || recordsStart(of: call, scope)) {
                _ = try await proposeUncancellably(
                    .recordProgress(address, step, attempt: UInt32(clamping: attempt), value: []))
                if call.undoCause != nil {
                    state.withLock { $0.scheduler.noteRecordedStart(ofUndo: RecordKey(.step, step)) }
                    executor.wake()
                }
                begunAt = begunAt ?? environment.loop.wallNow.nanoseconds
                stop = cancellation(of: step, before: attempt, isFirst: attempt == first)
            }
            if let stop {
                if attempt == 1 { warnIfUnhandled(step) }
                let reply = try await end(step, with: stop)
                return (reply, nil)
            }
            let deadline = call.policy?.deadline(from: begunAt)
            let here = try self.heart(of: step, attempt: attempt, after: heart)
            let (outcome, effort, wasInterrupted) = try await makeAttempt(
                attempt, here, call, scope, until: deadline, isOverdue: isOverdue && attempt == first, body)
            switch outcome {
            case .success(let bytes):
                let keeping = UInt64(max(1, environment.limits.stepsInMemory))
                submit(
                    .recordStep(address, step, value: bytes, effort, keeping: keeping),
                    refused: { [self] in submitFailure(failure($0, effort, nil), of: step) })
                let reply = try await nextReply(to: RecordKey(.step, step))
                return (reply, nil)
            case .failure(let error) where error is AttemptNotStarted && supportsRecall:
                let reply = try await requeue(step, runs: call.runs)
                guard case .begin = reply else { return (reply, nil) }
            case .failure(let error):
                // A step that has saved its progress continues from there, and does not repeat its values.
                if here.progress == nil { try await retract(here.withStreams { $0.retract() }) }
                let isOwn =
                    !wasInterrupted && call.runs == .atMostOnce && !cancel.isMade
                    && (error as? WorkflowError)?.code != .stepTimedOut && isRedoneAfterLoss(step)
                let reply = try await fail(error, of: step, effort, here, call, until: deadline, keepsError: isOwn)
                guard case .begin = reply else { return (reply, error) }
                (attempt, heart) = (attempt + 1, here)
            }
        }
    }

    private func recordsStart(of call: StepCall, _ scope: BranchScope) -> Bool {
        // A time limit counts from the first attempt of the first owner.
        // In strict mode, the record keeps changed code from passing over a step in doubt, or taking its key.
        if call.policy?.timeLimit != nil || isStrict || call.isTransactional && followsRelease4 { return true }
        // The record of cleanup keeps code without the error from continuing, and a timed-out run from being retried.
        if call.undoCause != nil || scope.isShielded || recorded.hasTimeout && cancel.isMade { return followsRelease4 }
        // A cancellation would take this step in doubt for an added one, and skip its undo.
        return scope.compensation != nil && followsRelease4
            && state.withLock { $0.unclaimed.hasExempt(after: $0.scheduler.position.ofWaits) }
    }

    private func outlastsOverdueTimer(_ step: StepKey, _ scope: BranchScope) -> Bool {
        // The replay has delivered the timeout already if an earlier owner has recorded it.
        let hasFired =
            Task.isCancelled && !scope.timeouts.isEmpty && followsRelease4 && recorded.begunAt(of: step) != nil
        let call = RecordKey(.step, step)
        return state.withLock {
            $0.scheduler.isInDoubtAfterTimeout(call, hasFired: hasFired)
                || $0.scheduler.calls[call]?.traits.followsTimelyMessage == true
        }
    }

    /// Whether a retry redoes the step beside a lost one. That one's error may arrive late, after its branch's cleanup.
    private func isRedoneAfterLoss(_ step: StepKey) -> Bool {
        recorded.isBaselineOfRetry && recorded.isMarked(.redone, step)
            && state.withLock { $0.scheduler.lostSteps.hasHadAny }
    }

    /// Messages that have waited are delivered without a gap, so a later one can cancel the step of an earlier one.
    private func warnIfUnhandled(_ step: StepKey) {
        let call = RecordKey(.step, step)
        guard Task.isCancelled, !cancel.isMade, followsRelease4,
            state.withLock({ $0.scheduler.calls[call]?.traits.followsNewMessage == true })
        else { return }
        warn(ReplayMarker(.unhandled, call))
    }

    /// Marks cleanup that the end of a grace period could take for a hung step, or repeat while it cuts off another.
    private func markIfCleanup(_ step: StepKey) {
        guard followsRelease4, !listens(step) else { return }
        let isAtRisk = state.withLock {
            $0.scheduler.cancellation.runningSteps?.contains(step) ?? ($0.scheduler.calls.count > 1)
        }
        if isAtRisk { recordOnce(ReplayMarker(.shielded, RecordKey(.step, step))) }
    }

    /// Whether an earlier owner recorded the start of this attempt.
    func hasBegun(attempt: Int, at step: StepKey) -> Bool {
        recorded.progress[step].map { $0.begunAt != 0 && $0.attempt >= attempt } ?? false
    }

    private static func unknownOutcome(of step: StepKey, _ why: String) -> WorkflowError {
        WorkflowError(.outcomeUnknown, "step \(step) \(why), and may have done its work; it does not run again")
            .permanent
    }

    private func makeAttempt(
        _ attempt: Int, _ heart: StepHeart, _ call: StepCall, _ scope: BranchScope, until deadline: Int64?,
        isOverdue: Bool, _ body: (StepContext) async throws -> [UInt8]
    ) async throws -> (Result<[UInt8], any Error>, StepEffort, wasInterrupted: Bool) {
        let (step, policy) = (heart.step, call.policy)
        let (start, wallStart) = (environment.loop.now, environment.loop.wallNow)
        let context = stepContext(step, attempt: attempt, heart)
        let observesCancellation = policy?.isCancelledWithRun == true && listens(step)
        var inner = scope
        if semantics == .v2 { inner = BranchScope(step: StepScope(context, runs: call.runs), headers: scope.headers) }
        var wasInterrupted = false
        func run() async -> Result<[UInt8], any Error> {
            defer { wasInterrupted = Task.isCancelled }
            return call.staysOnExecutor
                ? await outcomeInPlace(
                    of: body, context, policy, until: deadline, observesCancellation: observesCancellation)
                : await self.outcome(
                    of: body, context, policy, until: deadline, observesCancellation: observesCancellation)
        }
        let mayNeedUndo = scope.compensation != nil && !scope.isShielded && semantics == .v2 && !keepsRetrying(step)
        let end = isOverdue ? start.advanced(by: environment.limits.stepGracePeriod) : nil
        let waits =
            isOverdue && call.runs == .atMostOnce && isRedoneAfterLoss(step)
            ? state.withLock { $0.scheduler.deliveredWaits } : nil
        mark?.enter()
        let outcome = await TrapMark.$part.withValue(step.name.text) {
            await BranchScope.$current.withValue(inner) {
                mayNeedUndo || isOverdue ? await sparing(step, until: end, waits: waits, run) : await run()
            }
        }
        mark?.leave()
        heart.end()
        guard !isOver else { throw CancellationError() }
        let duration = start.duration(to: environment.loop.now).clampedNanoseconds
        switch outcome {
        case .success: report(step, context, from: wallStart, nil)
        case .failure(let error) where error is AttemptNotStarted: break
        case .failure(let error): report(step, context, from: wallStart, error)
        }
        return (outcome, StepEffort(attempt: UInt32(clamping: attempt), duration: duration), wasInterrupted)
    }

    /// Runs an attempt of a saga's step. In a cancelled run, the first branch that ends cancels the others. Their running
    /// steps get the grace period first, because an interrupted step registers no undo. So does a step that was cut off.
    /// - Parameter end: no cancellation reaches the step before this time.
    /// - Parameter waits: for a step that is redone beside a lost one, the scheduler's `deliveredWaits` at its start.
    private func sparing<Value>(
        _ step: StepKey, until end: MonotonicTime? = nil, waits: Int? = nil,
        _ attempt: () async -> Result<Value, any Error>
    ) async -> Result<Value, any Error> {
        do {
            return try await inTask(on: executor, attempt) { [self] task in
                let wasRunning =
                    state.withLock { $0.scheduler.cancellation.runningSteps?.contains(step) == true }
                    || end == nil && !isOver && wasCutOff(step)
                let (loop, grace) = (environment.loop, environment.limits.stepGracePeriod)
                guard wasRunning || end != nil && !isOver else { return task.cancel() }
                // A step that keeps retrying has had the grace period of the cancellation around all its attempts.
                let limit = wasRunning && !keepsRetrying(step) ? nil : end
                loop.execute { self.interrupt(task, of: step, at: limit ?? loop.now.advanced(by: grace), waits: waits) }
            }
        } catch {
            return .failure(error)
        }
    }

    /// A redone step finishes if only another step can have cancelled it. Otherwise each retry would leave it in doubt.
    private func interrupt(_ task: Task<Void, Never>, of step: StepKey, at time: MonotonicTime, waits: Int?) {
        _ = environment.loop.schedule(at: time) { [weak self] in
            guard let self, let waits, !isOver, !cancel.isMade else { return task.cancel() }
            let isSpared = state.withLock {
                $0.scheduler.deliveredWaits == waits
                    && $0.scheduler.calls[RecordKey(.step, step)]?.isRunningStep == true
            }
            guard isSpared else { return task.cancel() }
            interrupt(task, of: step, at: environment.loop.now.advanced(by: .seconds(1)), waits: waits)
        }
    }

    /// Whether an earlier owner has begun the step. It may have had its effect before any branch failed.
    private func wasCutOff(_ step: StepKey) -> Bool {
        let traits = state.withLock { $0.scheduler.calls[RecordKey(.step, step)]?.traits }
        return followsRelease4 && recorded.begunAt(of: step) != nil
            && traits.map { $0.isInDoubt && $0.hasGracePeriod } == true
    }

    /// Whether the cancellation of the run concerns the step. It does not if the step is cleanup.
    private func listens(_ step: StepKey) -> Bool {
        state.withLock { state in
            state.scheduler.calls[RecordKey(.step, step)]?.traits.listens == true
                && (semantics == .v2 || !state.scheduler.cancellation.isDelivered)
        }
    }

    /// Whether the run was cancelled while the step was running, so that the step makes no further attempt. A step in
    /// doubt continues, because only its result can tell whether there is an effect to compensate. So does cleanup.
    private func wasRunningAtCancellation(_ step: StepKey) -> Bool {
        state.withLock { $0.scheduler.cancellation.runningSteps?.contains(step) ?? false } && !keepsRetrying(step)
            && listens(step)
    }

    private func keepsRetrying(_ step: StepKey) -> Bool {
        state.withLock { $0.scheduler.calls[RecordKey(.step, step)]?.traits.keepsRetrying ?? false }
    }

    /// Returns the failure to record instead of an attempt, if the step's branch or run was cancelled.
    private func cancellation(of step: StepKey, before attempt: Int, isFirst: Bool) -> StepFailure? {
        let isBranchCancelled = Task.isCancelled
        guard isBranchCancelled || wasRunningAtCancellation(step) else { return nil }
        // Only running the step again can tell whether an earlier owner's attempt had an effect to compensate.
        let traits = state.withLock { $0.scheduler.calls[RecordKey(.step, step)]?.traits }
        if isFirst, let traits, traits.isInDoubt || traits.followsTimelyMessage && !cancel.isMade { return nil }
        return StepFailure(
            failure: isBranchCancelled ? .cancelledStep : .stepOfCancelledRun,
            effort: StepEffort(attempt: UInt32(clamping: attempt)))
    }

    /// Records the step's final failure, and waits until the body may be told.
    private func end(_ step: StepKey, with failed: StepFailure) async throws -> PendingCall.Reply {
        submitFailure(failed, of: step)
        return try await nextReply(to: RecordKey(.step, step))
    }

    /// An attempt has failed.
    /// - Parameter keepsError: even if the branch is cancelled, because the attempt has ended by itself.
    /// - Returns: `begin` for another one.
    private func fail(
        _ error: any Error, of step: StepKey, _ effort: StepEffort, _ heart: StepHeart, _ call: StepCall,
        until deadline: Int64?, keepsError: Bool
    ) async throws -> PendingCall.Reply {
        if Task.isCancelled, !keepsError {
            let failure: WorkflowFailure = call.runs == .atMostOnce ? .interruptedStep : .cancelledStep
            return try await end(step, with: StepFailure(failure: failure, effort: effort))
        }
        if call.policy?.isCancelledWithRun == true, cancel.isMade, listens(step) {
            // The body hears of it in this backoff.
            return try await nextAttempt(at: step, soon)
        }
        if call.runs != .atMostOnce {
            try await dropIfShuttingDown(error, of: step, heart)
            try await pauseIfUndecodable(error, heart)
        }
        var error = error
        if call.runs == .atMostOnce, call.policy != nil, (error as? WorkflowError)?.code == .stepTimedOut {
            error = Self.unknownOutcome(of: step, "timed out")
        }
        let left = deadline.map { $0 - environment.loop.wallNow.nanoseconds }
        // The cancellation would end a backoff, and replace the error.
        let policy = keepsError && Task.isCancelled ? nil : call.policy
        let pause = policy?.backoff(after: error, Int(effort.attempt), within: left, random: environment.random)
        var failed = failure(error, effort, pause)
        failed.progress = try heart.unrecordedProgress.map { try environment.codec.encode($0) }
        keepError(failed, of: heart)
        guard pause != nil else { return try await end(step, with: failed) }
        if keepsRetrying(step), effort.attempt == recorded.attempts[step].map({ $0.effort.attempt + 1 }) ?? 1 {
            record(ReplayMarker(.inDoubt, RecordKey(.step, step)))
        }
        let nextAt = try await proposeUncancellably(.recordFailure(address, step, failed)).deadline
        return try await nextAttempt(at: step, nextAt)
    }

    /// Waits out a backoff, during which the run may be evicted. A cancellation ends the backoff immediately.
    private func nextAttempt(at step: StepKey, _ time: Int64) async throws -> PendingCall.Reply {
        let record = RecordKey(.step, step)
        let endBackoff: @Sendable () -> Void = { [self] in
            state.withLock { $0.scheduler.endBackoff(record) }
            executor.wake()
        }
        wait(record, until: time) { [self] in
            state.withLock { $0.scheduler.retry(record) }
            executor.wake()
        }
        if wasRunningAtCancellation(step) { endBackoff() }
        return try await withTaskCancellationHandler {
            try await nextReply(to: record)
        } onCancel: {
            endBackoff()
        }
    }
}
