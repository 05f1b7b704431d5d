import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

@Suite("Cleanup on workers", .timeLimit(.minutes(5)))
struct WorkerCleanupTests {
    @Test("cleanup gets its grace period again when a worker returns after an outage")
    func outage() async throws {
        let workers = SimulatedBodyWorkers()
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.compensating { scope in
                try await context.step("charge") { _ in }
                scope.undo("refund") { try await $0.clock.sleep(for: .seconds(6)) }
                return try await context.receive(WorkflowSignal<Int>("go"))
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await workers.run(["v"], [payment], loss: 0, in: simulation) {
                await simulation.advance(by: .seconds(2))
                let options = StartOptions(timeout: .seconds(3), gracePeriod: .seconds(8))
                try await simulation.node(1).start(payment, id: "r", input: 0, options: options)
                await simulation.advance(by: .seconds(5))
                simulation.crash(1)
                workers.kill("v")
            }
            await simulation.advance(by: .seconds(20))
            simulation.restart(1)
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(200))
            try await workers.run(["w"], [payment], loss: 0, in: simulation) { () throws in
                await simulation.advance(by: .seconds(20))
                #expect(try await simulation.node(1).describe("r").info.status == .cancelled)
            }
        }
    }
}
