import FlotillaValues

/// The execution guarantee of a step's closure.
public enum StepRuns: Sendable {
    /// The closure runs again if its owner was lost before the result was recorded.
    case atLeastOnce
    /// The closure does not run again if its owner was lost before the result was recorded. The step fails with
    /// `outcomeUnknown` instead. The start of the step is recorded, which costs one extra commit.
    case atMostOnce
}

extension WorkflowContext {
    /// Runs a step at least once or at most once, as `runs` specifies.
    ///
    /// ```swift
    /// do {
    ///     try await context.step("charge", runs: .atMostOnce) { _ in try await bank.charge(card) }
    /// } catch let error as WorkflowError where error.code == .outcomeUnknown {
    ///     try await context.step("ask a clerk") { _ in try await desk.open(order) }
    /// }
    /// ```
    /// - Throws: the errors of `step(_:_:)`; `WorkflowError` with `outcomeUnknown`, which every replay throws again.
    public func step<Result: Codable & Sendable>(
        _ name: String, runs: StepRuns, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try await step(StepCall(name: name, runs: runs), body)
    }

    /// Runs a step that returns no result, at least once or at most once.
    public func step(_ name: String, runs: StepRuns, _ body: (StepContext) async throws -> Void) async throws {
        _ = try await step(name, runs: runs) { step in
            try await body(step)
            return JSONValue.null
        }
    }

    /// Runs a step with both a retry policy and an execution guarantee.
    ///
    /// An at-most-once step is retried only after a definite failure, which is an error that its closure threw and that
    /// the policy accepts. If its owner is lost or an attempt times out, it fails with `outcomeUnknown`.
    public func step<Result: Codable & Sendable>(
        _ name: String, retry: RetryPolicy, runs: StepRuns, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try await step(StepCall(name: name, policy: retry, runs: runs), body)
    }

    /// Runs a step that returns no result, with both a retry policy and an execution guarantee.
    public func step(
        _ name: String, retry: RetryPolicy, runs: StepRuns, _ body: (StepContext) async throws -> Void
    ) async throws {
        try await step(StepCall(name: name, policy: retry, runs: runs), discarding: body)
    }
}
