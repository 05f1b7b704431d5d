import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Steps. How a step ended is recorded before the body is told of it, a failure as a result is.

/// A step as the workflow function calls it.
package struct StepCall {
    package var name: String
    /// Tells steps of one name apart; see `BranchScope.text(ofKey:)`.
    package var key: String?
    /// Nil for a step that is tried once, whose error the body gets.
    package var policy: RetryPolicy?
    package var runs = StepRuns.atLeastOnce
    /// The step stores its result under its idempotency key, so no other call may continue it, as in strict mode.
    package var isTransactional = false
    /// Whether another step of the name may be running.
    package var mayOverlap = false
    /// The closure only waits for another thread, so it need not leave the run's executor.
    package var staysOnExecutor = false

    /// Describes the function and its arguments, if they are known.
    package var arguments: [UInt8]?

    /// Called if the step throws a recorded failure, and not if it is cancelled before its start.
    package var didFail: (@Sendable () -> Void)?

    /// Called if the step returns a result from the history that should be checked for lost members.
    package var didReplay: (@Sendable () -> Void)?

    /// Tells whether the step's work has succeeded before this execution, so that its closure only returns the result.
    package var hasResult: (@Sendable (StepKey) -> Bool)?

    /// For an undo step, the error that it compensates for.
    var undoCause: (any Error)?
    var undoPosition: UndoPosition?

    var keyedName: String { key.map { "\(name)[\($0)]" } ?? name }
}

extension StepCall {
    /// A step that runs a task on a worker, or calls an object.
    package init(remote name: String, policy: RetryPolicy, target: String, input: [UInt8]) {
        self.init(name: name, policy: policy, arguments: Fingerprint.arguments(target, input))
    }

    /// A step of a function in another language.
    package init(hosted name: String, key: String?, policy: RetryPolicy?, runs: StepRuns) {
        self.init(name: name, key: key, policy: policy, runs: runs, staysOnExecutor: true)
    }
}

extension RunExecution {
    package func step<Result: Codable & Sendable>(
        _ call: StepCall, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try checkName(call.name)
        let scope = BranchScope.current
        if let outer = enclosingStep(in: scope) { return try await outer.step(call, in: scope, body) }
        var made: Result?
        let (step, value) = try await recordedStep(call, scope) { context, step in
            let result = try await body(context)
            do {
                // Other types may come out of JSON otherwise than they went in, and have to be the same in each life.
                let isPlain =
                    Result.self == Int.self || Result.self == String.self || Result.self == Bool.self
                    || Result.self == JSONText.self && environment.recordsVerbatim
                let bytes = try encode(result, "the result of step \(step)")
                made = .some(isPlain ? result : try decode(bytes, "step \(step)") as Result)
                return bytes
            } catch let error as WorkflowError {
                // The effect has happened, and another attempt would only repeat it.
                throw error.permanent
            }
        }
        if let made { return made }
        let result: Result = try recordedValue(value, of: RecordKey(.step, step), "step \(step)")
        guard isComparable(call, step) else { return result }
        call.didReplay?()
        if Result.self != JSONText.self, case let json = try readable(value), LostMembers.arePossible(in: json),
            let decoded = try? JSONCoding.encode(result)
        {
            try checkResult(of: call.name, recorded: json, decoded: decoded)
        }
        return result
    }

    /// A step whose result is bytes: nothing here depends on its type, so that there is one copy of it.
    private func recordedStep(
        _ call: StepCall, _ scope: BranchScope, _ body: (StepContext, StepKey) async throws -> [UInt8]
    ) async throws -> (step: StepKey, value: [UInt8]) {
        let name = scope.name(call.keyedName)
        if !call.mayOverlap { try begin("step", name, counter: .steps) }
        defer { if !call.mayOverlap { finish("step", name) } }
        let step = try stepKey(
            name, arguments: call.arguments, undo: call.undoPosition, isTransactional: call.isTransactional)
        let record = RecordKey(.step, step)
        var hasOutcome = false
        defer { if call.arguments != nil || call.undoCause != nil { close(record, hasOutcome: hasOutcome) } }
        let batch = call.arguments == nil ? try beginBatch(of: record) : nil
        let observation = executor.observation
        let position = positionIfNew(record)
        let addedAt = positionIfAdded(record)
        defer { if let addedAt { noteEnd(of: record, addedAt: addedAt) } }
        var traits = traits(of: call, step, scope)
        var call = call
        if traits.hasResult { call.policy?.timeLimit = nil }
        if let position { (traits.madeAt, traits.undoCause) = (position, call.undoCause ?? scope.handledError) }
        let (reply, thrown) = try await watchingCancellation(of: record, addedAt: addedAt) {
            () -> (PendingCall.Reply, (any Error)?) in
            let reply = try await schedule(record, .step, traits: traits)
            guard case .begin = reply else {
                if Task.isCancelled { try checkWait(for: record, until: state.withLock { $0.scheduler.waitedUntil }) }
                return (reply, nil)
            }
            try await admit(step: record, traits, hasFingerprint: call.arguments != nil)
            markIfInErrorHandler(record, scope)
            let end = try await attempts(at: step, call, scope) { try await body($0, step) }
            if let batch, case .outcome(.value) = end.0 { self.record(batch, of: record) }
            if case .cancelled = end.0 { restore(.atPosition) } else { restore(observation) }
            return end
        }
        if case .outcome = reply { hasOutcome = true }
        switch reply {
        case .outcome(.value(let value)):
            noteOutcome(of: step, in: scope)
            return (step, value)
        case .outcome(.failure(let failed)):
            // Earlier versions of the Python SDK, whose records have no fingerprint, also cancelled cleanup steps.
            if call.arguments == nil || failed.fingerprint != 0 { try checkCancelled(failed, of: step) }
            noteOutcome(of: step, in: scope)
            let error = error(of: failed, at: step, call, thrown)
            if isCancelled, isCancellation(error), !scope.isShielded { noteObservation() }
            noteFailure(error, of: step, failed.failure)
            if !scope.isShielded, scope.handledError == nil { state.withLock { $0.unclaimed.noteRecordedFailure() } }
            if failed.failure != .stepOfCancelledRun || failed.effort.attempt > 1 || recorded.isMarked(.cutOff, step) {
                call.didFail?()
            }
            throw error
        case .cancelled:
            if !mayStart({ try checkCancelledCleanup(record, traits) }) { throw await hold(record) }
            let followsError = state.withLock { $0.failures.unansweredError }.map { !isCancellation($0) } ?? false
            state.withLock { $0.preemptedSteps.append((step, followsError)) }
            throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }

    /// Decides whether a step without an outcome may run.
    private func admit(step: RecordKey, _ traits: PendingCall.Traits, hasFingerprint: Bool) async throws {
        if Task.isCancelled, recordAfterError != nil {
            // An error in the middle of the replay cancelled this branch. A record of that would outlast a rollback.
            state.withLock { _ = $0.scheduler.remove(step) }
            throw CancellationError()
        }
        if traits.runsAtMostOnce, traits.madeAt != nil, !mayStart({ try checkShiftedCalls(before: step) }) {
            throw await hold(step)
        }
        if hasFingerprint, recorded.lastPlace != 0, !mayStart({ try checkDroppedCall(before: step) }) {
            throw await hold(step)
        }
        if let position = traits.madeAt, !mayStart({ try admit(step, madeAt: position, undoing: traits.undoCause) }) {
            throw await hold(step)
        }
        if traits.madeAt == nil, recorded.lastPlace != 0, !mayStart({ try checkPatches(continuing: step) }) {
            throw await hold(step)
        }
        if recorded.messages != nil, !mayStart({ try checkMovedFromHandler(step) }) { throw await hold(step) }
        if hasFingerprint, state.withLock({ $0.matcher.noteStart(of: step) }) { try checkMatches() }
    }

    private func traits(of call: StepCall, _ step: StepKey, _ scope: BranchScope) -> PendingCall.Traits {
        var traits = PendingCall.Traits()
        traits.listens = !scope.isShielded
        traits.hasGracePeriod = call.policy?.hasGracePeriod ?? true
        traits.isNewUndo =
            call.undoCause != nil && followsRelease4 && recorded.begunAt(of: step) == nil
            && recorded.attempts[step] == nil
        traits.hasResult = call.hasResult?(step) == true
        traits.awaitsDispatch = call.policy?.awaitsDispatch == true
        traits.runsAtMostOnce = call.runs == .atMostOnce
        traits.isLost =
            traits.runsAtMostOnce && hasBegun(attempt: Int(recorded.attempts[step]?.effort.attempt ?? 0) + 1, at: step)
        guard recorded.interruptedAt != 0, !Task.isCancelled else { return traits }
        let tried = recorded.attempts[step]
        traits.wasInDoubt = tried != nil && recorded.steps[ReplayMarker(.inDoubt, RecordKey(.step, step)).key] != nil
        if call.runs == .atMostOnce {
            traits.isInDoubt = traits.isLost
        } else if call.policy?.isCancelledWithRun != true {
            traits.isInDoubt = tried?.nextAt ?? .min <= recorded.interruptedAt
            traits.keepsRetrying = call.policy != nil && followsRelease4
        }
        return traits
    }

    /// What an owner of another version has recorded.
    package func unexpected(_ record: RecordKey) -> WorkflowError {
        WorkflowError(
            .undecodableResult, "the record of \(record.kind) \(record.key) is unknown to this version")
    }

    package func submitFailure(_ failed: StepFailure, of step: StepKey) {
        submit(.recordFailure(address, step, failed), refused: { [self] in fail(RecordKey(.step, step), $0) })
    }

    package func stepContext(_ step: StepKey, attempt: Int, _ heart: StepHeart) -> StepContext {
        StepContext(
            fencingToken: epoch &+ environment.context.tokenOffset, epoch: epoch, attempt: attempt,
            clock: NodeClock(loop: environment.loop), cancel: cancel, heart: heart,
            payloads: environment.codec, trace: span(of: step, attempt: attempt))
    }

    // MARK: Values

    /// A small value that is computed here and recorded like a step. Several of one name may run at the same time.
    package func value<Value: Codable & Sendable>(
        _ kind: String, _ name: String, _ compute: @escaping @Sendable (EngineEnvironment) -> Value
    ) async throws -> Value {
        if !name.isEmpty { try checkName(name) }
        guard enclosingStep == nil else { return compute(environment) }
        let name = BranchScope.name(name)
        let step = count(name.isEmpty ? kind : "\(kind)/\(name)", counter: .steps)
        let record = RecordKey(.step, step)
        try checkRecord(ofValue: step)
        // Branches that read the clock together get almost the same time.
        if kind != "$now" { try checkBranch(of: record) }
        guard mayWriteBehind(record) else { return try await value(at: step, compute) }
        try admit(value: step)
        let bytes = try encode(compute(environment), "the result of step \(step)")
        writeBehind(.recordStep(address, step, value: bytes, keeping: UInt64(max(1, environment.limits.stepsInMemory))))
        return try recordedValue(bytes, of: record, "\(step)")
    }

    package func value<Value: Codable & Sendable>(
        at step: StepKey, _ compute: @escaping @Sendable (EngineEnvironment) -> Value
    ) async throws -> Value {
        let record = RecordKey(.step, step)
        let reply = try await schedule(record, .record) { [self] in
            submit(compute(environment), as: step, mayLeave: true)
        }
        guard case .outcome(.value(let value)) = reply else { throw unexpected(record) }
        return try recordedValue(value, of: record, "\(step)")
    }

    /// Records a value like a step's.
    /// - Parameter mayLeave: memory, once there are many of that name.
    package func submit<Value: Codable & Sendable>(_ value: Value, as step: StepKey, mayLeave: Bool = false) {
        let record = RecordKey(.step, step)
        do {
            let bytes = try encode(value, "the result of step \(step)")
            let keeping = mayLeave ? UInt64(max(1, environment.limits.stepsInMemory)) : 0
            submit(.recordStep(address, step, value: bytes, keeping: keeping), refused: { self.fail(record, $0) })
        } catch {
            fail(record, error)
        }
    }
}
