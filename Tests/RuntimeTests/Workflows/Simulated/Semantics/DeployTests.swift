import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct DeployTests: Deploying {
    private let world = Semantics.World()

    enum Line: Sendable, Equatable {
        case step(String)
        case patched(new: String, old: String)
        case sleep, now, bug, wait
    }

    /// An order that charges, runs these lines, and refunds if one throws.
    private func order(_ lines: [Line]) -> [any RegisterableWorkflow] {
        [
            Semantics.workflow { context in
                try await world.book("card", context) {
                    for line in lines {
                        switch line {
                        case .step(let name): try await world.step(name, context)
                        case .patched(let new, let old):
                            try await world.step(try await context.patched("p") ? new : old, context)
                        case .sleep: try await context.sleep(for: .milliseconds(10))
                        case .now: _ = try await context.now()
                        case .bug: throw Semantics.Declined()
                        case .wait: _ = try await context.receive(Semantics.proceed)
                        }
                    }
                }
            }
        ]
    }

    @Test(
        "an error in the middle of a replay undoes nothing, however often it is resumed, and a rollback completes the run",
        arguments: [[], [Line.step("added")], [.sleep], [.now], [.step("pack")]])
    func bug(after lines: [Line]) async throws {
        let good = order([.step("pack"), .wait, .step("ship")])
        try await play(good) { simulation in
            for _ in 1...2 {
                try await deploy(order(lines + [.bug]), simulation)
                let reason = try await pauseReason(simulation)
                #expect(reason.contains("undo step refund") && reason.contains("Declined"), "\(reason)")
            }
            try await deploy(good, simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects.filter { $0 != "added" } == ["charge card", "pack", "ship"])
    }

    @Test("a function that throws before its last record is paused, and fails once that is accepted")
    func accept() async throws {
        let old = Semantics.workflow { _ = try await $0.receive(Semantics.proceed) }
        try await play([old]) { simulation in
            try await deploy([Semantics.workflow { _ in throw Semantics.Declined() }], simulation)
            #expect(try await pauseReason(simulation).contains("would fail during replay, before the recorded receipt"))
            _ = try await simulation.ask { try await $0.resumeAccepting("run") }
            #expect(try await simulation.status() == .failed)
        }
    }

    @Test(
        "an error after the last record compensates, also after an added step, and after a removed one once that is accepted",
        arguments: [[Line.step("pack")], [], [.step("added"), .step("pack")]])
    func realFailure(lines: [Line]) async throws {
        try await play(order([.step("pack"), .wait, .bug])) { simulation in
            try await deploy(order(lines + [.wait, .bug]), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            if lines.isEmpty {
                await simulation.advance(by: .seconds(2))
                #expect(try await pauseReason(simulation).contains("without having called the recorded step pack"))
                try await accept(simulation)
            }
            #expect(try await simulation.status() == .failed)
        }
        #expect(world.effects.filter { $0 != "added" } == ["charge card", "pack", "refund card"])
    }

    @Test("a sibling's error during replay does not record the cancellation of a step that was running")
    func sibling() async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    try await withThrowingDiscardingTaskGroup { group in
                        group.addTask { try await world.step("slow", context, seconds: 60) }
                        group.addTask {
                            try await world.step("first", context, seconds: 1)
                            if hasBug { throw Semantics.Declined() }
                            try await world.step("second", context)
                        }
                    }
                }
            ]
        }
        try await play(code(hasBug: false)) { simulation in
            try await simulation.redeploy(code(hasBug: true))
            #expect(try await simulation.status() == .paused)
            try await deploy(code(hasBug: false), simulation)
            await simulation.advance(by: .seconds(60))
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["first", "second", "slow"])
    }

    @Test("a rollback does not continue a run that has begun to compensate", arguments: [false, true])
    func rollbackWhileCompensating(waitsFirst: Bool) async throws {
        @Sendable func code(hasBug: Bool) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    try await context.compensating { scope in
                        scope.undo("refund") { try await $0.clock.sleep(for: .seconds(60)) }
                        if hasBug { throw Semantics.Declined() }
                        if waitsFirst { _ = try await context.receive(Semantics.proceed) }
                        try await world.step("ship", context)
                    }
                }
            ]
        }
        try await play(code(hasBug: true)) { simulation in
            try await simulation.redeploy(code(hasBug: false))
            #expect(try await pauseReason(simulation).contains("had begun to compensate with the undo step refund"))
        }
        #expect(world.effects.isEmpty)
    }

    @Test("code that no longer cancels a step does not get that step's recorded cancellation")
    func droppedCancellation() async throws {
        @Sendable func code(hasTimeout: Bool) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    let ship: @Sendable () async throws -> Void = { try await world.step("ship", context, seconds: 60) }
                    if hasTimeout { try? await context.withTimeout(.seconds(1), ship) } else { try? await ship() }
                    _ = try await context.receive(Semantics.proceed)
                }
            ]
        }
        try await play(code(hasTimeout: true)) { simulation in
            try await deploy(code(hasTimeout: true), simulation)
            #expect(try await simulation.status() == .running)
            try await deploy(code(hasTimeout: false), simulation)
            #expect(try await pauseReason(simulation).contains("does not cancel that branch"))
        }
    }

    @Test(
        "code without a timeout does not reopen a wait that had expired, even if its message has come since",
        arguments: [false, true], [false, true])
    func droppedTimeout(isScope: Bool, hasMessage: Bool) async throws {
        let item = WorkflowSignal<Int>("item")
        @Sendable func code(hasTimeout: Bool) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    let number: Int?
                    if !hasTimeout {
                        number = try await context.receive(item)
                    } else if isScope {
                        number = try? await context.withTimeout(.milliseconds(500), name: "patience") {
                            try await context.receive(item)
                        }
                    } else {
                        number = try await context.receive(item, within: .milliseconds(500))
                    }
                    try await world.step(number == nil ? "refund" : "ship", context)
                    _ = try await context.receive(Semantics.proceed)
                }
            ]
        }
        try await play(code(hasTimeout: true)) { simulation in
            if hasMessage { try await simulation.signal("run", item, 1) }
            try await deploy(code(hasTimeout: false), simulation)
            #expect(try await pauseReason(simulation).contains("without that timeout"))
            try await deploy(code(hasTimeout: true), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["refund"])
    }

    @Test("a run receives, after a rollback, the signal that came while its code waited for another")
    func strandedMessage() async throws {
        let typo = Semantics.workflow { _ = try await $0.receive(WorkflowSignal<Int>("porceed")) }
        let good = Semantics.workflow { _ = try await $0.receive(Semantics.proceed) }
        try await play([good]) { simulation in
            try await simulation.redeploy([typo])
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(75))
            try await simulation.redeploy([good])
            #expect(try await simulation.status(after: 30) == .completed)
        }
    }

    @Test("a condition that a run has passed stays passed after its predicate is edited")
    func editedCondition() async throws {
        @Sendable func code(needing count: Int) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    let approvals = context.variable(2)
                    try await context.condition("approved") { approvals.value >= count }
                    _ = try await context.receive(Semantics.proceed)
                }
            ]
        }
        try await play(code(needing: 2)) { simulation in
            try await deploy(code(needing: 3), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }

    @Test("code from before a patch does not run the replaced step, and code that has dropped the patch continues")
    func rollback() async throws {
        try await play(order([.patched(new: "new", old: "old"), .wait])) { simulation in
            try await deploy(order([.step("old"), .wait]), simulation)
            #expect(try await pauseReason(simulation).contains("took the patch 'p'"))
            try await deploy(order([.step("new"), .step("added"), .wait]), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge card", "new", "added"])
    }

    @Test("a replay that changes its verdict on an update pauses the run", arguments: [(10, 1), (1, 10)])
    func verdict(before: Int, after: Int) async throws {
        let deposit = WorkflowUpdate<Int, Int>("deposit")
        @Sendable func account(limit: Int) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    while true {
                        let request = try await context.receive(deposit)
                        if request.input <= limit { try await request.reply(request.input) }
                        try await request.reject("too much")
                    }
                }
            ]
        }
        try await play(account(limit: before)) { simulation in
            _ = try? await simulation.update("run", deposit, 5, updateID: "u")
            try await deploy(account(limit: before), simulation)
            #expect(try await simulation.status() == .running)
            try await deploy(account(limit: after), simulation)
            #expect(try await pauseReason(simulation).contains("update 'deposit' with the ID 'u'"))
            try await accept(simulation)
            try await deploy(account(limit: after), simulation)
            #expect(try await simulation.status() == .running)
        }
    }

    @Test("a fork whose step fails is not paused for a signal that arrived during that step")
    func fork() async throws {
        let code = Semantics.workflow { context in
            try await world.step("a", context, seconds: 5, failures: context.workflowID == "run" ? 0 : 1)
            _ = try await context.receive(Semantics.proceed)
        }
        try await play([code]) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(5))
            _ = try await simulation.ask { try await $0.fork("run", from: "a", id: "fork") }
            await simulation.advance(by: .seconds(10))
            #expect(try await simulation.ask { try await $0.describe("fork").info.status } == .failed)
        }
    }

    @Test("a run that has caught an error of continueAsNew is not paused by its replay")
    func refusedContinuation() async throws {
        let code = Semantics.workflow { context in
            _ = try? await context.continueAsNew(NoInput(), version: 7)
            try await world.step("fallback", context)
            _ = try await context.receive(Semantics.proceed)
        }
        try await play([code]) { simulation in
            try await deploy([code], simulation)
            #expect(try await simulation.status() == .running)
        }
    }

    @Test("code that continues as new before the end of the history pauses the run")
    func earlyContinuation() async throws {
        @Sendable func code(steps: Int) -> [any RegisterableWorkflow] {
            [
                Semantics.workflow { context in
                    for _ in 1...steps {
                        try await world.step("work", context)
                        try await context.sleep(for: .seconds(1))
                    }
                    try await context.continueAsNew(NoInput())
                }
            ]
        }
        try await play(code(steps: 100)) { simulation in
            try await deploy(code(steps: 1), simulation)
            #expect(try await pauseReason(simulation).contains("continues as new before the recorded step work"))
        }
    }
}
