import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Runs that time out", .timeLimit(.minutes(5)))
struct RunTimeoutTests {
    private typealias Samples = QueueSamples
    private static let options = StartOptions(timeout: .seconds(5), gracePeriod: .seconds(5))

    @Test("a paused run gets its grace period after the resume, and cannot be retried after its cleanup")
    func paused() async throws {
        try await Samples.run { simulation, node in
            for (id, seconds) in [("tidy", 3), ("slow", 100)] {
                try await node.start(Samples.tidy, id: id, input: seconds, options: Self.options)
                try await node.control(id, .pause)
            }
            await simulation.advance(by: .seconds(59))
            for id in ["tidy", "slow"] { try await node.control(id, .resume) }
            await simulation.advance(by: .seconds(6))
            let count = try await node.count(WorkflowFilter(attributes: ["$timedOut": "true"]))
            #expect(count.byStatus == [.cancelled: 1, .terminated: 1])
            #expect(try await node.describe("tidy").steps.contains { $0.name == "undo" })
            for id in ["tidy", "slow"] { await Samples.expect(.wrongState) { try await node.control(id, .retry) } }
        }
    }

    @Test(
        "a retry continues where the timeout has stopped the run, and repeats no recorded step",
        arguments: ["wait", "backoff", "slow step", "failing step", "hung step", "child"], [false, true])
    func retry(outage: String, isChild: Bool) async throws {
        let (effects, isDown) = (Notes(), Lock(true))
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.step("charge") { _ in effects.add("charge") }
            if outage == "wait" { _ = try await context.receive(Samples.go) }
            if outage == "child" { _ = try await context.child(Samples.held, id: "inner", input: 0).result() }
            try await context.step("fetch", retry: RetryPolicy(attempts: nil)) { step in
                guard isDown.withLock({ $0 }) else { return }
                if outage != "backoff" { try await step.clock.sleep(for: .seconds(outage == "hung step" ? 900 : 7)) }
                if outage != "slow step" { throw Samples.Refusal() }
            }
            try await context.step("ship") { _ in effects.add("ship") }
            return 1
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(order, id: "order", input: 0, options: Self.options).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order.strict(), parent, Samples.held]) { simulation in
            let (node, id) = (try simulation.node(1), isChild ? "outer" : "order")
            try await node.start(isChild ? parent : order, id: id, input: 0, options: isChild ? .init() : Self.options)
            await simulation.advance(by: .seconds(30))
            isDown.withLock { $0 = false }
            let filter = WorkflowFilter(attributes: isChild ? [:] : ["$timedOut": "true"])
            try #require(try await node.bulk.wait(for: node.bulk.start(BulkRequest(.retry, filter)).id).done == 1)
            await simulation.advance(by: .seconds(2))
            if let waiter = ["wait": "order", "child": "inner"][outage] {
                try await node.signal(waiter, Samples.go, 1)
            }
            #expect(try await simulation.result(of: id, as: Int.self, timeout: .seconds(30)) == 1)
            #expect(try await node.count().timedOut == 0)
        }
        #expect(effects.lines == ["charge", "ship"])
    }

    @Test("successful runs do not evict a run that has timed out")
    func retention() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            ($0.retention, $0.failedRetention) = (
                WorkflowRetention(age: nil, count: 1), WorkflowRetention(age: nil, count: 5)
            )
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) { simulation in
            let node = try simulation.node(1)
            try await node.start(Samples.held, id: "late", input: 0, options: Self.options)
            for number in 0..<4 {
                try await node.start(Samples.quick, id: "r\(number)", input: 0)
                await simulation.advance(by: .seconds(10))
            }
            #expect(try await node.list().runs.map(\.workflowID) == ["late", "r3"])
            #expect(try await node.running().failedRuns.totals["held"] == 1)
        }
    }

    @Test("a retry is refused after a refund that was archived, or cut off before its record", arguments: [0, 5])
    func hiddenCleanup(seconds: Int) async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            do {
                return try await context.receive(Samples.go)
            } catch let error as WorkflowError where error.code == .cancelled {
                _ = try await context.step("refund") { step in
                    effects.add("refund")
                    try await step.clock.sleep(for: .seconds(seconds))
                    return String(repeating: "x", count: 20_000)
                }
                throw error
            }
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.endedBytesInMemory = 0 }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order], configure: configure) { simulation in
            let node = try simulation.node(1)
            let options = StartOptions(timeout: .seconds(5), gracePeriod: .milliseconds(500))
            try await node.start(order, id: "order", input: 0, options: options)
            await simulation.advance(by: .seconds(30))
            try #require(effects.lines == ["refund"])
            await Samples.expect(.wrongState) { try await node.control("order", .retry) }
        }
    }

    @Test("a retry is refused after a refund that began beside a hung step")
    func cleanupBesideHungStep() async throws {
        let effects = Notes()
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            async let hung: Void = context.step("fetch") { try await $0.clock.sleep(for: .seconds(900)) }
            if (try? await context.receive(Samples.go)) == nil {
                try await context.step("refund") { step in
                    effects.add("refund")
                    try await step.clock.sleep(for: .seconds(5))
                }
            }
            try await hung
            return 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            let options = StartOptions(timeout: .seconds(5), gracePeriod: .milliseconds(500))
            try await node.start(order, id: "order", input: 0, options: options)
            await simulation.advance(by: .seconds(30))
            try #require(effects.lines == ["refund"])
            await Samples.expect(.wrongState) { try await node.control("order", .retry) }
        }
    }

    @Test(
        "a run that an operator ends after its timeout cannot be retried", arguments: [BulkAction.cancel, .terminate])
    func overruled(action: BulkAction) async throws {
        try await Samples.run { simulation, node in
            try await node.start(Samples.held, id: "r", input: 0, options: Self.options)
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(9))
            #expect(try await node.bulk.wait(for: node.bulk.start(BulkRequest(action, WorkflowFilter())).id).done == 1)
            if action == .cancel { try await node.control("r", .resume) }
            await simulation.advance(by: .seconds(2))
            #expect(try await node.count().timedOut == 0)
            await Samples.expect(.wrongState) { try await node.control("r", .retry) }
        }
    }

    @Test(
        "a retry continues the descendants that the timeout has cancelled, and a run that it has failed",
        arguments: [false, true], [ParentClosePolicy.cancel, .terminate])
    func cancelledChildren(fails: Bool, first: ParentClosePolicy) async throws {
        let effects = Notes()
        let name = Workflow<Int, Int>("nested", version: 1) { _, _ in 0 }
        let nested = Workflow<Int, Int>("nested", version: 1) { depth, context in
            try await context.step("charge") { _ in effects.add("charge \(depth)") }
            do {
                guard depth < 2 else { return try await context.receive(Samples.go) }
                return try await context.child(
                    name, id: "r\(depth + 1)", input: depth + 1, whenParentEnds: depth == 0 ? first : .cancel
                )
                .result()
            } catch is WorkflowError where fails {
                throw Samples.Refusal()
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [nested]) { simulation in
            let node = try simulation.node(1)
            try await node.start(nested, id: "r0", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(20))
            try await node.control("r0", .retry)
            await simulation.advance(by: .seconds(2))
            try await node.signal("r2", Samples.go, 7)
            #expect(try await node.result(of: "r0", as: Int.self) == 7)
        }
        #expect(effects.lines == ["charge 0", "charge 1", "charge 2"])
    }

    @Test("a child that has timed out keeps its grace period when its parent ends")
    func siblings() async throws {
        let parent = Workflow<Int, Int>("fan", version: 1) { _, context in
            _ = try await context.child(Samples.tidy, id: "slow", input: 3, options: Self.options)
            return try await context.child(Samples.held, input: 0, options: Self.options).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all + [parent]) { simulation in
            try await simulation.node(1).start(parent, id: "p", input: 0)
            await simulation.advance(by: .seconds(20))
            #expect(try await simulation.node(1).describe("slow").steps.contains { $0.name == "undo" })
        }
    }

    @Test("a run cannot be retried if it has failed after its cleanup, or was cancelled after its end")
    func endedRuns() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            _ = try? await context.receive(Samples.go)
            try await context.step("refund") { _ in }
            throw Samples.Refusal()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order, Samples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "refunded", input: 0, options: Self.options)
            try await node.start(Samples.held, id: "cancelled", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(9))
            try await node.control("cancelled", .cancel)
            for id in ["refunded", "cancelled"] {
                await Samples.expect(.wrongState) { try await node.control(id, .retry) }
            }
        }
    }

    @Test("a retry does not start a child over that has cleaned up after its parent's timeout")
    func childWithCleanup() async throws {
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(Samples.tidy, id: "c", input: 1, whenParentEnds: .cancel).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, Samples.tidy]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(9))
            try await node.control("p", .retry)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.describe("c").info.execution == 1)
            #expect(try await node.describe("p").info.status == .failed)
        }
    }

    @Test("a bulk retry refuses a child whose parent may have handled its timeout", arguments: [false, true])
    func handledByParent(fails: Bool) async throws {
        let child = Workflow<Int, Int>("inner", version: 1) { _, context in
            do {
                return try await context.receive(Samples.go)
            } catch is WorkflowError where fails {
                throw Samples.Refusal()
            }
        }
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            (try? await context.child(child, id: "c", input: 0, options: Self.options).result()) ?? 0
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, child]) { simulation in
            let node = try simulation.node(1)
            _ = try await node.start(parent, id: "p", input: 0).result()
            let request = BulkRequest(.retry, WorkflowFilter(attributes: ["$timedOut": "true"]))
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).failures.map(\.id) == ["c"])
        }
    }

    @Test("a timeout that cuts off the cleanup of a cancelled run is reported")
    func cancelledFirst() async throws {
        try await Samples.run { simulation, node in
            try await node.start(Samples.tidy, id: "r", input: 100, options: Self.options)
            try await node.control("r", .cancel)
            await simulation.advance(by: .seconds(12))
            #expect(try await node.describe("r").info.reason?.hasPrefix("timed out") == true)
            #expect(try await node.running().failedRuns.totals["tidy"] == 1)
        }
    }

    @Test("a retry starts the timeouts inside the run over", arguments: ["backoff", "hung", "queued"], [false, true])
    func innerTimeouts(outage: String, isTotal: Bool) async throws {
        let isDown = Lock(true)
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.withTimeout(.seconds(1), name: "early") { try await context.step("quote") { _ in } }
            var policy = RetryPolicy(attempts: nil)
            if isTotal { policy.timeLimit = .seconds(20) }
            return try await context.withTimeout(.seconds(isTotal ? 900 : 20)) { [policy] in
                try await context.step("charge", retry: policy) { step in
                    let isDown = isDown.withLock { $0 }
                    if isDown, outage != "hung" { throw Samples.Refusal() }
                    try await step.clock.sleep(for: .seconds(isDown ? 900 : 1))
                    return 1
                }
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order.strict()]) { simulation in
            let node = try simulation.node(1)
            var options = Self.options
            options.queue = "q"
            try await node.setQueue("q", .init(concurrency: 1))
            try await node.start(order, id: "r", input: 0, options: options)
            for isLast in [false, true] {
                await simulation.advance(by: .seconds(40))
                try #require(try await node.count().timedOut == 1)
                isDown.withLock { $0 = !isLast }
                if isLast, outage == "queued" { try await node.setQueue("q", .init(concurrency: 0)) }
                try await node.control("r", .retry)
            }
            await simulation.advance(by: .seconds(40))
            try await node.setQueue("q", .init(concurrency: 1))
            #expect(try await simulation.result(of: "r", as: Int.self, timeout: .seconds(30)) == 1)
        }
    }

    @Test("a refused retry suggests no fork from before the compensated scope", arguments: [0, 100])
    func forkStep(seconds: Int) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.step("mail") { _ in }
            return try await context.compensating { scope in
                try await context.step("charge") { _ in }
                scope.undo("refund") { try await $0.clock.sleep(for: .seconds(seconds)) }
                return try await context.receive(Samples.go)
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [order]) { simulation in
            let node = try simulation.node(1)
            try await node.start(order, id: "r", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(20))
            let error = await #expect(throws: WorkflowError.self) { try await node.control("r", .retry) }
            #expect(error?.message.contains(seconds == 0 ? "--from charge#0" : "first step that was undone") == true)
        }
    }

    @Test("a bulk retry does not refuse a child that its parent's retry reopens")
    func retriedWithParent() async throws {
        let parent = Workflow<Int, Int>("outer", version: 1) { _, context in
            try await context.child(Samples.held, id: "c", input: 0, options: Self.options).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, Samples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.start(parent, id: "p", input: 0, options: Self.options)
            await simulation.advance(by: .seconds(20))
            let request = BulkRequest(.retry, WorkflowFilter(attributes: ["$timedOut": "true"]))
            let operation = try await node.bulk.wait(for: node.bulk.start(request).id)
            #expect(operation.total == 2 && operation.failures.isEmpty)
        }
    }
}
