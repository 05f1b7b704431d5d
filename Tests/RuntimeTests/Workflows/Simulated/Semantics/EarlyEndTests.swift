import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys after which an execution would end without work that the old code had begun.
@Suite struct EarlyEndTests: Deploying {
    private let world = Semantics.World()

    @Test("a cancelled run pauses if the new code lacks the undo step that is running")
    func abandonedCompensation() async throws {
        @Sendable func code(undoes: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    try await world.step("charge", context)
                    if undoes {
                        scope.undo("refund") { step in
                            try await step.clock.sleep(for: .seconds(30))
                            world.add("refund")
                        }
                    }
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [workflow]
        }
        try await play(code(undoes: true)) { simulation in
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(2))
            #expect(try await check(code(undoes: false), simulation) == [.pauses])
            try await simulation.redeploy(code(undoes: false))
            try #require(try await pauseReason(simulation).contains("had begun to compensate"))
            try await deploy(code(undoes: true), simulation)
            #expect(try await simulation.status(after: 35) == .cancelled)
        }
        #expect(world.effects == ["charge", "refund"])
    }

    @Test(
        "a cancelled run that had begun to compensate fails after a rollback",
        arguments: ["returns", "calls", "catches"])
    func cancelledCompensation(end: String) async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    scope.undo("release") { try await $0.clock.sleep(for: .seconds(60)) }
                    try await world.step("charge", context)
                    scope.undo("refund") { _ in world.add("refund") }
                    if hasBug { throw Semantics.Declined() }
                }
                guard end != "returns" else { return }
                do { try await world.step("mail", context) } catch is WorkflowError where end == "catches" {}
            }
            return [workflow]
        }
        try await play(code(hasBug: true)) { simulation in
            try await simulation.redeploy(code(hasBug: false))
            try await simulation.control("run", .cancel)
            try await simulation.control("run", .resume)
            await simulation.advance(by: .seconds(2))
            try #require(try await pauseReason(simulation).contains("had begun to compensate"))
            try await accept(simulation)
            #expect(try await simulation.status() == .failed)
            await #expect(throws: WorkflowError.self) { try await simulation.control("run", .retry) }
        }
        #expect(world.effects == ["charge", "refund"])
    }

    @Test("a step in doubt is undone after a rollback, although the run was cancelled under code without it")
    func stepInDoubt() async throws {
        @Sendable func code(charges: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    if charges {
                        try await world.step("charge", context, seconds: 30)
                        scope.undo("refund") { _ in world.add("refund") }
                    }
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [workflow]
        }
        try await play(code(charges: true)) { simulation in
            try await simulation.redeploy(code(charges: false))
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status() == .paused)
            try await deploy(code(charges: true), simulation)
            #expect(try await simulation.status(after: 35) == .cancelled)
        }
        #expect(world.effects == ["charge", "refund"])
    }

    @Test("an added call pauses the run before a failure undoes work", arguments: ["timeout", "child"])
    func failureAtAddedCall(change: String) async throws {
        let child = Semantics.workflow("child") { _ in }
        @Sendable func code(_ change: String) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("card", context) {
                    try await context.withTimeout(.seconds(1)) {
                        try await world.step("pack", context)
                        if change == "timeout" { try await world.step("log", context, seconds: 1) }
                    }
                    if change == "child" {
                        _ = try await context.child(child).result()
                        throw Semantics.Declined()
                    }
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [workflow, child]
        }
        try await play(code("")) { simulation in
            try await deploy(code(change), simulation)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(""), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge card", "pack"])
    }

    @Test("a smaller batch pauses before it drops a received signal", arguments: [false, true], [false, true])
    func smallerBatch(continues: Bool, isStrict: Bool) async throws {
        @Sendable func code(size: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                guard context.executionNumber == 1 else { return }
                for _ in 0..<size { _ = try await context.receive(Semantics.proceed) }
                try await world.step("flush", context)
                if continues { try await context.continueAsNew(NoInput()) }
            }
            return [isStrict ? workflow.strict() : workflow.definition]
        }
        try await play(code(size: 5)) { simulation in
            for value in 1...3 { try await simulation.signal("run", Semantics.proceed, value) }
            await simulation.advance(by: .seconds(2))
            try await deploy(code(size: 2), simulation)
            if isStrict { try await accept(simulation) }
            try #require(try await pauseReason(simulation).contains("the last 1 of the run's signals to 'proceed'"))
            try await accept(simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["flush"])
    }

    @Test("a smaller batch pauses before it drops an answered update")
    func smallerBatchOfUpdates() async throws {
        let add = WorkflowUpdate<Int, Int>("add")
        @Sendable func code(size: Int) -> [any RegisterableWorkflow] {
            [Semantics.workflow { for _ in 0..<size { try await $0.receive(add).reply(0) } }]
        }
        try await play(code(size: 5)) { simulation in
            for value in 1...3 { _ = try await simulation.update("run", add, value, updateID: "\(value)") }
            try await deploy(code(size: 2), simulation)
            try #require(try await pauseReason(simulation).contains("the last 1 of the run's updates to 'add'"))
            try await accept(simulation)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("accepting an added step does not cover an early continuation behind it")
    func continuationBehindAcceptance() async throws {
        @Sendable func code(isNew: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if isNew, context.executionNumber == 1 {
                    try await world.step("audit", context)
                    try await context.continueAsNew(NoInput())
                }
                try await world.step("bill", context)
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow.strict()]
        }
        try await play(code(isNew: false)) { simulation in
            try await deploy(code(isNew: true), simulation)
            try await accept(simulation)
            try #require(try await pauseReason(simulation).contains("continues as new before the recorded step bill"))
            #expect(world.effects == ["bill", "audit"])
            try await accept(simulation)
        }
        #expect(world.effects == ["bill", "audit", "bill"])
    }
}
