import FlotillaIO
import FlotillaRaft
public import FlotillaRuns
public import FlotillaValues

/// A handle to a workflow that another workflow started. The child is an ordinary run, and can be in any cluster.
public struct ChildWorkflow<Output: Codable & Sendable>: Sendable {
    /// The child's workflow ID.
    public let workflowID: String
    /// The child's run ID.
    public let runID: RunID
    package let key: StepKey
    package let policy: ParentClosePolicy
    package let execution: RunExecution
    var cancelsWithCaller = false

    /// Waits for the child to finish, and returns its output. The outcome is recorded.
    /// - Throws: `WorkflowError` with `failed`, `cancelled` or `terminated` if the child ended with that status, or
    ///   with `cancelled` if this run is cancelled; `CancellationError`. `WorkflowError.cause(as:)` returns the child's
    ///   own error.
    public func result() async throws -> Output {
        try await execution.result(
            of: RetryPlan.Child(key: key, workflowID: workflowID, policy: policy), as: Output.self,
            cancelsWithCaller: cancelsWithCaller)
    }
}

extension WorkflowContext {
    /// Starts a child workflow, and returns after it has started.
    ///
    /// The start is recorded. The child starts exactly once, even if this run fails over or moves to another cluster.
    ///
    /// ```swift
    /// let shipping = try await context.child(shipOrder, input: order)
    /// let receipt = try await shipping.result()
    /// ```
    /// - Parameters:
    ///   - name: identifies the call. Children that start concurrently need different names. Nil uses the workflow's
    ///     name.
    ///   - id: the child's workflow ID. Nil uses this run's workflow ID followed by the name. If a child of an earlier
    ///     run still has that ID, this run's `runID` is appended.
    ///   - policy: what happens to the child if this execution ends first.
    /// - Throws: `WorkflowError` with `conflict` if the ID is taken or has already run, `unknownWorkflow` if no node ever
    ///   registered the workflow, `duplicateStep`, `invalidName`, `resultTooLarge`, `outboxFull`, and once with
    ///   `cancelled`; `CancellationError`.
    public func child<Input, Output>(
        _ workflow: Workflow<Input, Output>, name: String? = nil, id: String? = nil, input: Input,
        attributes: [String: String] = [:], whenParentEnds policy: ParentClosePolicy = .terminate
    ) async throws -> ChildWorkflow<Output> {
        try await child(
            workflow, name: name, id: id, input: input, options: StartOptions(), attributes: attributes,
            whenParentEnds: policy)
    }

    /// Starts a child workflow with a queue, a delay or a timeout, and returns after the start is durable.
    ///
    /// A parent keeps its own slot while it waits. If parents can fill a queue, give their children another one.
    /// - Throws: `WorkflowError` with `invalidInput` if the options are invalid or the queue does not exist; the errors
    ///   of a start without options.
    public func child<Input, Output>(
        _ workflow: Workflow<Input, Output>, name: String? = nil, id: String? = nil, input: Input,
        options: StartOptions, attributes: [String: String] = [:], whenParentEnds policy: ParentClosePolicy = .terminate
    ) async throws -> ChildWorkflow<Output> {
        let bytes = try encodeValue(input, "the input of \(workflow.type)")
        let (key, id, runID) = try await execution.startChild(
            workflow.type, name: name ?? workflow.type.name, id: id, bytes, attributes, policy,
            options: options.unlessDefault)
        return ChildWorkflow(workflowID: id, runID: runID, key: key, policy: policy, execution: execution)
    }

    /// Starts a child workflow that takes no input.
    public func child<Output>(
        _ workflow: Workflow<NoInput, Output>, name: String? = nil, id: String? = nil,
        attributes: [String: String] = [:], whenParentEnds policy: ParentClosePolicy = .terminate
    ) async throws -> ChildWorkflow<Output> {
        try await child(workflow, name: name, id: id, input: NoInput(), attributes: attributes, whenParentEnds: policy)
    }

    /// Sends a signal to another workflow, and returns after the signal is durable there.
    ///
    /// The call is recorded. The signal is received exactly once, even if this run fails over or moves to another
    /// cluster.
    /// - Throws: `WorkflowError` with `notFound` if the workflow does not exist, `wrongState` if it has finished,
    ///   `resultTooLarge`, `outboxFull`, and once with `cancelled`; `CancellationError`.
    public func signal<Value>(_ id: String, _ signal: WorkflowSignal<Value>, _ value: Value) async throws {
        let bytes = try encodeMessage(value, "signal '\(signal.name)'")
        try await execution.signal(id, name: signal.name, bytes)
    }
}
