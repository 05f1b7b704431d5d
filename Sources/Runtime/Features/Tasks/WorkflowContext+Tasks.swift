import FlotillaActors
import FlotillaIO
import FlotillaValues
public import FlotillaWorkflows

extension RetryPolicy {
    /// A policy of five attempts, with exponential backoff that starts at one second and doubles.
    public static var standard: RetryPolicy {
        var policy = RetryPolicy(attempts: 5)
        policy.delay = .seconds(1)
        return policy
    }
}

extension WorkflowContext {
    /// Runs a task on a worker, and records the outcome like a step's result.
    ///
    /// The worker can be written in any language and run on any machine.
    ///
    /// ```swift
    /// let thumbnail = try await context.task("resize", input: photo, queue: "media", as: Image.self)
    /// ```
    /// The assignment is recorded before the worker starts. If the worker is lost, the task is reassigned to another
    /// worker, up to four times. A reassignment does not count as an attempt.
    /// - Parameters:
    ///   - name: the name under which workers know the task. Concurrent calls with one name need different `step`
    ///     names.
    ///   - queue: the queue whose workers execute the task.
    ///   - retry: the retry policy. A worker can also mark a failure as non-retryable.
    ///   - timeouts: limits on the wait for a worker, on the worker's run time and on its silence.
    ///   - needs: the labels and resources that the worker must have.
    ///   - priority: the priority among the tenant's tasks, from 0 to 3. The highest priority goes first.
    ///   - tenant: the task's tenant. If workers are at capacity, tenants are served round-robin.
    ///   - step: the step's name. Nil uses the task's name.
    /// - Throws: the errors of `step(_:retry:_:)`; `WorkflowError` with `invalidInput`.
    public func task<Input: Encodable & Sendable, Output: Codable & Sendable>(
        _ name: String, input: Input, queue: String = "default", retry: RetryPolicy = .standard,
        timeouts: TaskTimeouts = TaskTimeouts(), needs: TaskNeeds = TaskNeeds(), priority: Int = 0, tenant: String = "",
        step: String? = nil, as type: Output.Type = Output.self
    ) async throws -> Output {
        try execution.checkOutsideStep("task '\(name)'")
        var offer = TaskOffer(name, queue: queue)
        (offer.needs, offer.priority, offer.tenant) = (needs, priority, tenant)
        (offer.timeouts, offer.progressTimeout) = (timeouts.isEmpty ? nil : timeouts, retry.heartbeatTimeout)
        let input = try encodeValue(input, "the input of task '\(name)'")
        try offer.check(input: input, limit: execution.environment.limits.inputBytesMax)
        var policy = retry
        (policy.isCancelledWithRun, policy.hasGracePeriod, policy.awaitsDispatch) = (true, false, true)
        // The step's own timeout would also expire while the task waits for a worker.
        policy.heartbeatTimeout = nil
        policy.isRetryable = { ($0 as? TaskFailure)?.isRetryable != false && retry.isRetryable($0) }
        let ledger = OwnerLedger()
        do {
            var call = StepCall(remote: step ?? name, policy: policy, target: name, input: input)
            call.hasResult = { [execution] in execution.keptOutcome(of: $0)?.output != nil }
            let output = try await self.step(call) { [offer] step in
                let bytes = try await perform(offer, input: input, in: step, ledger)
                do {
                    return try JSONCoding.decode(type, from: bytes)
                } catch {
                    throw TaskFailure(
                        type: "UndecodableResult", message: "the worker's result is not a \(type): \(error)",
                        isRetryable: false)
                }
            }
            ledger.settle(isRecorded: true)
            return output
        } catch {
            ledger.settle(isRecorded: !(error is CancellationError))
            throw error
        }
    }

    private func perform(
        _ offer: TaskOffer, input: [UInt8], in step: StepContext, _ ledger: OwnerLedger
    ) async throws -> [UInt8] {
        // A cancellation could interrupt a worker's call to the owner.
        if let output = execution.keptOutcome(of: step.heart.step)?.output { return output }
        if let exchange = execution.environment.context.tools.get(NodeTasks.self) {
            return try await exchange.owned.perform(offer, input: input, for: workflowID, in: step, ledger)
        }
        guard let owner = execution.remoteOwner as? BodyOwner else {
            throw WorkflowError(.unavailable, "this node does not dispatch tasks to workers")
        }
        guard offer.timeouts == nil || execution.environment.context.featureLevel.agreed >= FeatureLevel.release3
        else { throw WorkflowError(.unavailable, "some nodes do not support task timeouts: upgrade them") }
        return try await owner.perform(offer, input: input, in: step)
    }
}
