import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Limits and turns of queues, under virtual time.
@Suite struct TaskLimitSimulationTests {
    private struct Order: Codable, Sendable {
        var tenant = ""
        var count: Int
    }

    private struct World: Sendable {
        var running = 0
        var most = 0
        var done: [String] = []
        var hasEnded = false
    }

    private static let work = Workflow("work", version: 1) {
        (order: Order, context: WorkflowContext) async throws -> Int in
        try await withThrowingTaskGroup(of: Int.self) { group in
            for number in 0..<order.count {
                group.addTask {
                    try await context.task(
                        "work", input: order.tenant, queue: "limited", tenant: order.tenant, step: "work-\(number)")
                }
            }
            return try await group.reduce(0, +)
        }
    }

    /// A process that does up to three tasks at a time, each for a moment; some end without a word.
    private static func serve(
        _ id: String, _ simulation: SimulatedCluster, _ world: Lock<World>, losses: Int = 0
    ) async throws {
        let losses = Lock(losses)
        while !world.withLock({ $0.hasEnded }) {
            let worker = TaskWorker(id: id, queue: "limited", tasks: ["work"], slots: 3)
            let tasks = try await answer(within: .seconds(8), simulation) {
                try await $0.forWorkers.tasks(for: worker, wait: .seconds(5))
            }
            world.withLock { world in
                world.running += tasks?.count ?? 0
                world.most = max(world.most, world.running)
            }
            try await withThrowingTaskGroup(of: Void.self) { group in
                for task in tasks ?? [] {
                    group.addTask {
                        await simulation.advance(by: simulation.world.random(in: .milliseconds(50) ... .seconds(2)))
                        world.withLock { world in
                            world.running -= 1
                            world.done.append(String(decoding: task.input, as: UTF8.self))
                        }
                        let isLost = losses.withLock { losses in
                            defer { losses = max(0, losses - 1) }
                            return losses > 0
                        }
                        if !isLost { try await tell(task, simulation, world) }
                    }
                }
                try await group.waitForAll()
            }
        }
    }

    private static func tell(_ task: TaskWork, _ simulation: SimulatedCluster, _ world: Lock<World>) async throws {
        guard let token = TaskToken(task.token) else { return }
        while !world.withLock({ $0.hasEnded }) {
            do {
                let told: Void? = try await answer(within: .seconds(30), simulation) {
                    try await $0.forWorkers.finishTask(token, .done(Array("1".utf8)))
                }
                if told != nil { return }
            } catch let error as WorkflowError where error.code == .conflict { return }
        }
    }

    private static func answer<Answer: Sendable>(
        within limit: Duration, _ simulation: SimulatedCluster,
        _ question: @escaping @Sendable (Node) async throws -> Answer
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

    @Test("workers never have more tasks of a queue than its limit, while they and nodes crash and come back")
    func concurrency() async throws {
        for seed in Simulation.seeds(20) {
            let world = Lock(World())
            try await withSimulation(seed: seed, nodes: 3, workflows: [Self.work]) { simulation in
                try await simulation.ask { try await $0.forWorkers.limitQueue("limited", QueueLimits(concurrency: 2)) }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    defer { world.withLock { $0.hasEnded = true } }
                    for number in 1...3 {
                        group.addTask { try await Self.serve("w\(number)", simulation, world, losses: 1) }
                    }
                    var runs: [WorkflowRun<Int>] = []
                    for number in 0..<3 {
                        runs.append(try await simulation.submit(Self.work, id: "r\(number)", input: Order(count: 6)))
                    }
                    for _ in 0..<2 {
                        await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(9)))
                        let node = simulation.nodes[Int(simulation.world.random(below: 3))]
                        simulation.crash(node, dropUnsynced: true)
                        await simulation.advance(by: simulation.world.random(in: .milliseconds(100) ... .seconds(9)))
                        simulation.restart(node)
                    }
                    for run in runs { #expect(try await run.result() == 6, "seed \(seed)") }
                    world.withLock { $0.hasEnded = true }
                    try await group.waitForAll()
                }
            }
            let most = world.withLock { $0.most }
            #expect(most == 2, "seed \(seed)")
        }
    }

    @Test("tasks of a queue with a rate begin no faster, and all of them do")
    func rate() async throws {
        let world = Lock(World())
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.work]) { simulation in
            try await simulation.ask { try await $0.forWorkers.limitQueue("limited", QueueLimits(rate: 2)) }
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { world.withLock { $0.hasEnded = true } }
                for number in 1...10 { group.addTask { try await Self.serve("w\(number)", simulation, world) } }
                let start = simulation.world.now
                let run = try await simulation.submit(Self.work, id: "r", input: Order(count: 21))
                #expect(try await run.result() == 21)
                let time = start.duration(to: simulation.world.now)
                #expect(time >= .seconds(10) && time < .seconds(20), "\(time)")
                world.withLock { $0.hasEnded = true }
                try await group.waitForAll()
            }
        }
    }

    @Test("a tenant's few tasks are done while another one's many wait")
    func tenants() async throws {
        let world = Lock(World())
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.work]) { simulation in
            let many = try await simulation.submit(Self.work, id: "many", input: Order(tenant: "many", count: 200))
            await simulation.advance(by: .seconds(2))
            let few = try await simulation.submit(Self.work, id: "few", input: Order(tenant: "few", count: 5))
            await simulation.advance(by: .seconds(1))
            try await withThrowingTaskGroup(of: Void.self) { group in
                defer { world.withLock { $0.hasEnded = true } }
                group.addTask { try await Self.serve("w", simulation, world) }
                #expect(try await few.result() == 5)
                #expect(world.withLock { $0.done.count } < 20)
                #expect(try await many.result() == 200)
                world.withLock { $0.hasEnded = true }
                try await group.waitForAll()
            }
        }
    }
}
