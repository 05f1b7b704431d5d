import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct ChildCancellationTests: Deploying {
    private let world = Semantics.World()

    private func code(
        completes: Bool = false,
        _ parent: @escaping @Sendable (WorkflowContext, Workflow<NoInput, NoOutput>) async throws -> Void
    ) -> [any RegisterableWorkflow] {
        let child = Semantics.workflow("child") { context in
            do { try await context.sleep(for: .days(1)) } catch let error as WorkflowError {
                try await world.step("cleanup", context, seconds: 20)
                if !completes { throw error }
            }
        }
        return [Semantics.workflow { try await parent($0, child) }, child]
    }

    @Test("a cancelled child finishes its cleanup, whether or not its parent waits", arguments: [false, true])
    func explicit(waits: Bool) async throws {
        let code = code { context, workflow in
            let child = try await context.child(workflow, id: "child")
            for _ in 1...2 { try await child.cancel(waits: waits) }
            try await world.step("after", context)
        }
        try await play(code) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 30) == .completed)
            #expect(try await simulation.status(of: "child") == .cancelled)
        }
        #expect(world.effects == (waits ? ["cleanup", "after"] : ["after", "cleanup"]))
    }

    @Test(
        "a timeout waits for the child, and keeps the result of one that completes",
        arguments: [(0, false), (1, false), (1, true)])
    func timeout(seconds: Int, completes: Bool) async throws {
        let code = code(completes: completes) { context, child in
            let result = try? await context.withTimeout(.seconds(seconds)) {
                try await context.runChild(child, input: NoInput(), cancelsWithCaller: true)
            }
            try await world.step(result == nil ? "timed out" : "completed", context)
        }
        try await play(code) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 30) == .completed)
        }
        #expect(world.effects == ["cleanup", completes ? "completed" : "timed out"])
    }

    @Test("a cancelled parent compensates after its child has cleaned up")
    func cancelledParent() async throws {
        let code = code { context, child in
            try await world.book("trip", context) {
                _ = try await context.runChild(child, input: NoInput(), cancelsWithCaller: true)
            }
        }
        try await play(code) { simulation in
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(2))
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 30) == .cancelled)
        }
        #expect(world.effects == ["charge trip", "cleanup", "refund trip"])
    }

    @Test("a bug in a deploy does not cancel the child of another branch")
    func bug() async throws {
        @Sendable func version(hasBug: Bool) -> [any RegisterableWorkflow] {
            code { context, child in
                async let result = context.runChild(child, id: "child", input: NoInput(), cancelsWithCaller: true)
                try await world.step("first", context, seconds: 1)
                if hasBug { throw Semantics.Declined() }
                try await world.step("second", context)
                _ = try await result
            }
        }
        try await play(version(hasBug: false)) { simulation in
            try await deploy(version(hasBug: true), simulation)
            #expect(try await simulation.status(after: 30) == .paused)
            #expect(try await simulation.status(of: "child") == .running)
        }
    }

    @Test("a retry after the timeout brings the child back, and the next timeout cancels it again")
    func retry() async throws {
        let code = code { context, child in
            _ = try await context.withTimeout(.seconds(10)) {
                try await context.runChild(child, id: "child", input: NoInput(), cancelsWithCaller: true)
            }
        }
        try await play(code) { simulation in
            #expect(try await simulation.status(after: 40) == .failed)
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(of: "child") == .running)
            #expect(try await simulation.status(after: 40) == .failed)
        }
        #expect(world.effects == ["cleanup", "cleanup"])
    }
}
