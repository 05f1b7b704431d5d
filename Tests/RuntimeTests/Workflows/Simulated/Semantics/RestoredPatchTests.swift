import Flotilla
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

/// A patch that is deployed again, after code without it has run its old side.
@Suite struct RestoredPatchTests: Deploying {
    private typealias Side = @Sendable (_ isNew: Bool, WorkflowContext) async throws -> Void

    private let world = Semantics.World()

    private var child: Workflow<String, String> {
        Workflow("child", version: 1) { (name: String, context: WorkflowContext) in
            try await world.step(name, context)
            return name
        }
    }

    /// Runs `first` during the rollback, and expects a pause before `second` ends under the restored patch.
    private func restore(first: @escaping Side, second: @escaping Side) async throws {
        @Sendable func code(hasPatch: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let isNew = hasPatch ? try await context.patched("p") : false
                _ = try await context.receive(Semantics.proceed)
                try await first(isNew, context)
                _ = try await context.receive(Semantics.proceed)
                try await second(isNew, context)
            }
            return [workflow, child]
        }
        try await play(code(hasPatch: true)) { simulation in
            for hasPatch in [false, true] {
                try await deploy(code(hasPatch: hasPatch), simulation)
                try await simulation.signal("run", Semantics.proceed, 1, from: ("test", hasPatch ? 2 : 1))
                await simulation.advance(by: .seconds(3))
            }
            try #require(try await pauseReason(simulation).contains("without the patch 'p'"))
            try await deploy(code(hasPatch: false), simulation)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("a call with other arguments does not take the record of the old side")
    func otherArguments() async throws {
        try await restore { isNew, context in
            _ = try await context.child(child, input: isNew ? "30" : "100").result()
        } second: { isNew, context in
            if isNew { try await world.step("70", context) }
        }
        #expect(world.effects == ["100"])
    }

    @Test("the run does not return without the rest of the old side")
    func unfinishedOldSide() async throws {
        try await restore { isNew, context in
            if !isNew { try await world.step("lock", context) }
        } second: { isNew, context in
            if !isNew { try await world.step("unlock", context) }
        }
        #expect(world.effects == ["lock", "unlock"])
    }

    @Test("a later step does not take the record of the old side")
    func laterStep() async throws {
        try await restore { isNew, context in
            if !isNew { try await world.step("mail", context) }
        } second: { _, context in
            try await world.step("mail", context)
        }
        #expect(world.effects == ["mail", "mail"])
    }

    @Test("a signal to a run counts as the old side")
    func signal() async throws {
        try await restore { isNew, context in
            if !isNew { try await context.signal("run", WorkflowSignal<Int>("notice"), 1) }
        } second: { isNew, context in
            if isNew { try await world.step("notify", context) }
        }
        #expect(world.effects == [])
    }
}
