import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that change how a branch ended, after the rest of the run has continued.
@Suite struct DecidedBranchTests: Deploying {
    private let world = Semantics.World()

    enum Sibling: CaseIterable { case waits, sleeps, runsAStep, joins }

    private func trip(isBroken: Bool, _ sibling: Sibling) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await withThrowingDiscardingTaskGroup { group in
                group.addTask { try await world.book("hotel", context) { if isBroken { throw Semantics.Declined() } } }
                if sibling == .joins { group.addTask { _ = try await context.receive(Semantics.proceed) } }
                try await context.sleep(for: .milliseconds(200), name: "short")
                switch sibling {
                case .waits: _ = try await context.receive(Semantics.proceed)
                case .sleeps: try await context.sleep(for: .seconds(60))
                case .runsAStep: try await context.step("slow") { try await $0.clock.sleep(for: .seconds(60)) }
                case .joins: break
                }
            }
        }
        return [workflow]
    }

    @Test("an error after a branch's last record undoes nothing if a sibling got further", arguments: Sibling.allCases)
    func finishedBranch(sibling: Sibling) async throws {
        try await play(trip(isBroken: false, sibling)) { simulation in
            #expect(try await check(trip(isBroken: true, sibling), simulation) == [.pauses])
            try await deploy(trip(isBroken: true, sibling), simulation)
            try #require(try await pauseReason(simulation).contains("would start the undo step refund"))
            try await deploy(trip(isBroken: false, sibling), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status(after: 90) == .completed)
        }
        #expect(world.effects == ["charge hotel"])
    }

    @Test("such an error compensates once it is accepted", arguments: Sibling.allCases)
    func acceptedError(sibling: Sibling) async throws {
        try await play(trip(isBroken: false, sibling)) { simulation in
            try await deploy(trip(isBroken: true, sibling), simulation)
            try await accept(simulation)
            if sibling == .waits { try await simulation.signal("run", Semantics.proceed, 1) }
            #expect(try await simulation.status(after: 90) == .failed)
        }
        #expect(world.effects == ["charge hotel", "refund hotel"])
    }

    @Test("a retry redoes a failed undo step although a sibling has made later calls")
    func retriedUndo() async throws {
        let workflow = Semantics.workflow { context in
            async let sibling: Void = {
                try await context.sleep(for: .milliseconds(200))
                try await world.step("mail", context)
            }()
            try await context.compensating { scope in
                scope.undo("refund", retry: RetryPolicy(attempts: 1)) { step in
                    try await step.clock.sleep(for: .seconds(3))
                    world.add("refund")
                    if world.effects.count < 3 { throw Semantics.Declined() }
                }
                throw Semantics.Declined()
            }
            try await sibling
        }
        try await play([workflow]) { simulation in
            try #require(try await simulation.status() == .failed)
            try await simulation.control("run", .retry)
            #expect(try await simulation.status(after: 5) == .failed)
        }
        #expect(world.effects == ["mail", "refund", "refund"])
    }

    @Test("a wait for a child that has timed out and was repeated is no changed race")
    func repeatedWait() async throws {
        let slow = Semantics.workflow("slow") { try await $0.sleep(for: .seconds(1)) }
        @Sendable func code(logs: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                let child = try await context.child(slow, input: NoInput())
                _ = try? await context.withTimeout(.milliseconds(200)) { try await child.result() }
                _ = try await child.result()
                if logs { try await world.step("log", context) }
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow, slow]
        }
        try await play(code(logs: true)) { simulation in
            try await deploy(code(logs: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }

    /// Acts on the winner without waiting for the loser, as Go's `First` does.
    private func race(
        _ quote: @escaping @Sendable (WorkflowContext) async throws -> Void
    ) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await withThrowingTaskGroup(of: String.self) { group in
                group.addTask {
                    try await quote(context)
                    return "ship"
                }
                group.addTask {
                    try await context.sleep(for: .seconds(1), name: "limit")
                    return "refund"
                }
                let winner = try await group.next() ?? ""
                group.cancelAll()
                try await world.step(winner, context)
            }
            _ = try await context.receive(Semantics.proceed)
        }
        return [workflow]
    }

    @Test("a step that is added to the winner of a race does not let the other side act")
    func slowerWinner() async throws {
        let old = race { try await world.step("quote", $0) }
        let new = race { context in
            try await world.step("quote", context)
            try await context.step("audit") { try await $0.clock.sleep(for: .seconds(1)) }
        }
        try await play(old) { simulation in
            try await deploy(new, simulation)
            try #require(try await pauseReason(simulation).contains("audit"))
            try await deploy(old, simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["quote", "ship"])
    }

    @Test("a wait that is removed from the loser of a race does not let that side act", arguments: [false, true])
    func fasterLoser(isAccepted: Bool) async throws {
        let new = race { try await world.step("quote", $0) }
        let old = race { context in
            try await world.step("quote", context)
            try await context.sleep(for: .seconds(3600))
        }
        try await play(old) { simulation in
            #expect(try await check(new, simulation) == [.pauses])
            try await deploy(new, simulation)
            try #require(try await pauseReason(simulation).contains("cancels sleep limit"))
            if isAccepted { try await accept(simulation) } else { try await deploy(old, simulation) }
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["quote", "refund"] + (isAccepted ? ["ship"] : []))
    }
}
