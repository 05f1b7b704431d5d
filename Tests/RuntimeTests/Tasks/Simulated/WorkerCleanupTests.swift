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

    @Test("a shielded child continues with the cleanup that the end of the grace period has cut off")
    func shieldedChild() async throws {
        let refund = Workflow<Int, Int>("refund", version: 1) { _, context in
            try await context.sleep(for: .seconds(40))
            return 7
        }
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.shielded { try await context.child(refund, id: "c", input: 0).result() }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await SimulatedBodyWorkers().run(["v"], [payment, refund], loss: 0, in: simulation) {
                let node = try simulation.node(1)
                await simulation.advance(by: .seconds(2))
                let options = StartOptions(timeout: .seconds(5), gracePeriod: .seconds(20))
                try await node.start(payment, id: "r", input: 0, options: options)
                await simulation.advance(by: .seconds(60))
                try await node.control("r", .resume)
                await simulation.advance(by: .seconds(4))
                #expect(try await node.result(of: "r", as: Int.self) == 7)
            }
        }
    }

    @Test("a hold gives the whole grace period again to cleanup that has left its worker for a backoff")
    func heldInBackoff() async throws {
        struct Down: Error {}
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.compensating { scope in
                try await context.step("charge") { _ in }
                var retry = RetryPolicy(attempts: 2)
                (retry.delay, retry.jitter) = (.seconds(28), 0)
                scope.undo("refund", retry: retry) { step in
                    if step.attempt == 1 { throw Down() }
                    try await step.clock.sleep(for: .seconds(15))
                }
                return try await context.receive(WorkflowSignal<Int>("go"))
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await SimulatedBodyWorkers().run(["v"], [payment], loss: 0, in: simulation) {
                let node = try simulation.node(1)
                await simulation.advance(by: .seconds(2))
                let options = StartOptions(timeout: .seconds(3), gracePeriod: .seconds(30))
                try await node.start(payment, id: "r", input: 0, options: options)
                await simulation.advance(by: .seconds(28))
                try await node.holdFleet()
                await simulation.advance(by: .seconds(20))
                try await node.resumeFleet()
                await simulation.advance(by: .seconds(40))
                #expect(try await node.describe("r").info.status == .cancelled)
            }
        }
    }

    @Test("a run whose worker falls silent just before its timeout still cleans up")
    func silentWorker() async throws {
        let workers = SimulatedBodyWorkers()
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.compensating { scope in
                try await context.step("charge") { try await $0.clock.sleep(for: .milliseconds(2_400)) }
                scope.undo("refund") { _ in }
                return try await context.receive(WorkflowSignal<Int>("go"))
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await workers.run(["v"], [payment], loss: 0, in: simulation) {
                await simulation.advance(by: .seconds(2))
                let options = StartOptions(timeout: .seconds(3), gracePeriod: .seconds(2))
                try await simulation.node(1).start(payment, id: "r", input: 0, options: options)
                await simulation.advance(by: .milliseconds(2_700))
                workers.isCutOff.withLock { $0 = true }
                await simulation.advance(by: .seconds(15))
                workers.isCutOff.withLock { $0 = false }
                await simulation.advance(by: .seconds(30))
                #expect(try await simulation.node(1).describe("r").info.status == .cancelled)
            }
        }
    }

    @Test("a short backoff does not renew the grace period")
    func shortBackoff() async throws {
        struct Down: Error {}
        let payment = Workflow<Int, Int>("payment", version: 1) { _, context in
            try await context.compensating { scope in
                var retry = RetryPolicy(attempts: 9)
                (retry.delay, retry.jitter) = (.milliseconds(5_500), 0)
                scope.undo("refund", retry: retry) { _ in throw Down() }
                return try await context.receive(WorkflowSignal<Int>("go"))
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await SimulatedBodyWorkers().run(["v"], [payment], loss: 0, in: simulation) {
                await simulation.advance(by: .seconds(2))
                let options = StartOptions(timeout: .seconds(3), gracePeriod: .seconds(4))
                try await simulation.node(1).start(payment, id: "r", input: 0, options: options)
                await simulation.advance(by: .seconds(8))
                #expect(try await simulation.node(1).describe("r").info.status == .terminated)
            }
        }
    }
}
