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

@Suite("Cleanup that is interrupted", .timeLimit(.minutes(5)))
struct InterruptedCleanupTests {
    private typealias Samples = QueueSamples
    private static let options = StartOptions(timeout: .seconds(5), gracePeriod: .seconds(30))
    private let effects = Notes()

    private func payment(refund: @escaping @Sendable (StepContext) async throws -> Void) -> Workflow<Int, Int> {
        Workflow("payment", version: 1) { [effects] _, context in
            try await context.compensating { scope in
                try await context.step("charge") { _ in effects.add("charge") }
                scope.undo("refund") { step in
                    try await refund(step)
                    effects.add("refund")
                }
                return try await context.receive(Samples.go)
            }
        }
    }

    @Test(
        "one retry of a parent redoes the failures of children that it terminated in their cleanup",
        arguments: [false, true])
    func failedChildren(staysDown: Bool) async throws {
        let isDown = Lock(true)
        let child = Workflow<Int, Int>("inner", version: 1) { [effects] seconds, context in
            _ = try? await context.step("handled") { _ -> Int in
                effects.add("handled")
                throw Samples.Refusal()
            }
            do {
                try await context.step("ship") { _ in if isDown.withLock({ $0 }) { throw Samples.Refusal() } }
            } catch {
                try await context.step("tidy") { try await $0.clock.sleep(for: .seconds(seconds)) }
                throw error
            }
            return seconds
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            let slow = try await context.child(child, id: "slow", input: 5)
            return try await context.child(child, id: "fast", input: 1).result() + slow.result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, child]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(10))
            try #require(try await node.describe("slow").info.status == .terminated)
            isDown.withLock { $0 = staysDown }
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(20))
            #expect(try await node.describe("p").info.status == (staysDown ? .failed : .completed))
        }
        #expect(effects.lines.count == 2)
    }

    @Test(
        "a cancelled run repeats a refund that a hold has cut off, although a rollback has removed its cause",
        arguments: [true, false])
    func rolledBackCause(isUndo: Bool) async throws {
        let (effects, isBad) = (Notes(), Lock(true))
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            let refund: @Sendable (StepContext) async throws -> Void = { step in
                if isBad.withLock({ $0 }) { try await step.clock.sleep(for: .seconds(900)) }
                effects.add("refund")
            }
            do {
                try await context.compensating { scope in
                    try await context.step("charge") { _ in effects.add("charge") }
                    if isUndo { scope.undo("refund") { try await refund($0) } }
                    if isBad.withLock({ $0 }) { throw QueueSamples.Refusal() }
                    _ = try await context.receive(QueueSamples.go)
                }
            } catch {
                if !isUndo { try await context.shielded { try await context.step("refund") { try await refund($0) } } }
                throw error
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(15))
            try await node.control("r", .cancel)
            isBad.withLock { $0 = false }
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(5))
            #expect(try await node.describe("r").info.status == .cancelled)
        }
        #expect(effects.lines == ["charge", "refund"])
    }

    @Test(
        "a step that runs again after its timeout has expired in a hold gets the grace period", arguments: [2, 900],
        [false, true])
    func overdueStep(seconds: Int, crashesAgain: Bool) async throws {
        let (effects, delay) = (Notes(), Lock(900))
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.compensating { scope in
                try await context.withTimeout(.seconds(20)) {
                    try await context.step("charge") { try await $0.clock.sleep(for: .seconds(delay.withLock { $0 })) }
                    scope.undo("refund") { _ in effects.add("refund") }
                    try await context.step("ship") { _ in effects.add("ship") }
                }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(30))
            delay.withLock { $0 = seconds }
            try await node.resumeFleet()
            if crashesAgain {
                await simulation.advance(by: .seconds(1))
                simulation.crash(1)
                simulation.restart(1)
                try await simulation.untilFormed()
            }
            await simulation.advance(by: .seconds(12))
            #expect(try await simulation.node(1).describe("r").info.status == .failed)
        }
        #expect(effects.lines == (seconds == 2 ? ["refund"] : []))
    }

    @Test("a timeout cuts off a hung step although another branch has compensated")
    func hungSibling() async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.compensating { outer in
                outer.undo("release") { _ in effects.add("release") }
                _ = try await context.map([0, 900]) { seconds in
                    try await context.compensating { scope in
                        try await context.step("charge") { step in
                            effects.add("charge")
                            try await step.clock.sleep(for: .seconds(seconds))
                        }
                        scope.undo("refund") { _ in effects.add("refund") }
                        try await context.sleep(for: .seconds(900))
                    }
                }.get()
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(
                order, id: "r", input: 0, options: StartOptions(timeout: .seconds(6), gracePeriod: .seconds(15)))
            await simulation.advance(by: .seconds(30))
            #expect(try await node.describe("r").info.status == .terminated)
            await #expect(throws: WorkflowError.self) { try await node.control("r", .retry) }
        }
        #expect(effects.lines == ["charge", "charge", "refund", "release"])
    }

    @Test("cutting off a hung step does not repeat a running refund", arguments: [false, true], [1, 2])
    func runningRefund(beginsEarly: Bool, hangingAttempt: Int) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { [effects] _, context in
            _ = try await context.map([1, 900]) { seconds in
                try await context.compensating { scope in
                    try await context.step("charge") { try await $0.clock.sleep(for: .seconds(seconds)) }
                    scope.undo("refund") { step in
                        if step.attempt < hangingAttempt { throw Samples.Refusal() }
                        effects.add("refund")
                        try await step.clock.sleep(for: .seconds(900))
                    }
                    if beginsEarly { throw Samples.Refusal() }
                    try await context.sleep(for: .seconds(900))
                }
            }.get()
            return 0
        }
        try await simulate([order]) { simulation in
            try await simulation.node(1).start(order, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(80))
            #expect(try await simulation.node(1).describe("r").info.reason?.hasSuffix("is unfinished") == true)
        }
        #expect(effects.lines == ["refund"])
    }

    @Test("a refund that a crash and a rollback have interrupted stays cleanup", arguments: [300, 3_000])
    func rolledBackRefund(milliseconds: Int) async throws {
        let isBad = Lock(true)
        let order = Workflow<Int, Int>("order", version: 1) { [effects] _, context in
            do {
                try await context.step("charge") { _ in effects.add("charge") }
                if isBad.withLock({ $0 }) { throw Samples.Refusal() }
                try await context.step("ship") { _ in effects.add("ship") }
                return 0
            } catch {
                try await context.shielded {
                    try await context.step("refund") { step in
                        if isBad.withLock({ $0 }) { try await step.clock.sleep(for: .seconds(900)) }
                        effects.add("refund")
                    }
                }
                throw error
            }
        }
        try await simulate([order]) { simulation in
            try await simulation.node(1).start(order, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .milliseconds(milliseconds))
            try await simulation.node(1).control("r", .pause)
            simulation.crash(1)
            isBad.withLock { $0 = false }
            simulation.restart(1)
            await simulation.advance(by: .seconds(15))
            let node = try simulation.node(1)
            try await node.control("r", .resume)
            await simulation.advance(by: .seconds(5))
            #expect(try await node.describe("r").info.status == .cancelled)
            await Samples.expect(.wrongState) { try await node.control("r", .retry) }
        }
        #expect(effects.lines == ["charge", "refund"])
    }

    @Test("a step that a hold has cut off gets the grace period beside a failed branch", arguments: [2, 900])
    func failedSibling(seconds: Int) async throws {
        let delay = Lock(900)
        let order = Workflow<Int, Int>("order", version: 1) { [effects] _, context in
            try await context.compensating { scope in
                scope.undo("release") { _ in effects.add("release") }
                _ = try await context.map([true, false]) { charges in
                    guard charges else {
                        _ = try await context.child(Samples.held, id: "c", input: 0).result()
                        return
                    }
                    try await context.step("charge") { try await $0.clock.sleep(for: .seconds(delay.withLock { $0 })) }
                    scope.undo("refund") { _ in effects.add("refund") }
                }.get()
            }
            return 0
        }
        try await simulate([order, Samples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(15))
            try await node.control("c", .terminate)
            delay.withLock { $0 = seconds }
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(12))
            let run = try await node.describe("r")
            #expect(run.info.status == .failed && (run.warnings ?? []).count == (seconds == 2 ? 0 : 1))
        }
        #expect(effects.lines == (seconds == 2 ? ["refund", "release"] : ["release"]))
    }

    @Test(
        "a run pauses if a rollback has removed a step that its compensation had yet to undo", arguments: [false, true])
    func removedInCompensation(hangs: Bool) async throws {
        let isBad = Lock(true)
        let order = Workflow<Int, Int>("order", version: 1) { [effects] _, context in
            try await context.compensating { scope in
                scope.undo("release") { _ in effects.add("release") }
                if isBad.withLock({ $0 }) {
                    try await context.step("fee") { _ in effects.add("fee") }
                    scope.undo("waive") { _ in effects.add("waive") }
                }
                try await context.step("charge") { _ in effects.add("charge") }
                scope.undo("refund") { step in
                    guard isBad.withLock({ $0 }) else { return effects.add("refund") }
                    if hangs { try await step.clock.sleep(for: .seconds(900)) }
                    throw Samples.Refusal()
                }
                throw Samples.Refusal()
            }
        }
        try await simulate([order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(15))
            isBad.withLock { $0 = false }
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(5))
            try #require(try await node.describe("r").info.status == .paused)
            isBad.withLock { $0 = true }
            try await node.control("r", .resume)
            await simulation.advance(by: .seconds(5))
        }
        #expect(effects.lines == ["fee", "charge", "refund", "waive", "release"])
    }

    @Test("the grace period starts over after an interruption", arguments: ["outage", "restart", "hold"])
    func renewed(interruption: String) async throws {
        let payment = payment { try await $0.clock.sleep(for: .seconds(25)) }
        try await withSimulation(seed: 1, nodes: 1, workflows: [payment]) { simulation in
            try await simulation.node(1).start(payment, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(15))
            if interruption == "hold" {
                try await simulation.node(1).holdFleet()
                await simulation.advance(by: .seconds(20))
                try await simulation.node(1).resumeFleet()
            } else {
                simulation.crash(1)
                await simulation.advance(by: .seconds(interruption == "outage" ? 60 : 1))
                simulation.restart(1)
                try await simulation.untilFormed()
            }
            await simulation.advance(by: .seconds(40))
            #expect(try await simulation.node(1).describe("r").info.status == .cancelled)
        }
    }

    @Test("repeated interruptions do not extend the grace period forever")
    func bounded() async throws {
        let payment = payment { try await $0.clock.sleep(for: .seconds(900)) }
        try await withSimulation(seed: 1, nodes: 1, workflows: [payment]) { simulation in
            try await simulation.node(1).start(payment, id: "r", input: 0, options: Self.options)
            for _ in 0..<15 {
                await simulation.advance(by: .seconds(10))
                try await simulation.node(1).holdFleet()
                try await simulation.node(1).resumeFleet()
            }
            let info = try await simulation.node(1).describe("r").info
            #expect(info.status == .terminated, "\(info.reason ?? "")")
        }
    }

    @Test(
        "cleanup that outlasts its grace period is reported, and can be continued", arguments: [false, true],
        [false, true])
    func unfinished(hangs: Bool, isCancelledFirst: Bool) async throws {
        let isDown = Lock(true)
        let payment = payment { step in
            guard isDown.withLock({ $0 }) else { return }
            if hangs { try await step.clock.sleep(for: .seconds(900)) }
            throw Samples.Refusal()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [payment.strict()]) { simulation in
            let node = try simulation.node(1)
            let options = StartOptions(timeout: .seconds(2), gracePeriod: .seconds(3))
            try await node.start(payment, id: "r", input: 0, options: options)
            await simulation.advance(by: .seconds(1))
            if isCancelledFirst { try await node.control("r", .cancel) }
            for isLast in [false, true] {
                await simulation.advance(by: .seconds(10))
                #expect(try await node.describe("r").info.reason == "timed out after 2s; its cleanup is unfinished")
                #expect(try await node.facts(maxAge: .zero).problems.contains { $0.code == .cleanupUnfinished })
                isDown.withLock { $0 = !isLast }
                try await node.control("r", hangs ? .resume : .retry)
            }
            await simulation.advance(by: .seconds(1))
            #expect(try await node.describe("r").info.status == .cancelled)
            await Samples.expect(.wrongState) { try await node.control("r", .retry) }
            #expect(try await !node.facts(maxAge: .zero).problems.contains { $0.code == .cleanupUnfinished })
            await Samples.expect(.wrongState) { try await node.control("r", .resume) }
        }
        #expect(effects.lines == ["charge", "refund"])
    }

    @Test(
        "a child that is cancelled with its parent compensates, unless an operator terminates the parent",
        arguments: ["cancel", "bulk", "ids", "timeout", "terminate", "only the parent"])
    func children(end: String) async throws {
        let payment = payment { try await $0.clock.sleep(for: .seconds(3)) }
        let options = end == "timeout" ? Self.options : StartOptions()
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.sleep(for: .milliseconds(500))
            return try await context.child(payment, id: "c", input: 0, options: options).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0, options: options)
            await simulation.advance(by: .seconds(2))
            if end == "cancel" || end == "terminate" {
                try await node.control("c", .cancel)
                try await node.control("p", end == "cancel" ? .cancel : .terminate)
            } else if end != "timeout" {
                var request = BulkRequest(.cancel, WorkflowFilter(type: end == "only the parent" ? "outer" : nil))
                (request.rate, request.ids) = (1, end == "ids" ? ["p", "c"] : nil)
                _ = try await node.bulk.start(request)
            }
            await simulation.advance(by: .seconds(15))
        }
        #expect(effects.lines.contains("refund") == !["terminate", "only the parent"].contains(end))
    }

    private let log = Notes()

    private func simulate(
        _ workflows: [any RegisterableWorkflow], _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        let logger = FlotillaLogger(level: .warning) { [log] _, message, _ in log.add("\(message)") }
        try await withSimulation(seed: 1, nodes: 1, workflows: workflows, configure: { $0.logger = logger }, body)
    }

    /// Starts the child "c", and fails after 2 s until it is retried.
    private func failingParent(of child: Workflow<Int, Int>, _ policy: ParentClosePolicy = .terminate) -> Workflow<
        Int, Int
    > {
        let hasFailed = Lock(false)
        return Workflow("outer", version: 1) { _, context in
            let child = try await context.child(child, id: "c", input: 0, whenParentEnds: policy)
            try await context.sleep(for: .seconds(2))
            try await context.step("check") { _ in
                if hasFailed.withLock({ $0 }) { return }
                hasFailed.withLock { $0 = true }
                throw Samples.Refusal()
            }
            return try await child.result()
        }
    }

    @Test("continued cleanup reopens its own children and no others", arguments: [false, true])
    func cleanupChildren(isShielded: Bool) async throws {
        let child = Workflow<Int, Int>("inner", version: 1) { seconds, context in
            try await context.sleep(for: .seconds(seconds))
            return 0
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            let forward = try await context.child(child, id: "forward", input: 50)
            func refund() async throws -> Int { try await context.child(child, id: "refund", input: 40).result() }
            if isShielded { return try await context.shielded(refund) }
            do { return try await forward.result() } catch { return try await refund() }
        }
        try await simulate([parent.strict(), child]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(60))
            try await node.control("p", .resume)
            await simulation.advance(by: .seconds(3))
            #expect(try await node.describe("p").info.status == .completed)
            #expect(try await node.describe("refund").info.status == .completed)
            #expect(try await node.describe("forward").info.status == .terminated)
        }
    }

    @Test(
        "a reopened child fails, and is reported, only if one of its joined failures is new", arguments: [false, true])
    func joinedFailures(isNew: Bool) async throws {
        let child = Workflow<Int, Int>("inner", version: 1) { [effects] _, context in
            var errors: [any Error] = []
            for name in ["a", "b"] {
                do {
                    try await context.step(name) { _ in
                        defer { effects.add(name) }
                        if !effects.lines.contains(name) { throw WorkflowError(.rejected, name) }
                    }
                } catch {
                    errors.append(error)
                }
                if name == (isNew ? "a" : "b") { try await context.sleep(for: .seconds(4)) }
            }
            if errors.isEmpty { return 0 }
            let joined: any Error = Samples.Refusal()
            context.execution.state.withLock { [errors] in $0.failures.join(joined, causes: errors) }
            throw joined
        }
        let parent = failingParent(of: child)
        try await simulate([parent, child]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(10))
            #expect(try await node.describe("c").info.status == (isNew ? .failed : .completed))
        }
        #expect(log.lines.count { $0 == "run failed" } == (isNew ? 3 : 1))
    }

    @Test(
        "a paused child is reported, compensates, and starts over unless a bulk cancellation has marked it",
        arguments: [false, true])
    func markedChild(isMarked: Bool) async throws {
        let payment = payment { _ in }
        let parent = failingParent(of: payment, isMarked ? .terminate : .cancel)
        try await simulate([parent, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(1))
            let order = BulkOrder(action: .cancel, filter: WorkflowFilter(), reason: "", signal: nil)
            if isMarked {
                _ = try await node.running().router.perform(AnnounceCancellation(id: "c", order: order), on: "c")
            }
            try await node.control("c", .pause)
            await simulation.advance(by: .seconds(3))
            func warns(_ id: String, _ text: String) async throws -> Bool {
                try await node.describe(id).warnings?.contains { $0.hasPrefix(text) } == true
            }
            #expect(try await warns("c", "its parent has ended") == isMarked)
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(120))
            #expect(try await warns("p", "the retry waits") == !isMarked)
            try await node.control("c", .resume)
            await simulation.advance(by: .seconds(15))
            #expect(try await node.describe("c").warnings?.isEmpty != false)
        }
        #expect(effects.lines == ["charge", "refund"] + (isMarked ? [] : ["charge"]))
        #expect(log.lines.count { $0.contains(isMarked ? "outlives its parent" : "the retry waits") } == 1)
    }

    @Test("terminating a run that its parent has cancelled terminates its cancelled children")
    func terminatedInCleanup() async throws {
        let payment = payment { try await $0.clock.sleep(for: .seconds(900)) }
        let child = Workflow<Int, Int>("inner", version: 1) { _, context in
            try await context.shielded { try await context.child(payment, id: "g", input: 0).result() }
        }
        let parent = failingParent(of: child, .cancel)
        try await simulate([parent, child, payment]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.control("g", .cancel)
            try await node.control("c", .terminate)
            await simulation.advance(by: .seconds(3))
            #expect(try await node.describe("g").info.status == .terminated)
        }
    }

    @Test("a termination abandons unfinished cleanup")
    func abandoned() async throws {
        let payment = payment { _ in throw Samples.Refusal() }
        try await simulate([payment]) { simulation in
            let node = try simulation.node(1)
            let options = StartOptions(timeout: .seconds(2), gracePeriod: .seconds(3))
            try await node.start(payment, id: "r", input: 0, options: options)
            await simulation.advance(by: .seconds(10))
            try #require(try await node.describe("r").info.reason?.hasSuffix("unfinished") == true)
            try await node.control("r", .terminate)
            for action in [WorkflowAction.resume, .retry] {
                await #expect(throws: WorkflowError.self) { try await node.control("r", action) }
            }
        }
    }

    @Test("a bulk operation continues unfinished cleanup only on request", arguments: [BulkAction.resume, .retry])
    func unfinishedInBulk(action: BulkAction) async throws {
        let isDown = Lock(true)
        let payment = payment { _ in if isDown.withLock({ $0 }) { throw Samples.Refusal() } }
        try await simulate([payment]) { simulation in
            let node = try simulation.node(1)
            let options = StartOptions(timeout: .seconds(2), gracePeriod: .seconds(3))
            for id in ["r", "other"] { try await node.start(payment, id: id, input: 0, options: options) }
            await simulation.advance(by: .seconds(1))
            try await node.control("r", .cancel)
            try await node.control("other", .terminate)
            await simulation.advance(by: .seconds(10))
            isDown.withLock { $0 = false }
            for statuses in [WorkflowStatus.allCases, [.terminated]] {
                #expect(try await node.describe("r").info.status == .terminated)
                _ = try await node.bulk.start(BulkRequest(action, WorkflowFilter(statuses: statuses)))
                await simulation.advance(by: .seconds(3))
            }
            #expect(try await node.describe("r").info.status == .cancelled)
            #expect(try await node.describe("other").info.status == .terminated)
        }
    }

    @Test("a cancellation ends the delay of a retried run")
    func delayed() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init())
            try await node.enqueue("r")
            try await node.finish("r", with: -1)
            try await node.setQueue("q", .init(concurrency: 0))
            try await node.control("r", .retry)
            _ = try await node.requeue("r", priority: nil, delay: .seconds(3_600))
            try await node.setQueue("q", .init())
            try await node.control("r", .cancel)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.describe("r").info.status.isFinished)
        }
    }
}
