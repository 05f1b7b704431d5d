import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Controls during a hold", .timeLimit(.minutes(5)))
struct HeldControlTests {
    private typealias Samples = QueueSamples

    @Test("a bulk operation runs to its end during a hold")
    func bulk() async throws {
        try await Samples.run(nodes: 3) { simulation, node in
            for number in 0..<25 { try await node.start(Samples.held, id: "r\(number)", input: 0) }
            try await simulation.hold()
            var request = BulkRequest(.terminate, WorkflowFilter(type: "held"))
            request.rate = 1
            let operation = try await node.bulk.wait(for: node.bulk.start(request).id, timeout: .seconds(60))
            #expect(operation.status == .completed && operation.done == 25)
        }
    }

    @Test("a cancelled run starts no step after bad code has paused it")
    func mismatch() async throws {
        let (effects, isBad) = (Notes(), Lock(false))
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            if isBad.withLock({ $0 }) {
                _ = try await context.step("quote") { _ in "7" }
            } else {
                _ = try await context.step("quote") { _ in 7 }
            }
            _ = try await context.receive(Samples.go)
            try await context.step("charge") { _ in effects.add("charge") }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(2))
            try await simulation.hold()
            isBad.withLock { $0 = true }
            try await node.signal("r", Samples.go, 1)
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(3))
            try #require(try await node.describe("r").info.status == .paused)
            isBad.withLock { $0 = false }
            for action in [WorkflowAction.cancel, .resume] { try await node.control("r", action) }
            await simulation.advance(by: .seconds(3))
            #expect(try await node.describe("r").info.status == .cancelled)
        }
        #expect(effects.lines.isEmpty)
    }

    @Test("a step that ignores a hold puts no other run in doubt, and does not keep its node from stopping")
    func hungStep() async throws {
        let (effects, release) = (Notes(), Latch())
        let order = Workflow<Int, Int>("order", version: 1) { number, context in
            if number == 1 { _ = try await context.receive(Samples.go) }
            try await context.step("charge") { _ in
                if number == 0 { await release.wait() } else { effects.add("charge") }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            defer { release.open() }
            let node = try simulation.node(1)
            for number in 0...1 { try await node.start(order, id: "r\(number)", input: number) }
            await simulation.advance(by: .seconds(2))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(25))
            let status = try await node.holdStatus()
            #expect(status.busyNodes == [1] && status.interruptedRuns == ["r0"])
            try await node.signal("r1", Samples.go, 1)
            try await node.start(order, id: "r2", input: 2)
            for action in [WorkflowAction.pause, .cancel, .resume] {
                for id in ["r1", "r2"] { try await node.control(id, action) }
            }
            try await node.control("r0", .terminate)
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(3))
            try #require(effects.lines.isEmpty)
            await simulation.stop(1)
        }
    }

    @Test("a schedule answers commands during a hold, and fires only after it", arguments: [5, 3_600])
    func schedule(seconds: Int) async throws {
        try await Samples.run(nodes: 3) { simulation, node in
            for name in ["paused", "changed"] {
                try await node.createSchedule(name, Schedule("quick", everySeconds: seconds, input: 0))
            }
            try await simulation.hold()
            await simulation.advance(by: .seconds(40))
            #expect(try await node.router.changeSchedule("paused", .pause(note: "")).isPaused)
            for input: JSONValue in [1, 2] {
                _ = try await node.router.changeSchedule(
                    "changed", .replace(Schedule("quick", everySeconds: 5, input: input)))
                await simulation.advance(by: .seconds(12))
            }
            #expect(try await node.count(WorkflowFilter(type: "quick")).total == 0)
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(2))
            #expect(try await node.schedules().map { $0.fired > 0 } == [true, false])
        }
    }

    @Test("a hold names the run whose step a crash cuts off, and not a waiting one")
    func crashDuringHold() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { seconds, context in
            try await context.step("charge") { try await $0.clock.sleep(for: .seconds(seconds)) }
            return try await context.receive(Samples.go)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            for (id, seconds) in [("waiting", 0), ("busy", 100)] {
                try await simulation.node(1).start(order, id: id, input: seconds)
            }
            await simulation.advance(by: .seconds(3))
            try await simulation.node(1).holdFleet()
            await simulation.advance(by: .seconds(1))
            simulation.crash(1)
            simulation.restart(1)
            await simulation.advance(by: .seconds(5))
            #expect(try await simulation.node(1).holdStatus().interruptedRuns == ["busy"])
        }
    }

    @Test(
        "a run that is cancelled during a hold starts no step, unless the hold has cut that step off",
        arguments: ["restart", "crash", "pause"], [1, 3])
    func cancelled(disturbance: String, nodes: Int) async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { seconds, context in
            try await context.step("reserve") { step in
                try await step.clock.sleep(for: .seconds(seconds))
                effects.add("reserve \(context.workflowID)")
            }
            if seconds == 0 { _ = try await context.receive(Samples.go) }
            try await context.step("charge") { _ in effects.add("charge \(context.workflowID)") }
            return 0
        }
        try await withSimulation(seed: 1, nodes: nodes, workflows: [order]) { simulation in
            let ids = ["waiting", "busy", "cut off", "new"]
            for (id, seconds) in zip(ids, [0, 2, 100]) {
                try await simulation.node(1).start(order, id: id, input: seconds)
            }
            await simulation.advance(by: .seconds(1))
            try await simulation.hold()
            #expect(try await simulation.node(1).holdStatus().interruptedRuns == ["cut off"])
            try await simulation.node(1).start(order, id: "new", input: 1)
            try await simulation.node(1).signal("waiting", Samples.go, 1)
            for id in ids {
                for action in disturbance == "pause" ? [WorkflowAction.pause, .cancel, .resume] : [.cancel] {
                    try await simulation.node(1).control(id, action)
                }
            }
            for number in [1] + (1...nodes) where disturbance != "pause" {
                if disturbance == "crash" { simulation.crash(number) } else { await simulation.stop(number) }
                simulation.restart(number)
                await simulation.advance(by: .seconds(5))
            }
            try await simulation.node(1).resumeFleet()
            await simulation.advance(by: .seconds(110))
            #expect(try await simulation.node(1).count().byStatus == [.cancelled: 4])
        }
        #expect(effects.lines == ["reserve waiting", "reserve busy", "reserve cut off"])
    }

    @Test("a step that the hold cuts off puts no step of another branch in doubt")
    func otherBranches() async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            var policy = RetryPolicy(attempts: nil)
            policy.delay = .seconds(5)
            _ = try await context.map([0, 3, 30]) { [policy] seconds in
                try await context.step("quote", retry: policy) { step in
                    effects.add("quote \(seconds)")
                    if seconds == 0 { throw Samples.Refusal() }
                    try await step.clock.sleep(for: .seconds(seconds))
                }
                try await context.step("charge") { _ in effects.add("charge") }
            }.get()
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(1))
            try await simulation.hold()
            try await node.control("r", .cancel)
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(40))
        }
        #expect(effects.lines.sorted() == ["quote 0", "quote 3", "quote 30", "quote 30"])
    }

    @Test("a hold names a run whose step it cuts off after a pause")
    func pausedDuringGracePeriod() async throws {
        let slow = Workflow<Int, Int>("slow", version: 1) { seconds, context in
            try await context.step("work") { try await $0.clock.sleep(for: .seconds(seconds)) }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [slow]) { simulation in
            let node = try simulation.node(1)
            for seconds in [5, 30] { try await node.start(slow, id: "r\(seconds)", input: seconds) }
            await simulation.advance(by: .seconds(1))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(1))
            for id in ["r5", "r30"] { try await node.control(id, .pause) }
            try await simulation.hold()
            #expect(try await node.holdStatus().interruptedRuns == ["r30"])
        }
    }

    @Test("no step starts inside a timeout that has expired during the hold", arguments: [false, true])
    func expiredTimeout(sleeps: Bool) async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try? await context.withTimeout(.seconds(20)) {
                if sleeps { try await context.sleep(for: .seconds(3)) }
                if !sleeps { try await context.step("quote") { try await $0.clock.sleep(for: .seconds(3)) } }
                try await context.step("charge") { _ in effects.add("charge") }
            }
            try await context.step("close") { _ in effects.add("close") }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let run = try await simulation.node(1).start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(1))
            try await simulation.hold()
            await simulation.advance(by: .seconds(30))
            try await simulation.node(1).resumeFleet()
            _ = try await run.result()
        }
        #expect(effects.lines == ["close"])
    }

    @Test("a hold admits no run and saves up no rate")
    func admission() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(rate: .init(1, per: .seconds(5))))
            try await simulation.hold()
            for id in ["a", "b", "c"] {
                try await node.enqueue(id)
                await simulation.advance(by: .seconds(6))
            }
            #expect(try await node.reason("a") == "the fleet is on hold")
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(1))
            #expect(try await node.admitted() == ["a"])
        }
    }

    @Test("a hold uses up no timeout, also across a restart from a snapshot")
    func timeout() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            ($0.groups.snapshotThreshold, $0.groups.entriesKeptBehindSnapshot) = (4, 1)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) { simulation in
            func start(_ id: String) async throws {
                try await simulation.node(1).start(
                    Samples.held, id: id, input: 0, options: .init(timeout: .seconds(20)))
            }
            try await start("before")
            await simulation.advance(by: .seconds(10))
            try await simulation.hold()
            for number in 0..<9 { try await start("during \(number)") }
            await simulation.advance(by: .seconds(60))
            try await simulation.redeploy(Samples.all)
            try await simulation.node(1).resumeFleet()
            for expected in [0, 1, 10] {
                await simulation.advance(by: .seconds(8))
                #expect(try await simulation.node(1).count().timedOut == expected)
            }
        }
    }
}

extension SimulatedCluster {
    fileprivate func hold() async throws {
        try await node(1).holdFleet()
        try await wait(until: "the hold has taken effect") {
            let status = try await self.node(1).holdStatus()
            return status.isHeld && status.busyNodes.isEmpty && status.unreachableNodes.isEmpty
        }
    }
}
