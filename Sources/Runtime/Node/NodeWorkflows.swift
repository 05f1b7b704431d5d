import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
public import FlotillaRuns
public import FlotillaValues
public import FlotillaWorkflows

// Workflows, as any task may ask for them while the node runs. Every node answers for the whole fleet.

extension Node {
    /// Starts a workflow, or returns the existing run that has the same ID and an equal input.
    ///
    /// This method returns after the start is durable on a quorum.
    /// - Parameters:
    ///   - attributes: keys and values by which you can filter lists. `WorkflowContext.setAttributes` changes them.
    ///   - trace: the caller's trace context. It is stored with the run, whose steps and children join the trace
    ///     (`StepContext.trace`).
    /// - Throws: `WorkflowError` with `conflict` if the ID belongs to a run with a different input, or if it has already
    ///   run (`WorkflowError.hasAlreadyRun`); with another code and a message that says what to do; `NodeError` if the
    ///   node has stopped.
    @discardableResult
    public func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, attributes: [String: String] = [:],
        trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        try await router.start(workflow, id: id, input: input, attributes: attributes, trace: trace)
    }

    /// Starts a workflow that takes no input.
    @discardableResult
    public func start<Output>(
        _ workflow: Workflow<NoInput, Output>, id: String, attributes: [String: String] = [:],
        trace: TraceContext? = nil
    ) async throws -> WorkflowRun<Output> {
        try await start(workflow, id: id, input: NoInput(), attributes: attributes, trace: trace)
    }

    /// Waits for a run to finish, and returns its output. The run can have been started on any node at any time.
    /// - Parameter timeout: the maximum time to wait. Nil waits forever.
    public func result<Output: Decodable & Sendable>(
        of id: String, as type: Output.Type, timeout: Duration? = nil
    ) async throws -> Output {
        try await router.result(of: id, as: type, timeout: timeout)
    }

    /// Returns the recorded state of a run, and what the run is waiting for.
    /// - Throws: `WorkflowError` with `notFound`, or with `unavailable` if the run's cluster does not answer. The
    ///   message then gives the cause: the cluster has no quorum, or the run is moving to another cluster.
    public func describe(_ id: String) async throws -> WorkflowDescription {
        do {
            return try await router.perform(DescribeRun(id: id), on: id)
        } catch let error as WorkflowError where error.code == .unavailable {
            throw try await running().explaining(error, of: id)
        }
    }

    /// Returns a page of the checkpoint values that a run recorded under a key, oldest first.
    /// - Parameter start: the number of the first value, counted from 0.
    public func checkpoints(
        _ name: String, of id: String, from start: UInt64 = 0, limit: Int = 100
    ) async throws -> CheckpointPage {
        try await router.perform(ReadCheckpoints(id: id, key: name, start: start, limit: limit), on: id)
    }

    /// Returns a page of a run's history in chronological order, with the run's start and outcome.
    /// - Parameters:
    ///   - after: the `next` cursor of the previous page. Nil starts at the first event.
    ///   - withValues: whether to include recorded values, the input and the output.
    public func history(
        of id: String, after: String? = nil, limit: Int = 100, withValues: Bool = false
    ) async throws -> WorkflowHistory {
        try await router.perform(ReadHistory(id: id, after: after, limit: limit, withValues: withValues), on: id)
    }

    /// Loads a run's complete history into memory, including values.
    ///
    /// You can pass the history to `replay(history:against:)` in FlotillaSimulation.
    public func wholeHistory(of id: String) async throws -> WorkflowHistory {
        try await WorkflowHistory.whole(of: id) { after in
            try await self.history(of: id, after: after, limit: WorkflowLimits.listLimitMax, withValues: true)
        }
    }

    /// Cancels, terminates, pauses, resumes or retries a run, and returns after the action is durable on a quorum.
    /// - Parameter reason: a note that is stored with the run.
    /// - Returns: the state of the run after the action.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the run's status does not allow the action.
    @discardableResult
    public func control(_ id: String, _ action: WorkflowAction, reason: String = "") async throws -> WorkflowInfo {
        try await router.perform(ControlRun(id: id, action: action, reason: reason), on: id)
    }

    /// Streams the values that a run emits with `WorkflowContext.emit`, until the run finishes.
    ///
    /// Each value arrives once and in order, whichever node executes the run.
    ///
    /// ```swift
    /// for try await line in node.stream(of: "import-7", as: Int.self) { print(line.value) }
    /// ```
    /// - Parameter after: the position of the last element that you saw. Nil starts at the oldest retained value.
    /// - Throws: from `next()`, `WorkflowError` with `notFound`, `invalidPage`, `undecodableResult`, `unavailable` or
    ///   `stopped`. After the last two, resume from the last position, on another node or later on this one.
    public func stream<Value: Decodable & Sendable>(
        _ stream: String = WorkflowStreams.standard, of id: String, as type: Value.Type, after: String? = nil
    ) -> WorkflowStream<Value> {
        WorkflowStream(after: after) { after in
            try await self.router.perform(
                ReadStream(id: id, stream: stream, after: after, limit: 100, timeout: .seconds(20)), on: id)
        }
    }

    /// Starts a new run from a copy of another run's history, up to but excluding a step.
    ///
    /// The new run executes that step and everything after it with the currently deployed code. The source run is not
    /// changed, and can be open or finished.
    ///
    /// A child whose outcome the source had not received by that step is started again. Messages that the source had
    /// not received are not copied. A pending awakeable gets a new token.
    /// - Parameters:
    ///   - step: the step's name. It can be a step that has no result yet, but has failed or reported progress.
    ///   - occurrence: which use of the name to fork from, counted from 0.
    ///   - newID: the workflow ID of the new run. Nil generates one. Repeating a fork with the same ID returns the
    ///     existing run.
    /// - Throws: `WorkflowError` with `notFound`; `invalidInput` if the run has not recorded the step, or if more than
    ///   7 MiB of its earlier records are only on disk (see `WorkflowLimits.stepsInMemory`); `wrongState` if the run
    ///   had received a cancellation by that step; `conflict` if the ID is taken.
    @discardableResult
    public func fork(
        _ id: String, from step: String, occurrence: UInt64 = 0, id newID: String? = nil
    ) async throws -> StartedRun {
        try await router.fork(id, from: step, occurrence: occurrence, as: newID)
    }

    /// Deletes a finished run and its history. Its workflow ID can then be reused.
    ///
    /// If retention has already removed the run, this frees the remembered ID.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the run has not finished.
    public func prune(_ id: String) async throws { _ = try await router.perform(PruneRun(id: id), on: id) }

    /// Deletes the finished runs that `retention` does not keep. Their workflow IDs can then be reused.
    ///
    /// Runs are deleted in batches, so that other work is not blocked. The cluster also prunes automatically, according
    /// to `NodeConfiguration.retention`.
    /// - Parameter limit: the maximum number of runs to delete.
    /// - Returns: the number of deleted runs, and whether more remain to be deleted.
    @discardableResult
    public func pruneFinished(
        keeping retention: WorkflowRetention, limit: Int = .max
    ) async throws -> (count: Int, hasMore: Bool) {
        try await router.pruneFinished(keeping: retention, limit: limit)
    }

    /// Returns a page of runs, in the order in which they started.
    /// - Parameter after: the `next` cursor of the previous page. Nil starts at the oldest run.
    public func list(
        _ filter: WorkflowFilter = WorkflowFilter(), after: String? = nil, limit: Int = 100
    ) async throws -> WorkflowPage {
        try await router.list(filter, after: after, limit: limit)
    }

    /// Returns a page of runs, oldest or newest first.
    /// - Parameter after: the `next` cursor of the previous page in the same order. Nil starts at the first page.
    public func list(
        _ filter: WorkflowFilter = WorkflowFilter(), order: ListOrder, after: String? = nil, limit: Int = 100
    ) async throws -> WorkflowPage {
        try await router.list(filter, order: order, after: after, limit: limit)
    }

    /// Counts the runs that match a filter, by status. The count is linearizable within each cluster.
    public func count(_ filter: WorkflowFilter = WorkflowFilter()) async throws -> WorkflowCount {
        try await router.count(filter)
    }

    var router: WorkflowRouter {
        get async throws {
            let services = try await running()
            try services.directory.checkMembership()
            return services.router
        }
    }
}

// MARK: For the HTTP interface

extension Node: NodeOperations {
    func startWorkflow(
        _ start: WorkflowStart, id: String?, namespace: String
    ) async throws -> (info: WorkflowInfo, isNew: Bool) {
        try Self.checkNamespace(namespace)
        let reply = try await router.startWithInfo(start, id: id)
        if let info = reply.info { return (info, true) }
        return (try await describe(reply.started.workflowID).info, !reply.started.existed)
    }

    func describeWorkflow(_ id: String, namespace: String) async throws -> WorkflowDescription? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound { try await self.describe(id) }
    }

    func listCheckpoints(
        _ key: String, of id: String, namespace: String, from start: UInt64, limit: Int
    ) async throws -> CheckpointPage? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound { try await self.checkpoints(key, of: id, from: start, limit: limit) }
    }

    func workflowHistory(
        of id: String, namespace: String, after: String?, limit: Int, withValues: Bool
    ) async throws -> WorkflowHistory? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound {
            try await self.history(of: id, after: after, limit: limit, withValues: withValues)
        }
    }

    func controlWorkflow(
        _ id: String, namespace: String, _ action: WorkflowAction, reason: String
    ) async throws -> WorkflowInfo {
        try Self.checkNamespace(namespace)
        return try await control(id, action, reason: reason)
    }

    func forkWorkflow(
        _ id: String, namespace: String, from step: String, occurrence: UInt64, newID: String?
    ) async throws -> (info: WorkflowInfo, isNew: Bool) {
        try Self.checkNamespace(namespace)
        let started = try await fork(id, from: step, occurrence: occurrence, id: newID)
        return (try await describe(started.workflowID).info, !started.existed)
    }

    func streamWorkflow(
        _ id: String, namespace: String, stream: String, after: String?, limit: Int, wait: Duration
    ) async throws -> WorkflowStreamPage? {
        try Self.checkNamespace(namespace)
        let request = ReadStream(id: id, stream: stream, after: after, limit: limit, timeout: wait)
        return try await nilIfNotFound { try await self.router.perform(request, on: id) }
    }

    func pruneWorkflow(_ id: String, namespace: String) async throws {
        try Self.checkNamespace(namespace)
        try await prune(id)
    }

    func pruneWorkflows(
        namespace: String, keeping retention: WorkflowRetention, limit: Int
    ) async throws -> (count: Int, hasMore: Bool) {
        try Self.checkNamespace(namespace)
        // Whoever names an age and a number wants to keep both what is younger and the last ones.
        guard let age = retention.age, let count = retention.count else {
            return try await pruneFinished(keeping: retention, limit: limit)
        }
        return try await router.pruneFinished(
            keeping: .forever, limit: limit, keepingLast: .init(count: count, age: age))
    }

    func awaitWorkflow(_ id: String, namespace: String, wait: Duration) async throws -> WorkflowDescription? {
        try Self.checkNamespace(namespace)
        return try await nilIfNotFound {
            _ = try await self.router.outcome(of: id, timeout: wait)
            return try await self.describe(id)
        }
    }

    func listWorkflows(
        namespace: String, _ filter: WorkflowFilter, order: ListOrder, after: String?, limit: Int
    ) async throws -> WorkflowPage {
        try Self.checkNamespace(namespace)
        return try await router.list(filter, order: order, after: after, limit: limit)
    }

    func countWorkflows(namespace: String, _ filter: WorkflowFilter) async throws -> WorkflowCount {
        try Self.checkNamespace(namespace)
        return try await count(filter)
    }

    func counters() async throws -> [NodeCounter] { try await running().counters() }

    func figures() async throws -> FleetFigures { try await running().figures() }

    private func nilIfNotFound<Value>(_ body: () async throws -> Value) async throws -> Value? {
        do {
            return try await body()
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }

    static func checkNamespace(_ namespace: String) throws {
        guard namespace == defaultNamespace else {
            throw NodeError(
                .invalidConfiguration, "namespace '\(namespace)': only '\(defaultNamespace)' exists")
        }
    }
}
