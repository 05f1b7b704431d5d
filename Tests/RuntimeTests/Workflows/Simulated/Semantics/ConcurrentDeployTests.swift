import Flotilla
import FlotillaIO
import FlotillaRuns
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Deploys that change one of several calls which are open at the same time.
@Suite struct ConcurrentDeployTests: Deploying {
    private typealias Branch = @Sendable (WorkflowContext) async throws -> Void

    private let world = Semantics.World()

    private func together(_ branches: [Branch]) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await withThrowingTaskGroup(of: Void.self) { group in
                for branch in branches { group.addTask { try await branch(context) } }
                try await group.waitForAll()
            }
        }
        return [workflow]
    }

    @Test("removing a patch that a branch has taken does not give that branch the value of another")
    func droppedPatch() async throws {
        @Sendable func drawing(asks: Bool) -> [any RegisterableWorkflow] {
            together([
                { context in
                    if asks { _ = try await context.patched("ids") }
                    let id = try await context.uuid()
                    try await context.step("charge") { _ in world.add(id) }
                    _ = try await context.receive(Semantics.proceed)
                    try await context.step("refund") { _ in world.add(id) }
                },
                { _ = try await $0.uuid() },
            ])
        }
        try await play(drawing(asks: true)) { simulation in
            try await deploy(drawing(asks: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects.count == 2 && Set(world.effects).count == 1)
    }

    /// Starts a wait, mails, and then waits for that earlier branch, which is no call.
    private func approving(_ change: @escaping Branch) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            try await world.book("room", context) {
                async let answer = context.receive(Semantics.proceed)
                try await world.step("mail", context, seconds: 2)
                try await change(context)
                _ = try await answer
            }
        }
        return [workflow]
    }

    @Test("a run that waits for an earlier branch does not take a patch before that wait")
    func patchBeforeBranch() async throws {
        try await play(approving { _ in }) { simulation in
            await simulation.advance(by: .seconds(5))
            try await deploy(
                approving { if try await $0.patched("auto") { try await world.step("auto", $0) } }, simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
        #expect(world.effects == ["charge room", "mail"])
    }

    @Test("a bug before the wait for an earlier branch pauses the run, and undoes nothing until it is accepted")
    func bugBeforeBranch() async throws {
        let broken = approving { _ in throw Semantics.Declined() }
        try await play(approving { _ in }) { simulation in
            await simulation.advance(by: .seconds(5))
            #expect(try await check(broken, simulation) == [.pauses])
            try await deploy(broken, simulation)
            #expect(try await pauseReason(simulation).contains("before the recorded wait for another branch"))
            #expect(world.effects == ["charge room", "mail"])
            try await accept(simulation)
            #expect(try await simulation.status() == .failed)
        }
    }

    @Test("a saga does not compensate without recorded steps that a lower concurrency has kept it from reaching")
    func lowerConcurrency() async throws {
        @Sendable func booking(concurrency: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    _ = try await context.map([0, 1], concurrency: concurrency) { item in
                        if item == 0 { _ = try await context.receive(Semantics.proceed) }
                        try await world.step("book", context)
                        scope.undo("unbook") { _ in world.add("unbook") }
                    }.get()
                }
            }
            return [workflow]
        }
        try await play(booking(concurrency: 2)) { simulation in
            try await deploy(booking(concurrency: 1), simulation)
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(2))
            #expect(try await pauseReason(simulation).contains("without having called the recorded step map#0[1]/book"))
            try await deploy(booking(concurrency: 2), simulation)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["book", "unbook"])
    }

    @Test("continuing as another version before the last record pauses the run")
    func otherVersion() async throws {
        let second = Workflow("subject", version: 2) { (_: NoInput, context: WorkflowContext) in
            try await world.step("bill", context)
        }
        let first: Branch = { context in
            try await world.step("bill", context)
            _ = try await context.receive(Semantics.proceed)
        }
        try await play(together([first])) { simulation in
            try await deploy(together([{ try await $0.continueAsNew(NoInput(), version: 2) }]) + [second], simulation)
            #expect(try await pauseReason(simulation).contains("continues as new before the recorded step bill"))
        }
        #expect(world.effects == ["bill"])
    }

    @Test("old code does not run its side of a patch after a step that both sides have")
    func earlyPatch() async throws {
        @Sendable func charging(hasPatch: Bool) -> [any RegisterableWorkflow] {
            together([
                { context in
                    let isNew = hasPatch ? try await context.patched("provider") : false
                    try await world.step("reserve", context)
                    try await world.step(isNew ? "new charge" : "old charge", context)
                    _ = try await context.receive(Semantics.proceed)
                }
            ])
        }
        try await play(charging(hasPatch: true)) { simulation in
            try await deploy(charging(hasPatch: false), simulation)
            #expect(try await pauseReason(simulation).contains("took the patch 'provider'"))
        }
        #expect(world.effects == ["reserve", "new charge"])
    }

    @Test("a step that a replay has started is recorded before a difference in another branch pauses the run")
    func stepBesideDifference() async throws {
        @Sendable func paying(beside name: String) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                async let paid: Void = context.step("pay") { step in
                    world.add("pay")
                    try await step.clock.sleep(for: .seconds(6))
                }
                try await world.step("first", context)
                try await world.step(name, context)
                try await paid
            }
            return [workflow.strict()]
        }
        try await play(paying(beside: "old")) { simulation in
            try await simulation.redeploy(paying(beside: "renamed"))
            await simulation.advance(by: .seconds(8))
            #expect(try await pauseReason(simulation).contains("starts step renamed"))
            try await deploy(paying(beside: "old"), simulation)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects.sorted() == ["first", "old", "pay", "pay"])
    }

    @Test("a bug does not cancel a step that the run has waited for, and undoes nothing", arguments: [8, 60])
    func bugBesideStep(seconds: Int) async throws {
        @Sendable func packing(hasBug: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("room", context) {
                    async let packed: Void = world.step("pack", context, seconds: seconds)
                    try await world.step("mail", context)
                    if hasBug { throw Semantics.Declined() }
                    try await packed
                }
            }
            return [workflow]
        }
        try await play(packing(hasBug: false)) { simulation in
            await simulation.advance(by: .seconds(1))
            #expect(try await check(packing(hasBug: true), simulation) == [.pauses])
            try await simulation.control("run", .pause)
            await simulation.advance(by: .seconds(12))
            try await simulation.redeploy(packing(hasBug: true))
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .paused)
            try await deploy(packing(hasBug: false), simulation)
            #expect(try await simulation.status(after: 70) == .completed)
        }
        #expect(world.effects == ["charge room", "mail", "pack"])
    }

    @Test("a short sleep that is added to a loop does not make the run repeat the long ones")
    func sleepInLoop() async throws {
        @Sendable func billing(settles: Bool) -> [any RegisterableWorkflow] {
            together([
                { context in
                    for _ in 1...5 {
                        try await world.step("charge", context)
                        if settles { try await context.sleep(for: .milliseconds(100)) }
                        try await world.step("receipt", context)
                        try await context.sleep(for: .seconds(30))
                    }
                }
            ])
        }
        try await play(billing(settles: false)) { simulation in
            await simulation.advance(by: .seconds(95))
            for _ in 1...2 { try await deploy(billing(settles: true), simulation) }
            #expect(try await simulation.status(after: 55) == .completed)
        }
        #expect(world.effects.count == 10)
    }

    @Test("each item of a map is undone once, although a deploy changes the order in which the items end")
    func undoOrder() async throws {
        @Sendable func reserving(concurrency: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await context.compensating { scope in
                    _ = try await context.map([1, 2, 3], concurrency: concurrency) { item in
                        try await world.step("reserve", context, seconds: 4 - item)
                        scope.undo("release") { step in
                            try await step.clock.sleep(for: .seconds(item == 3 ? 30 : 0))
                            world.add("release \(item)")
                        }
                    }.get()
                    throw Semantics.Declined()
                }
            }
            return [workflow]
        }
        try await play(reserving(concurrency: 3)) { simulation in
            await simulation.advance(by: .seconds(4))
            try await simulation.redeploy(reserving(concurrency: 2))
            if try await simulation.status() == .paused { try await deploy(reserving(concurrency: 3), simulation) }
            #expect(try await simulation.status(after: 40) == .failed)
        }
        #expect(world.effects.filter { $0 != "reserve" }.sorted() == ["release 1", "release 2", "release 3"])
    }

    @Test("a run that is cancelled while it is paused at a new step does not start that step when it is accepted")
    func cancelledWhilePaused() async throws {
        @Sendable func shipping(waits: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("room", context) {
                    if waits { _ = try await context.receive(Semantics.proceed) }
                    try await world.step("ship", context)
                }
            }
            return [workflow.strict()]
        }
        try await play(shipping(waits: true)) { simulation in
            try await simulation.redeploy(shipping(waits: false))
            #expect(try await simulation.status() == .paused)
            try await simulation.control("run", .cancel)
            try await accept(simulation)
            #expect(try await simulation.status() == .cancelled)
        }
        #expect(world.effects == ["charge room", "refund room"])
    }

    private func reminding(within outer: Duration?) -> [any RegisterableWorkflow] {
        @Sendable func wait(_ context: WorkflowContext) async throws {
            for _ in 1...2 {
                do {
                    _ = try await context.withTimeout(.seconds(20)) { try await context.receive(Semantics.proceed) }
                } catch let error as WorkflowError where error.code == .timedOut {
                    try await world.step("remind", context)
                }
            }
            _ = try await context.receive(Semantics.proceed)
        }
        let workflow = Semantics.workflow { context in
            try await world.book("room", context) {
                guard let outer else { return try await wait(context) }
                try await context.withTimeout(outer) { try await wait(context) }
            }
        }
        return [workflow]
    }

    @Test("a new outer timeout starts at the deploy, and leaves the inner ones their timers", arguments: [1, 25, 45])
    func outerTimeout(seconds: Int) async throws {
        try await play(reminding(within: nil)) { simulation in
            await simulation.advance(by: .seconds(seconds))
            try await deploy(reminding(within: .seconds(200)), simulation)
            await simulation.advance(by: .seconds(100))
            try await deploy(reminding(within: .seconds(200)), simulation)
            #expect(try await pauseReason(simulation) == "running")
            #expect(world.effects == ["charge room", "remind", "remind"])
            #expect(try await simulation.status(after: 100) == .failed)
        }
        #expect(world.effects.last == "refund room")
    }

    @Test("a timeout that is added to a long loop costs one more replay, and not one for each iteration")
    func timeoutInLoop() async throws {
        @Sendable func looping(hasOuter: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if hasOuter { world.add("replay") }
                for index in 0...50 {
                    @Sendable func inner() async throws {
                        try await context.withTimeout(.hours(1)) {
                            try await context.step("work") { _ in }
                            if index == 50 { _ = try await context.receive(Semantics.proceed) }
                        }
                    }
                    try await hasOuter ? context.withTimeout(.hours(2), inner) : inner()
                }
            }
            return [workflow]
        }
        try await play(looping(hasOuter: false)) { simulation in
            try await deploy(looping(hasOuter: true), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect((2...3).contains(world.effects.count))
    }

    @Test("reordered branches keep the deadlines of their timeouts", arguments: [10, 25])
    func reorderedTimeouts(deployedAfter: Int) async throws {
        @Sendable func waiting(_ seconds: [Int]) -> [any RegisterableWorkflow] {
            together(
                seconds.map { length in
                    { context in
                        let signal = WorkflowSignal<Int>("within \(length)")
                        _ = try? await context.withTimeout(.seconds(length)) { try await context.receive(signal) }
                        try await world.step("after \(length)", context)
                    }
                })
        }
        try await play(waiting([600, 20])) { simulation in
            await simulation.advance(by: .seconds(deployedAfter))
            try await deploy(waiting([20, 600]), simulation)
            await simulation.advance(by: .seconds(8))
            #expect(try await pauseReason(simulation) == "running")
            #expect(world.effects == ["after 20"])
            #expect(try await simulation.status(after: 590) == .completed)
        }
    }

    @Test(
        "concurrent sleeps keep their timers when another is added before them",
        arguments: [[300, 20], [300, 20, 40], [20, 300, 40], [300, 400, 20, 40]])
    func addedSleep(seconds: [Int]) async throws {
        @Sendable func sleeping(_ seconds: [Int]) -> [any RegisterableWorkflow] {
            together(
                seconds.map { length in
                    { context in
                        // Only a hosted function may have several sleeps of one name at a time.
                        let setting = WorkflowOperation.TimerSetting.after(Int64(length) * 1_000_000_000)
                        let timer = try context.execution.timerKey("sleep", setting, isTimeout: false)
                        try await context.execution.sleep(setting, as: timer)
                        try await world.step("after \(length)", context)
                    }
                })
        }
        let old = seconds.filter { $0 < 100 }
        try await play(sleeping(old)) { simulation in
            await simulation.advance(by: .seconds(10))
            try await deploy(sleeping(seconds), simulation)
            await simulation.advance(by: .seconds(old.last == 20 ? 8 : 28))
            #expect(world.effects == old.map { "after \($0)" })
            #expect(try await simulation.status(after: 400) == .completed)
        }
        #expect(world.effects == seconds.sorted().map { "after \($0)" })
    }

    @Test(
        "a cancelled run gives a saga's running step the grace period, although a sibling has ended",
        arguments: [6, 600])
    func runningStep(seconds: Int) async throws {
        let workflow = Semantics.workflow { context in
            try await context.compensating { scope in
                try await withThrowingTaskGroup(of: Void.self) { group in
                    group.addTask {
                        try await world.step("charge", context, seconds: seconds)
                        scope.undo("refund") { _ in world.add("refund") }
                    }
                    group.addTask { _ = try await context.receive(Semantics.proceed) }
                    for try await _ in group {}
                }
            }
        }
        try await play([workflow]) { simulation in
            try await simulation.control("run", .cancel)
            #expect(try await simulation.status(after: 12) == .cancelled)
        }
        #expect(world.effects == (seconds == 6 ? ["charge", "refund"] : []))
    }

    @Test("a strict run pauses before a step that is added before the receipt of a message that was waiting")
    func stepBeforeReceipt() async throws {
        @Sendable func receiving(mails: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.step("charge", context, seconds: 3)
                if mails { try await world.step("mail", context) }
                for _ in 0..<2 { _ = try await context.receive(Semantics.proceed) }
            }
            return [workflow.strict()]
        }
        try await play(receiving(mails: false)) { simulation in
            try await simulation.signal("run", Semantics.proceed, 1)
            // The node crashes before it records the second wait.
            await simulation.advance(by: .milliseconds(1_200))
            try await simulation.redeploy(receiving(mails: true))
            #expect(try await pauseReason(simulation).contains("starts step mail#0, which is new"))
            try await deploy(receiving(mails: false), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects == ["charge"])
    }

    @Test("an added wait whose message has arrived already does not skip the history", arguments: [false, true])
    func addedWaitWithMessage(isStrict: Bool) async throws {
        struct Bug: Error {}
        @Sendable func ordering(isChanged: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                if isChanged {
                    _ = try await context.receive(Semantics.proceed)
                    throw Bug()
                }
                try await world.step("charge", context)
                try await context.sleep(for: .seconds(3_600))
            }
            return [isStrict ? workflow.strict() : workflow]
        }
        try await play(ordering(isChanged: false)) { simulation in
            await simulation.advance(by: .seconds(3))
            try await simulation.signal("run", Semantics.proceed, 1)
            try await simulation.redeploy(ordering(isChanged: true))
            let reason = try await pauseReason(simulation)
            #expect(reason.contains(isStrict ? "which is new before the recorded step charge#0" : "would fail"))
        }
        #expect(world.effects == ["charge"])
    }

    @Test("a cancellation that arrives while the only node stops keeps the next step from starting")
    func cancelDuringStop() async throws {
        let workflow = Semantics.workflow { context in
            try await world.book("room", context) {
                try await world.step("pack", context, seconds: 6)
                try await world.step("ship", context)
            }
        }
        try await play([workflow]) { simulation in
            let node = try simulation.node(1)
            async let stopped: Void = simulation.stop(1)
            await simulation.advance(by: .seconds(1))
            _ = try await node.control("run", .cancel)
            await stopped
            simulation.restart(1)
            #expect(try await simulation.status(after: 10) == .cancelled)
        }
        #expect(world.effects == ["charge room", "pack", "refund room"])
    }

    @Test("an accepted step that fails pauses the run before a compensation that would lack an undo step")
    func acceptedStepFails() async throws {
        struct Fraud: Error {}
        @Sendable func booking(checks: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                try await world.book("room", context) {
                    if checks { try await context.step("check") { _ -> Void in throw Fraud() } }
                    try await world.book("car", context) { _ = try await context.receive(Semantics.proceed) }
                }
            }
            return [workflow.strict()]
        }
        try await play(booking(checks: false)) { simulation in
            try await deploy(booking(checks: true), simulation)
            try await accept(simulation)
            #expect(try await pauseReason(simulation).contains("charge car"))
            try await accept(simulation)
            #expect(try await simulation.status() == .failed)
            #expect(try await warnings(simulation).contains("may not have been undone"))
        }
    }

    @Test("an added shield does not reopen a wait that a cancellation had ended")
    func addedShield() async throws {
        @Sendable func shipping(isShielded: Bool) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                @Sendable func ship() async throws {
                    _ = try await context.receive(Semantics.proceed)
                    try await world.step("ship", context)
                }
                do {
                    if isShielded { try await context.shielded { try await ship() } } else { try await ship() }
                } catch {
                    try await world.step("refund", context)
                    try await context.sleep(for: .seconds(3_600))
                }
            }
            return [workflow]
        }
        try await play(shipping(isShielded: false)) { simulation in
            try await simulation.control("run", .cancel)
            await simulation.advance(by: .seconds(2))
            try await deploy(shipping(isShielded: true), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .paused)
        }
        #expect(world.effects == ["refund"])
    }

    @Test("a poll that ends sooner does not leave its later results to the next poll of that name")
    func loosenedPoll() async throws {
        let count = Lock(0)
        @Sendable func polling(until limit: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                for limit in [limit, 1] {
                    _ = try await context.poll(every: .milliseconds(100)) { _ in
                        count.withLock { exchange(&$0, with: $0 + 1) }
                    } until: {
                        $0 >= limit
                    }
                    try await world.step("ship", context)
                    _ = try await context.receive(Semantics.proceed)
                }
            }
            return [workflow]
        }
        try await play(polling(until: 2)) { simulation in
            try await deploy(polling(until: 0), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            #expect(try await pauseReason(simulation).contains("earlier poll"))
            try await accept(simulation)
            try await deploy(polling(until: 0), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            #expect(try await simulation.status() == .completed)
        }
    }
}
