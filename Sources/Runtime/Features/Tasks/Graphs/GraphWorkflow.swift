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

/// Where a task of a graph stands.
package struct GraphTaskState: Codable, Hashable, Sendable {
    package enum Status: String, CaseIterable, Codable, Sendable {
        case waiting, running, done, failed
        case leftOut = "left out"
    }

    package var name: String
    package var status: Status = .waiting
    /// Why it failed, or was left out.
    package var reason: String?
    /// On which it depends.
    package var after: [String]
    /// How many of a list are done, and of how many.
    package var done: Int?
    package var count: Int?
    /// How many of a running task's items wait for a worker, and in which queue. The history does not have this, so the
    /// HTTP API adds it.
    package var queued: Int?
    package var queue: String?
}

/// A graph that was started by itself is a workflow that every node has.
package enum GraphWorkflow {
    package static let typeName = "$graph"
    /// No workflow of a user's answers a query of this name: readers may ask it.
    package static let tasksQuery = "$tasks"

    package static let workflow = Workflow<GraphStart, JSONValue>(typeName, version: 1) { start, context in
        let board = GraphBoard(start.graph)
        context.execution.setQuery(tasksQuery) { _ in try encodeMessage(board.tasks, "the tasks of a graph") }
        return try await context.run(start.graph, input: start.input, board)
    }
}

/// What there is to see of a graph that runs.
private final class GraphBoard: Sendable {
    private let state: Lock<[String: GraphTaskState]>

    init(_ graph: TaskGraph) {
        state = Lock(
            Dictionary(
                uniqueKeysWithValues: graph.dependencies.map { ($0, GraphTaskState(name: $0, after: $1.sorted())) }))
    }

    var tasks: [GraphTaskState] { state.withLock { $0.values.sorted { $0.name < $1.name } } }

    func begin(_ name: String, count: Int? = nil) {
        state.withLock { tasks in
            tasks[name]?.status = .running
            tasks[name]?.count = count
            tasks[name]?.done = count.map { _ in 0 }
        }
    }

    func advance(_ name: String) { state.withLock { $0[name]?.done? += 1 } }

    func end(_ name: String, _ outcome: GraphProgress.Outcome) {
        let (status, reason): (GraphTaskState.Status, String?) =
            switch outcome {
            case .done: (.done, nil)
            case .leftOut(let reason): (.leftOut, reason)
            case .failed(let reason): (.failed, reason)
            }
        state.withLock { tasks in
            tasks[name]?.status = status
            tasks[name]?.reason = reason
        }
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
        try await run(graph, input: input, GraphBoard(graph))
    }

    fileprivate func run(_ graph: TaskGraph, input: JSONValue, _ board: GraphBoard) async throws -> JSONValue {
        try execution.checkOutsideStep("a graph")
        try graph.check(input: input)
        var progress = GraphProgress(graph, input: input)
        var errors: [any Error] = []
        try await withThrowingTaskGroup(of: (name: String, result: Result<JSONValue, any Error>).self) { group in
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
                        group.addTask { (name, await result { try await perform(graph, name, input, step: name) }) }
                    case .runEach(let inputs):
                        board.begin(name, count: inputs.count)
                        group.addTask { (name, await result { try await performAll(graph, name, inputs, board) }) }
                    }
                }
                guard let (name, result) = try await group.next() else { break }
                let outcome: GraphProgress.Outcome
                switch result {
                case .success(let value): outcome = .done(value)
                case .failure(let error):
                    // The run is to end, or goes on elsewhere.
                    guard error is TasksFailed || (error as? WorkflowError)?.code == .stepFailed else { throw error }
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
        return try progress.output()
    }

    private func perform(_ graph: TaskGraph, _ name: String, _ input: JSONValue, step: String) async throws -> JSONValue
    {
        guard let task = graph.tasks[name] else { return .null }
        var retry = RetryPolicy.standard
        retry.attempts = task.attempts
        return try await self.task(
            task.task ?? name, input: input, queue: task.queue, retry: retry, needs: task.needs,
            priority: task.priority, tenant: graph.tenant, step: step)
    }

    /// - Throws: once all have ended.
    private func performAll(
        _ graph: TaskGraph, _ name: String, _ inputs: [JSONValue], _ board: GraphBoard
    ) async throws -> JSONValue {
        try await withThrowingTaskGroup(of: (Int, Result<JSONValue, any Error>).self) { group in
            for (number, input) in inputs.enumerated() {
                group.addTask {
                    (number, await result { try await perform(graph, name, input, step: "\(name)[\(number)]") })
                }
            }
            var (results, failures) = ([Int: JSONValue](), [any Error]())
            for try await (number, result) in group {
                board.advance(name)
                switch result {
                case .success(let value): results[number] = value
                case .failure(let error): failures.append(error)
                }
            }
            if let error = failures.first(where: { ($0 as? WorkflowError)?.code != .stepFailed }) { throw error }
            // Alone, it tells which step is to be done again.
            if failures.count == 1 { throw failures[0] }
            guard failures.isEmpty else {
                throw execution.joinFailures(failures, as: TasksFailed(failures.map { "\($0)" }))
            }
            return .array(inputs.indices.map { results[$0] ?? .null })
        }
    }
}

private func result<Value: Sendable>(_ body: () async throws -> Value) async -> Result<Value, any Error> {
    do { return .success(try await body()) } catch { return .failure(error) }
}
