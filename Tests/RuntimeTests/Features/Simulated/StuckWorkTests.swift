import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Work that makes no progress", .timeLimit(.minutes(5)))
struct StuckWorkTests {
    private func codes(_ node: Node) async throws -> [String] {
        try await node.facts(maxAge: .zero).problems.map(\.code.rawValue)
    }

    @Test("a step that keeps failing is a problem until it ends", arguments: ["success", "cancel", "terminate"])
    func failingStep(end: String) async throws {
        let isDown = Lock(true)
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            var policy = RetryPolicy(attempts: nil)
            policy.delayMax = .seconds(2)
            try await context.step("refund", retry: policy) { _ in
                if isDown.withLock({ $0 }) { throw QueueSamples.Refusal() }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            for expected in [[], ["runs_retrying"]] {
                await simulation.advance(by: .seconds(35))
                #expect(try await codes(node) == expected)
            }
            if end == "success" {
                isDown.withLock { $0 = false }
            } else {
                try await node.control("r", end == "cancel" ? .cancel : .terminate)
            }
            await simulation.advance(by: .seconds(4))
            #expect(try await codes(node) == [])
        }
    }

    @Test("a parent whose child an admission limit keeps refusing is a problem")
    func refusedChild() async throws {
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(QueueSamples.quick, input: 0).result()
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.workflows = 1 }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, QueueSamples.quick], configure: configure) {
            simulation in
            try await simulation.node(1).start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(65))
            #expect(try await codes(simulation.node(1)) == ["runs_retrying"])
        }
    }

    @Test("a daily schedule is a problem an hour after its first skipped firing")
    func dailySchedule() async throws {
        try await QueueSamples.run { simulation, node in
            try await node.createSchedule("s", Schedule("held", everySeconds: 86_400, input: 0))
            _ = try await node.changeSchedule("s", .trigger)
            for (seconds, expected) in [(86_400, []), (3_600, ["schedule_failing"])] {
                await simulation.skip(.seconds(seconds))
                await simulation.advance(by: .seconds(10))
                #expect(try await codes(node) == expected)
            }
        }
    }

    @Test("a cancelled run whose step or undo step hangs is a problem", arguments: [false, true])
    func hungCancellation(isUndo: Bool) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.compensating { scope in
                scope.undo("refund") { try await $0.clock.sleep(for: .seconds(900)) }
                try await context.step("ship") { try await $0.clock.sleep(for: .seconds(isUndo ? 0 : 900)) }
                return try await context.receive(QueueSamples.go)
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.control("r", .cancel)
            for expected in [[], ["cancellation_stuck"]] {
                await simulation.advance(by: .seconds(35))
                #expect(try await codes(node) == expected)
            }
            try await node.control("r", .terminate)
            #expect(try await codes(node) == [])
        }
    }
}
