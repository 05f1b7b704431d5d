import Flotilla
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaTasks
@testable import RuntimeTestSupport

@Suite("Tasks on their way to a worker", .timeLimit(.minutes(30)))
struct MissedPollTests {
    private let isBusy = Lock(true)
    private let deliveries = Lock<[String: Int]>([:])

    /// Sends a request to a random node.
    /// - Returns: nil if it has failed or timed out.
    private func send<Value: Sendable>(
        _ simulation: SimulatedCluster, _ request: @escaping @Sendable (Node) async throws -> Value
    ) async throws -> Value? {
        try await simulation.world.sleep(for: .milliseconds(5))
        let (nodes, answer) = (simulation.runningNodes, Promise<Value?>())
        let number = nodes[Int(simulation.world.random(below: UInt64(nodes.count)))]
        let node = try simulation.node(number)
        // Not a child, because a node that has crashed never answers.
        let task = Task { answer.fulfill(try? await request(node)) }
        defer { task.cancel() }
        async let _: Void = {
            try? await simulation.world.sleep(for: .seconds(4))
            answer.fulfill(nil)
        }()
        let value = try await answer.wait()
        // The tasks of a crashed node continue in a simulation, but no answer of theirs could arrive.
        return simulation.runningNodes.contains(number) ? value : nil
    }

    private func work(_ id: String, _ simulation: SimulatedCluster) async throws {
        var (worker, polls) = (
            TaskWorker(id: id, queue: "default", tasks: ["a"], slots: 3), PollNumbers(current: 0, lastAnswered: 0)
        )
        while true {
            polls.current += 1
            worker.polls = polls
            let answer = try await send(simulation) { [worker] in
                try await $0.forWorkers.tasks(for: worker, wait: .seconds(1))
            }
            guard let answer else { continue }
            polls.lastAnswered = polls.current
            for task in answer {
                deliveries.withLock { $0[task.idempotencyKey, default: 0] += 1 }
                let token = try #require(TaskToken(task.token))
                let finish: @Sendable (Node) async throws -> Bool = { node in
                    do { try await node.forWorkers.finishTask(token, .json("1")) } catch let error as WorkflowError {
                        return error.code == .conflict
                    }
                    return true
                }
                while try await send(simulation, finish) != true {}
            }
        }
    }

    @Test("each task reaches a worker once, without its timeout, while nodes are drained, stop and crash")
    func faults() async throws {
        let code = Workflow<Int, Int>("busy", version: 1) { [isBusy] _, context in
            while try await context.step("check", { _ in isBusy.withLock { $0 } }) {
                let _: Int = try await context.task("a", input: 1, timeouts: TaskTimeouts(heartbeat: .seconds(3_600)))
            }
            return 0
        }
        for seed in Simulation.seeds(12) {
            deliveries.withLock { $0 = [:] }
            try await withSimulation(seed: seed, workflows: [code]) { simulation in
                try await simulation.untilFormed()
                async let _ = work("v", simulation)
                async let _ = work("w", simulation)
                for round in 0..<6 {
                    isBusy.withLock { $0 = true }
                    let ids = (1...9).map { "\(round)-\($0)" }
                    for id in ids { _ = try await simulation.submit(code, id: id, input: 0) }
                    await simulation.advance(by: simulation.world.random(in: .zero ... .milliseconds(100)))
                    let number = Int(simulation.world.random(below: 3)) + 1
                    let (other, id) = (try simulation.node(number % 3 + 1), NodeID(UInt64(number)))
                    switch round % 3 {
                    case 0: try await other.drainNode(id, isDraining: true)
                    case 1: await simulation.stop(number)
                    default: simulation.crash(number)
                    }
                    isBusy.withLock { $0 = false }
                    await simulation.advance(by: .seconds(5))
                    if round % 3 == 0 {
                        try await other.drainNode(id, isDraining: false)
                    } else {
                        simulation.restart(number)
                    }
                    await simulation.advance(by: .seconds(25))
                    for id in ids {
                        #expect(
                            try await simulation.ask { try await $0.describe(id).info.status } == .completed,
                            "seed \(seed), \(id)")
                    }
                }
            }
            #expect(deliveries.withLock { Set($0.values) } == [1], "seed \(seed)")
        }
    }
}
