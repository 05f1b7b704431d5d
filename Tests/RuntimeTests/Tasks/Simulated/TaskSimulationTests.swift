import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Workers that crash, stall and come back while nodes do, under virtual time.
@Suite struct TaskSimulationTests {
    /// What workers did in the world outside.
    private final class World: Sendable {
        struct State: Sendable {
            /// How often each task was begun, by the step's key.
            var begun: [String: Int] = [:]
            /// What workers were told is on record, by the step's key.
            var accepted: [String: [JSONValue]] = [:]
            var problems: [String] = []
            var hasEnded = false
        }
        let state = Lock(State())
    }

    private static let double = Workflow("double", version: 1) {
        (count: Int, context: WorkflowContext) async throws -> [Int] in
        try await withThrowingTaskGroup(of: (Int, Int).self) { group in
            for number in 0..<count {
                group.addTask {
                    let result = try await context.task(
                        "double", input: number, queue: "numbers", step: "double-\(number)", as: [Int].self)
                    return (number, result[0])
                }
            }
            return try await group.reduce(into: [Int](repeating: -1, count: count)) { $0[$1.0] = $1.1 }
        }
    }

    /// A process that asks, and may do anything but answer.
    private static func work(_ id: String, _ simulation: SimulatedCluster, _ world: World, faults: Bool) async throws {
        var worker = TaskWorker(id: id, queue: "numbers", tasks: ["double"], slots: 2)
        while !world.state.withLock({ $0.hasEnded }) {
            worker.slots = Int(simulation.world.random(below: 3)) + 1
            let asking = worker
            let tasks = try await within(.seconds(8), simulation) { node in
                try await node.forWorkers.tasks(for: asking, wait: .seconds(5))
            }
            for task in tasks ?? [] {
                try await perform(
                    task, asking, simulation, world, chance: faults ? simulation.world.random(below: 10) : 9)
            }
        }
    }

    /// As an HTTP client would: nodes that crash say nothing.
    private static func within<Answer: Sendable>(
        _ limit: Duration, _ simulation: SimulatedCluster, _ question: @escaping @Sendable (Node) async throws -> Answer
    ) async throws -> Answer? {
        try await withThrowingTaskGroup(of: Answer?.self) { group in
            group.addTask { try await simulation.ask(question) }
            group.addTask {
                await simulation.advance(by: limit)
                return nil
            }
            defer { group.cancelAll() }
            return try await group.next() ?? nil
        }
    }

    private static func perform(
        _ task: TaskWork, _ worker: TaskWorker, _ simulation: SimulatedCluster, _ world: World, chance: UInt64
    ) async throws {
        guard let token = TaskToken(task.token) else { return world.state.withLock { $0.problems.append("no token") } }
        let count = world.state.withLock { state in
            state.begun[task.idempotencyKey, default: 0] += 1
            return state.begun[task.idempotencyKey] ?? 0
        }
        // With three crashes of nodes that is no more than the four losses that a task may have.
        let chance = count == 1 ? chance : 9
        // The process is gone, and the next one has the same name.
        if chance == 0 { return }
        await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(4)))
        if chance < 3 {
            // Cut off for longer than anybody waits, and then it goes on as if nothing had been.
            await simulation.advance(by: .seconds(15))
        } else {
            _ = try await within(.seconds(3), simulation) {
                try await $0.forWorkers.workerGoesOn(worker, [(token, nil)])
            }
        }
        let number = try JSONValue(parsing: task.input)
        guard case .integer(let value) = number else { return }
        let output: JSONValue = [.integer(value * 2), .integer(Int64(token.secret[0]) << 8 + Int64(token.secret[1]))]
        while !world.state.withLock({ $0.hasEnded }) {
            do {
                let isTold: Void? = try await within(.seconds(30), simulation) { node in
                    try await node.forWorkers.finishTask(token, .done(output.canonicalBytes))
                }
                guard isTold != nil else { continue }
                return world.state.withLock { $0.accepted[task.idempotencyKey, default: []].append(output) }
            } catch let error as WorkflowError where error.code == .conflict {
                return
            }
        }
    }

    @Test("no task is lost, and each has one result, while workers and nodes crash, stall and come back")
    func faults() async throws {
        for seed in Simulation.seeds(30) {
            let world = World()
            try await withSimulation(seed: seed, nodes: 3, workflows: [Self.double], configure: snapshotOften) {
                simulation in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    defer { world.state.withLock { $0.hasEnded = true } }
                    for number in 1...3 {
                        group.addTask { try await Self.work("w\(number)", simulation, world, faults: true) }
                    }
                    let runs = try await (0..<3).asyncMap { number in
                        try await simulation.submit(Self.double, id: "d\(number)", input: 4)
                    }
                    for _ in 0..<3 {
                        await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(6)))
                        let node = simulation.nodes[Int(simulation.world.random(below: 3))]
                        simulation.crash(node, dropUnsynced: true)
                        await simulation.advance(by: simulation.world.random(in: .milliseconds(100) ... .seconds(4)))
                        simulation.restart(node)
                    }
                    for run in runs { #expect(try await run.result() == [0, 2, 4, 6], "seed \(seed)") }
                    world.state.withLock { $0.hasEnded = true }
                    try await group.waitForAll()
                }
            }
            let state = world.state.withLock { $0 }
            #expect(state.problems.isEmpty && state.begun.count == 12, "seed \(seed): \(state.problems)")
            for (key, outputs) in state.accepted {
                #expect(Set(outputs).count == 1, "seed \(seed): \(key) was taken from \(outputs.count) workers")
            }
        }
    }

    @Test("an assignment is on record before the worker has the task, and tells nobody its token")
    func assignment() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.double]) { simulation in
            let run = try await simulation.submit(Self.double, id: "a", input: 1)
            var worker = TaskWorker(id: "w", queue: "numbers", tasks: ["double"], slots: 1)
            worker.name = "the worker"
            let asking = worker
            let tasks = try await simulation.ask { try await $0.forWorkers.tasks(for: asking, wait: .seconds(5)) }
            let task = try #require(tasks.first)
            let token = try #require(TaskToken(task.token))
            let progress = try await simulation.ask { try await $0.describe("a").progress }
            let record = try JSONCoding.decode(TaskRecord.self, from: try #require(progress.first).value)
            #expect(record.workerName == "the worker" && record.digest == token.digest)
            #expect(task.attempt == 1 && task.idempotencyKey.hasSuffix("/double-0/0"), "\(task.idempotencyKey)")
            // A stranger's token, and then the right one, twice.
            let stranger = TaskToken(workflowID: "a", node: token.node, secret: [UInt8](repeating: 1, count: 16))
            for (token, isRight) in [(stranger, false), (token, true), (token, true)] {
                do {
                    try await simulation.node(2).forWorkers.finishTask(token, .done(Array("[0]".utf8)))
                    #expect(isRight)
                } catch let error as WorkflowError { #expect(!isRight && error.code == .conflict, "\(error)") }
            }
            #expect(try await run.result() == [0])
        }
    }

    @Test("a failure is tried again by the step's policy, and one that says that this is of no use is not")
    func failures() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.double]) { simulation in
            let run = try await simulation.submit(Self.double, id: "f", input: 1)
            let worker = TaskWorker(id: "w", queue: "numbers", tasks: ["double"], slots: 1)
            for attempt in 1...2 {
                let tasks = try await simulation.ask { try await $0.forWorkers.tasks(for: worker, wait: .seconds(30)) }
                let task = try #require(tasks.first)
                #expect(task.attempt == attempt)
                let token = try #require(TaskToken(task.token))
                if attempt == 2 { #expect(task.progress == Array("0.5".utf8)) }
                _ = try await simulation.ask {
                    try await $0.forWorkers.workerGoesOn(worker, [(token, Array("0.5".utf8))])
                }
                let failure = TaskFailure(type: "Broken", message: "no \(attempt)", isRetryable: attempt == 1)
                try await simulation.ask { try await $0.forWorkers.finishTask(token, .failed(failure)) }
            }
            let error = await #expect(throws: WorkflowError.self) { try await run.result() }
            #expect("\(try #require(error))".contains("Broken: no 2"), "\(String(describing: error))")
            // Again, from the start of the attempts: nobody is at it.
            _ = try await simulation.ask { try await $0.control("f", .retry) }
            let tasks = try await simulation.ask { try await $0.forWorkers.tasks(for: worker, wait: .seconds(3)) }
            let token = try #require(tasks.first.flatMap { TaskToken($0.token) })
            try await simulation.ask { try await $0.forWorkers.finishTask(token, .done(Array("[7]".utf8))) }
            #expect(try await run.result() == [7])
        }
    }

    @Test("a worker that is lost gets no more tasks by what it has asked before")
    func loss() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.double]) { simulation in
            let run = try await simulation.submit(Self.double, id: "l", input: 1)
            let lost = TaskWorker(id: "lost", queue: "numbers", tasks: ["double"], slots: 2)
            #expect(try await simulation.ask { try await $0.forWorkers.tasks(for: lost, wait: .seconds(5)) }.count == 1)
            try await withThrowingTaskGroup(of: Int.self) { group in
                // It has asked for another one, and is gone.
                group.addTask {
                    try await simulation.ask { try await $0.forWorkers.tasks(for: lost, wait: .seconds(60)) }.count
                }
                await simulation.advance(by: .seconds(1))
                let other = TaskWorker(id: "other", queue: "numbers", tasks: ["double"], slots: 1)
                let tasks = try await simulation.ask { try await $0.forWorkers.tasks(for: other, wait: .seconds(15)) }
                let token = try #require(tasks.first.flatMap { TaskToken($0.token) })
                try await simulation.ask { try await $0.forWorkers.finishTask(token, .done(Array("[4]".utf8))) }
                #expect(try await group.next() == 0)
            }
            #expect(try await run.result() == [4])
        }
    }

    @Test("a busy worker that is silent is listed as suspect, as active once it speaks, and at last no more")
    func statuses() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: []) { simulation in
            var worker = TaskWorker(id: "w", queue: "numbers", tasks: ["double"], slots: 0)
            worker.running = 1
            for (silence, statuses) in [(1, ["active"]), (31, ["suspect"]), (1, ["active"]), (62, [])] {
                _ = try await simulation.node(1).forWorkers.workerGoesOn(worker, [])
                await simulation.advance(by: .seconds(silence))
                let listed = try await simulation.node(2).forWorkers.taskQueues().workers
                #expect(listed.compactMap { TaskJSON.value($0)["status"]?.text } == statuses)
            }
        }
    }

    @Test("a worker hears that nobody waits for its task any more, and one that ends gives it to the next")
    func cancellation() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.double]) { simulation in
            let run = try await simulation.submit(Self.double, id: "c", input: 1)
            let worker = TaskWorker(id: "w", queue: "numbers", tasks: ["double"], slots: 1)
            func take() async throws -> TaskToken {
                let tasks = try await simulation.ask { try await $0.forWorkers.tasks(for: worker, wait: .seconds(5)) }
                return try #require(tasks.first.flatMap { TaskToken($0.token) })
            }
            let first = try await take()
            try await simulation.ask { try await $0.forWorkers.finishTask(first, nil) }
            let second = try await take()
            #expect(second != first)
            #expect(
                try await simulation.ask {
                    try await $0.forWorkers.workerGoesOn(worker, [(first, nil), (second, nil)])
                } == [first]
            )
            _ = try await simulation.ask { try await $0.control("c", .cancel) }
            await #expect(throws: WorkflowError.self) { try await run.result() }
            #expect(
                try await simulation.ask { try await $0.forWorkers.workerGoesOn(worker, [(second, nil)]) } == [second])
        }
    }
}

extension Sequence {
    fileprivate func asyncMap<Value>(_ body: (Element) async throws -> Value) async rethrows -> [Value] {
        var values: [Value] = []
        for element in self { values.append(try await body(element)) }
        return values
    }
}
