import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Whole nodes that keep no idle run in memory.
@Suite(.timeLimit(.minutes(5))) struct RunStoreTests {
    private static let go = WorkflowSignal<Int>("go")
    private let effects = Lock<[Int]>([])

    /// An even input sleeps, and an odd one waits for a signal.
    private var waiting: Workflow<Int, Int> {
        Workflow("waiting", version: 1) { [effects] (input: Int, context: WorkflowContext) async throws -> Int in
            let double = try await context.step("double") { _ in
                effects.withLock { $0.append(input) }
                return input * 2
            }
            for value in 0..<2 { try await context.checkpoint("seen", value) }
            guard input.isMultiple(of: 2) else { return try await double + context.receive(Self.go) }
            try await context.sleep(for: .seconds(600))
            return double + 1
        }
    }

    @Sendable private static func configure(_ configuration: inout NodeConfiguration) {
        configuration.limits.runCacheBytes = 0
        configuration.limits.restsAfter = .milliseconds(100)
        configuration.groups.snapshotThreshold = 10
        configuration.groups.entriesKeptBehindSnapshot = 1
    }

    private func until(_ count: Int, areStoredIn simulation: SimulatedCluster) async throws {
        try await simulation.wait(until: "\(count) runs are on disk", within: .seconds(60)) {
            for number in simulation.runningNodes {
                let group = try await simulation.node(number).running().core.hosted[.common]
                let stored = try await group?.withState { ($0 as? WorkflowStateMachine)?.state.runs.storedCount }
                if stored != count { return false }
            }
            return true
        }
    }

    private func finish(_ inputs: Range<Int>, _ simulation: SimulatedCluster) async throws {
        for input in inputs where !input.isMultiple(of: 2) { try await simulation.signal("r\(input)", Self.go, 1) }
        await simulation.skip(.seconds(600))
        for input in inputs { #expect(try await simulation.result(of: "r\(input)", as: Int.self) == input * 2 + 1) }
        #expect(effects.withLock { exchange(&$0, with: []) }.sorted() == Array(inputs))
        try await simulation.untilConverged()
    }

    @Test("stored runs survive power losses of all nodes at any moment, and repeat no step")
    func powerLoss() async throws {
        for seed in Simulation.seeds(4) {
            try await withSimulation(seed: seed, workflows: [waiting], configure: Self.configure) { simulation in
                var random = SeededGenerator(seed: seed)
                for input in 0..<24 {
                    try await simulation.submit(waiting, id: "r\(input)", input: input)
                    try await until(input + 1, areStoredIn: simulation)
                }
                for input in 0..<24 {
                    for action in [WorkflowAction.pause, .resume] { try await simulation.control("r\(input)", action) }
                    await simulation.advance(by: .microseconds(random.next() % (input % 3 == 0 ? 500_000 : 5_000)))
                    for number in simulation.nodes { simulation.crash(number, dropUnsynced: true) }
                    for number in simulation.nodes { simulation.restart(number) }
                }
                try await finish(0..<24, simulation)
            }
        }
    }

    @Test("a lagging member and a new one get the stored runs and their history")
    func members() async throws {
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, workflows: [waiting], configure: Self.configure) { simulation in
                for input in 0..<40 {
                    try await simulation.submit(waiting, id: "r\(input)", input: input)
                    guard input == 9 else { continue }
                    try await until(10, areStoredIn: simulation)
                    simulation.crash(3, dropUnsynced: true)
                }
                try await until(40, areStoredIn: simulation)
                for _ in 0..<30 { try await simulation.submit(waiting, id: "r0", input: 0) }
                simulation.restart(3)
                simulation.addNode(workflows: [waiting])
                try await until(40, areStoredIn: simulation)
                for number in [3, 4] {
                    #expect(try await simulation.node(number).checkpoints("seen", of: "r20").checkpoints.count == 2)
                }
                try await finish(0..<40, simulation)
            }
        }
    }

    @Test(
        "deadlines that pass together load only as many large runs as the memory limit allows, and delay no small run",
        arguments: ["sleep", "delay", "hold"])
    func pacedTimers(kind: String) async throws {
        let active = Lock((now: 0, most: 0))
        let large = Workflow("large", version: 1) { (input: String, context: WorkflowContext) async throws -> Int in
            if kind != "delay" { try await context.sleep(for: .seconds(600)) }
            guard !input.isEmpty else { return 0 }
            try await context.step("enter") { _ in active.withLock { $0 = ($0.now + 1, max($0.most, $0.now + 1)) } }
            try await context.sleep(for: .seconds(2))
            try await context.step("leave") { _ in active.withLock { $0.now -= 1 } }
            return input.count
        }
        @Sendable func configure(_ configuration: inout NodeConfiguration) {
            Self.configure(&configuration)
            configuration.admission.memoryBytes = 32 * 25_000
        }
        try await withSimulation(seed: 1, workflows: [large], configure: configure) { simulation in
            let (node, options) = (try simulation.node(1), StartOptions(delay: kind == "delay" ? .seconds(600) : nil))
            for id in 0...12 {
                let input = String(repeating: "x", count: id < 12 ? 10_000 : 0)
                try await node.start(large, id: "r\(id)", input: input, options: options)
            }
            try await until(13, areStoredIn: simulation)
            if kind == "hold" { try await node.holdFleet() }
            await simulation.skip(.seconds(600))
            if kind == "hold" {
                await simulation.advance(by: .seconds(20))
                try await until(13, areStoredIn: simulation)
                let overdue = try await node.running().runStoreGauges().first {
                    $0.name == "flotilla_dormant_overdue_seconds"
                }
                #expect((20..<120).contains(overdue?.value ?? 0))
                try await node.resumeFleet()
                try await simulation.wait(until: "the leader warns") {
                    try await node.status().warnings.contains { $0.contains("end late") }
                }
            }
            #expect(try await simulation.result(of: "r12", as: Int.self) == 0)
            for id in 0..<12 { #expect(try await simulation.result(of: "r\(id)", as: Int.self) == 10_000) }
            let (small, waiting) = try await (node.describe("r12").info, node.describe("r3").info)
            #expect(small.finishedAt ?? .max < waiting.finishedAt ?? .min)
        }
        #expect(active.withLock { $0.most } == 3)
    }

    @Test("a node that learns of a run's end from a snapshot returns its result")
    func resultFromSnapshot() async throws {
        try await withSimulation(seed: 1, workflows: [waiting], configure: Self.configure) { simulation in
            try await simulation.submit(waiting, id: "a", input: 1)
            let (near, far) = (try simulation.node(1), try simulation.node(3))
            async let result = far.result(of: "a", as: Int.self)
            await simulation.advance(by: .seconds(2))
            simulation.partition([3], from: [1, 2])
            await simulation.advance(by: .seconds(4))
            try await near.signal("a", Self.go, 5)
            await simulation.advance(by: .seconds(4))
            for _ in 0..<30 { try await near.start(waiting, id: "a", input: 1) }
            simulation.heal()
            #expect(try await result == 7)
        }
    }

    @Test(
        "a leader with a lost row reports it, blocks no new member or backup, and loses its runs once its replica stops",
        arguments: [false, true], [false, true])
    func lostRow(isOverwritten: Bool, backsUp: Bool) async throws {
        try await withSimulation(seed: 1, workflows: [waiting], configure: Self.configure) { simulation in
            for input in 0..<10 { try await simulation.submit(waiting, id: "r\(input)", input: input) }
            try await until(10, areStoredIn: simulation)
            for _ in 0..<30 { try await simulation.submit(waiting, id: "r0", input: 0) }
            let (damaged, healthy) = (try simulation.node(1), try simulation.node(2))
            try await damaged.running().core.hosted[.common]?.withState { machine in
                guard let machine = machine as? WorkflowStateMachine,
                    let row = machine.state.runs.stored[RunKey("default", "r1")]?.row
                else { return }
                machine.checkpoints.append([.removeRows(.common, [row..<row + 1])])
                if isOverwritten { machine.checkpoints.append([StoredRow(number: row, bytes: [1])], of: .common) }
            }
            await simulation.advance(by: .seconds(1))
            #expect(try await damaged.describe("r1").input == [49])
            #expect(try await damaged.status().warnings.contains { $0.contains("a stored run cannot be read") })

            simulation.addNode(workflows: [waiting])
            try await until(10, areStoredIn: simulation)
            if backsUp {
                var bytes: [UInt8] = []
                try await healthy.backUp { bytes += $0 }
                #expect(try BackupContents { exchange(&bytes, with: []) }.runCount == 10)
            }

            for input in stride(from: 1, to: 10, by: 2) { try await healthy.signal("r\(input)", Self.go, 1) }
            #expect(try await !damaged.status().ready)
            for input in stride(from: 11, to: 30, by: 2) {
                try await healthy.start(waiting, id: "r\(input)", input: input)
                try await healthy.signal("r\(input)", Self.go, 1)
            }
            for input in stride(from: 1, to: 30, by: 2) {
                #expect(try await healthy.result(of: "r\(input)", as: Int.self, timeout: .seconds(30)) == input * 2 + 1)
            }
        }
    }

    @Test(
        "a leader with lost history reports it, and a new member gets that history from the others",
        arguments: [false, true])
    func lostHistory(isMemberDown: Bool) async throws {
        try await withSimulation(seed: 1, workflows: [waiting], configure: Self.configure) { simulation in
            for input in 0..<4 { try await simulation.submit(waiting, id: "r\(input)", input: input) }
            try await until(4, areStoredIn: simulation)
            for _ in 0..<30 { try await simulation.submit(waiting, id: "r0", input: 0) }
            let damaged = try simulation.node(1)
            try await damaged.running().core.hosted[.common]?.withState { machine in
                guard let machine = machine as? WorkflowStateMachine else { return }
                for key in (0..<4).map({ RunKey("default", "r\($0)") }) {
                    guard let id = machine.state.runs.outline(key)?.runID else { continue }
                    let run = CheckpointRun(group: .common, run: key, runID: id)
                    let losesAll = run.run.workflowID == "r1"
                    machine.checkpoints.append([
                        losesAll ? .remove(run) : .prune(CheckpointKey(run: run, name: "seen"), before: 1)
                    ])
                }
            }
            _ = try? await damaged.checkpoints("seen", of: "r1")
            #expect(try await damaged.status().warnings.contains { $0.contains("the history of 'seen'") })

            if isMemberDown { simulation.crash(2, dropUnsynced: true) }
            simulation.addNode(workflows: [waiting])
            try await until(4, areStoredIn: simulation)
            let journal = try await simulation.node(4).running().machines.checkpoints
            let scan = try journal.withStore { $0.scan(.common) }
            #expect(try scan.next(bytesMax: .max).count == 8)
        }
    }

    @Test("a queue's backlog is stored, and starts in its order")
    func backlog() async throws {
        let quick = Workflow<Int, Int>("quick", version: 1) { [effects] input, context in
            try await context.step("note") { _ in effects.withLock { $0.append(input) } }
            return input
        }
        try await withSimulation(seed: 1, workflows: [quick], configure: Self.configure) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 0))
            for input in (0..<90).sorted(by: { ($0 % 3, $0) < ($1 % 3, $1) }) {
                try await node.start(
                    quick, id: "r\(input)", input: input, options: .init(queue: "q", key: "k\(input % 3)"))
            }
            try await until(90, areStoredIn: simulation)
            #expect(try await node.count().queued == 90)
            var ofKey = WorkflowFilter()
            ofKey.queueKey = "k1"
            #expect(try await node.list(ofKey).runs.map(\.workflowID) == (0..<30).map { "r\($0 * 3 + 1)" })
            try await node.setQueue("q", .init(concurrency: 1))
            #expect(try await node.result(of: "r89", as: Int.self) == 89)
            #expect(effects.withLock { $0 } == Array(0..<90))
        }
    }

    @Test("the signals of a queued run count for the cache")
    func queuedSignals() async throws {
        @Sendable func configure(_ configuration: inout NodeConfiguration) {
            configuration.limits.runCacheBytes = 50_000
        }
        try await withSimulation(seed: 1, workflows: [waiting], configure: configure) { simulation in
            let node = try simulation.node(1)
            try await node.setQueue("q", .init(concurrency: 0))
            try await node.start(waiting, id: "a", input: 1, options: .init(queue: "q"))
            try await node.signal("a", WorkflowSignal<String>("text"), String(repeating: "x", count: 60_000))
            try await until(1, areStoredIn: simulation)
        }
    }

    @Test("nothing is stored until all nodes are upgraded")
    func upgrade() async throws {
        let level = Lock(FeatureLevel.release3)
        let configure: @Sendable (inout NodeConfiguration) -> Void = { configuration in
            Self.configure(&configuration)
            configuration.featureLevel = level.withLock { $0 }
        }
        try await withSimulation(seed: 1, workflows: [waiting], configure: configure) { simulation in
            for input in 0..<10 { try await simulation.submit(waiting, id: "r\(input)", input: input) }
            level.withLock { $0 = FeatureLevel.newest }
            for number in simulation.nodes {
                await simulation.advance(by: .seconds(10))
                try await until(0, areStoredIn: simulation)
                await simulation.stop(number)
                simulation.restart(number)
            }
            try await until(10, areStoredIn: simulation)
            try await finish(0..<10, simulation)
        }
    }
}
