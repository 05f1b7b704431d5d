import FlotillaValues

extension WorkflowContext {
    /// Repeats a step at an interval until its result satisfies a condition. The run can be evicted between attempts.
    ///
    /// ```swift
    /// let state = try await context.poll("state", every: .seconds(30), attempts: 100) { _ in
    ///     try await carrier.state(of: parcel)
    /// } until: { $0 == "shipped" }
    /// ```
    /// - Parameters:
    ///   - name: the name of the step, and of the sleep between attempts.
    ///   - attempts: the maximum number of attempts. Nil means no limit.
    ///   - isDone: returns true to stop polling. It must depend only on the result.
    /// - Returns: the first result that satisfies `isDone`, or nil if no attempt produced one.
    /// - Throws: the errors of `step(_:_:)`; `WorkflowError` with `invalidInput` if `attempts` is less than 1.
    public func poll<Value: Codable & Sendable>(
        _ name: String = "poll", every interval: Duration, attempts: Int? = nil,
        _ body: (StepContext) async throws -> Value, until isDone: (Value) throws -> Bool
    ) async throws -> Value? {
        if let attempts, attempts < 1 {
            throw WorkflowError(.invalidInput, "attempts must be at least 1, got \(attempts)")
        }
        for attempt in 1...(attempts ?? .max) {
            if attempt > 1 { try await sleep(for: interval, name: name) }
            let value = try await step(name, body)
            if try isDone(value) { return .some(value) }
        }
        return nil
    }

    /// Repeats a step at an interval until it returns true.
    /// - Returns: false if no attempt returned true.
    /// - Throws: the errors of `step(_:_:)`; `WorkflowError` with `invalidInput` if `attempts` is less than 1.
    @discardableResult
    public func poll(
        _ name: String = "poll", every interval: Duration, attempts: Int? = nil,
        until isDone: (StepContext) async throws -> Bool
    ) async throws -> Bool {
        try await poll(name, every: interval, attempts: attempts, isDone) { $0 } ?? false
    }
}
