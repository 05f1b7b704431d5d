import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

@Suite("A queue's rate after an outage", .timeLimit(.minutes(5)))
struct LateStartTests {
    private final class Ledger: Sendable {
        let charges = Lock<[Int]>([])

        var payment: Workflow<Int, Int> {
            Workflow("payment", version: 1) { number, context in
                try await context.step("charge") { _ in self.charges.withLock { $0.append(number) } }
                return number
            }
        }

        /// Queues 40 runs, and waits for longer than the rate needs to admit them.
        func fill(_ simulation: SimulatedCluster) async throws {
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(rate: .init(2, per: .seconds(1))))
            for number in 0..<40 {
                try await node.start(payment, id: "r\(number)", input: number, options: StartOptions(queue: "q"))
            }
            await simulation.advance(by: .seconds(30))
            #expect(charges.withLock { $0.isEmpty })
        }

        func expectRate(in simulation: SimulatedCluster) async {
            for _ in 0..<15 {
                let before = charges.withLock { $0.count }
                await simulation.advance(by: .seconds(2))
                #expect(charges.withLock { $0.count } - before <= 7)
            }
            #expect(charges.withLock { $0.sorted() } == Array(0..<40))
        }
    }

    @Test("runs that were admitted without a worker begin at the queue's rate", arguments: [false, true])
    func workers(getSignals: Bool) async throws {
        let (workers, ledger) = (SimulatedBodyWorkers(), Ledger())
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.hasWorkers = true
            for _ in 1...3 { simulation.addNode(workflows: [ledger.payment.onWorkers()]) }
            try await simulation.untilFormed()
            try await ledger.fill(simulation)
            for number in 0..<40 where getSignals {
                try await simulation.node(1).signal("r\(number)", WorkflowSignal<Int>("go"), 0)
            }
            try await workers.run(["w"], [ledger.payment], concurrency: 2, loss: 0, in: simulation) {
                await ledger.expectRate(in: simulation)
            }
        }
    }

    @Test("a queue with a rate that was stopped during the outage starts none of them")
    func stopped() async throws {
        let (workers, ledger) = (SimulatedBodyWorkers(), Ledger())
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.hasWorkers = true
            simulation.addNode(workflows: [ledger.payment.onWorkers()])
            try await simulation.untilFormed()
            try await ledger.fill(simulation)
            try await simulation.node(1).setQueue("q", .init(concurrency: 0))
            try await workers.run(["w"], [ledger.payment], concurrency: 2, loss: 0, in: simulation) {
                try await simulation.node(1).start(ledger.payment, id: "unqueued", input: -1)
                await simulation.advance(by: .seconds(5))
                #expect(ledger.charges.withLock { $0 } == [-1])
            }
        }
    }

    @Test("runs that were admitted while all nodes were drained begin at the queue's rate, and in order")
    func nodes() async throws {
        let ledger = Ledger()
        try await withSimulation(seed: 1, nodes: 1, workflows: [ledger.payment]) { simulation in
            try await simulation.node(1).drainNode(NodeID(1))
            await simulation.advance(by: .seconds(5))
            try await ledger.fill(simulation)
            try await simulation.node(1).drainNode(NodeID(1), isDraining: false)
            await ledger.expectRate(in: simulation)
            #expect(ledger.charges.withLock { $0 } == Array(0..<40))
        }
    }
}
