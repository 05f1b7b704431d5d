import FlotillaRouting
public import FlotillaRuns
public import FlotillaValues
public import FlotillaWorkflows

extension WorkflowClient {
    /// Starts a workflow, or returns the existing run that has the same ID and an equal input.
    ///
    /// This method returns after the start is durable on a quorum.
    /// - Parameters:
    ///   - id: the workflow ID, which makes the start idempotent. A start is resent if a node fails before it answers.
    ///     `StartedRun.existed` can then be true for a run that this call created.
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
        let (type, input) = (workflow.type, try encodeValue(input, "the input of \(workflow.type)"))
        guard let trace else {
            let start = ClientStart(
                type: type.name, version: type.version, id: id, input: input, attributes: attributes)
            return handle(of: try await channel.base.start(start))
        }
        let start = WorkflowStart(type.name, version: type.version, input: input, attributes: attributes, trace: trace)
        return handle(of: try await perform(Requests.Start(id: id, start: start)))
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
        guard let outcome = try await channel.base.outcome(of: id, timeout: timeout) else {
            throw WorkflowError(.timedOut, "timed out waiting for workflow '\(id)'; it is still running")
        }
        return try outcome.value(of: id, as: type)
    }

    /// Returns the recorded state of a run, and what the run is waiting for.
    /// - Throws: `WorkflowError` with `notFound`, or with `unavailable` if the run's cluster does not answer. The
    ///   message then gives the cause: the cluster has no quorum, or the run is moving to another cluster.
    public func describe(_ id: String) async throws -> WorkflowDescription {
        try await perform(Requests.Describe(id: id))
    }

    /// Returns a page of the checkpoint values that a run recorded under a key, oldest first.
    /// - Parameter start: the number of the first value, counted from 0.
    public func checkpoints(
        _ name: String, of id: String, from start: UInt64 = 0, limit: Int = 100
    ) async throws -> CheckpointPage {
        try await perform(Requests.Checkpoints(id: id, key: name, start: start, limit: limit))
    }

    /// Returns the last value that a run has recorded under a key, and waits for the first one.
    /// - Parameter timeout: the maximum time to wait. Nil waits for as long as the run is open.
    /// - Throws: `WorkflowError` with `timedOut`, `notFound` or `undecodableResult`, or with `wrongState` if the run has
    ///   finished without a value.
    public func checkpoint<Value: Decodable>(
        _ key: String, of id: String, as type: Value.Type, timeout: Duration? = nil
    ) async throws -> Value {
        let page = try await channel.base.wait(for: Requests.LatestCheckpoint(id: id, key: key, timeout: timeout))
        guard let latest = page.checkpoints.last else {
            throw WorkflowError(.timedOut, "timed out waiting for checkpoint '\(key)' of workflow '\(id)'")
        }
        return try decodeResult(latest.value, "checkpoint '\(key)' of '\(id)'")
    }

    /// Returns a page of a run's history in chronological order, with the run's start and outcome.
    /// - Parameters:
    ///   - after: the `next` cursor of the previous page. Nil starts at the first event.
    ///   - withValues: whether to include recorded values, the input and the output.
    public func history(
        of id: String, after: String? = nil, limit: Int = 100, withValues: Bool = false
    ) async throws -> WorkflowHistory {
        try await perform(Requests.History(id: id, after: after, limit: limit, withValues: withValues))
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
        try await perform(Requests.Control(id: id, action: action, reason: reason))
    }

    /// Resumes a run that was paused for a difference between its code and its history, and accepts that difference.
    ///
    /// The run's `WorkflowInfo.reason` says what accepting does. A value that does not decode cannot be accepted.
    /// - Throws: the errors of `control(_:_:reason:)`.
    @discardableResult
    public func resumeAccepting(_ id: String, reason: String = "") async throws -> WorkflowInfo {
        try await perform(Requests.Control(id: id, action: .resume, reason: reason, accepts: true))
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
            try await self.perform(Requests.Stream(id: id, stream: stream, after: after))
        }
    }

    /// Creates a token with which a browser reads the streams of one run. See `NodeConfiguration.allowedOrigins`.
    /// - Parameter lifetime: at most 24 hours.
    /// - Throws: `WorkflowError` with `notFound`, `invalidInput`, `unavailable` or `stopped`.
    public func streamToken(for id: String, expiresIn lifetime: Duration = StreamToken.standardLifetime) async throws
        -> StreamToken
    {
        try await perform(Requests.CreateStreamToken(id: id, lifetime: lifetime))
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
        try await perform(Requests.Fork(id: id, step: step, occurrence: occurrence, newID: newID))
    }

    /// Forks a run as `fork(_:from:occurrence:id:)` does, to another version of its workflow.
    /// - Throws: also `WorkflowError` with `unknownWorkflow`.
    @discardableResult
    public func fork(_ id: String, from step: String, occurrence: UInt64 = 0, id newID: String? = nil, version: UInt32)
        async throws -> StartedRun
    {
        try await perform(Requests.Fork(id: id, step: step, occurrence: occurrence, newID: newID, version: version))
    }

    /// Gives an open or failed run to another version or build.
    ///
    /// Running steps get their grace period. The new code then replays the history, and the run is paused if they differ.
    /// - Throws: `WorkflowError` with `notFound`, `wrongState`, `conflict`, or `unknownWorkflow` for an unknown target.
    @discardableResult
    public func move(_ id: String, to target: WorkflowTarget) async throws -> WorkflowInfo {
        try await perform(Requests.Move(id: id, target: target))
    }

    /// Removes a workflow that workers have registered, so that it can no longer be started.
    /// - Parameters:
    ///   - version: nil removes all versions.
    ///   - force: removes it although runs or schedules need it. The runs are then parked.
    ///   - queue: gives the workflow to this queue instead, so that its runs and starts wait for the new workers.
    /// - Throws: `WorkflowError` with `notFound`, or with `conflict` if it is needed or a live worker has it.
    public func unregisterWorkflow(
        _ name: String, version: UInt32? = nil, force: Bool = false, toQueue queue: String? = nil
    ) async throws {
        _ = try await perform(Requests.Unregister(name: name, version: version, force: force, queue: queue))
    }

    /// Deletes a finished run and its history. Its workflow ID can then be reused.
    ///
    /// If retention has already removed the run, this frees the remembered ID.
    /// - Throws: `WorkflowError` with `notFound`, or with `wrongState` if the run has not finished.
    public func prune(_ id: String) async throws { _ = try await perform(Requests.Prune(id: id)) }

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
        var count = 0
        while count < limit {
            let reply = try await perform(Requests.PruneFinished(retention: retention, limit: limit - count))
            count += reply.count
            guard reply.hasMore else { return (count, false) }
        }
        return (count, true)
    }

    /// Returns a page of runs, in the order in which they started.
    /// - Parameter after: the `next` cursor of the previous page. Nil starts at the oldest run.
    public func list(
        _ filter: WorkflowFilter = WorkflowFilter(), after: String? = nil, limit: Int = 100
    ) async throws -> WorkflowPage {
        try await perform(Requests.List(filter: filter, after: after, limit: limit))
    }

    /// Returns a page of runs, oldest or newest first.
    /// - Parameter after: the `next` cursor of the previous page in the same order. Nil starts at the first page.
    public func list(
        _ filter: WorkflowFilter = WorkflowFilter(), order: ListOrder, after: String? = nil, limit: Int = 100
    ) async throws -> WorkflowPage {
        try await perform(Requests.List(filter: filter, order: order, after: after, limit: limit))
    }

    /// Counts the runs that match a filter, by status. The count is linearizable within each cluster.
    public func count(_ filter: WorkflowFilter = WorkflowFilter()) async throws -> WorkflowCount {
        try await perform(Requests.Count(filter: filter)).count
    }

    /// Returns every workflow version that was ever registered, with the live nodes that have it and the number of runs
    /// and schedules that need it, and the same for builds and patches. It reads all open runs.
    public func workflowVersions() async throws -> WorkflowVersions {
        let reply = try await perform(Requests.Versions())
        var known = WorkflowVersions(versions: reply.versions, unavailable: reply.unavailable)
        (known.builds, known.patches) = (reply.builds ?? [], reply.patches ?? [])
        return known
    }

    func handle<Output>(of started: StartedRun) -> WorkflowRun<Output> {
        WorkflowRun(started) { timeout in
            try await self.result(of: started.workflowID, as: Output.self, timeout: timeout)
        }
    }
}
