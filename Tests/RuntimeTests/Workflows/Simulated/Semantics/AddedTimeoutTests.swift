import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that start a timeout before recorded calls.
@Suite struct AddedTimeoutTests: Deploying {
    private let world = Semantics.World()

    @Test("a timeout's block that is moved before a recorded step ends in time without a pause")
    func movedBlock() async throws {
        @Sendable func code(isMoved: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                func block() async throws {
                    try await context.withTimeout(.seconds(3_600)) { try await context.sleep(for: .seconds(20)) }
                }
                if isMoved { try await block() }
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask { try await context.sleep(for: .seconds(30)) }
                    group.addTask { try await world.step("mail", context, seconds: 1) }
                    try await group.waitForAll()
                }
                if !isMoved { try await block() }
                try await world.step("ship", context)
            }
            return [workflow]
        }
        try await play(code(isMoved: false)) { simulation in
            try await deploy(code(isMoved: true), simulation)
            await simulation.advance(by: .seconds(120))
            #expect(try await pauseReason(simulation) == "completed")
        }
        #expect(world.effects == ["mail", "ship"])
    }

    @Test("a sleep inside an added timeout pauses the run if a timeout that the run had left cancels it")
    func cancelledFromOutside() async throws {
        @Sendable func code(sleeps: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("card", context) {
                    try await context.withTimeout(.seconds(1)) {
                        try await world.step("pack", context)
                        guard sleeps else { return }
                        try await context.withTimeout(.seconds(3_600), name: "inner") {
                            try await context.sleep(for: .seconds(20))
                        }
                    }
                    try await world.step("ship", context)
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [workflow]
        }
        try await play(code(sleeps: false)) { simulation in
            try await deploy(code(sleeps: true), simulation)
            let reason = try await pauseReason(simulation)
            #expect(reason.contains("has cancelled sleep sleep#0"), "\(reason)")
        }
        #expect(world.effects == ["charge card", "pack", "ship"])
    }
}
