import Flotilla
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Moving runs and retiring code", .timeLimit(.minutes(10)))
struct DeployOperationTests {
    private static let go = WorkflowSignal<Int>("go")
    private static let which = WorkflowQuery<Int, Int>("which")
    private static let second = WorkflowTarget(version: 2)
    private let workers = SimulatedBodyWorkers()
    private let steps = Lock<[String: Int]>([:])

    /// Takes three seconds for a step, waits for a signal, and returns who finished it. Version 1 fails at the signal 0.
    private func order(_ version: Int, _ simulation: SimulatedCluster) -> Workflow<Int, String> {
        Workflow("order", version: version) { [steps] _, context in
            context.answer(Self.which) { _ in version }
            let id = context.workflowID
            _ = try await context.step("slow") { _ in
                steps.withLock { $0[id, default: 0] += 1 }
                try await simulation.world.sleep(for: .seconds(3))
                return 1
            }
            if try await context.receive(Self.go) == 0, version == 1 { throw WorkflowError(.rejected, "broken") }
            return "\(version) \(SimulatedBodyWorkers.name ?? "node")"
        }
    }

    private func finish(_ id: String, _ simulation: SimulatedCluster) async throws -> String {
        try await simulation.signal(id, Self.go, 1)
        return try await simulation.node(1).result(of: id, as: String.self, timeout: .seconds(120))
    }

    private func refusal(_ body: () async throws -> Void) async -> WorkflowError.Code? {
        await #expect(throws: WorkflowError.self) { try await body() }?.code
    }

    /// Three nodes: one without the workflow, and one for each version.
    private func withMixedNodes(_ body: @escaping @Sendable (SimulatedCluster, Node) async throws -> Void) async throws
    {
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            for version in 1...2 { simulation.addNode(workflows: [order(version, simulation)]) }
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(5))
            try await body(simulation, simulation.node(1))
        }
    }

    @Test("a bulk move takes executing, dormant, paused, queued and failed runs, and repeats no step")
    func states() async throws {
        try await withMixedNodes { simulation, node in
            let old = order(1, simulation)
            for id in ["dormant", "paused", "failed"] { try await node.start(old, id: id, input: 0) }
            try await node.signal("failed", Self.go, 0)
            await simulation.advance(by: .seconds(120))
            try await node.control("paused", .pause)
            try await node.start(old, id: "queued", input: 0, options: StartOptions(delay: .seconds(30)))
            for id in ["executing", "pausing"] { try await node.start(old, id: id, input: 0) }
            await simulation.advance(by: .milliseconds(500))
            try await node.control("pausing", .pause)
            #expect(try await node.workflowVersions().versions.map(\.queued) == [1, 0])
            var filter = WorkflowFilter(type: "order")
            filter.version = 1
            #expect(
                await refusal { _ = try await node.bulk.start(BulkRequest(moveTo: .init(version: 3), filter)) }
                    == .unknownWorkflow)
            #expect(await refusal { try await node.move("paused", to: .init(version: 3)) } == .unknownWorkflow)
            let operation = try await node.bulk.wait(for: node.bulk.start(BulkRequest(moveTo: Self.second, filter)).id)
            #expect(operation.done == 6 && operation.target == Self.second)
            #expect(try await node.count(filter).total == 0)
            #expect(try await node.workflowVersions().versions.map(\.isUnused) == [true, false])
            #expect(try await node.describe("paused").info.status == .paused)
            for id in ["paused", "pausing"] { try await node.control(id, .resume) }
            for id in ["executing", "pausing", "dormant", "paused", "queued"] {
                #expect(try await finish(id, simulation) == "2 node")
            }
            try await node.control("failed", .retry)
            #expect(try await node.result(of: "failed", as: String.self) == "2 node")
            #expect(steps.withLock { $0.filter { $0.value != 1 } } == [:])
            #expect(await refusal { try await node.move("failed", to: .init(version: 1)) } == .wrongState)
        }
    }

    @Test("a node without the code passes a query on")
    func queries() async throws {
        try await withMixedNodes { simulation, node in
            try await node.start(order(1, simulation), id: "a", input: 0)
            for asked in 1...3 { #expect(try await simulation.node(asked).query("a", Self.which, 0) == 1) }
        }
    }

    @Test(
        "a run moves between workers at any moment, also while its owner crashes",
        arguments: 1...4 as ClosedRange<UInt64>, [false, true])
    func moments(seed: UInt64, changesVersion: Bool) async throws {
        try await withStockFleet(seed: seed) { simulation in
            let (node, old) = (try simulation.node(1), order(1, simulation))
            let version = changesVersion ? 2 : 1
            try await workers.run(["w"], [order(version, simulation).pinned()], build: "target", in: simulation) {
                await simulation.advance(by: .seconds(2))
                try await workers.run(["v"], [old.pinned()], build: "source", in: simulation) {
                    await simulation.advance(by: .seconds(2))
                    let delays = [5_000, 4_200, 3_010, 500, 0, 1, 2, 3, 5, 8, 13, 20, 40]
                    for delay in delays {
                        try await node.start(old, id: "\(delay)", input: 0)
                        try await simulation.world.sleep(for: .milliseconds(delay))
                        try await node.move("\(delay)", to: changesVersion ? Self.second : .init(build: "target"))
                    }
                    if seed > 2 { simulation.crash(2) }
                    for delay in delays { #expect(try await finish("\(delay)", simulation) == "\(version) w") }
                    #expect(steps.withLock { $0.filter { $0.value != 1 } } == [:])
                }
            }
        }
    }

    @Test("a build is needed until its runs have moved, and forks are not pinned to it")
    func builds() async throws {
        try await withStockFleet { simulation in
            let (node, old) = (try simulation.node(1), order(1, simulation))
            try await workers.run(["v"], [old.pinned()], build: "old", in: simulation) {
                await simulation.advance(by: .seconds(2))
                try await node.start(old, id: "a", input: 0)
                await simulation.advance(by: .seconds(10))
            }
            try await workers.run(["w"], [old.pinned(), order(2, simulation).pinned()], build: "new", in: simulation) {
                try await node.signal("a", Self.go, 1)
                await simulation.advance(by: .seconds(15))
                let builds = try await node.workflowVersions().builds
                #expect(builds.map(\.workers) == [["w"], []] && builds.map(\.isCurrent) == [true, false])
                #expect(builds.last?.runs == 1 && builds.last?.isUnused == false)
                try await node.fork("a", from: "slow", id: "b")
                try await node.fork("a", from: "slow", id: "c", version: 2)
                #expect(await refusal { try await node.fork("a", from: "slow", id: "b", version: 2) } == .conflict)
                #expect(await refusal { try await node.fork("a", from: "slow", version: 3) } == .unknownWorkflow)
                #expect(try await [finish("b", simulation), finish("c", simulation)] == ["1 w", "2 w"])
                var filter = WorkflowFilter()
                filter.build = "old"
                #expect(try await node.list(filter).runs.map(\.workflowID) == ["a"])
                #expect(await refusal { try await node.move("a", to: .init(build: "typo")) } == .unknownWorkflow)
                try await node.move("a", to: .init(build: "new"))
                #expect(try await node.result(of: "a", as: String.self) == "1 w")
                #expect(try await node.workflowVersions().builds.map(\.build) == ["new"])
            }
        }
    }

    @Test(
        "unregistering is refused while workers, schedules or runs need a version, and force parks the runs",
        arguments: [false, true])
    func unregister(isNodeDown: Bool) async throws {
        try await withStockFleet { simulation in
            let (node, old) = (try simulation.node(1), order(1, simulation))
            try await workers.run(["v"], [old, order(2, simulation)], in: simulation) {
                await simulation.advance(by: .seconds(2))
                #expect(await refusal { try await node.unregisterWorkflow("order", force: true) } == .conflict)
            }
            await simulation.advance(by: .seconds(15))
            var schedule = Schedule("order", everySeconds: 86_400, input: 0)
            schedule.version = 1
            _ = try await node.createSchedule("daily", schedule)
            #expect(try await node.workflowVersions().versions.map(\.isUnused) == [false, true])
            #expect(await refusal { try await node.unregisterWorkflow("order", version: 1) } == .conflict)
            try await node.deleteSchedule("daily")
            try await node.start(old, id: "a", input: 0)
            #expect(await refusal { try await node.unregisterWorkflow("order") } == .conflict)
            if isNodeDown {
                simulation.crash(3)
                await simulation.advance(by: .seconds(30))
            }
            try await node.unregisterWorkflow("order", version: 1, force: true)

            #expect(await refusal { try await node.start(old, id: "b", input: 0) } == .unknownWorkflow)
            await simulation.advance(by: .seconds(5))
            #expect(try await node.workflowVersions().versions.map(\.parked) == [1, 0])
            try await node.move("a", to: Self.second)
            try await workers.run(["w"], [order(2, simulation)], in: simulation) { () throws in
                #expect(try await finish("a", simulation) == "2 w")
            }
            await simulation.advance(by: .seconds(15))
            try await node.unregisterWorkflow("order")
            #expect(try await node.workflowVersions().versions.isEmpty)
            #expect(await refusal { try await node.unregisterWorkflow("order") } == .notFound)
        }
    }

    @Test("the old branch of a patch is needed until every open run has taken the patch")
    func patches() async throws {
        @Sendable func code(isPatched: Bool) -> Workflow<Int, String> {
            Workflow("order", version: 1) { _, context in
                if isPatched { _ = try await context.patched("check") }
                _ = try await context.step("first") { _ in 1 }
                while try await context.receive(Self.go) == 0 {}
                return ""
            }
        }
        try await withStockFleet { simulation in
            let node = try simulation.node(1)
            try await workers.run(["v"], [code(isPatched: false)], in: simulation) {
                await simulation.advance(by: .seconds(2))
                for id in ["a", "b"] { try await node.start(code(isPatched: false), id: id, input: 0) }
                await simulation.advance(by: .seconds(10))
            }
            try await workers.run(["w"], [code(isPatched: true)], in: simulation) {
                try await node.signal("a", Self.go, 0)
                try await node.start(code(isPatched: true), id: "c", input: 0)
                await simulation.advance(by: .seconds(20))
                let patch = try #require(try await node.workflowVersions().patches.first)
                #expect([patch.taken, patch.notTaken, patch.unanswered] == [1, 1, 1])
                for id in ["a", "b", "c"] {
                    _ = try await finish(id, simulation)
                    #expect(try await node.workflowVersions().patches.map(\.needsOldBranch) == [id == "a"])
                }
            }
        }
    }

    @Test("a workflow that is given to another queue accepts starts, and keeps the order of its builds")
    func otherQueue() async throws {
        try await withStockFleet { simulation in
            let (node, code) = (try simulation.node(1), order(1, simulation))
            for build in ["older", "newer"] {
                try await workers.run(["v"], [code.pinned()], build: build, in: simulation) {
                    await simulation.advance(by: .seconds(2))
                }
                await simulation.advance(by: .seconds(15))
            }
            try await node.start(code, id: "a", input: 0)
            try await node.unregisterWorkflow("order", toQueue: "shop")
            try await node.start(code, id: "b", input: 0)
            try await workers.run(["w"], [code.pinned()], queue: "shop", build: "newer", in: simulation) {
                await simulation.advance(by: .seconds(2))
                try await workers.run(["v"], [code.pinned()], queue: "shop", build: "older", in: simulation) {
                    await simulation.advance(by: .seconds(10))
                    try await node.start(code, id: "c", input: 0)
                    for id in ["a", "b", "c"] { #expect(try await finish(id, simulation) == "1 w") }
                }
            }
        }
    }
}
