public import FlotillaRuns
public import FlotillaValues
public import FlotillaWorkflows

// Starts with options, and the queues that they name.

extension WorkflowClient {
    /// Starts a workflow with a queue, a delay, a timeout or a policy for reusing its ID.
    ///
    /// This method returns after the start is durable, although the run may be queued. A start that matches an existing
    /// run returns that run, which keeps its own options.
    /// - Throws: `WorkflowError` with `invalidInput` if the options are invalid or the queue does not exist;
    ///   `unavailable` during an upgrade from a version without options; the errors of a start without options.
    @discardableResult
    public func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, options: StartOptions,
        attributes: [String: String] = [:], trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        try await start(
            workflow, id: id, input: input, options: options, signal: nil, attributes: attributes, trace: trace)
    }

    /// Starts a workflow that takes no input, with options.
    @discardableResult
    public func start<Output>(
        _ workflow: Workflow<NoInput, Output>, id: String, options: StartOptions, attributes: [String: String] = [:],
        trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        try await start(workflow, id: id, input: NoInput(), options: options, attributes: attributes, trace: trace)
    }

    /// Sends a signal to the open run with this ID, and starts that run first if there is none. Both are one command.
    ///
    /// An existing run keeps its own input and options.
    /// - Throws: `WorkflowError` with `wrongState` if the run has finished and `options.reuseID` does not free its ID;
    ///   `conflict` if the ID belongs to another workflow; the errors of `start` and of `signal`.
    @discardableResult
    public func signalWithStart<Input, Output, Value>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, signal: WorkflowSignal<Value>, _ value: Value,
        options: StartOptions = StartOptions(), attributes: [String: String] = [:], trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        let signal = StartSignal(
            name: signal.name, value: try encodeValue(value, "signal '\(signal.name)'"), sender: "")
        return try await start(
            workflow, id: id, input: input, options: options, signal: signal, attributes: attributes, trace: trace)
    }

    /// Creates a workflow queue, or replaces all of its limits. Runs that have started keep their slots.
    /// - Throws: `WorkflowError` with `invalidName`, `invalidInput` or `unavailable`.
    @discardableResult
    public func setQueue(_ name: String, _ limits: WorkflowQueueLimits) async throws -> WorkflowQueue {
        try await perform(Requests.SetQueue(name: name, limits: limits))
    }

    /// Returns a workflow queue's limits and counts.
    /// - Throws: `WorkflowError` with `notFound` or `unavailable`.
    public func queue(_ name: String) async throws -> WorkflowQueue {
        try await perform(Requests.ReadQueue(name: name))
    }

    /// Returns all workflow queues, sorted by name.
    /// - Throws: `WorkflowError` with `unavailable` if a cluster does not respond.
    public func queues() async throws -> [WorkflowQueue] { try await perform(Requests.ListQueues()) }

    /// Deletes a workflow queue.
    /// - Parameter force: whether to delete it although it has open runs. Queued runs then wait until it is set again.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the queue has open runs.
    public func deleteQueue(_ name: String, force: Bool = false) async throws {
        _ = try await perform(Requests.DeleteQueue(name: name, isForced: force))
    }

    /// Changes the priority or the delay of a run that has not left its queue.
    /// - Parameter delay: counts from now. Zero ends a delay, and nil keeps it.
    /// - Throws: `WorkflowError` with `notFound`, `invalidInput`, or `wrongState` if the run has started.
    @discardableResult
    public func requeue(_ id: String, priority: Int? = nil, delay: Duration? = nil) async throws -> WorkflowInfo {
        try await perform(Requests.Requeue(id: id, priority: priority, delay: delay))
    }

    private func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, options: StartOptions, signal: StartSignal?,
        attributes: [String: String], trace: TraceContext?
    ) async throws -> WorkflowRun<Output> {
        var start = WorkflowStart(
            workflow.type.name, version: workflow.type.version,
            input: try encodeValue(input, "the input of \(workflow.type)"), attributes: attributes, trace: trace)
        (start.options, start.signal) = (options.unlessDefault, signal)
        return handle(of: try await perform(Requests.Start(id: id, start: start)))
    }
}
