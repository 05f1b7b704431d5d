import Flotilla
import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation

extension Scenario {
    package static let backups = Scenario(
        name: "backups",
        summary:
            "a fleet is backed up while runs move, leaders die and clocks jump; the backup is restored to another size, "
            + "and every run that was acknowledged before it completes correctly",
        nodeCounts: [3, 5, 5, 6, 6, 7, 7, 14], rates: .survivable,
        limits: SimulationLimits(virtualTime: .seconds(1_800), steps: 100_000_000)
    ) { run in
        let backup = try await withCluster(in: run.world) { try await BackupPlay(run, $0).play() }
        for number in 1...run.nodeCount { run.world.disk(of: NodeID(UInt64(number))).wipe() }
        try await withCluster(in: run.world) { try await RestorePlay(run, $0, backup).play() }
    }
}

/// A run with archived steps and checkpoints, which stays open until it is signaled.
struct Journals: Sendable {
    static let entryCount = 6
    static let close = WorkflowSignal<Int>("close")

    let workflow: Workflow<Int, Int>

    init(_ steps: StepLog) {
        workflow = Workflow("journal", version: 1) { number, context in
            var sum = 0
            for entry in 1...Self.entryCount {
                sum += try await context.step("entry") { step in
                    steps.add("\(context.workflowID)#\(entry)", step)
                    return number + entry
                }
                try await context.checkpoint("sum", sum)
            }
            return sum + (try await context.receive(Self.close))
        }
    }

    static func id(of number: Int) -> String { "journal-\(number)" }

    static func sums(of number: Int) -> [Int] {
        (1...entryCount).map { count in count * number + count * (count + 1) / 2 }
    }
}

/// What clients had been told at some time.
struct Acknowledgements: Sendable {
    var parents: Set<Int> = []
    var journals: Set<Int> = []
    /// Journals whose steps were all seen recorded.
    var written: Set<Int> = []
}

struct TakenBackup: Sendable {
    var bytes: [UInt8]
    /// As of the start of the backup.
    var acknowledged: Acknowledgements
    /// Parents that may have begun at any time.
    var started: Set<Int> = []
    /// Of the whole life of the fleet, also after the backup.
    var highestToken: UInt64 = 0
}

/// The fleet that is backed up. Touched on the simulation's thread only.
private final class BackupPlay: @unchecked Sendable {
    // Unchecked: see above.
    private static let limit: Duration = .seconds(120)

    private let run: ScenarioRun
    private let cluster: SimulatedCluster
    private let nodes: WorkflowNodes
    private let steps = StepLog()
    private let families: Families
    private let journals: Journals
    private var started: Set<Int> = []
    private var acknowledged = Acknowledgements()
    private var backups: [TakenBackup] = []
    private var world: SimulationWorld { run.world }

    init(_ run: ScenarioRun, _ cluster: SimulatedCluster) {
        (self.run, self.cluster, nodes) = (run, cluster, WorkflowNodes(cluster))
        (families, journals) = (Families(steps), Journals(steps))
    }

    func play() async throws -> TakenBackup {
        cluster.configure = { configuration in
            configuration.groups.snapshotThreshold = 300
            configuration.limits.restsAfter = .milliseconds(500)
            configuration.limits.stepsInMemory = 1
        }
        for _ in 0..<run.nodeCount { cluster.addNode(workflows: families.all + [journals.workflow]) }
        try await nodes.untilReady()
        for number in 0..<Families.tallyCount {
            _ = try await cluster.submit(families.tally, id: Families.tallyID(number), input: [])
        }
        let end = world.now.advanced(by: run.load)
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask { [self] in try await startParents(until: end) }
            group.addTask { [self] in try await startJournals(until: end) }
            group.addTask { [self] in try await moveRuns(until: end) }
            group.addTask { [self] in try await jumpClocks(until: end) }
            group.addTask { [self] in try await takeBackups(until: end) }
            group.addTask { [self] in try await run.inject(into: nodes, until: end) }
            try await group.waitForAll()
        }
        try await nodes.untilReady()
        try await checkTime()
        // Faults may have left no moment for one.
        if backups.isEmpty { try await nodes.insisting("a backup", within: Self.limit) { try await self.backUp($0) } }
        var backup = backups[Int(world.random(below: UInt64(backups.count)))]
        (backup.started, backup.highestToken) = (started, steps.tokens.max() ?? 0)
        return backup
    }

    private func pause(upTo milliseconds: UInt64) async throws {
        try await world.sleep(for: .milliseconds(Int64(world.random(below: milliseconds)) + 1))
    }

    private func startParents(until end: MonotonicTime) async throws {
        while world.now < end {
            let number = started.count + 1
            started.insert(number)
            if try await nodes.start(families.parent, id: Families.id(of: number), input: .init(number: number)) {
                acknowledged.parents.insert(number)
            }
            try await pause(upTo: 300)
        }
    }

    private func startJournals(until end: MonotonicTime) async throws {
        var number = 0
        while world.now < end {
            number += 1
            let id = Journals.id(of: number)
            if try await nodes.start(journals.workflow, id: id, input: number) { acknowledged.journals.insert(number) }
            try await pause(upTo: 600)
            guard let node = nodes.anyNode() else { continue }
            let page = try? await nodes.withTimeLimit(.seconds(1)) { try await node.checkpoints("sum", of: id) }
            if page?.checkpoints.count == Journals.entryCount { acknowledged.written.insert(number) }
        }
    }

    /// Gives the fleet several clusters, and drains one after another.
    private func moveRuns(until end: MonotonicTime) async throws {
        guard run.nodeCount > 3 else { return }
        try await pause(upTo: 3_000)
        try await nodes.insisting("the policy has changed", within: Self.limit) { node in
            var policy = try await node.policy()
            (policy.singleClusterBelow, policy.targetClusterSize, policy.maximumWorkflowsPerCluster) = (3, 3, 25)
            (policy.idleTimeToLive, policy.memberFailureTimeout) = (.seconds(5), .seconds(8))
            try await node.setPolicy(policy)
        }
        while world.now < end {
            try await pause(upTo: 4_000)
            guard let node = nodes.anyNode(), let clusters = try? await node.clusters() else { continue }
            let active = clusters.filter { $0.phase == "active" }
            guard active.count > 1 else { continue }
            let id = active[Int(world.random(below: UInt64(active.count)))].id
            try? await nodes.withTimeLimit(.seconds(2)) { try await node.drainCluster(id) }
        }
    }

    /// One node at a time is up to 40 days ahead or behind.
    private func jumpClocks(until end: MonotonicTime) async throws {
        while world.now < end {
            let number = Int(world.random(below: UInt64(run.nodeCount))) + 1
            let jump =
                Duration.seconds([60, 7_200, 40 * 86_400][Int(world.random(below: 3))]) * (world.chance(0.6) ? 1 : -1)
            cluster.jumpWallClock(of: number, by: jump)
            try await pause(upTo: 5_000)
            cluster.jumpWallClock(of: number, by: .zero - jump)
            // Until its heartbeats with the wrong time have arrived, or the others have given it up.
            try await world.sleep(for: .seconds(4))
        }
    }

    private func takeBackups(until end: MonotonicTime) async throws {
        try await world.sleep(for: run.load / 4)
        while world.now < end {
            if let node = nodes.anyNode() {
                try? await nodes.withTimeLimit(.seconds(5)) { try await self.backUp(node) }
            }
            try await pause(upTo: 1_500)
        }
    }

    private func backUp(_ node: Node) async throws {
        var backup = TakenBackup(bytes: [], acknowledged: acknowledged)
        try await node.backUp { bytes in
            backup.bytes += bytes
            // A slow reader, so that runs move and finish between the cut and the history.
            try await pause(upTo: 100)
        }
        backups.append(backup)
    }

    /// A group whose time had followed a wrong clock would hold up the sleeps of the children for a minute or more.
    private func checkTime() async throws {
        for number in 0..<run.nodeCount {
            let id = "nap-\(number)"
            _ = try await cluster.submit(families.leaf, id: id, input: 4)
            let (start, result) = (world.now, try await cluster.result(of: id, as: Int.self, timeout: .seconds(45)))
            guard result == 8, start.duration(to: world.now) < .seconds(45) else {
                throw ScenarioFailure("a sleep of one second took \(start.duration(to: world.now))")
            }
        }
    }
}
