import Flotilla
import FlotillaIO
import FlotillaSimulation
import FlotillaWorkflows
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Retries and forks of runs whose histories continue after the failure.
@Suite struct RetriedDeployTests: Deploying {
    private let world = Semantics.World()

    private func code(first: String) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            func report(_ status: String) async throws {
                var call = StepCall(hosted: "report", key: nil, policy: nil, runs: .atLeastOnce)
                call.arguments = Array(status.utf8)
                _ = try await context.step(call) { _ in
                    world.add(status)
                    return status
                }
            }
            try await world.step(first, context)
            do {
                try await world.step("ship", context, failures: 1)
            } catch {
                try await report("failed")
                throw error
            }
            try await report("done")
            _ = try await context.receive(Semantics.proceed)
        }
        return [workflow.strict()]
    }

    @Test("a call after a retry pauses at the record of the failure's handler, and runs once that is accepted")
    func handlerRecord() async throws {
        try await play(code(first: "charge")) { simulation in
            try await simulation.control("run", .retry)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
            try await deploy(code(first: "charge"), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge", "ship failed", "failed", "ship", "done"])
    }

    @Test("a retry does not accept a step that was renamed before the failure")
    func renamedStep() async throws {
        try await play(code(first: "charge")) { simulation in
            try await simulation.redeploy(code(first: "pay"))
            try await simulation.control("run", .retry)
            #expect(try await simulation.status() == .paused)
        }
        #expect(!world.effects.contains("pay"))
    }

    @Test("a fork warns if it keeps a step that its source has undone", arguments: ["charge card", "ship"])
    func compensatedFork(step: String) async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("card", context) { try await world.step("ship", context, failures: 1) }
        }
        try await play([workflow]) { simulation in
            _ = try await simulation.ask { try await $0.fork("run", from: step, id: "fork") }
            let warnings = try await simulation.ask { try await $0.describe("fork").warnings ?? [] }
            #expect(warnings.joined().contains("its source has undone") == (step == "ship"))
        }
    }

    @Test(
        "a strict retry pauses only if a step that ended beside the failure was renamed", arguments: ["charge", "pay"])
    func renamedSibling(name: String) async throws {
        @Sendable func ordering(_ name: String) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                async let shipped: Void = world.step("ship", context, failures: 1)
                try await world.step(name, context, seconds: 1)
                try await shipped
            }
            return [workflow.strict()]
        }
        try await play(ordering("charge")) { simulation in
            try await simulation.redeploy(ordering(name))
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 5) == (name == "pay" ? .paused : .completed))
            #expect(!world.effects.contains("pay"))
            if name == "pay" { try await accept(simulation) }
            #expect(try await simulation.status() == .completed)
        }
    }
}
