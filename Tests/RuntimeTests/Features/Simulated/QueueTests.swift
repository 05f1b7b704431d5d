import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Workflows for the tests of queues and start options.
enum QueueSamples {
    struct Refusal: Error {}

    static let go = WorkflowSignal<Int>("go")
    /// Holds its slot until it is signaled, and fails on a negative signal.
    static let held = Workflow<Int, Int>("held", version: 1) { input, context in
        try await context.step("first") { _ in }
        let value = try await context.receive(go)
        try await context.step("last") { _ in if value < 0 { throw Refusal() } }
        return input + value
    }
    static let quick = Workflow<Int, Int>("quick", version: 1) { input, _ in input }
    /// Cleans up for as many seconds as its input says.
    static let tidy = Workflow<Int, Int>("tidy", version: 1) { seconds, context in
        do {
            try await context.sleep(for: .seconds(3_600))
        } catch let error as WorkflowError where error.code == .cancelled {
            try await context.sleep(for: .seconds(seconds))
            try await context.step("undo") { _ in }
            throw error
        }
        return 0
    }
    static let parent = Workflow<StartOptions, Int>("parent", version: 1) { options, context in
        try await context.child(quick, id: "child", input: 7, options: options).result()
    }
    static let all: [any RegisterableWorkflow] = [held, quick, tidy, parent]

    static func run(
        nodes: Int = 1, _ body: @escaping @Sendable (SimulatedCluster, Node) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 1, nodes: nodes, workflows: all) { try await body($0, $0.node(1)) }
    }

    static func expect(
        _ expected: WorkflowError.Code, sourceLocation: SourceLocation = #_sourceLocation,
        _ body: () async throws -> Void
    ) async {
        let found = await code(body)
        #expect(found == expected, sourceLocation: sourceLocation)
    }

    static func code(_ body: () async throws -> Void) async -> WorkflowError.Code? {
        do {
            try await body()
            return nil
        } catch {
            return (error as? WorkflowError)?.code
        }
    }
}

extension Node {
    func enqueue(_ id: String, key: String? = nil, priority: Int = 0) async throws {
        try await start(QueueSamples.held, id: id, input: 0, options: .init(queue: "q", key: key, priority: priority))
    }

    func finish(_ id: String, with value: Int = 1) async throws {
        try await signal(id, QueueSamples.go, value)
        _ = try? await result(of: id, as: Int.self)
    }

    /// The runs that hold a slot of "q".
    func admitted() async throws -> [String] {
        try await list(WorkflowFilter(attributes: ["$queue": "q"]), limit: 1_000).runs
            .filter { !$0.status.isFinished && !$0.isQueued }.map(\.workflowID).sorted()
    }

    func reason(_ id: String) async throws -> String { try await describe(id).info.queue?.reason ?? "" }
}

@Suite("Workflow queues", .timeLimit(.minutes(5)))
struct QueueTests {
    @Test("keys take turns, and a key's runs start by priority and then in order")
    func order() async throws {
        try await QueueSamples.run { _, node in
            try await node.setQueue("q", .init(concurrency: 0))
            for id in ["a1", "a2", "a3"] { try await node.enqueue(id, key: "a", priority: id == "a3" ? 1 : 0) }
            for id in ["b1", "b2", "c1"] { try await node.enqueue(id, key: String(id.prefix(1))) }
            #expect(try await node.count(WorkflowFilter(attributes: ["$queued": "true"])).total == 6)
            #expect(try await node.describe("a1").info.status == .running)
            #expect(try await node.reason("a1") == "the queue is at its concurrency limit")
            try await node.setQueue("q", .init(concurrency: 1))
            for id in ["a3", "b1", "c1", "a1", "b2", "a2"] {
                try #require(try await node.admitted() == [id])
                try await node.finish(id)
            }
            #expect(try await node.count(WorkflowFilter(attributes: ["$queued": "true"])).total == 0)
            try await node.deleteQueue("q")
            #expect(try await node.queues().isEmpty)
        }
    }

    @Test("a slot is freed however its run ends, and a retry or a fork queues again")
    func endings() async throws {
        try await QueueSamples.run { simulation, node in
            try await node.setQueue("q", .init(perKey: 1))
            for number in 1...6 { try await node.enqueue("r\(number)") }
            try await node.finish("r1", with: -1)
            try await node.control("r1", .retry)
            try await node.fork("r1", from: "first", id: "fork")
            #expect(try await node.admitted() == ["r2"])
            #expect(try await node.reason("fork") == "its key is at the limit per key")
            // A paused run keeps its slot, and a queued one is skipped.
            for id in ["r2", "r4"] { try await node.control(id, .pause) }
            #expect(try await node.control("r3", .cancel).status == .cancelled)
            #expect(try await node.admitted() == ["r2"])
            try await node.control("r2", .terminate)
            try await node.prune("r2")
            #expect(try await node.admitted() == ["r5"])
            try await node.control("r4", .resume)
            try await node.control("r5", .cancel)
            await simulation.advance(by: .seconds(1))
            await QueueSamples.expect(.wrongState) { try await node.deleteQueue("q") }
            for id in ["r4", "r6"] {
                #expect(try await node.admitted() == [id])
                try await node.finish(id)
            }
            await simulation.advance(by: .seconds(1))
            #expect(try await node.admitted() == ["fork"])
            _ = try await node.pruneFinished(keeping: WorkflowRetention(age: .zero, count: nil))
            #expect(try await node.queue("q").running == 1)
        }
    }

    @Test("a rate spaces the starts, also across a restart, and a higher rate applies at once")
    func rate() async throws {
        try await QueueSamples.run { simulation, node in
            try await node.setQueue("q", .init(rate: .init("6/m")))
            for number in 1...6 { try await node.enqueue("r\(number)") }
            await simulation.advance(by: .seconds(12))
            simulation.crash(1, dropUnsynced: true)
            simulation.restart(1)
            try await simulation.untilFormed()
            let node = try simulation.node(1)
            #expect(try await node.admitted() == ["r1", "r2"])
            #expect(try await node.reason("r3") == "the queue is at its rate limit")
            try await node.setQueue("q", .init(rate: .init("100/s")))
            await simulation.advance(by: .milliseconds(500))
            #expect(try await node.admitted().count == 6)
        }
    }

    @Test("a raised limit starts more runs than one command admits")
    func backlog() async throws {
        try await QueueSamples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 0))
            for number in 1...150 { try await node.enqueue("r\(number)") }
            try await node.setQueue("q", .init(concurrency: 140))
            await simulation.advance(by: .seconds(1))
            let queue = try await node.queue("q")
            #expect(queue.running == 140 && queue.queued == 10)
        }
    }

    @Test("a backlog of several portions moves, and its queue goes on in order")
    func movingBacklog() async throws {
        try await QueueSamples.run(nodes: 4) { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            for number in 1...600 { try await node.enqueue("r\(number)") }
            try await simulation.setPolicy(on: 1) { ($0.singleClusterBelow, $0.targetClusterSize) = (3, 3) }
            try await simulation.untilFirstClusterIsSealed()
            for number in 1...3 {
                try #require(try await node.admitted() == ["r\(number)"])
                try await node.finish("r\(number)")
            }
            let queue = try await node.queue("q")
            #expect(queue.queued == 596 && queue.moving == 0)
        }
    }

    @Test("a child that waits for its parent's slot says so, and starts when the limit is raised")
    func parentInSameQueue() async throws {
        try await QueueSamples.run { simulation, node in
            try await node.setQueue("q", .init(concurrency: 1))
            let options = StartOptions(queue: "q")
            let run = try await node.start(QueueSamples.parent, id: "p", input: options, options: options)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.reason("child").contains("its parent 'p' holds one"))
            try await node.setQueue("q", .init(concurrency: 2))
            #expect(try await run.result() == 7)
        }
    }

    @Test("a queue that is deleted by force and set again keeps its limit and its order")
    func forcedDeletion() async throws {
        try await QueueSamples.run { _, node in
            try await node.setQueue("q", .init(concurrency: 1))
            for id in ["a", "b", "c"] { try await node.enqueue(id) }
            try await node.deleteQueue("q", force: true)
            await QueueSamples.expect(.invalidInput) { try await node.enqueue("d") }
            try await node.finish("a")
            #expect(try await node.reason("b").contains("deleted"))
            try await node.setQueue("q", .init(concurrency: 1))
            try await node.enqueue("d")
            for id in ["b", "c", "d"] {
                try #require(try await node.admitted() == [id])
                try await node.finish(id)
            }
            try await node.deleteQueue("q")
        }
    }

    @Test("a queue keeps its limit and its order when its cluster is drained, and in a restored fleet")
    func moves() async throws {
        let backup = Lock<[UInt8]>([])
        try await QueueSamples.run(nodes: 4) { simulation, node in
            try await node.setQueue("q", .init(concurrency: 2))
            for number in 1...5 { try await node.enqueue("r\(number)") }
            try await node.finish("r1", with: -1)
            try await simulation.setPolicy(on: 1) { ($0.singleClusterBelow, $0.targetClusterSize) = (3, 3) }
            try await simulation.untilFirstClusterIsSealed()
            let source = try #require(try await node.clusters().first { $0.phase == "active" })
            for _ in 0..<2 { _ = try await node.createCluster() }
            await simulation.advance(by: .seconds(3))
            try await node.drainCluster(source.id)
            for number in 6...9 { try await node.enqueue("r\(number)") }
            try await simulation.wait(until: "the cluster is gone") {
                (try? await node.clusters().contains { $0.id == source.id }) == false
            }
            // Their IDs are at home in other clusters than the queue.
            for number in 1...4 {
                try await node.signalWithStart(
                    QueueSamples.held, id: "s\(number)", input: 0, signal: QueueSamples.go, 1,
                    options: .init(queue: "q"))
            }
            try await node.control("r1", .retry)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.admitted() == ["r2", "r3"])
            #expect(try await node.queue("q").queued == 11)
            await QueueSamples.expect(.invalidInput) {
                try await node.start(QueueSamples.quick, id: "x", input: 1, options: .init(queue: "none"))
            }
            _ = try await node.start(QueueSamples.quick, id: "x", input: 1).result()
            for input in 2...4 {
                let run = try await node.start(
                    QueueSamples.quick, id: "x", input: input, options: .init(reuseID: .always))
                #expect(try await run.result() == input)
            }
            try await node.backUp { bytes in backup.withLock { $0 += bytes } }
        }
        try await QueueSamples.run(restoring: backup.withLock { $0 }) { node in
            for number in 2...8 {
                try #require(try await node.admitted() == ["r\(number)", "r\(number + 1)"])
                try await node.finish("r\(number)")
            }
            #expect(try await node.result(of: "s4", as: Int.self) == 1)
        }
    }
}

extension QueueSamples {
    fileprivate static func run(
        restoring backup: [UInt8], _ body: @escaping @Sendable (Node) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 2, nodes: 0, workflows: all) { simulation in
            try await simulation.restore(backup)
            simulation.addNode(workflows: all)
            try await simulation.untilFormed()
            try await simulation.node(1).resumeFleet()
            try await body(simulation.node(1))
        }
    }
}
