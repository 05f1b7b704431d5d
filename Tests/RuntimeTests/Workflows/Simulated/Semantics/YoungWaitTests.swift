import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that come less than a second after a run began to wait, before that wait is due to be recorded.
@Suite struct YoungWaitTests: Deploying {
    private let world = Semantics.World()

    private func reachWait(_ simulation: SimulatedCluster) async throws {
        try await simulation.signal("run", Semantics.proceed, 1)
        await simulation.advance(by: .milliseconds(300))
    }

    @Test(
        "a node that stops in order records such a wait, so a bug before it undoes nothing", arguments: [false, true])
    func orderlyStop(waitsForBranch: Bool) async throws {
        @Sendable func code(isBroken: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                async let branch = context.receive(WorkflowSignal<Int>("other"))
                _ = try await context.receive(Semantics.proceed)
                try await world.book("hotel", context) { if isBroken { throw Semantics.Declined() } }
                _ = try await waitsForBranch ? branch : context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(isBroken: false)) { simulation in
            try await reachWait(simulation)
            await simulation.stop(1)
            simulation.restart(1, workflows: code(isBroken: true))
            try await simulation.untilFormed()
            #expect(try await simulation.status() == .paused)
        }
        #expect(world.effects == ["charge hotel"])
    }

    @Test("after a crash, a call behind such a wait does not take the record of a removed call")
    func crash() async throws {
        let mail = Workflow<String, Int>("mail", version: 1) { text, context in
            try await world.step(text, context)
            return 0
        }
        @Sendable func code(greets: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                _ = try await context.receive(Semantics.proceed)
                if greets { _ = try await context.child(mail, input: "welcome").result() }
                _ = try await context.receive(Semantics.proceed)
                _ = try await context.child(mail, input: "invoice").result()
            }
            return [workflow, mail]
        }
        try await play(code(greets: true)) { simulation in
            try await reachWait(simulation)
            try await simulation.redeploy(code(greets: false))
            try await simulation.signal("run", Semantics.proceed, 2)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["welcome", "invoice"])
    }
}
