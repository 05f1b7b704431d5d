import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import FlotillaRaft
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite struct WorkerWatchTests {
    private static let graph = #"{"tasks": {"a": {}}}"#

    private static func watch(
        on node: Int, of queue: String = "default", _ end: HTTPOrigin.Interruption?, _ simulation: SimulatedCluster
    ) async throws {
        let interruption = Promise<HTTPOrigin.Interruption?>()
        if let end { interruption.fulfill(end) }
        try await simulation.node(node).forWorkers.watch("w", of: queue, wait: .seconds(3), interruption)
    }

    @Test("a worker whose connection closes loses its task within a second, also with a node down", arguments: 1...3)
    func killed(node: Int) async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            simulation.crash(node % 3 + 1)
            await simulation.advance(by: .seconds(15))
            try await simulation.startGraph(Self.graph)
            let first = try await simulation.take("a")
            let start = simulation.world.now
            try await Self.watch(on: node, .clientLeft, simulation)
            #expect(try await simulation.take("a", as: "other").work.attempt == 1)
            #expect(start.duration(to: simulation.world.now) < .seconds(1))
            let queues = try await simulation.node(node).forWorkers.taskQueues()
            #expect(queues.workers.map(\.worker.id) == ["other"])
            #expect(queues.unreachableNodes.map(\.rawValue) == [UInt64(node % 3 + 1)])
            #expect(try await !simulation.beat(first.token))
        }
    }

    @Test("a worker that returns to any node keeps its task", arguments: 1...2)
    func returns(node: Int) async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.startGraph(Self.graph)
            let token = try await simulation.take("a").token
            async let dropped: Void = Self.watch(on: 1, .clientLeft, simulation)
            await simulation.advance(by: .milliseconds(400))
            try await Self.watch(on: node, nil, simulation)
            try await dropped
            try await simulation.finish(token, .json("1"))
        }
    }

    @Test("no task moves because a node stops, cannot be asked, or watches the same ID in another queue")
    func doubts() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.startGraph(Self.graph)
            let token = try await simulation.take("a").token
            try await Self.watch(on: 1, .serverStops, simulation)
            try await Self.watch(on: 1, of: "other", .clientLeft, simulation)
            let owner = try #require(try await simulation.owner(of: "g"))
            simulation.partition([owner % 3 + 1], from: [(owner + 1) % 3 + 1])
            try await Self.watch(on: owner % 3 + 1, .clientLeft, simulation)
            simulation.heal()
            try await simulation.finish(token, .json("1"))
        }
    }

    @Test("a poll that nobody reads any more ends at once")
    func abandonedPoll() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            let worker = TaskWorker(id: "w", queue: "default", tasks: ["a"], slots: 1)
            let (node, start) = (try await simulation.node(2).forWorkers, simulation.world.now)
            async let tasks = node.tasks(for: worker, wait: .seconds(20))
            await simulation.advance(by: .milliseconds(100))
            node.abandonPolls(of: worker)
            #expect(try await tasks.isEmpty && start.duration(to: simulation.world.now) < .seconds(1))
        }
    }

    @Test("an idle worker follows its queue back to a node that has returned", arguments: 1...3)
    func returningKeeper(node: Int) async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            simulation.crash(node)
            await simulation.advance(by: .seconds(15))
            let front = try await simulation.node(node % 3 + 1).forWorkers
            let worker = TaskWorker(id: "w", queue: "default", tasks: ["a"], slots: 1)
            async let taken: Void = { while try await front.tasks(for: worker, wait: .seconds(60)).isEmpty {} }()
            await simulation.advance(by: .seconds(1))
            simulation.restart(node)
            await simulation.advance(by: .seconds(15))
            let start = simulation.world.now
            try await simulation.startGraph(Self.graph)
            try await taken
            #expect(start.duration(to: simulation.world.now) < .seconds(1))
        }
    }

    @Test("a node that is removed or cut off sends its task workers away", arguments: 1...3, [false, true])
    func isolation(number: Int, isRemoved: Bool) async throws {
        try await withStockFleet { simulation in
            let worker = TaskWorker(id: "w", queue: "default", tasks: ["a"], slots: 1)
            try await simulation.startGraph(Self.graph)
            let token = try await simulation.take("a").token
            let node = try await simulation.node(number).forWorkers
            async let poll: Void? = try? {
                for _ in 1...5 { _ = try await node.tasks(for: worker, wait: .seconds(30)) }
            }()
            if isRemoved {
                try await simulation.node(number % 3 + 1).removeNode(NodeID(UInt64(number)))
            } else {
                simulation.partition([number], from: (1...3).filter { $0 != number })
            }
            let start = simulation.world.now
            #expect(await poll == nil)
            await #expect(throws: WorkflowError.self) { try await node.finishTask(token, .json("1")) }
            #expect(start.duration(to: simulation.world.now) < .seconds(6))
            await #expect(throws: WorkflowError.self) { try await node.workerGoesOn(worker, [(token, nil)]) }
            simulation.heal()
        }
    }

    @Test(
        "the task of a lost answer is given out again, also by a new owner, and a delivered one stays",
        arguments: [false, true])
    func lostAnswer(losesOwner: Bool) async throws {
        try await withStockFleet { simulation in
            try await simulation.startGraph(Self.graph)
            let owner = try #require(try await simulation.owner(of: "g"))
            let node = try await simulation.node(owner % 3 + 1).forWorkers
            func poll(_ header: String) async throws -> [TaskWork] {
                var worker = TaskWorker(id: "w", queue: "default", tasks: ["a"], slots: 1)
                worker.polls = PollNumbers(header)
                return try await node.tasks(for: worker, wait: .seconds(8))
            }
            let lost = try #require(try await poll("1 0").first)
            if losesOwner { await simulation.stop(owner) }
            // The first poll fails if the owner was also the keeper.
            var given = try? await poll("2 0")
            if given == nil { given = try await poll("3 0") }
            let again = try #require(given?.first)
            #expect(again.attempt == 1 && again.token != lost.token)
            #expect(try await poll("5 3").isEmpty)
            try await simulation.finish(try #require(TaskToken(again.token)), .json("1"))
        }
    }

    @Test("a task worker keeps its task while a load balancer may still send it to a removed node")
    func slowBalancer() async throws {
        try await withStockFleet(nodes: 4) { simulation in
            try await simulation.startGraph(Self.graph)
            let token = try await simulation.take("a").token
            try await simulation.node(1).removeNode(NodeID(4))
            await simulation.advance(by: .seconds(30))
            try await simulation.node(1).forWorkers.finishTask(token, .json("1"))
        }
    }
}
