import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Bodies on workers", .timeLimit(.minutes(5)))
struct BodyWorkerTests {
    struct Broken: Error, Codable {}

    private static let word = WorkflowSignal<String>("word")
    private static let doubled = WorkflowUpdate<Int, Int>("doubled")
    private static let said = WorkflowQuery<Bool, [String]>("said")
    private static let add = ObjectMethod<Int, Int>("add")
    private static let counter = DurableObject("counter", version: 1, initial: 0).on(add) {
        (count: inout Int, more: Int) in
        count += more
        return count
    }
    private static let child = Workflow("child", version: 1) {
        (number: Int, context: WorkflowContext) async throws -> Int in
        if context.executionNumber == 1 { try await context.continueAsNew(number + 1) }
        return try await context.step("square") { _ in number * number }
    }

    /// Uses each kind of thing that a body can ask for.
    private static let all = Workflow("all", version: 1) {
        (_: Int, context: WorkflowContext) async throws -> [String] in
        let words = context.variable([String]())
        func say(_ value: some CustomStringConvertible) {
            let text = value.description
            words.update { $0.append(text) }
        }
        context.answer(said) { _ in words.value }
        var sum = 0
        for number in 1...12 {
            sum += try await context.step("add") { step in
                try await step.clock.sleep(for: .milliseconds(200))
                return number
            }
            try await context.checkpoint("sum", sum)
        }
        say(sum)
        say(
            try await context.step("again", retry: RetryPolicy(attempts: 2)) {
                if $0.attempt == 1 { throw Broken() } else { 2 }
            })
        do { try await context.step("broken") { _ in throw Broken() } } catch is Broken { say("broken") }
        try await context.sleep(for: .seconds(5))
        try await context.setAttributes(["stage": "late"])
        say(try await context.attributes["stage"] ?? "")
        try await context.emit(1)
        say(try await context.child(child, input: 2).result())
        say(try await context.call(counter, context.workflowID, add, 4))
        say(try await context.receive(word))
        let request = try await context.receive(doubled)
        try await request.reply(request.input * 2)
        do {
            say(try await context.awakeable("never", as: Int.self, within: .seconds(1)).value())
        } catch is WorkflowError { say("late") }
        return words.value
    }

    private static let workflows: [any RegisterableWorkflow] = [all, child, counter]
    private static let words = ["78", "2", "broken", "late", "9", "4", "hello", "late"]

    /// Nodes whose own code for the workflows fails the test.
    private static func withNodes(
        _ workflows: [any RegisterableWorkflow], seed: UInt64 = 1, lends: Bool = true,
        configure: @escaping @Sendable (inout NodeConfiguration) -> Void = { _ in },
        _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        let lent = workflows.map { WorkflowDefinition(type: $0.definition.type) { _, _ in throw Broken() }.onWorkers() }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { configuration in
            snapshotOften(&configuration)
            configuration.limits.stepsInMemory = 2
            configure(&configuration)
        }
        try await withSimulation(seed: seed, nodes: 0, workflows: [], configure: configure) { simulation in
            simulation.hasWorkers = true
            for _ in 1...3 { simulation.addNode(workflows: lends ? lent : workflows) }
            try await simulation.untilFormed()
            try await body(simulation)
        }
    }

    private static func info(_ id: String, _ simulation: SimulatedCluster) async throws -> WorkflowInfo {
        try await simulation.ask { try await $0.describe(id).info }
    }

    @Test("a body on a worker records what it does on a node, rests while it waits, and answers queries")
    func sameRecord() async throws {
        let records = Lock<[[String]]>([])
        for lends in [false, true] {
            try await Self.withNodes(Self.workflows, lends: lends) { simulation in
                try await SimulatedBodyWorkers().run(["w"], Self.workflows, in: simulation) {
                    let run = try await simulation.submit(Self.all, id: "a", input: 0)
                    await simulation.advance(by: .seconds(2))
                    #expect(try await Self.info("a", simulation).worker == (lends ? "w" : nil))
                    await simulation.advance(by: .seconds(20))
                    #expect(try await Self.info("a", simulation).worker == nil)
                    #expect(try await simulation.query("a", Self.said, true) == Array(Self.words.prefix(6)))
                    try await simulation.signal("a", Self.word, "hello", from: ("test", 1))
                    #expect(try await simulation.update("a", Self.doubled, 4, updateID: "u") == 8)
                    #expect(try await run.result() == Self.words)
                    let ended = try await simulation.ask { try await $0.describe("a") }
                    #expect(ended.epoch == 2 && ended.info.worker == nil, "it was assigned again only when it woke")
                    let events = try await simulation.ask { try await $0.wholeHistory(of: "a").events }
                    records.withLock { $0.append(events.map { "\($0.name)#\($0.occurrence)" }) }
                }
            }
        }
        #expect(records.withLock { $0[0] } == records.withLock { $0[1] })
    }

    @Test(
        "runs end as they would, while workers are killed, cut off or give their bodies back, and nodes crash",
        arguments: [false, true])
    func faults(isOld: Bool) async throws {
        for seed in Simulation.seeds(10) {
            try await Self.withNodes(Self.workflows, seed: seed) { simulation in
                let (workers, world) = (SimulatedBodyWorkers(), simulation.world)
                try await workers.run(["v", "w"], Self.workflows, isOld: isOld, in: simulation) {
                    for id in ["a", "b"] { _ = try await simulation.submit(Self.all, id: id, input: 0) }
                    let first = world.random(below: 4)
                    for fault in first..<first + 4 {
                        await simulation.advance(by: world.random(in: .zero ... .seconds(5)))
                        let (name, node) = (world.chance(0.5) ? "v" : "w", Int(world.random(below: 3)) + 1)
                        switch fault % 4 {
                        case 0: workers.kill(name)
                        case 1: workers.release(name)
                        case 2: workers.isCutOff.withLock { $0 = true }
                        default: simulation.crash(node, dropUnsynced: true)
                        }
                        await simulation.advance(by: world.random(in: .zero ... .seconds(12)))
                        workers.isCutOff.withLock { $0 = false }
                        if fault % 4 == 3 { simulation.restart(node) }
                    }
                    for id in ["a", "b"] {
                        try await simulation.signal(id, Self.word, "hello", from: ("test", 1))
                        #expect(try await simulation.update(id, Self.doubled, 4, updateID: "u") == 8, "seed \(seed)")
                        #expect(try await simulation.result(of: id, as: [String].self) == Self.words, "seed \(seed)")
                    }
                }
                try await simulation.untilConverged()
            }
        }
    }

    @Test("a signal that comes while its body is put to rest wakes it")
    func signalAtRest() async throws {
        let echo = Workflow("echo", version: 1) { (_: Int, context: WorkflowContext) in
            try await context.receive(Self.word, within: .seconds(3_000))
        }
        let restsSoon: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.restsAfter = .milliseconds(10) }
        try await Self.withNodes([echo], configure: restsSoon) { simulation in
            try await SimulatedBodyWorkers().run(["w"], [echo], in: simulation) {
                for moment in 0..<80 {
                    _ = try await simulation.submit(echo, id: "\(moment)", input: 0)
                    await simulation.advance(by: .milliseconds(moment))
                    try await simulation.signal("\(moment)", Self.word, "hello", from: ("test", 1))
                    try await simulation.wait(until: "run \(moment) has ended", within: .seconds(30)) {
                        try await Self.info("\(moment)", simulation).status == .completed
                    }
                }
            }
        }
    }

    @Test("a run says that it waits for a workflow worker, and its failure there is logged once")
    func waitAndFailure() async throws {
        let failing = Workflow<Int, Int>("failing", version: 1) { _, _ in throw Broken() }
        try await Self.withNodes([failing]) { simulation in
            _ = try await simulation.submit(failing, id: "a", input: 0)
            await simulation.advance(by: .seconds(1))
            let queued = try await simulation.node(1).forWorkers.queuedTasks(
                of: try await Self.info("a", simulation), limit: 9)
            #expect(queued.count == 1 && queued.first?.step == "" && queued.first?.hasWorkers == false)
            try await SimulatedBodyWorkers().run(["w"], [failing], in: simulation) {
                try await simulation.wait(until: "it has failed") {
                    try await Self.info("a", simulation).status == .failed
                }
                await simulation.advance(by: .seconds(1))
            }
            #expect(simulation.eventLog.ranges(of: "run failed id=a type=failing").count == 1)
        }
    }

    @Test("a run that ends one worker after the other is paused, and the one beside it goes on under a higher token")
    func poison() async throws {
        let workers = SimulatedBodyWorkers()
        let work = Workflow("work", version: 1) { (traps: Bool, context: WorkflowContext) in
            try await context.step("work") { step in
                try await step.clock.sleep(for: .seconds(4))
                if traps { workers.kill(SimulatedBodyWorkers.name ?? "") }
                try await step.clock.sleep(for: .seconds(20))
                return step.fencingToken
            }
        }
        try await Self.withNodes([work]) { simulation in
            try await workers.run(["w"], [work], in: simulation) {
                _ = try await simulation.submit(work, id: "bad", input: true)
                #expect(try await simulation.submit(work, id: "good", input: false).result() > 1)
                try await simulation.wait(until: "it is paused") {
                    try await Self.info("bad", simulation).status == .paused
                }
                #expect(try await Self.info("bad", simulation).reason?.hasPrefix("3 workers were lost") == true)
            }
        }
    }

    @Test("neither a step's emits nor incoming signals clear a suspect", arguments: [true, false])
    func noisySuspect(emits: Bool) async throws {
        let workers = SimulatedBodyWorkers()
        let work = Workflow("work", version: 1) { (traps: Bool, context: WorkflowContext) in
            try await context.step("work") { step in
                if traps, emits { try await context.emit("starting") }
                try await step.clock.sleep(for: .seconds(4))
                if traps { workers.kill(SimulatedBodyWorkers.name ?? "") }
                try await step.clock.sleep(for: .seconds(20))
                return 0
            }
        }
        try await Self.withNodes([work]) { simulation in
            try await workers.run(["w"], [work], in: simulation) {
                for id in ["bad", "good"] { _ = try await simulation.submit(work, id: id, input: id == "bad") }
                for number in 1...50 {
                    if !emits { try await simulation.signal("bad", Semantics.proceed, number) }
                    await simulation.advance(by: .seconds(3))
                }
                #expect(try await Self.info("bad", simulation).status == .paused)
                #expect(try await Self.info("good", simulation).status == .completed)
            }
        }
    }

    @Test(
        "a step whose heartbeats advance outlives nine workers, and one that is stuck outlives two",
        arguments: [(1, 9, nil), (1, 99, "10 workers"), (0, 9, "3 workers")] as [(Int, Int, String?)])
    func advancingSuspect(stride: Int, end: Int, reason: String?) async throws {
        let workers = SimulatedBodyWorkers()
        let work = Workflow("work", version: 1) { (_: Int, context: WorkflowContext) in
            try await context.step("work") { step in
                let done = try step.lastProgress(as: Int.self) ?? 0
                guard done < end else { return done }
                try await step.heartbeat(done + stride)
                try await step.clock.sleep(for: .seconds(4))
                workers.kill(SimulatedBodyWorkers.name ?? "")
                try await step.clock.sleep(for: .seconds(20))
                return 0
            }
        }
        try await Self.withNodes([work]) { simulation in
            try await workers.run(["w"], [work], in: simulation) {
                _ = try await simulation.submit(work, id: "long", input: 0)
                await simulation.advance(by: .seconds(300))
                let info = try await Self.info("long", simulation)
                #expect(info.status == (reason == nil ? .completed : .paused))
                if let reason { #expect(info.reason?.hasPrefix(reason) == true) }
            }
        }
    }

    @Test("a step whose start is recorded only on its second worker stays a suspect, so its neighbour is not paused")
    func lateStart() async throws {
        let (workers, hasBegun) = (SimulatedBodyWorkers(), Lock(false))
        let work = Workflow("work", version: 1) { (traps: Bool, context: WorkflowContext) in
            try await context.step("work") { step in
                guard traps else { return try await step.clock.sleep(for: .seconds(30)) }
                let isFirst = !hasBegun.withLock { exchange(&$0, with: true) }
                try await step.clock.sleep(for: isFirst ? .milliseconds(100) : .seconds(4))
                workers.kill(SimulatedBodyWorkers.name ?? "")
                try await step.clock.sleep(for: .seconds(30))
            }
            return 0
        }
        try await Self.withNodes([work]) { simulation in
            try await workers.run(["w"], [work], in: simulation) {
                _ = try await simulation.submit(work, id: "good", input: false)
                await simulation.advance(by: .seconds(5))
                _ = try await simulation.submit(work, id: "bad", input: true)
                await simulation.advance(by: .seconds(150))
                #expect(try await Self.info("bad", simulation).status == .paused)
                #expect(try await Self.info("good", simulation).status == .completed)
            }
        }
    }

    @Test("a body on a worker hears that its run is cancelled, or terminated", arguments: [false, true])
    func ends(isOld: Bool) async throws {
        let heard = Lock<[String: Bool]>([:])
        let long = Workflow("long", version: 1) { (_: Int, context: WorkflowContext) async throws -> Int in
            defer { heard.withLock { $0[context.workflowID] = context.isTerminated } }
            while true { try await context.step("tick") { try await $0.clock.sleep(for: .seconds(1)) } }
        }
        try await Self.withNodes([long]) { simulation in
            try await SimulatedBodyWorkers().run(["w"], [long], isOld: isOld, in: simulation) {
                for (id, action) in [("cancelled", WorkflowAction.cancel), ("terminated", .terminate)] {
                    _ = try await simulation.submit(long, id: id, input: 0)
                    await simulation.advance(by: .seconds(3))
                    _ = try await simulation.control(id, action)
                    await simulation.advance(by: .seconds(3))
                    #expect(try await Self.info(id, simulation).status.description == id)
                }
                #expect(heard.withLock { $0 } == ["cancelled": false, "terminated": true])
            }
        }
    }

    @Test("a task of a body on a worker is tried again, outlives that worker, and is in a history that can be replayed")
    func task() async throws {
        let asks = Workflow("asks", version: 1) { (number: Int, context: WorkflowContext) in
            try await context.task("double", input: number, queue: "numbers", as: Int.self)
        }
        let history = Lock<WorkflowHistory?>(nil)
        try await Self.withNodes([asks]) { simulation in
            let workers = SimulatedBodyWorkers()
            try await workers.run(["w"], [asks], in: simulation) {
                let run = try await simulation.submit(asks, id: "a", input: 3)
                let worker = TaskWorker(id: "t", queue: "numbers", tasks: ["double"], slots: 1)
                for outcome in [TaskOutcome.failed(TaskFailure(type: "", message: "no")), .done(Array("6".utf8))] {
                    let tasks = try await simulation.ask {
                        try await $0.forWorkers.tasks(for: worker, wait: .seconds(10))
                    }
                    let token = try #require(tasks.first.flatMap { TaskToken($0.token) })
                    if outcome.output != nil { workers.kill("w") }
                    try await simulation.ask { try await $0.forWorkers.finishTask(token, outcome) }
                }
                #expect(try await run.result() == 6)
                let whole = try await simulation.ask { try await $0.wholeHistory(of: "a") }
                history.withLock { $0 = whole }
            }
        }
        try await replay(history: try #require(history.withLock { $0 }), against: asks)
    }

    @Test(
        "a run is paused by a worker without the keys and goes on with them, and a query without a worker says so")
    func withoutKeys() async throws {
        let codec = PayloadCoding([try AESGCMCodec(keys: ["k": [UInt8](repeating: 1, count: 32)], current: "k")])
        let encrypts: @Sendable (inout NodeConfiguration) -> Void = { $0.codec = codec }
        try await Self.withNodes(Self.workflows, configure: encrypts) { simulation in
            _ = try await simulation.submit(Self.all, id: "a", input: 0)
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).query("a", Self.said, true)
            }
            #expect(error?.message.contains("no worker of queue") == true)
            try await SimulatedBodyWorkers().run(["w"], Self.workflows, in: simulation) {
                try await simulation.wait(until: "it is paused") {
                    try await Self.info("a", simulation).status == .paused
                }
                #expect(try await Self.info("a", simulation).reason?.contains("--payload-keys") == true)
            }
            _ = try await simulation.control("a", .resume)
            try await SimulatedBodyWorkers().run(["v"], Self.workflows, codec: codec, in: simulation) {
                try await simulation.signal("a", Self.word, "hello", from: ("test", 1))
                #expect(try await simulation.update("a", Self.doubled, 4, updateID: "u") == 8)
                #expect(try await simulation.result(of: "a", as: [String].self) == Self.words)
            }
        }
    }

    @Test("a worker that cannot read its owner's answer has the run paused, and says why")
    func unreadableAnswer() async throws {
        let link = BodyLink<BodyNews, BodyCall>(on: EventLoop())
        let owner = BodyOwner()
        owner.attach { link.send($0) }
        owner.inspect(about: nil) { _ in Issue.record("there is no run to look at") }
        owner.hear(.init(value: LinkBytes([0x80])), to: 1)
        let said = String(decoding: try await link.outgoing(from: 0), as: UTF8.self)
        #expect(said.contains("mismatch") && said.contains("the nodes' version"))
    }
}
