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

@Suite("Parents that are cancelled during a pause", .timeLimit(.minutes(5)))
struct CancelledParentTests {
    @Test("a parent compensates for the children that have completed, and starts no step", arguments: [false, true])
    func completedChildren(isConcurrent: Bool) async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.compensating { scope in
                var waits: [@Sendable () async throws -> Void] = []
                for id in ["a", "b", "c"] {
                    let child = try await context.child(QueueSamples.held, id: id, input: 0)
                    waits.append {
                        _ = try await child.result()
                        scope.undo("refund \(id)") { _ in effects.add("refund \(id)") }
                        if isConcurrent { try await context.step("ship \(id)") { _ in effects.add("ship") } }
                    }
                }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    for wait in waits {
                        if isConcurrent { group.addTask { try await wait() } } else { try await wait() }
                    }
                    for try await _ in group {}
                }
                return 0
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order.strict(), QueueSamples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(2))
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(1))
            for id in ["a", "b"] { try await node.finish(id) }
            try await node.control("c", .cancel)
            await simulation.advance(by: .seconds(3))
            for action in [WorkflowAction.cancel, .resume] { try await node.control("r", action) }
            await simulation.advance(by: .seconds(3))
            #expect(try await node.describe("r").info.status == .cancelled)
        }
        #expect(effects.lines == ["refund b", "refund a"])
    }
}
