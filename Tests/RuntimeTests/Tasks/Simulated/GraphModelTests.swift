import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// A random graph, and a sequential model of it that shares no code with the engine.
private struct GraphModel: Sendable {
    struct Task: Sendable {
        var after: [Int] = []
        /// The results in its input, and whether each has a default.
        var uses: [(task: Int, hasDefault: Bool)] = []
        var condition: Bool?
        /// A task whose result decides, with `false` as the default.
        var conditionSource: Int?
        var count: Int?
        var attempts = 1
        var isOptional = false
        var isPartial = false
        /// How many attempts at each element fail.
        var failures: [Int] = []
    }

    enum End: Equatable {
        case done(JSONValue)
        case skipped, failed, blocked
    }

    var tasks: [Task] = []
    /// The inputs that workers get, one for each attempt, by task and element.
    private(set) var calls: [String: [JSONValue]] = [:]
    /// The recorded steps; nil for one that has failed.
    private var steps: [String: JSONValue?] = [:]

    init(random: (Int) -> Int) {
        for number in 0..<2 + random(7) {
            var task = Task(attempts: 1 + random(3), isOptional: random(5) == 0)
            for source in 0..<number where random(number + 1) < 2 {
                switch random(5) {
                case 0, 1: task.after.append(source)
                case 2 where tasks[source].count == nil: task.conditionSource = source
                default: task.uses.append((source, random(2) == 0))
                }
            }
            if task.conditionSource == nil, random(4) == 0 { task.condition = random(2) == 0 }
            if random(3) == 0 { (task.count, task.isPartial) = (random(4), random(3) == 0) }
            task.failures = (0..<(task.count ?? 1)).map { _ in random(3) == 0 ? 1 + random(3) : 0 }
            tasks.append(task)
        }
    }

    var graph: TaskGraph {
        var members: [String: GraphTask] = [:]
        for (number, task) in tasks.enumerated() {
            let uses = task.uses.map { JSONValue.from("t\($0.task)", default: $0.hasDefault ? "none" : nil) }
            members["t\(number)"] = GraphTask(
                "work", input: [.integer(Int64(number)), task.count == nil ? 0 : .from("item"), .array(uses)],
                after: task.after.map { "t\($0)" },
                condition: task.conditionSource.map { .from("t\($0).on", default: false) }
                    ?? task.condition.map(JSONValue.bool),
                each: task.count.map { .array((0..<Int64($0)).map(JSONValue.integer)) }, attempts: task.attempts,
                isOptional: task.isOptional, isPartial: task.isPartial)
        }
        return TaskGraph(members, output: .array(tasks.indices.map { .from("t\($0)", default: "none") }))
    }

    static func result(of input: JSONValue) -> JSONValue {
        let sum = input.canonicalBytes.reduce(Int64(0)) { ($0 * 31 + Int64($1)) % 1_000_003 }
        return ["sum": .integer(sum), "on": .bool(sum % 3 > 0)]
    }

    /// Runs the tasks in their order. A second call is a retry of the run, in which workers no longer fail.
    mutating func run(isMended: Bool) -> [End] {
        var ends: [End] = []
        for number in tasks.indices { ends.append(run(number, after: ends, isMended: isMended)) }
        return ends
    }

    private mutating func run(_ number: Int, after ends: [End], isMended: Bool) -> End {
        let task = tasks[number]
        let sources = task.after + task.uses.map(\.task) + [task.conditionSource].compactMap(\.self)
        if sources.contains(where: { ends[$0] == .failed || ends[$0] == .blocked }) { return .blocked }
        if task.condition == false { return .skipped }
        if let source = task.conditionSource {
            guard case .done(let result) = ends[source], result["on"] == true else { return .skipped }
        }
        if task.count == 0 { return .done([]) }
        var uses: [JSONValue] = []
        for (source, hasDefault) in task.uses {
            if case .done(let result) = ends[source] {
                uses.append(result)
            } else if hasDefault {
                uses.append("none")
            } else {
                return .skipped
            }
        }
        var results: [JSONValue?] = []
        for (element, failures) in task.failures.enumerated() {
            let (key, failures) = ("\(number)/\(element)", isMended ? 0 : failures)
            let input: JSONValue = [.integer(Int64(number)), .integer(Int64(element)), .array(uses)]
            // A retry repeats only the failures that have failed the run.
            if steps[key] == nil || steps[key] == .some(nil) && !task.isOptional && !task.isPartial {
                calls[key, default: []] += Array(repeating: input, count: min(failures + 1, task.attempts))
                steps[key] = .some(failures < task.attempts ? Self.result(of: input) : nil)
            }
            results.append(steps[key] ?? nil)
        }
        if results.contains(nil), !task.isPartial { return task.isOptional ? .skipped : .failed }
        return .done(task.count == nil ? results[0] ?? .null : .array(results.map { $0 ?? .null }))
    }
}

@Suite struct GraphModelTests {
    private struct World: Sendable {
        var calls: [String: [JSONValue]] = [:]
        var isMended = false
    }

    /// Finishes tasks after random delays, so that their order varies.
    private static func work(
        _ name: String, _ model: GraphModel, _ world: Lock<World>, _ simulation: SimulatedCluster
    ) async throws {
        while true {
            let (work, token) = try await simulation.take("work", as: name)
            let input = try JSONValue(parsing: work.input)
            let (task, element) = (Int(input.elements[0].cell) ?? 0, Int(input.elements[1].cell) ?? 0)
            let isMended = world.withLock { world in
                world.calls["\(task)/\(element)", default: []].append(input)
                return world.isMended
            }
            try await simulation.world.sleep(for: simulation.world.random(in: .zero ... .milliseconds(200)))
            let fails = !isMended && work.attempt <= model.tasks[task].failures[element]
            let failure = TaskOutcome.failed(TaskFailure(type: "Planned", message: ""))
            try await simulation.finish(token, fails ? failure : .done(GraphModel.result(of: input).canonicalBytes))
        }
    }

    private static func compare(_ id: String, _ simulation: SimulatedCluster, _ place: String) async throws {
        var model = GraphModel { Int(simulation.world.random(below: UInt64($0))) }
        let (world, graph) = (Lock(World()), String(decoding: model.graph.json.canonicalBytes, as: UTF8.self))
        let comment = Comment(rawValue: "\(place): \(graph)")
        try await withThrowingTaskGroup(of: Void.self) { group in
            defer { group.cancelAll() }
            for number in 1...3 {
                group.addTask { [model] in try await work("\(id)-\(number)", model, world, simulation) }
            }
            try #require(try await simulation.startGraph(graph, id: id).status == 201, comment)
            for isMended in [false, true] {
                let (ends, run) = (model.run(isMended: isMended), try await simulation.untilFinished(id))
                #expect(world.withLock { $0.calls } == model.calls, comment)
                let shown = try await simulation.graphTasks(id)
                let statuses = ends.map { end in
                    if case .done = end { "done" } else if end == .failed { "failed" } else { "left out" }
                }
                #expect(ends.indices.map { shown["t\($0)"]?["status"]?.text } == statuses, comment)
                guard ends.contains(.failed) else {
                    let output = ends.map { end -> JSONValue in if case .done(let value) = end { value } else { "none" }
                    }
                    #expect(run.output == JSONValue.array(output).canonicalBytes, comment)
                    return
                }
                try #require(run.info.status == .failed, comment)
                world.withLock { $0.isMended = true }
                _ = try await simulation.control(id, .retry)
            }
        }
    }

    @Test("random graphs with failures, conditions and retries do what a sequential model does")
    func randomGraphs() async throws {
        for seed in Simulation.seeds(15) {
            try await withSimulation(seed: seed, nodes: 1, workflows: []) { simulation in
                for number in 1...20 {
                    try await Self.compare("g\(number)", simulation, "seed \(seed), graph \(number)")
                }
            }
        }
    }
}
