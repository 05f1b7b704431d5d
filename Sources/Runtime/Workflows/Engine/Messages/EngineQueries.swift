import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Questions that a workflow's code answers.

package typealias QueryAnswer = @Sendable (_ input: [UInt8]) async throws -> [UInt8]

extension WorkflowEngine {
    /// Queries a run. The answer reflects everything that was recorded before the call (a read-index read).
    ///
    /// If the run is in this node's memory, the running workflow function answers. Otherwise, this node replays the
    /// history and then answers. No step closure runs during that replay.
    /// - Parameter input: the query's input, as JSON.
    /// - Returns: the answer, as JSON.
    /// - Throws: `WorkflowError` with `notFound`; `unknownQuery` if the workflow has no handler of that name;
    ///   `rejected` if the handler threw; `unknownWorkflow` if this node does not have the workflow's code;
    ///   `unavailable` if the code does not match the history; `wrongState` if an earlier query of this run crashed a
    ///   node; `undecodableInput`, `invalidInput` or `stopped`; `CancellationError`.
    public func query(_ id: String, name: String, input: [UInt8]) async throws -> [UInt8] {
        let key = RunKey(defaultNamespace, id)
        let run = try await namingErrors { [environment] in
            try await environment.client.barrier()
            return try await environment.withMachine { $0.state.runs[key] }
        }
        guard let run else { throw notFound(id) }
        if name == ObjectNames.stateQuery, let state = run.steps[.objectState] {
            return try environment.codec.decode(state.value)
        }
        if let traps = run.traps, traps.hasEndedByQuery {
            throw WorkflowError(
                .wrongState, "workflow '\(id)' no longer accepts queries: \(StoredWording.traps.display(traps.reason))")
        }
        if let queue = environment.context.queue(of: run.type), let dispatcher {
            return try await dispatcher.answer(name, input: input, of: run, key, on: queue, in: environment)
        }
        let address = RunAddress(workflowID: id, runID: run.runID)
        let mark = environment.context.traps.mark(queryOf: run, address, in: environment.group)
        mark.enter()
        defer { mark.leave() }
        return try await TrapMark.$current.withValue(mark) { try await answer(run, key, name: name, input: input) }
    }

    private func answer(_ run: Run, _ key: RunKey, name: String, input: [UInt8]) async throws -> [UInt8] {
        let here = state.withLock { $0.running[key]?.execution }
        if let here, here.epoch == run.epoch, !run.status.isFinished, !here.isOver,
            here.hasCaughtUp || here.isPastHistory,
            let answer = here.query(name)
        {
            let result = await Self.ask(answer, input)
            // The answer may show records that are not committed yet. If they are lost, a replay answers instead.
            let areCommitted = Promise<Bool>()
            here.afterWrites { areCommitted.fulfill($0) }
            // A full disk would keep them back forever.
            let (loop, isOpen) = (environment.loop, areCommitted.value == nil)
            let timer =
                isOpen ? loop.promise(areCommitted, fulfilledAt: loop.now.advanced(by: .seconds(5)), with: false) : nil
            defer { timer?.cancel() }
            if try await areCommitted.wait() { return try result.get() }
        }
        guard let definition = definitions[run.type] ?? newerDefinition(ofObject: run, key) else {
            throw WorkflowError(
                .unknownWorkflow,
                "\(node) has not registered \(run.type), so it cannot run the query; use a node that has")
        }
        let replay = QueryReplay(key: key, run: run, definition: definition, environment: environment)
        return try await replay.answer(name, input: input)
    }

    /// An object moves to newer code at its next call, and its state can be read before that.
    private func newerDefinition(ofObject run: Run, _ key: RunKey) -> WorkflowDefinition? {
        guard run.isObjectWithRecordedState(key) else { return nil }
        let newest = definitions.keys.filter { $0.name == run.type.name && $0.version > run.type.version }.max()
        return newest.flatMap { definitions[$0] }
    }

    fileprivate static func ask(_ answer: QueryAnswer, _ input: [UInt8]) async -> Result<[UInt8], WorkflowError> {
        do {
            return .success(try await answer(input))
        } catch let error as WorkflowError where error.ending == nil {
            return .failure(error)
        } catch {
            let failure = WorkflowFailure(withCauseOf: error)
            return .failure(WorkflowError(.rejected, "the query was not answered: \(failure)", failure: failure))
        }
    }
}

extension RunExecution {
    package func setQuery(_ name: String, _ answer: @escaping QueryAnswer) {
        state.withLock { $0.queries[ByteText(name)] = answer }
    }

    package func query(_ name: String) -> QueryAnswer? { state.withLock { $0.queries[ByteText(name)] } }
}

/// Runs a body against its record until the record has nothing to tell it any more, without any effect: for what it
/// can tell then.
package struct QueryReplay {
    private let execution: RunExecution
    private let definition: WorkflowDefinition

    package init(
        key: RunKey, run: Run, definition: WorkflowDefinition, environment: EngineEnvironment,
        owner: (any OwnerProxy)? = nil
    ) {
        self.definition = definition
        execution = RunExecution(
            key: key, recorded: run, environment: environment, mode: .replay(ReplayNotes(), owner: owner))
    }

    package func answer(_ name: String, input: [UInt8]) async throws -> [UInt8] {
        var answer: Result<[UInt8], WorkflowError>?
        var isComplete = false
        let loop = execution.environment.loop
        let deadline = loop.now.advanced(by: Self.timeLimit)
        // Before the function is unwound, since its cleanup may change what the handler reads.
        let replayed = await execution.replayFunction(
            definition, input: try await execution.input(), within: Self.timeLimit
        ) { [execution] in
            isComplete = execution.hasCaughtUp || loop.now < deadline && execution.hasPassedAllRecords
            guard !Task.isCancelled, let handler = execution.query(name) else { return }
            answer = await WorkflowEngine.ask(handler, input)
        }
        try Task.checkCancellation()
        if let error = execution.unreadable { throw error }
        guard execution.mismatch == nil, replayed.result != nil || isComplete else {
            throw WorkflowError(
                .unavailable,
                "the history of '\(execution.key.workflowID)' does not match this node's code for "
                    + "\(definition.type), or its replay takes over \(Self.timeLimit)")
        }
        if let answer { return try answer.get() }
        throw WorkflowError(
            .unknownQuery, "'\(execution.key.workflowID)' (\(definition.type)) has no handler for the query '\(name)'")
    }

    /// Far more than a replay takes, unless the body waits for something that is not recorded.
    private static let timeLimit: Duration = .seconds(10)
}
