import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that change which record a call gets, or that drop the end of the history.
@Suite struct MovedCallTests: Deploying {
    private let world = Semantics.World()

    private func code(
        isStrict: Bool = false, _ body: @escaping @Sendable (WorkflowContext) async throws -> Void
    ) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await body(context)
            _ = try await context.receive(Semantics.proceed)
        }
        return [isStrict ? workflow.strict() : workflow]
    }

    private func steps(_ names: String..., isStrict: Bool = true) -> [any RegisterableWorkflow] {
        code(isStrict: isStrict) { for name in names { try await world.step(name, $0) } }
    }

    private func maps(_ names: [String], over keys: Set<String> = ["ann", "bob"]) -> [any RegisterableWorkflow] {
        code { context in
            for name in names { _ = try await context.map(keys) { _ in try await world.step(name, context) }.get() }
        }
    }

    @Test(
        "a step of a map does not run again because a map was added or removed before it, or because its key changed",
        arguments: [(["pay"], "ann"), (["added", "check", "pay"], "ann"), (["check", "pay"], "Ann")])
    func movedBranch(names: [String], key: String) async throws {
        try await play(maps(["check", "pay"])) { simulation in
            try await deploy(maps(names, over: [key, "bob"]), simulation)
            #expect(try await pauseReason(simulation).contains("which is recorded as map#"))
        }
        #expect(world.effects.filter { $0 != "added" } == ["check", "check", "pay", "pay"])
    }

    @Test("a step that is added to the branches of a map runs, and so does an added key")
    func addedBranch() async throws {
        try await play(maps(["pay"])) { simulation in
            try await deploy(maps(["pay"], over: ["ann", "al", "bob"]), simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["pay", "pay", "pay"])
    }

    @Test("a map over other items can be accepted")
    func otherItems() async throws {
        @Sendable func mapping(_ items: [Int]) -> [any RegisterableWorkflow] {
            code { context in _ = try await context.map(items) { _ in try await world.step("pay", context) }.get() }
        }
        try await play(mapping([1, 2])) { simulation in
            try await deploy(mapping([1, 3]), simulation)
            #expect(try await pauseReason(simulation).contains("got other items"))
            try await accept(simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["pay", "pay"])
    }

    @Test(
        "an added or removed uuid among others pauses a strict run, and is a warning otherwise",
        arguments: [(1, 2), (2, 1)], [false, true])
    func shiftedValue(counts: (Int, Int), isStrict: Bool) async throws {
        @Sendable func drawing(_ count: Int) -> [any RegisterableWorkflow] {
            code(isStrict: isStrict) { context in
                for _ in 0..<count { _ = try await context.uuid() }
                try await world.step("create", context)
            }
        }
        try await play(drawing(counts.0)) { simulation in
            #expect(try await check(drawing(counts.1), simulation).count == 1)
            try await deploy(drawing(counts.1), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == (isStrict ? .paused : .completed))
            let text = try await isStrict ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("calls of '$uuid' were added or removed"))
        }
    }

    @Test("a uuid that is added after a step shifts nothing")
    func harmlessValue() async throws {
        @Sendable func drawing(again: Bool) -> [any RegisterableWorkflow] {
            code(isStrict: true) { context in
                _ = try await context.uuid()
                try await world.step("create", context)
                if again { _ = try await context.uuid() }
            }
        }
        try await play(drawing(again: false)) { simulation in
            try await deploy(drawing(again: true), simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
    }

    @Test("a return before the last record pauses a strict run, and is a warning otherwise", arguments: [false, true])
    func earlyReturn(isStrict: Bool) async throws {
        try await play(steps("charge", isStrict: isStrict)) { simulation in
            let empty = Semantics.workflow { _ in }
            try await deploy([isStrict ? empty.strict() : empty], simulation)
            let text = try await isStrict ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("before the recorded") && text.contains("charge#0"))
            #expect(try await simulation.status() == (isStrict ? .paused : .completed))
        }
    }

    @Test("a bug before the wait for a child pauses the run, and undoes nothing")
    func childWait() async throws {
        let child = Semantics.workflow("child") { _ = try await $0.receive(Semantics.proceed) }
        @Sendable func parent(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("card", context) {
                    let started = try await context.child(child, id: "child")
                    if hasBug { throw Semantics.Declined() }
                    _ = try await started.result()
                }
            }
            return [workflow, child]
        }
        try await play(parent(hasBug: false)) { simulation in
            #expect(try await check(parent(hasBug: true), simulation) == [.pauses])
            try await deploy(parent(hasBug: true), simulation)
            #expect(try await pauseReason(simulation).contains("would start the undo step"))
            try await deploy(parent(hasBug: false), simulation)
            try await simulation.signal("child", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge card"])
    }

    @Test("accepting covers neither a run that an operator has paused, nor the differences of later deploys")
    func limitsOfAccepting() async throws {
        try await play(steps("a", "b")) { simulation in
            try await simulation.control("run", .pause)
            try await simulation.redeploy(steps("a2", "b"))
            try await accept(simulation)
            #expect(try await pauseReason(simulation).contains("starts step a2#0"))
            try await accept(simulation)
            try await deploy(steps("a2", "b"), simulation)
            #expect(try await pauseReason(simulation) == "running")
            try await deploy(steps("a2", "b2"), simulation)
            #expect(try await pauseReason(simulation).contains("starts step b2#0"))
        }
        #expect(world.effects == ["a", "b", "a2"])
    }

    /// Makes a call, takes a step, waits for `proceed`, and makes the call again. The new code lacks the first call.
    private func twice(
        isOld: Bool, isStrict: Bool = false,
        _ call: @escaping @Sendable (WorkflowContext, _ isFirst: Bool) async throws -> Void
    ) -> [any RegisterableWorkflow] {
        code(isStrict: isStrict) { context in
            if isOld { try await call(context, true) }
            try await world.step("reserve", context)
            _ = try await context.receive(Semantics.proceed)
            try await call(context, false)
            try await world.step("ship", context)
        }
    }

    @Test("a condition does not take the record of an earlier one that the code has dropped")
    func droppedCondition() async throws {
        let call: @Sendable (WorkflowContext, Bool) async throws -> Void = { context, isFirst in
            try await context.condition("ready") { isFirst }
        }
        try await play(twice(isOld: true, call)) { simulation in
            try await deploy(twice(isOld: false, call), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .running)
        }
        #expect(world.effects == ["reserve"])
    }

    @Test("a strict run pauses before a uuid gets the value of an earlier one that the code has dropped")
    func droppedValue() async throws {
        let call: @Sendable (WorkflowContext, Bool) async throws -> Void = { context, _ in _ = try await context.uuid()
        }
        try await play(twice(isOld: true, isStrict: true, call)) { simulation in
            try await deploy(twice(isOld: false, isStrict: true, call), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .paused)
        }
    }

    @Test("a wait does not get the message of an earlier one that the code has dropped, however often it is resumed")
    func droppedWait() async throws {
        let approval = WorkflowSignal<Int>("approval")
        let call: @Sendable (WorkflowContext, Bool) async throws -> Void = { context, _ in
            _ = try await context.receive(approval)
        }
        try await play(twice(isOld: true, call)) { simulation in
            try await simulation.signal("run", approval, 1)
            await simulation.advance(by: .seconds(3))
            try await deploy(twice(isOld: false, call), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(3))
            try await deploy(twice(isOld: false, call), simulation)
            #expect(try await pauseReason(simulation).contains("would get its message again"))
            try await deploy(twice(isOld: true, call), simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["reserve"])
    }

    @Test("a value or a message whose move was accepted does not pause later replays", arguments: [false, true])
    func acceptedMove(isMessage: Bool) async throws {
        let approval = WorkflowSignal<Int>("approval")
        let call: @Sendable (WorkflowContext, Bool) async throws -> Void = { context, _ in
            if isMessage { _ = try await context.receive(approval) } else { _ = try await context.uuid() }
        }
        let new = twice(isOld: false, isStrict: true, call)
        try await play(twice(isOld: true, isStrict: true, call)) { simulation in
            try await simulation.signal("run", approval, 1)
            await simulation.advance(by: .seconds(3))
            try await deploy(new, simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            try #require(try await simulation.status() == .paused)
            try await accept(simulation)
            try await deploy(new, simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
    }

    @Test(
        "a loop that skips its first charge does not skip the second unnoticed", arguments: [false, true],
        [false, true])
    func skippedIteration(sleeps: Bool, isStrict: Bool) async throws {
        @Sendable func billing(from first: Int) -> [any RegisterableWorkflow] {
            code(isStrict: isStrict) { context in
                for month in 0..<2 {
                    if month >= first { try await world.step("charge", context) }
                    if sleeps {
                        try await context.sleep(for: .seconds(100))
                    } else {
                        _ = try await context.receive(WorkflowSignal<Int>("renew"))
                    }
                }
            }
        }
        try await play(billing(from: 0)) { simulation in
            try await deploy(billing(from: 1), simulation)
            try await simulation.signal("run", WorkflowSignal<Int>("renew"), 1)
            await simulation.advance(by: .seconds(110))
            let text = try await isStrict ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("was recorded before a wait"))
            try await deploy(billing(from: 0), simulation)
        }
        #expect(world.effects == ["charge", "charge"])
    }

    @Test("a map does not tolerate the failure of a branch that had succeeded")
    func toleratedBug() async throws {
        @Sendable func shipping(hasBug: Bool) -> [any RegisterableWorkflow] {
            code { context in
                _ = try await context.map([1, 2], tolerates: 2) { item in
                    try await world.step("ship", context)
                    if hasBug || item == 1 { throw Semantics.Declined() }
                }
            }
        }
        try await play(shipping(hasBug: false)) { simulation in
            try await deploy(shipping(hasBug: false), simulation)
            #expect(try await check(shipping(hasBug: true), simulation) == [.pauses])
            try await deploy(shipping(hasBug: true), simulation)
            #expect(try await pauseReason(simulation).contains("the branch '1' of map map#0 has failed"))
        }
    }

    @Test("code from before a patch does not run its side after a wait that both sides have")
    func patchBeforeWait() async throws {
        let new = code { if try await $0.patched("upfront") { try await world.step("upfront", $0) } }
        let old = Semantics.workflow { context in
            _ = try await context.receive(Semantics.proceed)
            try await world.step("charge", context)
        }
        try await play(new) { simulation in
            try await deploy([old], simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            #expect(try await pauseReason(simulation).contains("took the patch 'upfront'"))
        }
        #expect(world.effects == ["upfront"])
    }

    enum Addition: CaseIterable { case step, sleep, wait }

    /// Books a flight and a hotel, within a timeout, and waits.
    private func trip(adding addition: Addition?, isStrict: Bool = false, undoesFlight: Bool = true)
        -> [any RegisterableWorkflow]
    {
        code(isStrict: isStrict) { context in
            try await context.withTimeout(.seconds(100)) {
                try await context.compensating { scope in
                    try await world.step("flight", context)
                    if undoesFlight { scope.undo("refund flight") { _ in world.add("refund flight") } }
                    switch addition {
                    case .step?: try await world.step("added", context, seconds: 200)
                    case .sleep?: try await context.sleep(for: .seconds(200))
                    case .wait?: _ = try await context.receive(WorkflowSignal<Int>("added"))
                    case nil: break
                    }
                    try await world.book("hotel", context) { _ = try await context.receive(Semantics.proceed) }
                }
            }
        }
    }

    @Test(
        "a cancellation or a timeout at an added call pauses the run, so that a rollback undoes the later steps too",
        arguments: Addition.allCases, [false, true])
    func cancelledAddition(addition: Addition, timesOut: Bool) async throws {
        try await play(trip(adding: nil)) { simulation in
            try await deploy(trip(adding: addition), simulation)
            if !timesOut { try await simulation.control("run", .cancel) }
            await simulation.advance(by: .seconds(250))
            #expect(try await pauseReason(simulation).contains("before the recorded step charge hotel"))
            try await deploy(trip(adding: nil), simulation)
            #expect(try await simulation.status() == (timesOut ? .failed : .cancelled))
        }
        #expect(world.effects.suffix(2) == ["refund hotel", "refund flight"])
    }

    @Test("accepting an added call does not cover a cancellation that keeps the run from its later steps")
    func cancelledAfterAccepting() async throws {
        try await play(trip(adding: nil, isStrict: true, undoesFlight: false)) { simulation in
            try await deploy(trip(adding: .step, isStrict: true, undoesFlight: false), simulation)
            try await simulation.control("run", .cancel)
            try await accept(simulation)
            await simulation.advance(by: .seconds(250))
            #expect(try await pauseReason(simulation).contains("before the recorded step charge hotel"))
            try await accept(simulation)
            #expect(try await simulation.status().isFinished)
        }
    }

    @Test("the check accepts a call that is passed an awakeable's token")
    func token() async throws {
        let child = Workflow("child", version: 1) { (_: String, _: WorkflowContext) in 0 }
        let asking =
            code(isStrict: true) { context in
                let approval = try await context.awakeable("approval", as: Int.self)
                _ = try await context.child(child, input: "https://example.com/\(approval.token)-x").result()
            } + [child]
        try await play(asking) { simulation in
            let verdicts = try await check(asking, simulation)
            #expect(verdicts.isEmpty)
        }
    }

    @Test("a strict child whose input does not decode is paused, so its parent undoes nothing")
    func childInput() async throws {
        let newer = Workflow("child", version: 1) { (_: String, _: WorkflowContext) in 0 }
        let older = Workflow("child", version: 1) { (_: Int, _: WorkflowContext) in 0 }
        let parent = code { context in
            try await world.book("card", context) {
                _ = try await context.child(newer, id: "child", input: "").result()
            }
        }
        try await play(parent + [older.strict()]) { simulation in
            let status = try await simulation.status(of: "child")
            #expect(status == .paused)
        }
        #expect(world.effects == ["charge card"])
    }
}
