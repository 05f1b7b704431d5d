import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Steps. How a step ended is recorded before the body is told of it, a failure as a result is.

extension RunExecution {
    /// - Parameter policy: nil for a step that is tried once, whose error the body gets.
    package func step<Result: Codable & Sendable>(
        _ name: String, retry policy: RetryPolicy? = nil, runs: StepRuns = .atLeastOnce,
        _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        var made: Result?
        let (step, value, isFresh) = try await recordedStep(name, policy, runs) { context, step in
            let result = try await body(context)
            made = result
            return try encode(result, "the result of step \(step)")
        }
        // Everything else may come out of JSON otherwise than it went in, and has to be the same in each life.
        if isFresh, let made, Result.self == Int.self || Result.self == String.self || Result.self == Bool.self {
            return made
        }
        if isFresh { return try decode(value, "step \(step)") }
        return try recordedValue(value, of: RecordKey(.step, step), "step \(step)")
    }

    /// A step whose result is bytes: nothing here depends on its type, so that there is one copy of it.
    /// - Returns: also whether this life of the body has computed it.
    private func recordedStep(
        _ name: String, _ policy: RetryPolicy?, _ runs: StepRuns,
        _ body: (StepContext, StepKey) async throws -> [UInt8]
    ) async throws -> (step: StepKey, value: [UInt8], isFresh: Bool) {
        try checkName(name)
        let name = BranchScope.name(name)
        let step = try begin("step", name, counter: .steps)
        defer { finish("step", name) }
        let record = RecordKey(.step, step)
        var reply = try await ask(record, .step)
        let isFresh = if case .begin = reply { true } else { false }
        var thrown: (any Error)?
        if isFresh, runs == .atMostOnce, let unknown = try await beginOnce(step) {
            reply = unknown
        } else if isFresh {
            (reply, thrown) = try await attempts(at: step, policy) { try await body($0, step) }
        }
        switch reply {
        case .outcome(.value(let value)): return (step, value, isFresh)
        case .outcome(.failure(let failed)): throw error(of: failed, at: step, hasPolicy: policy != nil, thrown)
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }

    /// Records that a step begins which must not begin twice.
    /// - Returns: what came of it where an earlier owner has begun it; nil where it may begin.
    private func beginOnce(_ step: StepKey) async throws -> Journal.Reply? {
        guard recorded.begunAt(of: step) != nil else {
            _ = try await propose(.recordProgress(address, step, attempt: 1, value: []))
            return nil
        }
        let unknown = WorkflowError(
            .outcomeUnknown,
            "step \(step) had begun when its owner was lost, and may have done its work; it does not run again")
        submitFailure(failure(unknown, StepEffort(), nil), of: step)
        return try await nextReply(to: RecordKey(.step, step))
    }

    /// What an owner of another version has recorded.
    package func unexpected(_ record: RecordKey) -> WorkflowError {
        WorkflowError(
            .undecodableResult, "what is recorded of \(record.kind) \(record.key) is nothing that this version knows")
    }

    /// Makes attempts until the step has ended, and waits until the body may be told.
    /// - Returns: also what the last one threw.
    private func attempts(
        at step: StepKey, _ policy: RetryPolicy?, _ body: (StepContext) async throws -> [UInt8]
    ) async throws -> (Journal.Reply, (any Error)?) {
        let record = RecordKey(.step, step)
        let tried = recorded.attempts[step]
        let deadline = try await deadline(of: step, policy)
        if let nextAt = tried?.nextAt, nextAt > environment.loop.wallNow.nanoseconds {
            let reply = try await nextAttempt(at: step, nextAt)
            guard case .begin = reply else { return (reply, nil) }
        }
        var heart: StepHeart?
        for attempt in (Int(tried?.effort.attempt ?? 0) + 1)... {
            // No effects of a run that is being stopped.
            guard !isOver else { throw CancellationError() }
            guard !Task.isCancelled else {
                // A sibling failed, or took less time: its step does not begin, in no life of the body.
                submitFailure(StepFailure.cancelled(attempt), of: step)
                return (try await nextReply(to: record), nil)
            }
            let here = try self.heart(of: step, attempt: attempt, after: heart)
            heart = here
            let (start, wallStart) = (environment.loop.now, environment.loop.wallNow)
            let context = stepContext(step, attempt: attempt, here)
            mark?.enter()
            let outcome = await TrapMark.$part.withValue(step.name.text) {
                await self.outcome(of: body, context, policy, until: deadline)
            }
            mark?.leave()
            here.end()
            guard !isOver else { throw CancellationError() }
            let duration = start.duration(to: environment.loop.now).clampedNanoseconds
            let effort = StepEffort(attempt: UInt32(clamping: attempt), duration: duration)
            do {
                let bytes = try outcome.get()
                report(step, context, from: wallStart, nil)
                let keeping = UInt64(max(1, environment.limits.stepsInMemory))
                submit(
                    .recordStep(address, step, value: bytes, effort, keeping: keeping),
                    refused: { [self] in submitFailure(failure($0, effort, nil), of: step) })
                return (try await nextReply(to: record), nil)
            } catch {
                report(step, context, from: wallStart, error)
                let reply = try await fail(error, of: step, effort, here.unrecordedProgress, policy, until: deadline)
                guard case .begin = reply else { return (reply, error) }
            }
        }
        preconditionFailure("attempts are counted without an end")
    }

    /// An attempt has failed.
    /// - Returns: `begin` for another one.
    private func fail(
        _ error: any Error, of step: StepKey, _ effort: StepEffort, _ progress: [UInt8]?, _ policy: RetryPolicy?,
        until deadline: Int64?
    ) async throws -> Journal.Reply {
        if Task.isCancelled, !isOver {
            submitFailure(StepFailure.cancelled(Int(effort.attempt), effort), of: step)
            return try await nextReply(to: RecordKey(.step, step))
        }
        if policy?.isCancelledWithRun == true, cancel.isMade, !isCancelled {
            // The body hears of it here, unless another branch does.
            return try await nextAttempt(at: step, soon)
        }
        let pause = pause(after: error, effort, policy, until: deadline)
        var failed = failure(error, effort, pause)
        failed.progress = try progress.map { try environment.codec.encode($0) }
        guard pause != nil else {
            submitFailure(failed, of: step)
            return try await nextReply(to: RecordKey(.step, step))
        }
        let nextAt = try await propose(.recordFailure(address, step, failed)).deadline
        return try await nextAttempt(at: step, nextAt)
    }

    /// Waits for the time of the next attempt; the run may rest meanwhile, and the body may hear there that it is to
    /// end.
    private func nextAttempt(at step: StepKey, _ time: Int64) async throws -> Journal.Reply {
        let record = RecordKey(.step, step)
        wait(record, until: time) { [self] in
            progress.withLock { $0.journal.beginAgain(record) }
            executor.ring()
        }
        return try await nextReply(to: record)
    }

    /// - Returns: nanoseconds until the next attempt; nil where there is none.
    private func pause(
        after error: any Error, _ effort: StepEffort, _ policy: RetryPolicy?, until deadline: Int64?
    ) -> Int64? {
        guard let policy else { return nil }
        let attempt = Int(effort.attempt)
        let chance = Double(environment.random() >> 11) / Double(1 << 53)
        let usual = policy.pause(after: attempt, chance: chance)
        let pause = max(.zero, policy.pauseFor?(error, usual) ?? usual).clampedNanoseconds
        let isLate = deadline.map { $0 - environment.loop.wallNow.nanoseconds <= pause } ?? false
        let isLast = isLate || policy.attempts.map { attempt >= $0 } ?? false || !policy.isRetryable(error)
        return isLast ? nil : pause
    }

    package func submitFailure(_ failed: StepFailure, of step: StepKey) {
        submit(.recordFailure(address, step, failed), refused: { [self] in fail(RecordKey(.step, step), $0) })
    }

    /// When no attempt may go on; nil for never. A limit counts from the first attempt of the first owner, so its
    /// beginning is recorded, unless a later one is.
    private func deadline(of step: StepKey, _ policy: RetryPolicy?) async throws -> Int64? {
        guard let limit = policy?.timeLimit else { return nil }
        var begunAt = recorded.begunAt(of: step)
        if begunAt == nil {
            _ = try await propose(.recordProgress(address, step, attempt: 1, value: []))
            begunAt = environment.loop.wallNow.nanoseconds
        }
        let (sum, isTooLarge) = (begunAt ?? 0).addingReportingOverflow(limit.clampedNanoseconds)
        return isTooLarge ? Int64.max : sum
    }

    package func stepContext(_ step: StepKey, attempt: Int, _ heart: StepHeart) -> StepContext {
        StepContext(
            fencingToken: epoch, attempt: attempt,
            clock: NodeClock(loop: environment.loop), cancel: cancel, heart: heart,
            payloads: environment.codec, trace: span(of: step, attempt: attempt))
    }

    // MARK: Values

    /// A small value that is computed here and recorded like a step. Several of one name may run at the same time.
    package func value<Value: Codable & Sendable>(
        _ kind: String, _ name: String, _ compute: @escaping @Sendable (EngineEnvironment) -> Value
    ) async throws -> Value {
        if !name.isEmpty { try checkName(name) }
        let name = BranchScope.name(name)
        return try await value(at: count(name.isEmpty ? kind : "\(kind)/\(name)", counter: .steps), compute)
    }

    package func value<Value: Codable & Sendable>(
        at step: StepKey, _ compute: @escaping @Sendable (EngineEnvironment) -> Value
    ) async throws -> Value {
        let record = RecordKey(.step, step)
        let reply = try await ask(record, .record) { [self] in submit(compute(environment), as: step, mayLeave: true) }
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
