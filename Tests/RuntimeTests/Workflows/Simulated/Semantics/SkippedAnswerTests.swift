import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys after which a replay does not reach the marker that an agent records for a possible refusal.
@Suite struct SkippedAnswerTests: Deploying {
    private let world = Semantics.World()

    @Test("a new step pauses the run only if it replaces such a marker", arguments: ["flotilla.answer", "other"])
    func newStep(marker: String) async throws {
        @Sendable func code(asks: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if asks {
                    _ = try await context.now(marker)
                } else {
                    try await world.step("pay", context)
                }
                try await world.step("mail", context)
                try await context.sleep(for: .seconds(60))
            }
            return [workflow]
        }
        try await play(code(asks: true)) { simulation in
            try await deploy(code(asks: false), simulation)
            await simulation.advance(by: .seconds(120))
            let reason = try await pauseReason(simulation)
            #expect(reason.contains(marker == "other" ? "completed" : "what a person has refused"), "\(reason)")
        }
        #expect(world.effects == (marker == "other" ? ["mail", "pay"] : ["mail"]))
    }
}
