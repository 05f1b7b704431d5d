import FlotillaValues

extension WorkflowContext {
    /// A step that is identified by a key instead of its position in a loop.
    ///
    /// ```swift
    /// for (person, amount) in owed {
    ///     try await context.step("pay", key: person) { try await bank.pay(person, amount, key: $0.idempotencyKey) }
    /// }
    /// ```
    /// Use it in every loop over a dictionary or a set, because their order changes between replays. Steps of one name
    /// with different keys may run concurrently. The history and the idempotency key show the step as `pay[alice]`; a key
    /// that is longer than 64 bytes or is not printable ASCII appears as a digest.
    /// - Throws: as `step(_:_:)`, or as `step(_:retry:_:)` if there is a policy.
    public func step<Result: Codable & Sendable>(
        _ name: String, key: some Encodable, retry: RetryPolicy? = nil, runs: StepRuns = .atLeastOnce,
        _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try await step(StepCall(name: name, key: try BranchScope.text(ofKey: key), policy: retry, runs: runs), body)
    }

    /// Runs a keyed step that returns no result.
    public func step(
        _ name: String, key: some Encodable, retry: RetryPolicy? = nil, runs: StepRuns = .atLeastOnce,
        _ body: (StepContext) async throws -> Void
    ) async throws {
        let call = StepCall(name: name, key: try BranchScope.text(ofKey: key), policy: retry, runs: runs)
        try await step(call, discarding: body)
    }
}
