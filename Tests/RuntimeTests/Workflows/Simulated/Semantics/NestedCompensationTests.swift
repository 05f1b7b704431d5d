import Flotilla
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

@Suite struct NestedCompensationTests {
    private let world = Semantics.World()

    @Test("a failure in an inner scope stops both scopes and undoes them from the inside out, once across a crash")
    func innerFailure() async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("trip", context) {
                try await world.book("hotel", context) {
                    try await world.step("confirm", context, seconds: 3, failures: 1)
                    try await world.step("after confirm", context)
                }
                try await world.step("after hotel", context)
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.redeploy()
            #expect(try await simulation.status(after: 10) == .failed)
        }
        #expect(world.effects == ["charge trip", "charge hotel", "confirm failed", "refund hotel", "refund trip"])
    }

    @Test("a failure in a branch of a scope undoes that scope and the scopes that its siblings are in")
    func failureInBranch() async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("trip", context) {
                _ = try await context.map([1, 60]) { seconds in
                    try await world.book("leg \(seconds)", context) {
                        try await context.sleep(for: .seconds(seconds))
                        try await world.step("confirm", context, failures: 1)
                    }
                }
                .get()
            }
        }
        #expect(try await Semantics.finalStatus(of: workflow) == .failed)
        #expect(world.effects.suffix(4) == ["confirm failed", "refund leg 1", "refund leg 60", "refund trip"])
    }

    @Test("a run that is cancelled in an inner scope undoes both scopes")
    func cancelled() async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("trip", context) {
                try await world.book("hotel", context) { try await context.sleep(for: .seconds(600)) }
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["charge trip", "charge hotel", "refund hotel", "refund trip"])
    }

    @Test("a run that is paused and resumed inside a scope continues there and undoes nothing")
    func resumed() async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("trip", context) {
                try await world.book("hotel", context) { try await world.step("confirm", context, seconds: 30) }
            }
        }
        try await Semantics.play(workflow) { simulation in
            try await simulation.control("run", .pause)
            #expect(try await simulation.status(after: 20) == .paused)
            try await simulation.control("run", .resume)
            #expect(try await simulation.status(after: 40) == .completed)
        }
        #expect(world.effects == ["charge trip", "charge hotel", "confirm"])
    }
}
