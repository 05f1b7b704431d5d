import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Bulk retries of children", .timeLimit(.minutes(5)))
struct BulkRetryTests {
    @Test(
        "a bulk retry refuses the failed descendants that a run has compensated for, and no others",
        arguments: [false, true])
    func compensated(completes: Bool) async throws {
        let isDown = Lock(true)
        let leaf = Workflow<Int, Int>("leaf", version: 1) { _, context in
            try await context.step("work") { _ in if isDown.withLock({ $0 }) { throw QueueSamples.Refusal() } }
            return 0
        }
        let middle = Workflow<String, Int>("middle", version: 1) { id, context in
            try await context.child(leaf, id: id, input: 0).result()
        }
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try? await context.child(leaf, id: "before", input: 0).result()
            do {
                return try await context.compensating { scope in
                    try await context.step("charge") { _ in }
                    scope.undo("refund") { _ in }
                    _ = try await context.child(leaf, id: "abandoned", input: 0, whenParentEnds: .abandon)
                    _ = try? await context.child(leaf, id: "inside", input: 0).result()
                    return try await context.child(middle, input: "grandchild").result()
                }
            } catch {
                _ = try? await context.child(leaf, id: "after", input: 0).result()
                if completes { return 0 }
                throw error
            }
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [order, middle, leaf]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            try await node.start(middle, id: "plain", input: "uncompensated")
            await simulation.advance(by: .seconds(5))
            isDown.withLock { $0 = false }
            let request = BulkRequest(.retry, WorkflowFilter(type: "leaf"))
            let operation = try await node.bulk.wait(for: node.bulk.start(request).id)
            #expect(operation.failures.map(\.id) == (completes ? ["grandchild"] : ["inside", "grandchild"]))
            #expect(operation.done + operation.failures.count == 6)
        }
    }

    @Test("a bulk retry skips the runs that something else has just reopened")
    func reopened() async throws {
        let isDown = Lock(true)
        let leaf = Workflow<Int, Int>("leaf", version: 1) { _, context in
            try await context.step("work") { _ in if isDown.withLock({ $0 }) { throw QueueSamples.Refusal() } }
            return 0
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(leaf, input: 0).result()
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [parent, leaf]) { simulation in
            let node = try simulation.node(1)
            for number in 0..<12 { try await node.start(parent, id: "p\(number)", input: 0) }
            await simulation.advance(by: .seconds(2))
            isDown.withLock { $0 = false }
            let request = BulkRequest(.retry, WorkflowFilter())
            async let other = node.bulk.start(request)
            for id in try await [node.bulk.start(request).id, other.id] {
                #expect(try await node.bulk.wait(for: id).failures.isEmpty)
            }
        }
    }

    @Test("a bulk retry refuses a child that an earlier execution of its parent has compensated for")
    func continued() async throws {
        let leaf = Workflow<Int, Int>("leaf", version: 1) { _, _ in throw QueueSamples.Refusal() }
        let order = Workflow<Int, Int>("order", version: 1) { round, context in
            guard round == 0 else { return 0 }
            _ = try? await context.compensating { scope in
                try await context.step("charge") { _ in }
                scope.undo("refund") { _ in }
                return try await context.child(leaf, id: "child", input: 0).result()
            }
            try await context.continueAsNew(1)
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [order, leaf]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(5))
            let request = BulkRequest(.retry, WorkflowFilter(type: "leaf"))
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.map(\.id) == ["child"])
        }
    }
}
