import FlotillaIO
public import FlotillaRuns
public import FlotillaValues

extension ChildWorkflow {
    /// Cancels the child, and waits until it has cleaned up and finished. `result()` then tells how it ended.
    ///
    /// The request is recorded. It is also sent from a cancelled branch or run. It does nothing to a finished child.
    /// - Parameter waits: false returns as soon as the request is durable in the child.
    /// - Throws: `WorkflowError` with `cancelled`, or `CancellationError`, if the wait itself is cancelled.
    public func cancel(waits: Bool = true) async throws {
        try await execution.cancelChild(workflowID)
        guard waits else { return }
        func wait() async throws { _ = try await execution.end(of: key, id: workflowID) }
        try await Task.isCancelled ? execution.shielded(wait) : wait()
    }
}

extension WorkflowContext {
    /// Starts a child workflow, and waits for its output.
    ///
    /// ```swift
    /// let quote = try await context.withTimeout(.minutes(5)) {
    ///     try await context.runChild(fetchQuote, input: order, cancelsWithCaller: true)
    /// }
    /// ```
    /// - Parameter cancelsWithCaller: if a timeout, a lost race or the run's cancellation ends this call, the child is
    ///   cancelled, and the call lasts until it has cleaned up. After a timeout or a race, you still get the result of a
    ///   child that has completed or failed. The default of `policy` is then `cancel` instead of `terminate`.
    public func runChild<Input, Output>(
        _ workflow: Workflow<Input, Output>, name: String? = nil, id: String? = nil, input: Input,
        options: StartOptions = StartOptions(), attributes: [String: String] = [:],
        whenParentEnds policy: ParentClosePolicy? = nil, cancelsWithCaller: Bool = false
    ) async throws -> Output {
        try await child(
            workflow, name: name, id: id, input: input, options: options, attributes: attributes,
            whenParentEnds: policy ?? (cancelsWithCaller ? .cancel : .terminate), cancelsWithCaller: cancelsWithCaller
        ).result()
    }

    /// Only a cancelled wait cancels the child, so the caller must wait for the result next.
    package func child<Input, Output>(
        _ workflow: Workflow<Input, Output>, name: String?, id: String?, input: Input, options: StartOptions,
        attributes: [String: String], whenParentEnds policy: ParentClosePolicy, cancelsWithCaller: Bool
    ) async throws -> ChildWorkflow<Output> {
        func start() async throws -> ChildWorkflow<Output> {
            try await child(
                workflow, name: name, id: id, input: input, options: options, attributes: attributes,
                whenParentEnds: policy)
        }
        guard cancelsWithCaller else { return try await start() }
        try Task.checkCancellation()
        var started: ChildWorkflow<Output>
        do {
            // A start that is on its way cannot be withdrawn, so the branch's cancellation waits for it.
            started = try await BranchScope.with(
                { $0.cancelsChild = true },
                { try await execution.inTask(on: execution.executor, start, onCancel: { _ in }) })
        } catch {
            if execution.isCancelled, execution.isCancellation(error) { execution.noteObservation() }
            throw error
        }
        started.cancelsWithCaller = true
        guard !Task.isCancelled else {
            // This cancels the child. A hosted function would not ask for its result.
            _ = try await started.result()
            throw CancellationError()
        }
        return started
    }
}

extension RunExecution {
    func cancelChild(_ id: String, withCaller: Bool = false) async throws {
        try checkOutsideStep("the cancellation of child '\(id)'")
        let step = count(ChildKey.cancel(id, withCaller: withCaller), counter: .steps)
        let message = OutboxMessage(workflowID: id, content: .closeChild(.cancel), step: step, createdAt: 0)
        do {
            _ = try await shielded { try await outcome(of: message, step) }
        } catch let error as WorkflowError where error.code == .notFound {
            // The child has finished, and retention has removed it.
        }
    }

    private func cancelChild(_ child: StepKey, id: String, after error: any Error) async throws -> WorkflowOutcome {
        // A bug in a replay also cancels branches, so the request is checked like an undo step.
        try await BranchScope.with({ $0.handledError = error }, { try await cancelChild(id, withCaller: true) })
        return try await shielded { try await end(of: child, id: id) }
    }

    /// Waits for the end of a child, and cancels the child if that wait is cancelled.
    func endOrCancellation(of child: StepKey, id: String) async throws -> WorkflowOutcome {
        do {
            return try await end(of: child, id: id)
        } catch let error where !isOver && (error is CancellationError || isCancellation(error)) {
            let outcome = try await cancelChild(child, id: id, after: error)
            switch outcome {
            case .completed, .failed: if error is CancellationError { return outcome }
            case .cancelled, .terminated, .continued: break
            }
            throw error
        }
    }
}
