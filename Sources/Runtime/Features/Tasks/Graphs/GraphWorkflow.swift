import FlotillaIO
import FlotillaRuns
public import FlotillaValues
public import FlotillaWorkflows

/// A graph with its input, as a run of its own has it.
package struct GraphStart: Codable, Hashable, Sendable {
    package var graph: TaskGraph
    package var input: JSONValue

    package init(_ graph: TaskGraph, input: JSONValue) { (self.graph, self.input) = (graph, input) }
}

/// A graph that was started by itself is a workflow that every node has.
package enum GraphWorkflow {
    package static let typeName = "$graph"
    /// No workflow of a user's answers a query of this name: readers may ask it.
    package static let tasksQuery = "$tasks"

    /// Marks the runs in which a failure blocks all tasks behind it.
    static let rulesPatch = "flotilla-graph-rules-2"

    package static let workflow = Workflow<GraphStart, JSONText>(typeName, version: 1) { start, context in
        let board = GraphBoard(start.graph)
        context.execution.setQuery(tasksQuery) { _ in try JSONCoding.encode(board.tasks) }
        return try await context.run(start.graph, input: start.input, board)
    }
}

extension WorkflowContext {
    /// Runs a task graph on workers, and records each task's result as a step.
    ///
    /// Each task starts as soon as its dependencies have finished. If a task fails permanently, the tasks that do not
    /// depend on it continue, and then the run fails. Retrying the run repeats only the failed tasks.
    /// - Returns: the graph's output.
    /// - Throws: `WorkflowError` with `invalidInput` and a list of all validation errors, before any task starts; the
    ///   error of a failed task.
    public func run(_ graph: TaskGraph, input: JSONValue = .null) async throws -> JSONValue {
        try JSONCoding.decode(JSONValue.self, from: try await run(graph, input: input, GraphBoard(graph)).bytes)
    }

    fileprivate func run(_ graph: TaskGraph, input: JSONValue, _ board: GraphBoard) async throws -> JSONText {
        try execution.checkOutsideStep("a graph")
        var progress = try await begin(graph, input: GraphValue(input))
        var errors: [any Error] = []
        try await withThrowingTaskGroup(of: Keyed<String, Result<GraphValue, any Error>>.self) { group in
            var ready = progress.first
            while true {
                while !ready.isEmpty {
                    let name = ready.removeFirst()
                    switch progress.decide(name) {
                    case .end(let outcome):
                        board.end(name, outcome)
                        ready += progress.end(name, outcome)
                    case .run(let input):
                        board.begin(name)
                        group.addTask {
                            Keyed(name, await result { try await perform(graph, name, input, step: name) })
                        }
                    case .runEach(let inputs):
                        board.begin(name, count: inputs.count)
                        group.addTask { Keyed(name, await result { try await performAll(graph, name, inputs, board) }) }
                    }
                }
                guard let ended = try await group.next() else { break }
                let name = ended.key
                let outcome: GraphProgress.Outcome
                switch ended.value {
                case .success(let value): outcome = .done(value)
                case .failure(let error):
                    // The run is to end, or goes on elsewhere.
                    guard error is TasksFailed || isTaskFailure(error) else { throw error }
                    let isOptional = graph.tasks[name]?.isOptional == true
                    outcome = isOptional ? .leftOut("it failed: \(error)") : .failed("\(error)")
                    if !isOptional { errors.append(error) }
                }
                board.end(name, outcome)
                ready = progress.end(name, outcome)
            }
        }
        let failures = progress.failures
        // Alone, it says all, and tells which step is to be done again.
        if failures.count == 1, let error = errors.first { throw error }
        guard failures.isEmpty else {
            throw execution.joinFailures(errors, as: TasksFailed(failures.map { "\($0.name): \($0.reason)" }))
        }
        return try progress.output().document
    }

    /// Checks the graph, and finds out which rules its run follows.
    private func begin(_ graph: TaskGraph, input: GraphValue) async throws -> GraphProgress {
        let (faults, valueFaults) = (graph.faults(input: input), graph.valueFaults(input: input))
        if !faults.isEmpty { try TaskGraph.refuse(faults + valueFaults) }
        // The answer costs a commit, so only graphs ask whose steps can differ under the earlier rules.
        let sources = graph.dependencies
        let mayDiffer =
            !valueFaults.isEmpty || graph.tasks.values.contains(where: \.isOptional)
            || sources.values.joined().contains { sources[$0]?.isEmpty == false }
        let isCurrent = mayDiffer ? try await execution.isPatched(GraphWorkflow.rulesPatch) : true
        if isCurrent { try TaskGraph.refuse(valueFaults) }
        return GraphProgress(graph, input: input, hasCurrentRules: isCurrent)
    }

    private func perform(_ graph: TaskGraph, _ name: String, _ input: GraphValue, step: String) async throws
        -> GraphValue
    {
        guard let task = graph.tasks[name] else { return .null }
        var retry = RetryPolicy.standard
        retry.attempts = task.attempts
        let result: JSONText = try await self.task(
            task.task ?? name, input: input.document, queue: task.queue, retry: retry, timeouts: task.timeouts,
            needs: task.needs, priority: task.priority, tenant: graph.tenant, step: step)
        return try GraphValue(result)
    }

    /// - Throws: once all have ended.
    private func performAll(
        _ graph: TaskGraph, _ name: String, _ inputs: [GraphValue], _ board: GraphBoard
    ) async throws -> GraphValue {
        try await withThrowingTaskGroup(of: Keyed<Int, Result<GraphValue, any Error>>.self) { group in
            for (number, input) in inputs.enumerated() {
                group.addTask {
                    Keyed(number, await result { try await perform(graph, name, input, step: "\(name)[\(number)]") })
                }
            }
            var (results, failures) = ([Int: GraphValue](), [any Error]())
            for try await ended in group {
                switch ended.value {
                case .success(let value):
                    results[ended.key] = value
                    board.advance(name)
                case .failure(let error):
                    failures.append(error)
                    if isTaskFailure(error) { board.advance(name, failure: "\(error)") }
                }
            }
            if let error = failures.first(where: { !isTaskFailure($0) }) { throw error }
            if graph.tasks[name]?.isPartial == true { failures = [] }
            // Alone, it tells which step is to be done again.
            if failures.count == 1 { throw failures[0] }
            guard failures.isEmpty else {
                throw execution.joinFailures(failures, as: TasksFailed(failures.map { "\($0)" }))
            }
            return .array(inputs.indices.map { results[$0] ?? .null })
        }
    }
}

/// Whether an error concerns only one task, and not the whole run.
private func isTaskFailure(_ error: any Error) -> Bool {
    [.stepFailed, .inputTooLarge].contains((error as? WorkflowError)?.code)
}

private func result<Value: Sendable>(_ body: () async throws -> Value) async -> Result<Value, any Error> {
    do { return .success(try await body()) } catch { return .failure(error) }
}
