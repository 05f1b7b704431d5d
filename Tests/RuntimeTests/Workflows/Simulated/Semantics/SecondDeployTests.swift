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

    @Test("code without a patch retries a later step only if it still has the patch's step", arguments: [false, true])
    func retryAfterPatch(isRetired: Bool) async throws {
        @Sendable func code(asks: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let hasDiscount = asks ? try await context.patched("discount") : isRetired
                let amount = hasDiscount ? try await context.step("discount") { _ in 3 } : 5
                try await context.step("charge", retry: RetryPolicy(attempts: 1_000)) { _ in
                    world.add("charge \(amount)")
                    if asks { throw Semantics.Declined() }
                }
            }
            return [workflow]
        }
        try await play(code(asks: true)) { simulation in
            #expect(try await check(code(asks: false), simulation) == (isRetired ? [] : [.pauses]))
            try await deploy(code(asks: false), simulation)
            #expect(try await simulation.status(after: 120) == (isRetired ? .completed : .paused))
        }
        #expect(Set(world.effects) == ["charge 3"])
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

    /// Each line is a wait, a sleep of some seconds, or a step with an argument.
    private func script(_ lines: String..., isStrict: Bool = false) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            for line in lines {
                if line == "wait" {
                    _ = try await context.receive(Semantics.proceed)
                } else if let seconds = Double(line) {
                    try await context.sleep(for: .seconds(seconds))
                } else {
                    var call = StepCall(hosted: String(line.prefix(4)), key: nil, policy: nil, runs: .atLeastOnce)
                    call.arguments = Array(line.utf8)
                    try await context.step(call, discarding: { _ in world.add(line) })
                }
            }
        }
        return [isStrict ? workflow.strict() : workflow.definition]
    }

    @Test(
        "an earlier acceptance does not give a removed call's record to a later call",
        arguments: [("mail thanks", "mail receipt"), ("0.1", "100")])
    func removalAfterAcceptance(removed: String, later: String) async throws {
        try await play(script(removed, "bill", "wait", later, "ship", isStrict: true)) { simulation in
            try await deploy(script("note", removed, "bill", "wait", later, "ship", isStrict: true), simulation)
            try await accept(simulation)
            try await deploy(script("note", "bill", "wait", later, "ship", isStrict: true), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
            #expect(later == "100" ? world.effects.last == "note" : world.effects.suffix(2) == [later, "ship"])
            #expect(try await simulation.status(after: 100) == .completed)
        }
    }

    @Test("an accepted change of arguments does not skip the calls after the end of the history")
    func largerBatches() async throws {
        try await play(script("send 1", "send 2", "wait", "send 3", "send 4", isStrict: true)) { simulation in
            try await deploy(script("send 1 2", "wait", "send 3 4", isStrict: true), simulation)
            try await accept(simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
        }
        #expect(world.effects == ["send 1", "send 2", "send 3 4"])
    }

    @Test(
        "a call that was inserted earlier does not make changed arguments look like new calls, or the reverse",
        arguments: [false, true])
    func changeAfterInsertion(isInsertion: Bool) async throws {
        try await play(script("bill a", "bill b", "wait")) { simulation in
            try await deploy(script("bill a", "bill fee", "bill b", "wait"), simulation)
            let next =
                isInsertion
                ? script("bill a", "bill fee", "bill tax", "bill b", "wait")
                : script("bill A", "bill Fee", "bill B", "wait")
            for _ in 1...2 { try await deploy(next, simulation) }
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["bill a", "bill b", "bill fee"] + (isInsertion ? ["bill tax"] : []))
    }

    @Test("attributes are still set after an earlier call that set others is removed")
    func removedAttributes() async throws {
        @Sendable func code(hasFirst: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasFirst { try await context.setAttributes(["source": "web"]) }
                _ = try await context.receive(Semantics.proceed)
                try await context.setAttributes(["stage": "shipped"])
                guard try await context.patched("new") else { throw Semantics.Declined() }
            }
            return [workflow]
        }
        try await play(code(hasFirst: true)) { simulation in
            try await deploy(code(hasFirst: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
            let attributes = try await simulation.ask { try await $0.describe("run").info.attributes }
            #expect(attributes == ["source": "web", "stage": "shipped"])
        }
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
