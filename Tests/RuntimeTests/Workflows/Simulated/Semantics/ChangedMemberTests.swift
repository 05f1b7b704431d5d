import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that change a type so that its records still decode, and deploys of objects.
@Suite struct ChangedMemberTests: Deploying {
    private struct Old: Codable { var cents = 42, note = "gift" }
    private struct Shorter: Codable { var cents = 42 }
    private struct Renamed: Codable {
        var amount = 0, note = "gift"

        init() {}
        init(from decoder: any Decoder) throws {
            let members = try decoder.container(keyedBy: CodingKeys.self)
            amount = try members.decodeIfPresent(Int.self, forKey: .amount) ?? 0
            note = try members.decode(String.self, forKey: .note)
        }
    }

    private let world = Semantics.World()
    private let add = ObjectMethod<Int, Int>("add")

    private func quoting(_ quote: some Codable & Sendable, isStrict: Bool = false) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            _ = try await context.step("quote") { _ in [quote] }
            _ = try await context.receive(Semantics.proceed)
        }
        return [isStrict ? workflow.strict() : workflow]
    }

    @Test("a renamed member of a step's result pauses the run, until that is accepted")
    func renamed() async throws {
        try await play(quoting(Old())) { simulation in
            #expect(try await check(quoting(Renamed()), simulation) == [.pauses])
            try await deploy(quoting(Renamed()), simulation)
            #expect(try await pauseReason(simulation).contains("'[].cents' of the result of step 'quote'"))
            try await accept(simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
    }

    @Test("a removed member pauses a strict run, and is a warning otherwise", arguments: [false, true])
    func removed(isStrict: Bool) async throws {
        try await play(quoting(Old(), isStrict: isStrict)) { simulation in
            let new = quoting(Shorter(), isStrict: isStrict)
            #expect(try await check(new, simulation) == [isStrict ? .pauses : .dropsRecord])
            try await deploy(new, simulation)
            #expect(try await simulation.status() == (isStrict ? .paused : .running))
            #expect(try await warnings(simulation).contains("ignores a recorded member") == !isStrict)
        }
    }

    @Test("only the members of an input that the first execution read count as lost")
    func input() async throws {
        struct Sent: Codable { var cents = 42, note = "gift", extra = true }
        @Sendable func taking<Input: Codable & Sendable>(_: Input.Type) -> Workflow<Input, Int> {
            Workflow("subject", version: 1) { (_: Input, context) in try await context.receive(Semantics.proceed) }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [taking(Old.self).strict()]) { simulation in
            try await simulation.submit(taking(Sent.self), id: "run", input: Sent())
            await simulation.advance(by: .seconds(2))
            try await deploy([taking(Old.self).strict()], simulation)
            #expect(try await pauseReason(simulation) == "running")
            try await deploy([taking(Renamed.self).strict()], simulation)
            #expect(try await pauseReason(simulation).contains("'cents' of the input"))
        }
    }

    @Test("progress that no longer decodes pauses the run, and a rollback continues it")
    func progress() async throws {
        @Sendable func copying<Progress: Codable & Sendable>(_: Progress.Type) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    _ = try await context.step("copy", retry: RetryPolicy(attempts: 2)) { step in
                        guard try step.lastProgress(as: Progress.self) == nil else { return 0 }
                        try await step.heartbeat(7)
                        throw WorkflowError(.unavailable, "reset")
                    }
                    _ = try await context.receive(Semantics.proceed)
                }
            ]
        }
        try await play(copying(String.self)) { simulation in
            #expect(try await pauseReason(simulation).contains("cannot read a recorded value"))
            try await deploy(copying(Int.self), simulation)
            try await accept(simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
    }

    // MARK: Objects

    private func wallet<State: Codable & Sendable>(
        _ initial: State, _ cents: any WritableKeyPath<State, Int> & Sendable
    ) -> DurableObject<State> {
        DurableObject("wallet", version: 1, initial: initial).on(add) { (state: inout State, amount: Int) in
            state[keyPath: cents] += amount
            return state[keyPath: cents]
        }
    }

    /// Adds to each of these wallets after the signal `proceed`, and at the start.
    private func adding(to keys: [String], isStrict: Bool = false) -> any RegisterableWorkflow {
        let workflow = Semantics.workflow { context in
            while true {
                for key in keys {
                    world.add("\(key) \(try await context.call(wallet(Old(), \.cents), key, add, key.count))")
                }
                _ = try await context.receive(Semantics.proceed)
            }
        }
        return isStrict ? workflow.strict() : workflow
    }

    @Test("code that lacks a member of an object's state keeps it")
    func keptMember() async throws {
        let object = wallet(Old(), \.cents)
        try await play([adding(to: ["a"]), object]) { simulation in
            try await deploy([adding(to: ["a"]), wallet(Shorter(), \.cents)], simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            let state = try await simulation.ask { try await $0.state(of: object, "a") }
            #expect(state?.cents == 44 && state?.note == "gift")
        }
    }

    @Test("a renamed member of its state pauses an object, and its caller waits")
    func renamedState() async throws {
        let (old, new) = (
            [adding(to: ["a"]), wallet(Old(), \.cents)], [adding(to: ["a"]), wallet(Renamed(), \.amount)]
        )
        try await play(old) { simulation in
            #expect(try await check(new, simulation) == [.pauses])
            try await deploy(new, simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .running)
            #expect(try await pauseReason(simulation, id: "object.wallet/a").contains("'cents' of the state"))
            try await deploy(old, simulation)
            try await simulation.control("object.wallet/a", .resume)
            await simulation.advance(by: .seconds(90))
        }
        #expect(world.effects.last == "a 44")
    }

    @Test("calls of an object keep their own records when they are reordered")
    func reorderedCalls() async throws {
        try await play([adding(to: ["a", "bb"]), wallet(Old(), \.cents)]) { simulation in
            try await deploy([adding(to: ["bb", "a"]), wallet(Old(), \.cents)], simulation)
        }
        #expect(world.effects.suffix(2) == ["bb 44", "a 43"])
    }

    @Test("a call waits for an object whose node lacks the method that the caller's code has")
    func missingMethod() async throws {
        try await play([adding(to: ["a"]), DurableObject("wallet", version: 1, initial: Old())]) { simulation in
            #expect(try await simulation.status() == .running)
            try await simulation.redeploy([adding(to: ["a"]), wallet(Old(), \.cents)])
            await simulation.advance(by: .seconds(90))
        }
        #expect(world.effects == ["a 43"])
    }
}
