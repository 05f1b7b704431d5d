import Flotilla
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Workflows that workers bring", .timeLimit(.minutes(5)))
struct RegistrationTests {
    private static let go = WorkflowSignal<Int>("go")
    private static let ask = ObjectMethod<Int, Int>("ask")
    private let workers = SimulatedBodyWorkers()

    /// Returns its version and the worker that finishes it. It first waits for a signal if its input says so.
    private static func order(_ version: Int = 1) -> Workflow<Bool, String> {
        Workflow("order", version: version) { waits, context in
            if waits { _ = try await context.receive(go) }
            return "\(version) \(SimulatedBodyWorkers.name ?? "node")"
        }
    }

    private func start(_ id: String, waits: Bool = false, _ simulation: SimulatedCluster) async throws {
        await simulation.advance(by: .seconds(2))
        let start = WorkflowStart("order", version: nil, input: Array("\(waits)".utf8))
        _ = try await simulation.node(1).running().router.start(start, id: id)
    }

    private func result(_ id: String, _ simulation: SimulatedCluster) async throws -> String {
        try await start(id, simulation)
        return try await simulation.result(of: id, as: String.self)
    }

    private func unserved(_ simulation: SimulatedCluster) async throws -> [String: Int]? {
        await simulation.advance(by: .seconds(15))
        return try await simulation.node(1).forWorkers.taskQueues().loads.first?.unserved
    }

    @Test(
        "a start by name follows a deploy and its rollback, and succeeds without workers", arguments: [1, 5],
        [false, true])
    func versions(nodes: Int, isOld: Bool) async throws {
        try await withStockFleet(nodes: nodes) { simulation in
            try await workers.run(["v"], [Self.order()], isOld: isOld, in: simulation) {
                #expect(try await result("a", simulation) == "1 v")
                try await workers.run(["w"], [Self.order(2)], in: simulation) { () throws in
                    #expect(try await result("b", simulation) == "2 w")
                    #expect(try await result("a", simulation) == "1 v")
                }
                await simulation.advance(by: .seconds(12))
                #expect(try await result("c", simulation) == "1 v")
            }
            await simulation.advance(by: .seconds(30))
            for node in 1...nodes { simulation.crash(node) }
            for node in 1...nodes { simulation.restart(node) }
            try await simulation.untilFormed()
            try await start("d", simulation)
            #expect(try await unserved(simulation) == ["'order@1'": 1])
            try await workers.run(["x"], [Self.order()], in: simulation) {
                let result = try await result("d", simulation)
                #expect(result == "1 x")
            }
        }
    }

    @Test("a second queue is refused a workflow's name until its registration is removed")
    func conflict() async throws {
        try await withStockFleet { simulation in
            try await workers.run(["v"], [Self.order()], in: simulation) { _ = try await result("a", simulation) }
            await simulation.advance(by: .seconds(12))
            try await workers.run(["w"], [Self.order()], queue: "other", in: simulation) {
                try await start("b", simulation)
                #expect(workers.refusal.withLock { $0 }?.contains("'order' belongs to the queue 'default'") == true)
                try await simulation.node(1).running().core.manage([.unregisterWorkflow("order", version: nil)])
                #expect(try await simulation.result(of: "b", as: String.self) == "1 w")
            }
        }
    }

    @Test("a node's own code wins over a worker's, unless it is a sample", arguments: [false, true])
    func ownCode(isSample: Bool) async throws {
        var own = Self.order().definition
        own.isSample = isSample
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { [own] simulation in
            simulation.hasWorkers = true
            simulation.addNode(workflows: [own])
            try await simulation.untilFormed()
            try await workers.run(["w"], [Self.order(), Self.order(2)], in: simulation) {
                let result = try await result("a", simulation)
                #expect(result == (isSample ? "2 w" : "1 node"))
            }
        }
    }

    @Test("a pinned run waits for its own build, and new runs go to the newest one")
    func builds() async throws {
        let code = [Self.order().pinned()]
        try await withStockFleet { simulation in
            try await workers.run(["v"], code, build: "old", in: simulation) {
                try await start("a", waits: true, simulation)
                await simulation.advance(by: .seconds(5))
            }
            try await workers.run(["w"], code, build: "new", in: simulation) {
                try await simulation.signal("a", Self.go, 1)
                #expect(try await unserved(simulation) == ["'order@1, build old'": 1])
                let error = await #expect(throws: WorkflowError.self) {
                    try await simulation.node(1).query("a", WorkflowQuery<Int, Int>("any"), 0)
                }
                #expect(error?.code == .unavailable, "another build must not answer")
                try await workers.run(["v"], code, build: "old", in: simulation) { () throws in
                    #expect(try await simulation.result(of: "a", as: String.self) == "1 v")
                    for id in ["b", "c", "d"] { #expect(try await result(id, simulation) == "1 w") }
                }
            }
            await simulation.advance(by: .seconds(15))
            try await start("e", simulation)
            try await workers.run(["x"], code, build: "next", in: simulation) {
                let result = try await result("e", simulation)
                #expect(result == "1 x")
            }
        }
    }

    @Test("an object moves to a newer version, and new objects follow a rollback")
    func objects() async throws {
        @Sendable func object(_ version: Int) -> DurableObject<Int> {
            DurableObject("cart", version: version, initial: 0).on(Self.ask) { (_: inout Int, _: Int) in version }
        }
        try await withStockFleet { simulation in
            for (version, key) in [(1, "a"), (2, "a"), (1, "b")] {
                try await workers.run(["w"], [object(version)], in: simulation) { () throws in
                    await simulation.advance(by: .seconds(13))
                    #expect(try await simulation.node(1).call(object(version), key, Self.ask, 0) == version)
                }
            }
        }
    }

    @Test("a pinned object leaves its build for a newer version")
    func pinnedObject() async throws {
        @Sendable func object(_ version: Int) -> DurableObject<Int> {
            DurableObject("cart", version: version, initial: 0).on(Self.ask) { (_: inout Int, _: Int) in version }
        }
        try await withStockFleet { simulation in
            for version in 1...2 {
                try await workers.run(["w"], [object(version).pinned()], build: "\(version)", in: simulation) {
                    () throws in
                    await simulation.advance(by: .seconds(13))
                    #expect(try await simulation.node(1).call(object(version), "a", Self.ask, 0) == version)
                }
            }
        }
    }

    @Test("a second queue is refused another Unicode spelling of a workflow's name")
    func otherSpelling() async throws {
        let (composed, decomposed) = ("caf\u{E9}", "cafe\u{301}")
        @Sendable func code(_ name: String) -> [any RegisterableWorkflow] {
            [Workflow<Int, Int>(name, version: 1) { number, _ in number }]
        }
        try await withStockFleet { simulation in
            for (name, queue) in [(composed, "default"), (decomposed, "other")] {
                try await workers.run(["w"], code(name), queue: queue, in: simulation) {
                    await simulation.advance(by: .seconds(13))
                }
            }
            #expect(workers.refusal.withLock { $0 }?.contains("belongs to the queue 'default'") == true)
        }
    }

    @Test("a start by name takes the workers' version, although the nodes have a newer one")
    func nodesFirst() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.hasWorkers = true
            simulation.addNode(workflows: [1, 2].map { Self.order($0).onWorkers(queue: "default") })
            try await simulation.untilFormed()
            try await workers.run(["w"], [Self.order()], in: simulation) {
                let result = try await result("a", simulation)
                #expect(result == "1 w")
            }
        }
    }

    @Test("a run is not pinned to the build of a worker that had died before it began")
    func deadBuild() async throws {
        let code = [Self.order().pinned()]
        try await withStockFleet { simulation in
            try await workers.run(["v"], code, build: "old", in: simulation) {
                _ = try await result("a", simulation)
                let doomed = SimulatedBodyWorkers()
                try await doomed.run(["w"], code, build: "new", in: simulation) {
                    #expect(try await result("b", simulation) == "1 w")
                    doomed.isCutOff.withLock { $0 = true }
                    doomed.kill("w")
                    _ = try await simulation.submit(Self.order(), id: "c", input: false)
                    await simulation.advance(by: .seconds(1))
                    #expect(try await simulation.ask { try await $0.describe("c").info.build } == "new")
                    #expect(try await simulation.result(of: "c", as: String.self) == "1 v")
                }
            }
        }
    }

    @Test("a worker with registered workflows gets runs while the management group has no quorum")
    func withoutManagement() async throws {
        try await withStockFleet(nodes: 5) { simulation in
            try await workers.run(["v"], [Self.order()], in: simulation) { _ = try await result("a", simulation) }
            await simulation.advance(by: .seconds(12))
            let voters = try await simulation.fleet(1).voters.suffix(2)
            for voter in voters { simulation.crash(Int(voter.rawValue)) }
            await simulation.advance(by: .seconds(10))
            try await workers.run(["w"], [Self.order()], in: simulation) {
                let result = try await result("b", simulation)
                #expect(result == "1 w")
            }
        }
    }

    @Test("a worker registers although the keeper of its queue is down", arguments: 1...3)
    func deadKeeper(node: Int) async throws {
        try await withStockFleet { simulation in
            simulation.crash(node)
            await simulation.advance(by: .seconds(10))
            try await workers.run(["w"], [Self.order()], in: simulation) {
                await simulation.advance(by: .seconds(10))
                let result = try await simulation.submit(Self.order(), id: "a", input: false).result()
                #expect(result == "1 w")
            }
        }
    }

    @Test("an outage that the newer workers enter first and leave last is no rollback")
    func outageOfBothVersions() async throws {
        let (old, new) = (SimulatedBodyWorkers(), SimulatedBodyWorkers())
        let code = [1, 2].map { version in Workflow<Int, Int>("order", version: version) { number, _ in number } }
        try await withStockFleet { simulation in
            try await old.run(["old"], [code[0]], loss: 0, in: simulation) {
                try await new.run(["new"], [code[1]], loss: 0, in: simulation) {
                    await simulation.advance(by: .seconds(8))
                    for second in 0..<30 {
                        new.isCutOff.withLock { $0 = second < 22 }
                        old.isCutOff.withLock { $0 = (3..<20).contains(second) }
                        await simulation.advance(by: .seconds(1))
                        let known = try await simulation.fleet(1).registrations[ByteText("order")]
                        #expect(known?.currentVersion == 2, "after \(second) s")
                    }
                }
            }
        }
    }

    @Test("a worker that closes right after a restart of the node takes its version with it")
    func rollbackAfterRestart() async throws {
        let (old, new) = (SimulatedBodyWorkers(), SimulatedBodyWorkers())
        let code = [1, 2].map { version in Workflow<Int, Int>("order", version: version) { number, _ in number } }
        try await withStockFleet(nodes: 1) { simulation in
            try await old.run(["old"], [code[0]], loss: 0, in: simulation) {
                try await new.run(["new"], [code[1]], loss: 0, in: simulation) {
                    await simulation.advance(by: .seconds(8))
                    simulation.crash(1)
                    simulation.restart(1)
                    await simulation.advance(by: .seconds(3))
                    new.release("new")
                    try await simulation.wait(until: "version 1 is current", within: .seconds(1)) {
                        try await simulation.fleet(1).registrations[ByteText("order")]?.currentVersion == 1
                    }
                }
            }
        }
    }
}
