import Flotilla
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Runs `body` on nodes that have no workflows.
func withStockFleet(
    seed: UInt64 = 1, nodes: Int = 3, _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
) async throws {
    try await withSimulation(seed: seed, nodes: nodes, workflows: [], configure: snapshotOften) { simulation in
        try await simulation.untilFormed()
        try await body(simulation)
    }
}

@Suite("Leases of workers", .timeLimit(.minutes(30)))
struct WorkerLeaseTests {
    private static let note = WorkflowSignal<Int>("note")
    private static let add = ObjectMethod<Int, Int>("add")
    private static let counter = DurableObject("counter", version: 1, initial: 0).on(add) {
        (count: inout Int, more: Int) in
        count += more
        return count
    }
    /// The idempotency key of each attempt, with its fencing tokens.
    private let ledger = Lock<[String: [UInt64]]>([:])
    private let workers = SimulatedBodyWorkers()

    private func work(_ name: String, _ duration: Duration, _ context: WorkflowContext) async throws {
        try await context.step(name) { [ledger] step in
            ledger.withLock { $0[step.idempotencyKey, default: []].append(step.fencingToken) }
            try await step.clock.sleep(for: duration)
        }
    }

    private var slow: Workflow<Int, Int> {
        Workflow("slow", version: 1) { seconds, context in
            try await work("first", .seconds(seconds), context)
            try await work("second", .zero, context)
            return seconds
        }
    }

    /// Has calls of all kinds open at any moment.
    private var busy: Workflow<Int, Int> {
        Workflow("busy", version: 1) { sum, context in
            var sum = sum
            for _ in 1...3 {
                async let long: Void = work("long", .seconds(4), context)
                async let child = context.child(slow, input: 1).result()
                for number in 1...5 {
                    try await work("short", .milliseconds(300), context)
                    try await context.checkpoint("number", number)
                    try await context.sleep(for: .milliseconds(100))
                }
                sum += try await context.call(Self.counter, context.workflowID, Self.add, 1)
                sum += try await context.receive(Self.note)
                sum += try await child
                try await long
            }
            if context.executionNumber == 1 { try await context.continueAsNew(sum) }
            return sum
        }
    }

    private var repeated: [String] { ledger.withLock { $0.filter { $0.value.count > 1 }.keys.sorted() } }
    private var running: Int { ["v", "w"].reduce(0) { $0 + (workers[$1]?.status.running ?? 0) } }

    private func withRun(
        of seconds: Int, nodes: Int = 3,
        _ body: @escaping @Sendable (SimulatedCluster, _ owner: Int) async throws -> Void
    ) async throws {
        try await withStockFleet(nodes: nodes) { simulation in
            try await workers.run(["w"], [slow], in: simulation) {
                await simulation.advance(by: .seconds(1))
                _ = try await simulation.submit(slow, id: "a", input: seconds)
                await simulation.advance(by: .seconds(1))
                let owner = try #require(try await simulation.ask { try await $0.describe("a").info.owner })
                try await body(simulation, Int(owner.rawValue))
            }
        }
    }

    @Test("no step of a healthy worker runs twice while nodes restart, crash and join, and workers close")
    func faults() async throws {
        for seed in Simulation.seeds(10) {
            ledger.withLock { $0 = [:] }
            try await withStockFleet(seed: seed) { simulation in
                let (world, ids) = (simulation.world, ["a", "b", "c"])
                try await workers.run(["v", "w"], [busy, slow, Self.counter], in: simulation) {
                    await simulation.advance(by: .seconds(2))
                    for id in ids { _ = try await simulation.submit(busy, id: id, input: 0) }
                    for round in UInt64(1)...6 {
                        await simulation.advance(by: world.random(in: .zero ... .seconds(3)))
                        let (fault, node) = (world.random(below: 6), Int(world.random(below: 3)) + 1)
                        switch fault {
                        case 0, 1: await simulation.stop(node)
                        case 2, 3: simulation.crash(node, dropUnsynced: true)
                        case 4: workers.release(world.chance(0.5) ? "v" : "w")
                        default: simulation.addNode(workflows: [])
                        }
                        for id in ids { try await simulation.signal(id, Self.note, 10, from: ("test", round)) }
                        await simulation.advance(by: world.random(in: .zero ... .seconds(5)))
                        if fault < 4 { simulation.restart(node) }
                        try await simulation.untilFormed()
                    }
                    for id in ids { #expect(try await simulation.result(of: id, as: Int.self) == 87, "seed \(seed)") }
                    try await simulation.wait(until: "all slots are free", within: .seconds(30)) { running == 0 }
                }
                #expect(repeated == [] && ledger.withLock { $0.count } == 144, "seed \(seed)")
            }
        }
    }

    @Test("a step outlasts the restart of all nodes, and keeps its fencing token", arguments: [1, 3], [false, true])
    func outage(nodes: Int, crashes: Bool) async throws {
        try await withRun(of: 20, nodes: nodes) { (simulation, _) throws in
            for node in 1...nodes { if crashes { simulation.crash(node) } else { await simulation.stop(node) } }
            await simulation.advance(by: .seconds(20))
            for node in 1...nodes { simulation.restart(node) }
            #expect(try await simulation.result(of: "a", as: Int.self) == 20)
        }
        #expect(ledger.withLock { Array($0.values) } == [[1], [1]])
    }

    @Test("a step outlasts a lost quorum, although a load balancer keeps its worker from the surviving owner")
    func lostQuorum() async throws {
        try await withRun(of: 40) { (simulation, owner) throws in
            let others = (1...3).filter { $0 != owner }
            for node in others { simulation.crash(node) }
            await simulation.advance(by: .seconds(2))
            workers.isCutOff.withLock { $0 = true }
            await simulation.advance(by: .seconds(20))
            for node in others { simulation.restart(node) }
            await simulation.advance(by: .seconds(4))
            workers.isCutOff.withLock { $0 = false }
            #expect(try await simulation.result(of: "a", as: Int.self) == 40)
        }
        #expect(repeated == [])
    }

    @Test("callers that fill a worker leave a slot for their objects", arguments: [1, 4])
    func fullOfCallers(concurrency: Int) async throws {
        let caller = Workflow("caller", version: 1) { (number: Int, context: WorkflowContext) in
            try await work("first", .seconds(1), context)
            return try await context.call(Self.counter, "\(number % 3)", Self.add, 1)
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [caller, Self.counter], concurrency: concurrency, in: simulation) {
                await simulation.advance(by: .seconds(2))
                for number in 0..<9 { _ = try await simulation.submit(caller, id: "\(number)", input: number) }
                var sum = 0
                for number in 0..<9 { sum += try await simulation.result(of: "\(number)", as: Int.self) }
                #expect(sum == 18)
            }
        }
    }

    @Test("callers of a stuck object take at most ten times the concurrency, and still leave it a slot")
    func stuckObject() async throws {
        let caller = Workflow("caller", version: 1) { (_: Int, context: WorkflowContext) in
            try await context.call(Self.counter, "stuck", Self.add, 1)
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [caller, Self.counter], concurrency: 1, in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(caller, id: "first", input: 0)
                _ = try await simulation.result(of: "first", as: Int.self)
                _ = try await simulation.control("object.counter/stuck", .pause)
                for number in 0..<15 { _ = try await simulation.submit(caller, id: "\(number)", input: 0) }
                await simulation.advance(by: .seconds(25))
                #expect(running == 10)
                _ = try await simulation.control("object.counter/stuck", .resume)
                var counts: Set<Int> = []
                for number in 0..<15 { counts.insert(try await simulation.result(of: "\(number)", as: Int.self)) }
                #expect(counts == Set(2...16))
            }
        }
    }

    @Test("no step starts between the moment that a step sees the close and the grace period")
    func noStepAfterClosing() async throws {
        let code = Workflow<Int, Bool>("closing", version: 1) { _, context in
            try await context.step("first") { $0.heart.execution.noteShutdown() }
            return try await context.step("second") { $0.isClosing }
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [code], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(code, id: "a", input: 0)
                await simulation.advance(by: .seconds(1))
                workers.release("w")
                #expect(try await simulation.result(of: "a", as: Bool.self) == false)
            }
        }
    }

    @Test("a timeout cancels its step while the worker closes")
    func timeoutWhileClosing() async throws {
        let code = Workflow<Int, Bool>("limited", version: 1) { _, context in
            do {
                try await context.withTimeout(.seconds(3)) { try await work("long", .seconds(9), context) }
                return false
            } catch let error as WorkflowError where error.code == .timedOut {
                return true
            }
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [code], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(code, id: "a", input: 0)
                await simulation.advance(by: .seconds(1))
                workers.release("w")
                #expect(try await simulation.result(of: "a", as: Bool.self))
            }
        }
        #expect(repeated == [])
    }

    @Test("a suspect that records a step, or runs for a minute, lets the next one in", arguments: [20, 1_000])
    func suspects(seconds: Int) async throws {
        let code = Workflow<Int, Int>("endless", version: 1) { _, context in
            while true { try await work("long", .seconds(seconds), context) }
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [code], in: simulation) {
                await simulation.advance(by: .seconds(2))
                for id in ["a", "b"] { _ = try await simulation.submit(code, id: id, input: 0) }
                for _ in 1...2 {
                    try await simulation.wait(until: "both run", within: .seconds(30)) { running == 2 }
                    await simulation.advance(by: .seconds(4))
                    workers.kill("w")
                    await simulation.advance(by: .seconds(15))
                }
                #expect(running == 1)
                await simulation.advance(by: .seconds(min(seconds, 60) + 5))
                #expect(running == 2)
            }
        }
    }

    @Test("suspects with short steps follow each other without waiting for a poll to end")
    func manySuspects() async throws {
        let isSlow = Lock(true)
        let code = Workflow<Int, Int>("order", version: 1) { _, context in
            try await work("pack", isSlow.withLock { $0 } ? .seconds(100) : .milliseconds(20), context)
            try await work("ship", .seconds(100), context)
            return 0
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [code], loss: 0, in: simulation) {
                await simulation.advance(by: .seconds(2))
                for id in 1...30 { _ = try await simulation.submit(code, id: "\(id)", input: 0) }
                for round in 1...2 {
                    try await simulation.wait(until: "all run", within: .seconds(30)) { running == 30 }
                    await simulation.advance(by: .seconds(4))
                    isSlow.withLock { $0 = round == 1 }
                    workers.kill("w")
                    await simulation.advance(by: .seconds(20))
                }
                #expect(running == 30)
            }
        }
    }

    @Test("a worker that was frozen does not begin the run that it was sent meanwhile")
    func frozenWorker() async throws {
        for delay in 0..<8 {
            ledger.withLock { $0 = [:] }
            try await withStockFleet(nodes: 1) { simulation in
                try await workers.run(["w"], [slow], loss: 0, in: simulation) {
                    await simulation.advance(by: .seconds(2) + .milliseconds(130 * delay))
                    let process = try #require(simulation.world.process(of: NodeID(99)))
                    _ = try await simulation.submit(slow, id: "a", input: 1)
                    await simulation.advance(by: .milliseconds(delay))
                    process.pause()
                    await simulation.advance(by: .seconds(20))
                    _ = try await simulation.ask { try await $0.control("a", .terminate) }
                    let before = ledger.withLock { $0 }
                    process.resume()
                    await simulation.advance(by: .seconds(10))
                    #expect(ledger.withLock { $0 } == before && running == 0)
                }
            }
        }
    }

    @Test("large results cross a slow link, and no step runs again", arguments: [1, 3], [30_000, 125_000])
    func slowLink(nodes: Int, rate: Int) async throws {
        let code = Workflow<Int, Int>("export", version: 1) { [ledger] size, context in
            try await context.step("dump") { step in
                ledger.withLock { $0[step.idempotencyKey, default: []].append(step.fencingToken) }
                return String(repeating: "x", count: size)
            }.count
        }
        workers.bandwidth.withLock { $0 = rate }
        try await withStockFleet(nodes: nodes) { simulation in
            try await workers.run(["w"], [code], loss: 0, in: simulation) {
                await simulation.advance(by: .seconds(2))
                for id in ["a", "b", "c"] { _ = try await simulation.submit(code, id: id, input: 600_000) }
                await simulation.advance(by: .seconds(20 + 9_000_000 / rate))
                for id in ["a", "b", "c"] {
                    #expect(try await simulation.ask { try await $0.describe(id).info.status } == .completed)
                }
            }
        }
        #expect(repeated == [])
    }

    @Test("an expired lease is not adopted: the step runs again under a higher token, and its first execution stops")
    func expiry() async throws {
        try await withRun(of: 100) { (simulation, owner) throws in
            workers.isCutOff.withLock { $0 = true }
            await simulation.advance(by: .seconds(13))
            await simulation.stop(owner)
            workers.isCutOff.withLock { $0 = false }
            await simulation.advance(by: .seconds(15))
            #expect(running == 1 && workers["w"]?.status.adoptionCount == 0)
            #expect(try await simulation.result(of: "a", as: Int.self) == 100)
        }
        let tokens = ledger.withLock { $0.sorted { $0.key < $1.key }.map(\.value) }
        #expect(tokens.map(\.count) == [2, 1] && tokens[0][0] < tokens[0][1])
    }

    @Test(
        "an execution ends whose run was cancelled, paused or terminated while it had no owner",
        arguments: [WorkflowAction.cancel, .pause, .terminate])
    func betweenOwners(action: WorkflowAction) async throws {
        try await withRun(of: action == .cancel ? 10 : 1_000) { (simulation, owner) throws in
            simulation.crash(owner)
            _ = try await simulation.control("a", action)
            try await simulation.wait(until: "the slot is free", within: .seconds(30)) { running == 0 }
        }
        #expect(ledger.withLock { Array($0.values) } == [[1]])
    }

    @Test("a step that is longer than the grace period outlasts the drain of its run's node")
    func drain() async throws {
        try await withRun(of: 60) { simulation, owner in
            try await simulation.node(1).running().core.manage([.drainNode(NodeID(UInt64(owner)), isDraining: true)])
            #expect(try await simulation.result(of: "a", as: Int.self) == 60)
            #expect(workers["w"]?.status.adoptionCount == 1)
        }
        #expect(ledger.withLock { Array($0.values) } == [[1], [1]])
    }

    @Test("a node that stops during the grace period of a pause records the worker's step")
    func stopDuringPause() async throws {
        try await withRun(of: 6) { simulation, owner in
            _ = try await simulation.control("a", .pause)
            await simulation.advance(by: .seconds(1))
            await simulation.stop(owner)
            await simulation.advance(by: .seconds(15))
            _ = try await simulation.control("a", .resume)
            #expect(try await simulation.result(of: "a", as: Int.self) == 6)
        }
        #expect(repeated == [])
    }

    @Test("a second reason to drain does not cut the grace period of a worker's step", arguments: [false, true])
    func secondDrain(isHeld: Bool) async throws {
        try await withRun(of: 6) { simulation, owner in
            if isHeld { try await simulation.node(owner).holdFleet() }
            try await simulation.control("a", .pause)
            if !isHeld { try await simulation.control("a", .cancel) }
            await simulation.advance(by: .seconds(8))
            if isHeld { try await simulation.node(owner).resumeFleet() }
            try await simulation.control("a", .resume)
            await simulation.advance(by: .seconds(20))
            #expect(try await simulation.ask { try await $0.describe("a").info.status.isFinished })
        }
        #expect(repeated == [])
    }

    @Test("a stalled worker gives its runs up and takes no others until it recovers")
    func stall() async throws {
        try await withRun(of: 5) { (simulation, _) throws in
            workers["w"]?.setStalled(true)
            await simulation.advance(by: .seconds(2))
            #expect(try await simulation.ask { try await $0.describe("a").info.worker } == nil)
            #expect(running == 0 && workers["w"]?.status.problem != nil)
            workers["w"]?.setStalled(false)
            #expect(try await simulation.result(of: "a", as: Int.self) == 5)
        }
    }

    @Test("a worker takes no more runs than its concurrency, and large values cross its stream")
    func limits() async throws {
        let (active, text) = (Lock((now: 0, most: 0)), String(repeating: "x", count: 600_000))
        let large = Workflow("large", version: 1) { (number: Int, context: WorkflowContext) in
            try await context.step("make") { step in
                active.withLock { $0 = ($0.now + 1, max($0.most, $0.now + 1)) }
                defer { active.withLock { $0.now -= 1 } }
                try await step.clock.sleep(for: .seconds(1))
                return number == 0 ? text : ""
            }.utf8.count
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [large], concurrency: 3, loss: 0.1, in: simulation) {
                await simulation.advance(by: .seconds(2))
                for number in 0..<10 { _ = try await simulation.submit(large, id: "\(number)", input: number) }
                for number in 0..<10 {
                    #expect(try await simulation.result(of: "\(number)", as: Int.self) == (number == 0 ? 600_000 : 0))
                }
            }
        }
        #expect(active.withLock { $0.most } == 3)
    }

    @Test("no step repeats while a load balancer still sends requests to a node that hangs", arguments: [false, true])
    func hangingNode(isOwner: Bool) async throws {
        try await withRun(of: 60) { simulation, owner in
            simulation.crash(isOwner ? owner : owner % 3 + 1)
            workers.hanging.withLock { $0 = 0.8 }
            await simulation.advance(by: .seconds(35))
            workers.hanging.withLock { $0 = 0 }
            await simulation.advance(by: .seconds(40))
            let status = try await simulation.ask { try await $0.describe("a").info.status }
            #expect(status == .completed && repeated.isEmpty)
        }
    }

    @Test("no step repeats while a load balancer still sends requests to a node that was removed")
    func removedNode() async throws {
        try await withRun(of: 60, nodes: 4) { simulation, owner in
            let removed = owner % 4 + 1
            simulation.crash(removed)
            try await simulation.ask { try await $0.removeNode(NodeID(UInt64(removed))) }
            workers.isCutOff.withLock { $0 = true }
            await simulation.advance(by: .seconds(25))
            workers.isCutOff.withLock { $0 = false }
            await simulation.advance(by: .seconds(50))
            let status = try await simulation.ask { try await $0.describe("a").info.status }
            #expect(status == .completed && repeated.isEmpty)
        }
    }

    @Test("runs that fill their queue's concurrency limit can still call an object")
    func objectBesideLimit() async throws {
        let calling = Workflow<Int, Int>("calling", version: 1) { _, context in
            try await context.call(Self.counter, "shared", Self.add, 1)
        }
        try await withStockFleet { simulation in
            try await simulation.ask { try await $0.forWorkers.limitQueue("default", QueueLimits(concurrency: 1)) }
            try await workers.run(["w"], [calling, Self.counter], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(calling, id: "a", input: 0)
                await simulation.advance(by: .seconds(30))
                #expect(try await simulation.ask { try await $0.describe("a").info.status } == .completed)
            }
        }
    }

    @Test("a step that ends within the grace period of a hold is recorded although its owner crashes")
    func crashDuringHold() async throws {
        try await withRun(of: 9) { simulation, owner in
            try await simulation.ask { try await $0.holdFleet() }
            simulation.crash(owner)
            simulation.restart(owner)
            await simulation.advance(by: .seconds(20))
            #expect(ledger.withLock { $0.count } == 1)
            try await simulation.ask { try await $0.resumeFleet() }
            await simulation.advance(by: .seconds(20))
            #expect(ledger.withLock { $0.count } == 2 && repeated.isEmpty)
        }
    }

    @Test("a drain that overtakes the start of a function puts no step in doubt", arguments: [false, true])
    func drainBeforeStart(isOnWorker: Bool) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, _ in 0 }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let (node, key) = (try simulation.node(1), RunKey(defaultNamespace, "r"))
            _ = try await node.start(order, id: "r", input: 0).result()
            let router = try await node.router
            let engine = try await router.engines.engine(of: router.directory.home(of: "r"))
            let run = try await engine.recordedRun(key)
            let execution =
                isOnWorker
                ? RunExecution(
                    key: key, recorded: run, environment: engine.environment,
                    mode: .worker(BodyOwner(refersObject: false)))
                : RunExecution(key: key, recorded: run, environment: engine.environment)
            if !isOnWorker { _ = engine.listener(for: execution) }
            execution.drain(for: .hold)
            execution.end(isTerminated: false)
            #expect(execution.hasStoppedInOrder)
        }
    }

    @Test("a step that a hold cuts off puts no step of another branch in doubt")
    func cutOffDuringHold() async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try await context.map([5, 30]) { seconds in
                try await context.step("quote") { try await $0.clock.sleep(for: .seconds(seconds)) }
                try await context.step("charge") { _ in effects.add("charge") }
            }.get()
            return 0
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [order], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(order, id: "a", input: 0)
                await simulation.advance(by: .seconds(1))
                try await simulation.ask { try await $0.holdFleet() }
                await simulation.advance(by: .seconds(15))
                #expect(try await simulation.ask { try await $0.holdStatus().interruptedRuns } == ["a"])
                try await simulation.control("a", .cancel)
                try await simulation.ask { try await $0.resumeFleet() }
                await simulation.advance(by: .seconds(40))
                let steps = try await simulation.ask { try await $0.describe("a").steps }
                #expect(steps.count { $0.name.contains("quote") } == 2 && effects.lines.isEmpty)
            }
        }
    }

    @Test(
        "a hold names a stopped run until its step has ended on the worker, also after a restart of the nodes",
        arguments: [WorkflowAction.pause, .terminate])
    func abandonedStep(action: WorkflowAction) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            let loop = context.execution.environment.loop
            try await context.step("charge") { _ in
                await withCheckedContinuation { (done: CheckedContinuation<Void, Never>) in
                    loop.execute { _ = loop.schedule(at: loop.now.advanced(by: .seconds(120))) { done.resume() } }
                }
            }
            return 0
        }
        try await withStockFleet { simulation in
            func named() async throws -> [String]? {
                try await simulation.ask { try await $0.holdStatus().interruptedRuns }
            }
            try await workers.run(["w"], [order], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(order, id: "a", input: 0)
                await simulation.advance(by: .seconds(1))
                try await simulation.control("a", action)
                await simulation.advance(by: .seconds(40))
                try await simulation.ask { try await $0.holdFleet() }
                #expect(try await named() == ["a"])
                for node in simulation.nodes {
                    simulation.crash(node)
                    simulation.restart(node)
                    await simulation.advance(by: .seconds(5))
                }
                #expect(try await named() == ["a"])
                await simulation.advance(by: .seconds(120))
                #expect(try await named() == nil)
            }
        }
    }

    @Test("a hold names the run of a worker that is lost during it")
    func killedDuringHold() async throws {
        try await withStockFleet { simulation in
            try await workers.run(["w"], [slow], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(slow, id: "a", input: 600)
                await simulation.advance(by: .seconds(3))
                workers.kill("w")
                // Its silence must be noticed within the grace period.
                await simulation.advance(by: .seconds(5))
                try await simulation.ask { try await $0.holdFleet() }
                await simulation.advance(by: .seconds(20))
                #expect(try await simulation.ask { try await $0.holdStatus().interruptedRuns } == ["a"])
                try await simulation.control("a", .terminate)
                let warnings = try await simulation.ask { try await $0.describe("a").warnings }
                #expect(warnings?.contains { $0.contains("may have had its effect") } == true)
            }
        }
    }

    @Test("a rolling restart of the nodes keeps a queue's concurrency limit")
    func limitDuringRestarts() async throws {
        try await withStockFleet { simulation in
            try await simulation.ask { try await $0.forWorkers.limitQueue("default", QueueLimits(concurrency: 2)) }
            try await workers.run(["w"], [slow], in: simulation) {
                await simulation.advance(by: .seconds(2))
                for number in 1...9 { _ = try await simulation.submit(slow, id: "\(number)", input: 600) }
                for node in 1...3 {
                    await simulation.advance(by: .seconds(15))
                    await simulation.stop(node)
                    simulation.restart(node)
                }
                await simulation.advance(by: .seconds(15))
                #expect(ledger.withLock { $0.count } == 2)
            }
        }
    }

    @Test(
        "a step that ends within the grace period of a pause is recorded although its owner crashes",
        arguments: [1, 3], [0, 40])
    func crashDuringPause(nodes: Int, downtime: Int) async throws {
        try await withRun(of: 6, nodes: nodes) { simulation, owner in
            _ = try await simulation.control("a", .pause)
            await simulation.advance(by: .seconds(1))
            simulation.crash(owner)
            await simulation.advance(by: .seconds(downtime))
            simulation.restart(owner)
            await simulation.advance(by: .seconds(30))
            #expect(running == 0 && ledger.withLock { $0.count } == 1)
            _ = try await simulation.control("a", .resume)
            #expect(try await simulation.result(of: "a", as: Int.self) == 6)
        }
        #expect(repeated == [])
    }

    @Test("a cancellation during the stop of the only node ends its own run, beside one on a worker")
    func cancelDuringStop() async throws {
        let local = Workflow<Int, Int>("local", version: 1) { _, context in
            try await work("pack", .seconds(4), context)
            try await work("ship", .zero, context)
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [local]) { simulation in
            try await simulation.untilFormed()
            try await workers.run(["w"], [slow], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(slow, id: "a", input: 20)
                _ = try await simulation.submit(local, id: "b", input: 0)
                await simulation.advance(by: .seconds(1))
                let node = try simulation.node(1)
                async let stopped: Void = simulation.stop(1)
                await simulation.advance(by: .seconds(1))
                _ = try await node.control("b", .cancel)
                await stopped
                simulation.restart(1)
                #expect(try await simulation.result(of: "a", as: Int.self) == 20)
                #expect(try await simulation.ask { try await $0.describe("b").info.status } == .cancelled)
            }
        }
        #expect(repeated == [] && ledger.withLock { $0.count } == 3)
    }

    @Test("a run that is paused after its owner's loss records its step, and starts no other")
    func pauseAfterCrash() async throws {
        try await withRun(of: 2) { simulation, owner in
            simulation.crash(owner)
            _ = try await simulation.control("a", .pause)
            await simulation.advance(by: .seconds(30))
            #expect(running == 0 && ledger.withLock { $0.count } == 1)
            _ = try await simulation.control("a", .resume)
            #expect(try await simulation.result(of: "a", as: Int.self) == 2)
        }
        #expect(repeated == [])
    }

    @Test("a run that polls for its child's work gives that child its slot")
    func pollingParent() async throws {
        let parent = Workflow<Int, Int>("parent", version: 1) { _, context in
            let child = try await context.child(slow, input: 0)
            try await context.poll(every: .milliseconds(700)) { _ in ledger.withLock { $0.count == 2 } }
            return try await child.result()
        }
        try await withStockFleet { simulation in
            try await workers.run(["w"], [parent, slow], concurrency: 1, in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(parent, id: "a", input: 0)
                await simulation.advance(by: .seconds(30))
                #expect(try await simulation.ask { try await $0.describe("a").info.status } == .completed)
            }
        }
    }

    @Test(
        "a resume takes back the grace period of a pause, and another pause starts it again", arguments: [false, true])
    func resumedInTime(isPausedAgain: Bool) async throws {
        try await withRun(of: 30) { simulation, _ in
            try await simulation.control("a", .pause)
            await simulation.advance(by: .seconds(1))
            try await simulation.control("a", .resume)
            if isPausedAgain { try await simulation.control("a", .pause) }
            await simulation.advance(by: .seconds(15))
            try await simulation.control("a", .resume)
            #expect(try await simulation.node(1).result(of: "a", as: Int.self, timeout: .seconds(60)) == 30)
        }
        #expect(repeated.count == (isPausedAgain ? 1 : 0))
    }

    @Test("a resume also saves the running step if the run's node is lost during the pause", arguments: [0, 6])
    func resumedAfterFailover(seconds: Int) async throws {
        try await withRun(of: 30) { simulation, owner in
            try await simulation.control("a", .pause)
            await simulation.advance(by: .milliseconds(200))
            simulation.crash(owner)
            await simulation.advance(by: .seconds(seconds))
            try await simulation.control("a", .resume)
            #expect(try await simulation.node(owner % 3 + 1).result(of: "a", as: Int.self, timeout: .seconds(90)) == 30)
        }
        #expect(repeated == [])
    }
}
