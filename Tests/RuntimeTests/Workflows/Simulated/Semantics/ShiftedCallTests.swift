import Flotilla
import FlotillaIO
import FlotillaSimulation
import FlotillaWorkflows
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that put calls before the recorded ones.
@Suite struct ShiftedCallTests: Deploying {
    private let world = Semantics.World()

    /// Takes a step with a fingerprint of its text.
    private func call(_ name: String, _ text: String, once: Bool = false, _ context: WorkflowContext) async throws {
        var call = StepCall(hosted: name, key: nil, policy: nil, runs: once ? .atMostOnce : .atLeastOnce)
        call.arguments = Array(text.utf8)
        _ = try await context.step(call) { _ in
            world.add("\(name) \(text)")
            return text
        }
    }

    private func code(_ body: @escaping @Sendable (WorkflowContext) async throws -> Void) -> [any RegisterableWorkflow]
    {
        let workflow = Semantics.workflow { context in
            try await body(context)
            try await world.step("ship", context)
            _ = try await context.receive(Semantics.proceed)
        }
        return [workflow]
    }

    private func shop(asking question: String, paying items: [String], once: Bool = true) -> [any RegisterableWorkflow]
    {
        code { context in
            try await call("ask", question, context)
            for item in items { try await call("pay", item, once: once, context) }
        }
    }

    @Test("an added at-most-once step after an edited call pauses the run, as forecast, and runs once that is accepted")
    func afterEditedCall() async throws {
        let edited = shop(asking: "new", paying: ["a", "b"])
        try await play(shop(asking: "old", paying: ["a"])) { simulation in
            #expect(try await check(edited, simulation) == [.pauses])
            try await deploy(edited, simulation)
            let reason = try await pauseReason(simulation)
            #expect(reason.contains("at-most-once step pay#1") && reason.contains("taken the recorded step ask#0"))
            #expect(world.effects == ["ask old", "pay a", "ship"])
            try await accept(simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["ask old", "pay a", "ship", "pay b"])
    }

    @Test("an added round does not make an edited one repeat its at-most-once step, and a rollback continues the run")
    func addedRound() async throws {
        @Sendable func rounds(_ questions: String...) -> [any RegisterableWorkflow] {
            code { context in
                for question in questions {
                    try await call("ask", question, context)
                    try await call("pay", "a", once: true, context)
                }
            }
        }
        try await play(rounds("old")) { simulation in
            try await deploy(rounds("added", "edited"), simulation)
            #expect(try await pauseReason(simulation).contains("step ask#1 is new before"))
            try await deploy(rounds("old"), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["ask old", "pay a", "ship"])
    }

    @Test(
        "an added step runs, as forecast, if it may be repeated or no call was edited",
        arguments: [("new", false), ("old", true)])
    func harmless(question: String, once: Bool) async throws {
        let added = shop(asking: question, paying: ["a", "b"], once: once)
        try await play(shop(asking: "old", paying: ["a"], once: once)) { simulation in
            #expect(try await check(added, simulation) == [.startsNewCall])
            try await deploy(added, simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["ask old", "pay a", "ship", "pay b"])
    }

    @Test("a run pauses for a mismatch that follows an inserted first call")
    func mismatchAfterInsertedCall() async throws {
        @Sendable func mailing(_ texts: String..., countsFirst: Bool = false) -> [any RegisterableWorkflow] {
            code { context in
                for text in texts {
                    try await call("mail", text, context)
                    if countsFirst { _ = try await context.step("label") { _ in 1 } }
                }
                _ = try await context.step("label") { _ in "text" }
            }
        }
        try await play(mailing("a")) { simulation in
            try await deploy(mailing("z", "a"), simulation)
            try #require(world.effects == ["mail a", "ship", "mail z"])
            try await deploy(mailing("z", "a", countsFirst: true), simulation)
            #expect(try await pauseReason(simulation).contains("! step label#0"))
        }
    }
}
