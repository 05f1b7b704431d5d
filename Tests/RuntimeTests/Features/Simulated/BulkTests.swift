import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Bulk operations", .timeLimit(.minutes(5)))
struct BulkTests {
    private struct Outage: Error {}

    private static let wake = WorkflowSignal<Int>("wake")
    /// Adds up signals until one is 0.
    private static let adding = Workflow<Int, Int>("adding", version: 1) { input, context in
        var sum = 0
        while case let value = try await context.receive(wake), value != 0 { sum += value }
        return sum
    }
    private static let looping = Workflow<Int, Int>("looping", version: 1) { input, context in
        try await context.sleep(for: .seconds(1))
        try await context.continueAsNew(input + 1)
    }
    private static let failing = Workflow<Int, Int>("failing", version: 1) { _, context in
        try await context.step("work") { _ -> Int in throw Outage() }
    }
    private static let workflows: [any RegisterableWorkflow] = [adding, looping, failing]

    private func fill(_ workflow: Workflow<Int, Int>, _ count: Int, _ node: Node, prefix: String = "r") async throws {
        try await withThrowingDiscardingTaskGroup { group in
            for number in 0..<count {
                group.addTask { try await node.start(workflow, id: "\(prefix)\(number)", input: 0) }
            }
        }
    }

    private func request(_ action: BulkAction, rate: Int = 200, _ filter: WorkflowFilter = .init()) -> BulkRequest {
        var request = BulkRequest(action, filter)
        request.rate = rate
        return request
    }

    @discardableResult
    private func finish(_ request: BulkRequest, _ node: Node) async throws -> BulkOperation {
        let operation = try await node.bulk.wait(for: node.bulk.start(request).id, timeout: .seconds(120))
        #expect(operation.status == .completed, "\(operation)")
        return operation
    }

    private func refusal(_ body: () async throws -> some Sendable) async -> WorkflowError.Code? {
        do { _ = try await body() } catch { return (error as? WorkflowError)?.code }
        return nil
    }

    @Test("each action changes the runs that match and no others")
    func actions() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await fill(Self.adding, 6, node)
            try await fill(Self.adding, 2, node, prefix: "other")
            var filter = WorkflowFilter()
            filter.idPrefix = "r"
            func statuses() async throws -> [WorkflowStatus: Int] {
                try await node.count(.init(type: "adding")).byStatus
            }
            #expect(try await node.bulk.count(request(.pause, filter)).total == 6)
            #expect(try await finish(request(.pause, filter), node).done == 6)
            #expect(try await statuses() == [.paused: 6, .running: 2])
            #expect(try await finish(request(.resume), node).done == 6)
            var some = request(.terminate)
            (some.ids, some.reason) = (["r0", "r1", "r1", "missing"], "why")
            #expect(try await node.bulk.count(some).total == 2)
            let terminated = try await finish(some, node)
            #expect((terminated.total, terminated.done, terminated.skipped) == (3, 2, 1))
            #expect(try await node.describe("r1").info.reason == "why")
            #expect(try await finish(request(.cancel, filter), node).done == 4)
            await simulation.advance(by: .seconds(2))
            #expect(try await statuses() == [.terminated: 2, .cancelled: 4, .running: 2])
            #expect(try await finish(request(.prune), node).done == 6)
            #expect(try await statuses() == [.running: 2])
            #expect(
                try await node.bulk.list().operations.map(\.action) == [.prune, .cancel, .terminate, .resume, .pause])
        }
    }

    @Test("it keeps its rate, leaves later runs alone, and reaches runs that continue as new")
    func laterRuns() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await fill(Self.adding, 50, node)
            try await fill(Self.looping, 2, node, prefix: "loop")
            let started = try await node.bulk.start(request(.terminate, rate: 2))
            try await fill(Self.adding, 3, node, prefix: "late")
            // The ID of a run that the operation has yet to reach is used again.
            let last = try #require(try await node.list(.init(type: "adding"), limit: 50).runs.last).workflowID
            try await node.control(last, .terminate)
            try await node.prune(last)
            try await node.start(Self.adding, id: last, input: 0)
            let operation = try await node.bulk.wait(for: started.id)
            #expect(operation.done == 51 && operation.startedAt == started.startedAt)
            #expect(try #require(operation.finishedAt) - operation.startedAt >= 24_000_000_000)
            let open = try await node.list(WorkflowFilter(status: .running)).runs.map(\.workflowID)
            #expect(open.sorted() == ["late0", "late1", "late2", last])
        }
    }

    @Test("internal runs are changed only when asked for, and the operation's own run never")
    func internalRuns() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            for number in 0..<26 {
                try await node.jobs.create(Job("https://shop.example/", .after(.seconds(86_400))), id: "j\(number)")
            }
            #expect(try await finish(request(.terminate), node).total == 0)
            var one = request(.terminate)
            one.ids = ["$job/j0"]
            #expect(try await finish(one, node).skipped == 1)
            var all = request(.pause, rate: 1)
            all.includesInternal = true
            #expect(try await finish(all, node).done == 26)
            let cancellation = try await node.jobs.startBulk(.cancel, JobFilter(status: .paused))
            #expect(try await node.bulk.wait(for: cancellation.id).done == 26)
            #expect(try await node.jobs.describe("j3").status == .cancelled)
        }
    }

    @Test("an operation can be paused, resumed and cancelled, and its start can be repeated")
    func control() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await fill(Self.adding, 30, node)
            func open() async throws -> Int { try await node.count(.init(status: .running, type: "adding")).total }
            try await node.bulk.start(request(.terminate, rate: 1), id: "op")
            await simulation.advance(by: .milliseconds(2_500))
            try await node.bulk.control("op", .pause)
            let left = try await open()
            #expect(try await node.bulk.start(request(.terminate, rate: 1), id: "op").status == .paused)
            #expect(await refusal { try await node.bulk.start(request(.cancel), id: "op") } == .conflict)
            await simulation.advance(by: .seconds(10))
            #expect(try await open() == left)
            try await node.bulk.control("op", .resume)
            await simulation.advance(by: .seconds(3))
            try await node.bulk.control("op", .cancel)
            let operation = try await node.bulk.wait(for: "op")
            await simulation.advance(by: .seconds(10))
            #expect(operation.status == .cancelled && (30 - left + 1..<15).contains(operation.done))
            #expect(try await open() == 30 - operation.done)
        }
    }

    @Test("a run that fails again is retried once, in the caller's name, whenever the operation's node crashes")
    func crashes() async throws {
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, nodes: 3, workflows: Self.workflows) { simulation in
                try await simulation.untilFormed()
                try await fill(Self.failing, 120, simulation.node(1))
                try await simulation.runUntilComplete()
                _ = try await CommandPrincipal.$current.withValue("token:1:ann") {
                    try await simulation.node(1).bulk.start(request(.retry, rate: 10), id: "op")
                }
                for _ in 0..<3 {
                    await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(1)))
                    let victim = try await simulation.owner(of: "$bulk/op") ?? 1
                    simulation.crash(victim, dropUnsynced: true)
                    await simulation.advance(by: .seconds(3))
                    simulation.restart(victim)
                    try await simulation.untilFormed()
                }
                let operation = try await simulation.node(2).bulk.wait(for: "op", timeout: .seconds(300))
                try await simulation.runUntilComplete()
                #expect(operation.status == .completed && operation.done == 120, "seed \(seed): \(operation)")
                for number in 0..<120 {
                    let deeds = try await simulation.node(3).history(of: "r\(number)").deeds ?? []
                    #expect(deeds.map(\.principal) == ["token:1:ann"], "seed \(seed): r\(number)")
                }
            }
        }
    }

    @Test("each run gets a signal once, although runs move between clusters meanwhile")
    func moves() async throws {
        try await withSimulations(seeds: 2, nodes: 9, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await fill(Self.adding, 100, node)
            var signal = try BulkRequest(signal: Self.wake, 1, WorkflowFilter())
            signal.rate = 5
            let started = try await node.bulk.start(signal)
            await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(3)))
            // The tenth node makes all runs leave the common cluster.
            simulation.addNode(workflows: Self.workflows)
            let operation = try await node.bulk.wait(for: started.id, timeout: .seconds(300))
            #expect(try await node.fleet().mode == "twoTier")
            #expect(operation.status == .completed && operation.done >= 100 && operation.failed == 0, "\(operation)")
            for number in 0..<100 {
                try await node.signal("r\(number)", Self.wake, 0)
                #expect(try await node.result(of: "r\(number)", as: Int.self, timeout: .seconds(30)) == 1)
            }
        }
    }

    @Test("an operation says which cluster it waits for, and reaches its runs when it is back")
    func outage() async throws {
        try await withSimulations(seeds: 1, nodes: 10, workflows: Self.workflows) { simulation in
            try await simulation.world.wait(until: "two clusters", within: .seconds(120), every: .seconds(1)) {
                let clusters = try await simulation.node(1).fleet().clusters
                return clusters.count == 2 && clusters.allSatisfy { $0.voters.count == 5 && $0.slots == 2_048 }
            }
            try await fill(Self.adding, 40, simulation.node(1))
            try await simulation.node(1).bulk.start(request(.terminate, rate: 2), id: "op")
            let (fleet, owner) = (
                try await simulation.node(1).fleet(), try #require(await simulation.owner(of: "$bulk/op"))
            )
            let lost = try #require(fleet.clusters.first { !$0.voters.contains(UInt64(owner)) })
            // The management group keeps its quorum.
            let managers = fleet.nodes.filter { $0.role == "voter" }.map(\.id)
            let victims = (lost.voters.filter { !managers.contains($0) } + lost.voters.filter(managers.contains))
                .prefix(3)
            for victim in victims { simulation.crash(Int(victim)) }
            let node = try simulation.node(owner)
            let waiting = try await node.bulk.wait(for: "op", timeout: .seconds(150))
            try await simulation.world.wait(until: "the cluster is named", within: .seconds(120), every: .seconds(5)) {
                try await node.bulk.describe("op").problem?.contains(lost.id) == true
            }
            #expect(waiting.status == .running && (1..<40).contains(waiting.done), "\(waiting)")
            for victim in victims { simulation.restart(Int(victim)) }
            let operation = try await node.bulk.wait(for: "op", timeout: .seconds(120))
            #expect(operation.status == .completed && operation.problem == nil, "\(operation)")
            #expect(try await node.count(.init(type: "adding")).byStatus == [.terminated: 40])
        }
    }

    @Test("a run that refuses is counted and named, and does not stop the others")
    func refusals() async throws {
        let compensated = Workflow<Int, Int>("compensated", version: 1) { _, context in
            try await context.compensating { scope in
                try await context.step("book") { _ in }
                scope.undo("release") { _ in }
                return try await context.step("work") { _ -> Int in throw Outage() }
            }
        }
        try await withSimulations(seeds: 1, workflows: [compensated, Self.failing]) { simulation in
            let node = try simulation.node(1)
            try await fill(compensated, 1, node, prefix: "undone")
            try await fill(Self.failing, 3, node)
            try await simulation.runUntilComplete()
            let operation = try await finish(request(.retry), node)
            #expect(operation.done == 3 && operation.failed == 1 && operation.failures.map(\.id) == ["undone0"])
        }
    }

    @Test("empty values and impossible statuses are refused")
    func badRequests() async throws {
        try await withSimulations(seeds: 1, workflows: Self.workflows) { simulation in
            var (prefix, none) = (request(.cancel), request(.cancel))
            (prefix.filter.idPrefix, none.ids) = ("", [])
            for bad in [
                prefix, none, request(.cancel, .init(type: "")), request(.cancel, .init(attributes: ["batch": ""])),
                request(.retry, .init(status: .running)), request(.cancel, .init(statuses: [])), request(.signal),
                request(.cancel, rate: 0),
            ] {
                #expect(await refusal { try await simulation.node(1).bulk.start(bad) } == .invalidInput, "\(bad)")
            }
        }
    }

    @Test("a count respects IDs during an upgrade")
    func countDuringUpgrade() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = FeatureLevel.release3 }
        try await withSimulation(seed: 1, nodes: 1, workflows: [QueueSamples.held], configure: configure) {
            simulation in
            try await simulation.untilFormed()
            let node = try simulation.node(1)
            for id in ["a", "ab", "b"] { try await node.start(QueueSamples.held, id: id, input: 0) }
            var request = BulkRequest(.cancel, WorkflowFilter())
            request.ids = ["a", "missing"]
            #expect(try await node.bulk.count(request).total == 1)
        }
    }

    @Test("during an upgrade, what an older node would widen is refused, and relative times work")
    func upgrade() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = FeatureLevel.release2 }
        try await withSimulation(seed: 1, nodes: 3, workflows: Self.workflows, configure: configure) { simulation in
            try await simulation.untilFormed()
            let node = try simulation.node(1)
            try await fill(Self.adding, 1, node, prefix: "old")
            await simulation.advance(by: .seconds(60))
            for id in ["a", "b"] { try await node.start(Self.adding, id: id, input: 0) }
            var (visible, recent, old) = (WorkflowFilter(), WorkflowFilter(), WorkflowFilter())
            (visible.excludesInternal, recent.since, old.until) = (true, .seconds(30), .seconds(30))
            #expect(try await node.list(recent, order: .newest).runs.map(\.workflowID) == ["b", "a"])
            #expect(try await node.count(old).total == 1)
            for filter in [visible, WorkflowFilter(statuses: [.failed, .paused])] {
                #expect(await refusal { try await node.list(filter) } == .unavailable)
                #expect(await refusal { try await node.count(filter) } == .unavailable)
            }
            #expect(await refusal { try await node.bulk.start(request(.cancel)) } == .unavailable)
        }
    }

    @Test("an operation on paused runs spares one that is paused after it began")
    func laterPause() async throws {
        try await QueueSamples.run { simulation, node in
            for number in 0..<6 { try await node.start(QueueSamples.held, id: "r\(number)", input: 0) }
            for number in 0..<5 { try await node.control("r\(number)", .pause) }
            await simulation.advance(by: .seconds(1))
            var request = BulkRequest(.terminate, WorkflowFilter(status: .paused))
            request.rate = 1
            let id = try await node.bulk.start(request).id
            await simulation.advance(by: .seconds(1))
            try await node.control("r5", .pause)
            let operation = try await node.bulk.wait(for: id)
            #expect((operation.total, operation.done, operation.skipped) == (5, 5, 0))
        }
    }

    @Test("a durable object is ended only by a filter that names its type")
    func durableObject() async throws {
        let read = ObjectMethod<Int, Int>("read")
        let counter = DurableObject("counter", version: 1, initial: 0).on(read) { (count: inout Int, _: Int) in count }
        try await withSimulation(seed: 1, nodes: 1, workflows: [counter]) { simulation in
            let node = try simulation.node(1)
            _ = try await node.call(counter, "k", read, 1)
            for type in [nil, "object.counter"] {
                await simulation.advance(by: .seconds(1))
                let request = BulkRequest(.terminate, WorkflowFilter(type: type))
                #expect(try await node.bulk.wait(for: node.bulk.start(request).id).done == (type == nil ? 0 : 1))
            }
        }
    }

    @Test("a run that an operator has resumed is not paused again")
    func resumedMeanwhile() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await node.start(Self.looping, id: "loop", input: 0)
            try await fill(Self.adding, 8, node)
            let id = try await node.bulk.start(request(.pause, rate: 1)).id
            await simulation.advance(by: .seconds(2))
            try #require(try await node.describe("loop").info.status == .paused)
            try await node.control("loop", .resume)
            #expect(try await node.bulk.wait(for: id).done == 9)
            #expect(try await node.describe("loop").info.status == .running)
        }
    }

    @Test("a repeated pause keeps an earlier operation from resuming the run")
    func pausedMeanwhile() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await fill(Self.adding, 8, node)
            try await node.start(Self.looping, id: "loop", input: 0)
            _ = try await node.bulk.wait(for: node.bulk.start(request(.pause, rate: 100)).id)
            let id = try await node.bulk.start(request(.resume, rate: 1)).id
            await simulation.advance(by: .seconds(2))
            try await node.control("loop", .pause)
            #expect(try await node.bulk.wait(for: id).done == 8)
            #expect(try await node.describe("loop").info.status == .paused)
        }
    }

    @Test("a pause that commits between an operation's check and its resume holds")
    func pausedAfterCheck() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: Self.workflows) { simulation in
            let node = try simulation.node(1)
            try await node.start(Self.looping, id: "loop", input: 0)
            try await node.control("loop", .pause)
            await simulation.advance(by: .seconds(1))
            var order = BulkOrder(action: .resume, filter: WorkflowFilter(), reason: "", signal: nil)
            order.filter.createdBefore = try await node.router.core.loop.wallNow.nanoseconds
            await simulation.advance(by: .seconds(1))
            async let paused = node.control("loop", .pause)
            await simulation.advance(by: .microseconds(1))
            let reply = try await node.router.perform(ActOnRun(id: "loop", runID: nil, order: order), on: "loop")
            _ = try await paused
            #expect(reply == .alreadyDone)
            #expect(try await node.describe("loop").info.status == .paused)
        }
    }
}
