import Flotilla
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation

extension Scenario {
    package static let replacements = Scenario(
        name: "replacements",
        summary: "three nodes are replaced one by one, by new IDs or wiped disks: acknowledged runs complete",
        nodeCounts: [3], rates: .occasional, limits: SimulationLimits(virtualTime: .seconds(1_200), steps: 50_000_000)
    ) { run in
        let oracle = GroupOracle()
        do {
            try await withCluster(in: run.world) { cluster in
                cluster.observer = oracle
                try await ReplacementPlay(run: run, clients: WorkflowClients(WorkflowNodes(cluster), oracle)).play()
            }
        } catch {
            throw oracle.failure ?? error
        }
        try oracle.check()
    }
}

/// No operator removes a node, and none of the first three disks survives.
private struct ReplacementPlay: Sendable {
    let run: ScenarioRun
    let clients: WorkflowClients

    private var nodes: WorkflowNodes { clients.nodes }
    private var cluster: SimulatedCluster { nodes.cluster }

    func play() async throws {
        // New replicas catch up from the log in some histories, and from a snapshot in others.
        let threshold = 20 + Int(run.world.random(below: 1_000))
        let isFounded = Lock(false)
        cluster.configure = { configuration in
            configuration.groups.snapshotThreshold = threshold
            configuration.groups.entriesKeptBehindSnapshot = threshold / 4
            if isFounded.withLock({ $0 }) {
                configuration.founds = false
                configuration.join = (1...6).filter { $0 != configuration.id.rawValue }.map { "sim-\($0):7000" }
            } else if configuration.founds {
                var policy = ExecutionClusterPolicy()
                policy.memberFailureTimeout = .seconds(4)
                configuration.executionClusterPolicy = policy
            }
        }
        for _ in 0..<run.nodeCount { cluster.addNode(workflows: [clients.workflow]) }
        try await cluster.untilFormed()
        isFounded.withLock { $0 = true }
        let end = run.world.now.advanced(by: run.load)
        try await withThrowingTaskGroup(of: Void.self) { group in
            clients.work(until: end, in: &group)
            group.addTask { try await run.inject(into: nodes, until: end) }
            group.addTask { for number in 1...run.nodeCount { try await replace(number) } }
            try await group.waitForAll()
        }
        try await untilAllVote()
        try await clients.awaitRuns()
    }

    private func replace(_ number: Int) async throws {
        let id = NodeID(UInt64(number))
        let isWiped = run.world.random(below: 2) == 0
        if !isWiped { cluster.addNode(workflows: [clients.workflow]) }
        try await run.world.sleep(for: .milliseconds(Int64(run.world.random(below: 4_000))))
        if isWiped {
            if nodes.isRunning(id) { cluster.crash(number, unsynced: .dropped) }
            try cluster.disk(number).wipe()
            cluster.restart(number)
        } else {
            nodes.retire(id)
        }
        try await untilAllVote()
    }

    /// Waits until the three current nodes are ready, and are the voters of both groups.
    private func untilAllVote() async throws {
        try await cluster.wait(until: "\(nodes.nodes) are the voters", within: .seconds(120)) {
            for id in nodes.nodes {
                guard let node = nodes.node(id),
                    let status = try? await nodes.withTimeLimit(.seconds(1), { try await node.status() }), status.ready,
                    status.groups.allSatisfy({
                        $0.voters.sorted() == nodes.nodes.map(\.rawValue) && $0.outgoingVoters.isEmpty
                    })
                else { return false }
            }
            return true
        }
    }
}
