import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// A rollback or a further deploy, after a run has started a call that a deploy added.
@Suite struct SecondDeployTests: Deploying {
    private let world = Semantics.World()
    private let approval = WorkflowSignal<Int>("approval")

    private func saga(_ lines: String..., isStrict: Bool = false) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await context.compensating { scope in
                for line in lines {
                    guard line != "approval" else {
                        _ = try await context.receive(approval)
                        continue
                    }
                    try await world.step(line, context)
                    scope.undo("undo \(line)") { _ in world.add("undo \(line)") }
                }
                _ = try await context.receive(Semantics.proceed)
                throw Semantics.Declined()
            }
        }
        return [isStrict ? workflow.strict() : workflow.definition]
    }

    @Test("a saga that was rolled back does not compensate without the added step", arguments: [false, true])
    func rollback(isAccepted: Bool) async throws {
        try await play(saga("a", "b")) { simulation in
            try await deploy(saga("a", "new", "b"), simulation)
            try await deploy(saga("a", "b"), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            if isAccepted { try await accept(simulation) } else { try await deploy(saga("a", "new", "b"), simulation) }
            #expect(try await simulation.status() == .failed)
        }
        #expect(world.effects == ["a", "b", "new", "undo b"] + (isAccepted ? [] : ["undo new"]) + ["undo a"])
    }

    @Test("an accepted wait that is still open does not cover the next deploy")
    func openAcceptance() async throws {
        let accepted = saga("a", "approval", "b", isStrict: true)
        try await play(saga("a", "b", isStrict: true)) { simulation in
            try await deploy(accepted, simulation)
            try await accept(simulation)
            try await deploy(saga("a", "approval", "renamed", isStrict: true), simulation)
            try await simulation.signal("run", approval, 1)
            try #require(try await simulation.status() == .paused)
            try await deploy(accepted, simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["a", "b"])
    }

    @Test("an accepted loop that replaces a wait pauses once more at most")
    func acceptedLoop() async throws {
        let polling = Semantics.workflow { context in
            try await world.step("a", context)
            for _ in 0..<5 { try await context.sleep(for: .seconds(10)) }
        }
        try await play(saga("a", isStrict: true)) { simulation in
            var pauses = 0
            while try await !simulation.status(after: 0).isFinished {
                try await simulation.redeploy([polling.strict()])
                if try await simulation.status(after: 10) == .paused {
                    pauses += 1
                    try await accept(simulation)
                }
            }
            #expect(pauses == 2)
        }
    }

    @Test("after a rollback, a later call does not take the record of an added one", arguments: [false, true])
    func strayRecord(isTimer: Bool) async throws {
        @Sendable func call(_ number: Int, _ context: WorkflowContext) async throws {
            guard !isTimer else { return try await context.sleep(for: .seconds(number)) }
            var call = StepCall(hosted: "mail", key: nil, policy: nil, runs: .atLeastOnce)
            call.arguments = Array("\(number)".utf8)
            try await context.step(call, discarding: { _ in world.add("mail \(number)") })
        }
        @Sendable func code(isBroken: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if isBroken {
                    for number in [0, 1] { try await call(number, context) }
                    throw Semantics.Declined()
                }
                try await world.step("pay", context)
                _ = try await context.receive(Semantics.proceed)
                try await call(20, context)
                try await world.step("ship", context)
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(isBroken: false)) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.signal("run", Semantics.proceed, 1)
            try await simulation.redeploy(code(isBroken: true))
            try await simulation.control("run", .resume)
            try #require(try await simulation.status() == .paused)
            try await deploy(code(isBroken: false), simulation)
            try #require(try await pauseReason(simulation).contains("came earlier in the run"))
            try await accept(simulation)
            try await deploy(code(isBroken: false), simulation)
            #expect(world.effects.contains("ship") == !isTimer)
            #expect(try await simulation.status(after: 20) == .running)
        }
        #expect(world.effects == ["pay"] + (isTimer ? [] : ["mail 0", "mail 1", "mail 20"]) + ["ship"])
    }

    @Test("the accepted removal of an expired timeout holds after a restart")
    func acceptedTimeout() async throws {
        let other = WorkflowSignal<Int>("other")
        @Sendable func code(hasTimeout: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let wait: @Sendable () async throws -> Void = { _ = try await context.receive(other) }
                if hasTimeout { try? await context.withTimeout(.milliseconds(300), wait) } else { try await wait() }
                _ = try await context.step("mail") { _ in 1 }
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow]
        }
        try await play(code(hasTimeout: true)) { simulation in
            try await deploy(code(hasTimeout: false), simulation)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
            try await deploy(code(hasTimeout: false), simulation)
            try await simulation.signal("run", other, 1)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }
}
