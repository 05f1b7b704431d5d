import FlotillaIO
import FlotillaRuns
import FlotillaValues

// Context calls inside a step's closure. The closure does not run during replay, so its calls must not use the workflow
// function's names or occurrences: they run as plain calls, write in the step's own scope, or are refused.

/// The attempt whose closure the current task belongs to.
struct StepScope: Sendable {
    let context: StepContext
    let runs: StepRuns

    init(_ context: StepContext, runs: StepRuns) { (self.context, self.runs) = (context, runs) }

    private var execution: RunExecution { context.heart.execution }

    func count(_ name: String) -> StepKey { StepKey(name, context.heart.countInner(name)) }

    /// Runs a nested step as a plain call. Its policy applies in memory, and nothing is recorded.
    func step<Result: Sendable>(
        _ call: StepCall, in scope: BranchScope, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        guard call.runs == .atLeastOnce || runs == .atMostOnce else {
            throw execution.refusalInsideStep("an at-most-once step", self)
        }
        let (environment, inner) = (execution.environment, count(scope.name(call.keyedName)))
        let deadline = call.policy?.deadline(from: environment.loop.wallNow.nanoseconds)
        for attempt in 1... {
            try Task.checkCancellation()
            var context = context
            context.attempt = attempt
            context.innerPath += "/\(inner.name)/\(inner.occurrence)"
            var made: Result?
            let outcome = await execution.outcomeInPlace(
                of: { context in
                    made = .some(try await BranchScope.with({ $0.prefix = "\(inner)/" }) { try await body(context) })
                    return []
                }, context, call.policy, until: deadline, observesCancellation: false)
            if let made { return made }
            guard case .failure(let error) = outcome else { preconditionFailure("an attempt has a result or an error") }
            let isUnknown = call.runs == .atMostOnce && (error as? WorkflowError)?.code == .stepTimedOut
            guard let policy = call.policy, !Task.isCancelled, !isUnknown else { throw error }
            let left = deadline.map { $0 - environment.loop.wallNow.nanoseconds }
            guard let pause = policy.backoff(after: error, attempt, within: left, random: environment.random) else {
                let failure = WorkflowFailure(withCauseOf: error)
                var failed = WorkflowError(
                    .stepFailed, "step \(inner) failed at attempt \(attempt): \(failure)", failure: failure)
                failed.isPermanent = (error as? WorkflowError)?.isPermanent ?? false
                throw failed
            }
            try await execution.sleepInsideStep(.after(pause))
        }
        preconditionFailure("attempts are counted without an end")
    }
}

extension RunExecution {
    /// The step of this run that the current task is inside of.
    var enclosingStep: StepScope? { enclosingStep(in: BranchScope.current) }

    func enclosingStep(in scope: BranchScope) -> StepScope? {
        scope.step?.context.heart.execution === self ? scope.step : nil
    }

    /// Refuses a call that waits for or talks to another run, if it is made inside a step.
    package func checkOutsideStep(_ call: @autoclosure () -> String) throws {
        if let step = enclosingStep { throw refusalInsideStep(call(), step) }
    }

    fileprivate func refusalInsideStep(_ call: String, _ scope: StepScope) -> WorkflowError {
        WorkflowError(
            .wrongState, "\(call) cannot be used inside step \(scope.context.heart.step); move the call out of the step"
        ).permanent
    }

    func sleepInsideStep(_ setting: WorkflowOperation.TimerSetting) async throws {
        let loop = environment.loop
        var left: Int64
        switch setting {
        case .after(let duration): left = duration
        case .at(let moment): left = max(moment, loop.wallNow.nanoseconds) - loop.wallNow.nanoseconds
        }
        // In portions, because the monotonic clock cannot hold every deadline.
        repeat {
            let portion = min(left, Duration.days(1).clampedNanoseconds)
            try await loop.sleep(for: .nanoseconds(max(0, portion)))
            left -= portion
        } while left > 0
    }
}
