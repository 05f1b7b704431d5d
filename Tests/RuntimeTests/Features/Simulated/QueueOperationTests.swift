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

@Suite("Operating queues and schedules", .timeLimit(.minutes(5)))
struct QueueOperationTests {
    private typealias Samples = QueueSamples
    private static let poller = Workflow<Int, Int>("poller", version: 1) { count, context in
        try await context.sleep(for: .seconds(1))
        try await context.continueAsNew(count + 1)
    }

    @Test(
        "a bulk operation starts none of the queued runs that it ends", arguments: [BulkAction.cancel, .terminate],
        [false, true])
    func ending(action: BulkAction, isByID: Bool) async throws {
        try await Samples.run { _, node in
            let ids = (0..<12).map { "r\($0)" }
            try await node.setQueue("q", .init(concurrency: 2))
            for id in ids { try await node.enqueue(id) }
            var request = BulkRequest(action, WorkflowFilter(type: "held"))
            (request.rate, request.ids) = (3, isByID ? ids : nil)
            #expect(try await node.bulk.wait(for: node.bulk.start(request).id).done == 12)
            for id in ids.dropFirst(2) { #expect(try await node.describe(id).epoch == 0) }
        }
    }

    @Test("a bulk resume gives a free slot to the run whose turn it is")
    func resuming() async throws {
        try await Samples.run { _, node in
            try await node.setQueue("q", .init(concurrency: 0))
            for number in 0..<9 {
                try await node.enqueue("r\(number)", priority: number / 7)
                try await node.control("r\(number)", .pause)
            }
            try await node.setQueue("q", .init(concurrency: 1))
            _ = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.resume, WorkflowFilter())).id)
            #expect(try await node.admitted() == ["r7"])
        }
    }

    @Test("a bulk signal ends although its runs keep continuing as new")
    func continuing() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.poller]) { simulation in
            let node = try simulation.node(1)
            for number in 0..<9 { try await node.start(Self.poller, id: "r\(number)", input: 0) }
            var request = try BulkRequest(signal: Samples.go, 1, WorkflowFilter())
            request.rate = 2
            let operation = try await node.bulk.wait(for: node.bulk.start(request).id, timeout: .seconds(20))
            #expect(operation.status == .completed && operation.done == 9)
        }
    }

    @Test("a bulk cancel reaches a run once, although the run answers it by continuing as new")
    func answeredCancellation() async throws {
        let stubborn = Workflow<Int, Int>("stubborn", version: 1) { count, context in
            _ = try? await context.receive(Samples.go)
            try await context.continueAsNew(count + 1)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [stubborn]) { simulation in
            let node = try simulation.node(1)
            for number in 0..<9 { try await node.start(stubborn, id: "r\(number)", input: 0) }
            var request = BulkRequest(.cancel, WorkflowFilter())
            request.rate = 2
            for _ in 0..<2 {
                await simulation.advance(by: .seconds(1))
                let operation = try await node.bulk.wait(for: node.bulk.start(request).id, timeout: .seconds(20))
                try #require(operation.status == .completed && operation.done == 9)
            }
        }
    }

    @Test("ending a parent starts none of its queued children", arguments: [ParentClosePolicy.cancel, .terminate])
    func queuedChildren(policy: ParentClosePolicy) async throws {
        let parent = Workflow<Int, Int>("fan", version: 1) { count, context in
            for number in 0..<count {
                _ = try await context.child(
                    Samples.held, id: "r\(number)", input: 0, options: .init(queue: "q"), whenParentEnds: policy)
            }
            return try await context.receive(Samples.go)
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [parent, Samples.held]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 2))
            try await node.start(parent, id: "p", input: 12)
            await simulation.advance(by: .seconds(2))
            try await node.enqueue("other")
            try await node.control("p", .terminate)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.admitted() == ["other"])
            for number in 2..<12 { try #require(try await node.describe("r\(number)").epoch == 0) }
        }
    }

    @Test("after its longest wait, a debounced run passes its place in the queue to its successor")
    func debounceInBusyQueue() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            var options = StartOptions(queue: "q", key: "index", debounce: .seconds(2))
            options.debounceMax = .seconds(2)
            for number in 0..<3 {
                try await node.enqueue("r\(number)", key: "k\(number)")
                try await node.start(Samples.held, id: "d\(number)", input: 0, options: options)
                await simulation.advance(by: .seconds(3))
            }
            try await node.finish("r0")
            #expect(try await node.admitted() == ["d2"])
        }
    }

    @Test(
        "a debounced run whose delay is over passes its place on, also without a longest wait",
        arguments: [true, false])
    func debounceKeepsPlace(hasOwnKey: Bool) async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            let options = StartOptions(queue: "q", key: "index", debounce: .seconds(2))
            for number in 0..<3 {
                try await node.enqueue("r\(number)", key: hasOwnKey ? "k\(number)" : "index")
                try await node.start(Samples.held, id: "d\(number)", input: 0, options: options)
                await simulation.advance(by: .seconds(3))
            }
            try await node.finish("r0")
            #expect(try await node.admitted() == ["d2"])
        }
    }

    @Test(
        "a deadlock through a grandchild or through two queues is a problem",
        arguments: [[["q", "", "q"]], [["q", "r"], ["r", "q"]]])
    func indirectDeadlock(chains: [[String]]) async throws {
        let name = Workflow<[String], Int>("chain", version: 1) { _, _ in 0 }
        let chain = Workflow<[String], Int>("chain", version: 1) { queues, context in
            guard let queue = queues.first else { return 0 }
            try await context.sleep(for: .seconds(1))
            let child = try await context.child(
                name, input: Array(queues.dropFirst()), options: .init(queue: queue.isEmpty ? nil : queue))
            _ = try await context.child(Samples.held, input: 0)
            return try await child.result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [chain, Samples.held]) { simulation in
            let node = try simulation.node(1)
            for queue in ["q", "r"] { try await node.setQueue(queue, .init(concurrency: 1)) }
            for queues in chains {
                try await node.start(
                    chain, id: queues[0], input: Array(queues.dropFirst()), options: .init(queue: queues[0]))
            }
            await simulation.advance(by: .seconds(20))
            #expect(try await Set(node.problemCodes()) == [.queueBlocked])
        }
    }

    @Test("a bulk operation does not end an old run as a recent one because it has continued as new")
    func recentRuns() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.poller]) { simulation in
            let node = try simulation.node(1)
            for id in ["old", "recent"] {
                try await node.start(Self.poller, id: id, input: 0)
                await simulation.advance(by: .seconds(10.5))
            }
            var filter = WorkflowFilter()
            filter.since = .seconds(15)
            _ = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.terminate, filter)).id)
            #expect(try await node.list(WorkflowFilter(status: .terminated)).runs.map(\.workflowID) == ["recent"])
        }
    }

    @Test("a queued run's priority and delay can be changed until it starts")
    func requeue() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            for id in ["a", "b", "c", "d"] { try await node.enqueue(id) }
            #expect(try await node.count().queued == 3)
            #expect(try await node.count(WorkflowFilter(type: "held", attributes: ["$queued": "false"])).total == 1)
            await Samples.expect(.wrongState) { try await node.requeue("a", priority: 1) }
            await Samples.expect(.invalidInput) { try await node.requeue("b", priority: 1_001) }
            try await node.requeue("b", delay: .seconds(900))
            try await node.requeue("c", priority: -1)
            for id in ["a", "d", "c"] {
                try #require(try await node.admitted() == [id])
                try await node.finish(id)
            }
            try await node.requeue("b", delay: .zero)
            await simulation.advance(by: .seconds(1))
            #expect(try await node.admitted() == ["b"])
        }
    }

    @Test("debouncing leaves other workflows alone, and ends after the longest wait")
    func debounce() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init())
            var options = StartOptions(queue: "q", debounce: .seconds(5))
            options.debounceMax = .seconds(10)
            try await node.start(Samples.held, id: "other", input: 0, options: options)
            for number in 0..<8 {
                try await node.start(Samples.quick, id: "d\(number)", input: 0, options: options)
                await simulation.advance(by: .seconds(3))
            }
            #expect(
                try await node.list(WorkflowFilter(status: .completed, type: "quick")).runs.map(\.workflowID) == [
                    "d3", "d7",
                ])
            #expect(try await node.admitted() == ["other"])
        }
    }

    @Test("a deleted queue is a problem for its runs and its schedule, and its finished runs can be pruned")
    func deleted() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            var schedule = Schedule("quick", everySeconds: 5, input: 0)
            schedule.options = StartOptions(queue: "q")
            try await node.createSchedule("nightly", schedule)
            for id in ["a", "b"] { try await node.enqueue(id) }
            try await node.deleteQueue("q", force: true)
            try await node.finish("a")
            try await node.prune("a")
            await simulation.advance(by: .seconds(12))
            #expect(try await node.problemCodes() == [.queueBlocked, .scheduleFailing])
            try await node.setQueue("q", .init())
            await simulation.advance(by: .seconds(6))
            #expect(try await node.problemCodes() == [])
        }
    }

    @Test(
        "a parent that holds its child's slot is a problem, and a busy queue is none",
        arguments: [WorkflowQueueLimits(concurrency: 1), .init(perKey: 1)])
    func deadlock(limits: WorkflowQueueLimits) async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", limits)
            try await node.enqueue("a")
            try await node.start(Samples.parent, id: "p", input: .init(queue: "q"), options: .init(queue: "q"))
            await simulation.advance(by: .seconds(20))
            #expect(
                try await node.facts(maxAge: .zero).workflowQueues == [
                    QueueHealth(name: "q", running: 1, queued: 1, oldestSeconds: 20)
                ])
            try await node.finish("a")
            await simulation.advance(by: .seconds(20))
            #expect(try await node.problemCodes() == [.queueBlocked])
        }
    }

    @Test("the signals of superseded and terminated runs count as unreceived")
    func unreceived() async throws {
        try await Samples.run { _, node in
            try await node.setQueue("q", .init())
            for id in ["a", "b"] {
                try await node.start(Samples.held, id: id, input: 0, options: .init(queue: "q", debounce: .seconds(60)))
                try await node.signal(id, Samples.go, 1)
            }
            try await node.control("b", .terminate)
            #expect(try await node.running().unreceivedMessages.total == 2)
        }
    }

    @Test("a schedule at the admission limit says so, answers commands, and keeps its firing")
    func admissionLimit() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.workflows = 1 }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) {
            simulation in
            let node = try simulation.node(1)
            for name in ["kept", "deleted"] {
                try await node.createSchedule(name, Schedule("quick", everySeconds: 60, input: 0))
            }
            try await node.start(Samples.held, id: "a", input: 0)
            await simulation.advance(by: .seconds(65))
            #expect(try await Set(node.problemCodes()) == [.scheduleFailing])
            for command in [ScheduleCommand.pause(note: ""), .resume] {
                _ = try await node.changeSchedule("kept", command)
            }
            try await node.deleteSchedule("deleted")
            try await node.finish("a")
            await simulation.advance(by: .seconds(10))
            #expect(try await node.count(WorkflowFilter(type: "quick")).total == 1)
            #expect(try await node.problemCodes() == [])
        }
    }

    @Test("a run that has made its schedule skip firings for an hour is a problem")
    func skipping() async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", Schedule("held", everySeconds: 3_600, input: 0))
            for expected in [[], [], [FleetProblem.Code.scheduleFailing]] {
                await simulation.skip(.seconds(3_600))
                await simulation.advance(by: .seconds(5))
                #expect(try await node.problemCodes() == expected)
            }
        }
    }

    @Test("the overlap policy covers a run that was retried", arguments: [false, true])
    func retriedRun(queues: Bool) async throws {
        try await Samples.run { simulation, node in
            var schedule = Schedule("held", everySeconds: 60, input: 0)
            (schedule.overlap, schedule.options) = (queues ? .queue : .skip, StartOptions(timeout: .seconds(50)))
            try await node.createSchedule("s", schedule)
            let id = try #require(try await node.changeSchedule("s", .trigger).running)
            await simulation.advance(by: .seconds(55))
            try await node.control(id, .retry)
            await simulation.advance(by: .seconds(10))
            #expect(try await node.schedule("s").fired == 1)
            try await node.finish(id)
            await simulation.advance(by: .seconds(10))
            #expect(try await node.schedule("s").fired == (queues ? 2 : 1))
        }
    }

    @Test("a schedule whose own run was paused says so, refuses changes, and can be resumed")
    func pausedRun() async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", Schedule("quick", everySeconds: 5, input: 0))
            try await node.control("$schedule/s", .pause)
            try #require(try await node.schedule("s").isPaused)
            await Samples.expect(.wrongState) { _ = try await node.changeSchedule("s", .trigger) }
            _ = try await node.changeSchedule("s", .resume)
            await simulation.advance(by: .seconds(6))
            #expect(try await node.schedule("s").fired == 1)
        }
    }

    @Test("a schedule with a large input can be set again, listed and paused")
    func largeInput() async throws {
        try await Samples.run { _, node in
            let large = Schedule("quick", everySeconds: 900, input: .string(String(repeating: "x", count: 1_100_000)))
            try await node.createSchedule("large", large)
            for command in [ScheduleCommand.replace(large), .pause(note: "")] {
                let isWhole = try await node.router.changeSchedule("large", command).schedule == large
                #expect(isWhole)
            }
            #expect(try await node.schedules().map(\.isPaused) == [true])
            var other = large
            other.everySeconds = 600
            #expect(try await node.router.changeSchedule("large", .replace(other)).schedule.everySeconds == 600)
            let huge = Schedule("quick", everySeconds: 9, input: .string(String(repeating: "x", count: 4_150_000)))
            await Samples.expect(.inputTooLarge) { _ = try await node.router.changeSchedule("large", .replace(huge)) }
        }
    }

    @Test("a start that fails leaves the run whose ID it would have reused")
    func failedReuse() async throws {
        try await Samples.run { _, node in
            _ = try await node.start(Samples.quick, id: "r", input: 7).result()
            let start = { (bytes: [UInt8]) in
                var start = WorkflowStart("quick", version: nil, input: bytes)
                start.options = StartOptions(reuseID: .always)
                _ = try await node.router.start(start, id: "r")
            }
            await Samples.expect(.invalidInput) { try await start(Array("{".utf8)) }
            #expect(try await node.result(of: "r", as: Int.self) == 7)
            try await start(Array("8".utf8))
            #expect(try await node.result(of: "r", as: Int.self) == 8)
        }
    }

    @Test("a reused ID keeps its own former executions")
    func formerExecutions() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.poller]) { simulation in
            let node = try simulation.node(1)
            for input in [100, 200] {
                try await node.start(Self.poller, id: "r", input: input, options: .init(reuseID: .always))
                await simulation.advance(by: .seconds(1.5))
                try await node.control("r", .terminate)
                #expect(try await node.describe("r~1").input == Array("\(input)".utf8))
            }
        }
    }

    @Test("a count and a list have each run once while a cluster is drained")
    func movingCount() async throws {
        try await Samples.run(nodes: 3) { simulation, node in
            var policy = try await node.policy()
            (policy.singleClusterBelow, policy.targetClusterSize, policy.maximumWorkflowsPerCluster) = (3, 3, 1_000)
            try await node.setPolicy(policy)
            await simulation.advance(by: .seconds(5))
            for number in 0..<40 { try await node.start(Samples.held, id: "r\(number)", input: 0) }
            let source = try await node.clusters()[0].id
            _ = try await node.createCluster()
            try await node.drainCluster(source)
            while try await node.clusters().contains(where: { $0.id == source }) {
                let count = try await node.count()
                try #require(count.total == 40, "\(count)")
                for order in [ListOrder.oldest, .newest] {
                    let ids = try await node.router.list(WorkflowFilter(), order: order, after: nil, limit: 100).runs
                        .map(\.workflowID)
                    try #require(ids.count == 40 && Set(ids).count == 40)
                }
                await simulation.advance(by: .milliseconds(5))
            }
        }
    }

    @Test("a bulk retry refuses a debounced run whose key has a later run", arguments: [false, true])
    func staleRetry(timesOut: Bool) async throws {
        struct Down: Error {}
        let (isDown, synced) = (Lock(true), Lock<[Int]>([]))
        let sync = Workflow<Int, Int>("sync", version: 1) { price, context in
            try await context.step("write") { _ in
                if isDown.withLock({ $0 }) { throw Down() }
                synced.withLock { $0.append(price) }
            }
            if timesOut { try await context.sleep(for: .seconds(60)) }
            return price
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [sync]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(perKey: 1))
            for (price, key) in ["tea", "kettle", "tea"].enumerated() {
                isDown.withLock { $0 = price < 2 }
                let options = StartOptions(queue: "q", key: key, debounce: .seconds(1), timeout: .seconds(1))
                try await node.start(sync, id: "r\(price)", input: price, options: options)
                await simulation.advance(by: .seconds(3))
            }
            let operation = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.retry, WorkflowFilter())).id)
            await simulation.advance(by: .seconds(3))
            #expect(operation.failures.map(\.id) == ["r0"])
            #expect(synced.withLock { $0 } == [2, 1])
        }
    }

    @Test("the debounced child of a retried parent does not supersede a later input")
    func reopenedDebounce() async throws {
        let sync = Workflow<Int, Int>("sync", version: 1) { price, _ in price }
        let debounced = StartOptions(queue: "q", key: "tea", debounce: .seconds(20))
        let parent = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.child(sync, id: "old", input: 1, options: debounced).result()
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [sync, parent]) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(perKey: 1))
            try await node.start(parent, id: "p", input: 0, options: StartOptions(timeout: .seconds(2)))
            await simulation.advance(by: .seconds(5))
            let new = try await node.start(sync, id: "new", input: 2, options: debounced)
            try await node.control("p", .retry)
            #expect(try await new.result() == 2)
            #expect(try await node.describe("old").info.reason == "superseded by 'new'")
        }
    }

    @Test("stopping a queue and restoring its rate allows no early start")
    func restoredRate() async throws {
        try await Samples.run { _, node in
            try await node.setQueue("q", .init(rate: .init("1/m")))
            for id in ["a", "b"] { try await node.enqueue(id) }
            try await node.setQueue("q", .init(concurrency: 0))
            try await node.setQueue("q", .init(rate: .init("1/m")))
            #expect(try await node.admitted() == ["a"])
        }
    }

    @Test("a debounced run takes over the age of the waiting run that it supersedes")
    func debouncedAge() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 0))
            for id in ["a", "b"] {
                try await node.start(
                    Samples.quick, id: id, input: 0, options: .init(queue: "q", key: "k", debounce: .seconds(1)))
                await simulation.advance(by: .seconds(10))
            }
            let queues: [QueueHealth]? = try await node.facts(maxAge: .zero).workflowQueues
            #expect(queues?.first?.oldestSeconds == 20)
        }
    }

    @Test("a debounced start supersedes another one at an admission limit")
    func debounceAtLimit() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.workflows = 1 }
        try await withSimulation(seed: 1, nodes: 1, workflows: QueueSamples.all, configure: configure) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init())
            let options = StartOptions(queue: "q", debounce: .seconds(9))
            for id in ["a", "b"] { try await node.start(QueueSamples.held, id: id, input: 0, options: options) }
            #expect(try await node.describe("a").info.status == .cancelled)
        }
    }
}

extension Node {
    fileprivate func problemCodes() async throws -> [FleetProblem.Code] {
        try await facts(maxAge: .zero).problems.map(\.code)
    }
}
