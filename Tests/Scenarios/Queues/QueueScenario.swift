import Flotilla
import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation

extension Scenario {
    /// Whole nodes with workflow queues, in one cluster or in several that are drained.
    package static let queues = Scenario(
        name: "queues",
        summary:
            "queued runs that are cancelled, paused, retried, timed out, held, moved and restored: no limit is exceeded, no slot leaks, no "
            + "key starves, a key's runs start in order, every run starts, and the status shows what is stuck",
        nodeCounts: [3, 4, 4], rates: .survivable,
        limits: SimulationLimits(virtualTime: .seconds(1_800), steps: 100_000_000)
    ) { run in
        let backup = try await withCluster(in: run.world) { try await QueuePlay(run, $0).play() }
        guard let backup else { return }
        for number in 1...run.nodeCount { run.world.disk(of: NodeID(UInt64(number))).wipe() }
        try await withCluster(in: run.world) { try await QueuePlay(run, $0).restore(backup) }
    }
}

/// One history of queues. Touched on the simulation's thread only.
private final class QueuePlay: @unchecked Sendable {
    // Unchecked: see above.
    private typealias Job = QueueOracle.Job
    private static let patience: Duration = .seconds(240)

    private let run: ScenarioRun
    private let cluster: SimulatedCluster
    private let groups = GroupOracle()
    private let oracle = QueueOracle()
    private let nodes: WorkflowNodes
    private var jobs: [Job] = []
    private var count = 0
    private var world: SimulationWorld { run.world }

    init(_ run: ScenarioRun, _ cluster: SimulatedCluster) {
        (self.run, self.cluster, nodes) = (run, cluster, WorkflowNodes(cluster))
    }

    /// - Returns: the latest backup.
    func play() async throws -> [UInt8]? {
        let operating = QueueOperator(nodes, oracle)
        do {
            try await checkedPlay(operating)
        } catch {
            throw oracle.failure ?? groups.failure ?? error
        }
        if let failure = oracle.failure { throw failure }
        try groups.check()
        return operating.backup
    }

    /// The restored queues start nothing during the hold, and then drain within their limits.
    func restore(_ backup: [UInt8]) async throws {
        try await cluster.restore(backup)
        cluster.addNode(workflows: [oracle.workflow])
        try await nodes.untilReady()
        await cluster.advance(by: .seconds(3))
        guard oracle.begun.isEmpty else { throw ScenarioFailure("\(oracle.begun.sorted()) began during the hold") }
        // This oracle does not know which runs they would end.
        for operation in try await cluster.node(1).bulk.list().operations where !operation.status.isFinished {
            guard operation.status == .paused else { throw ScenarioFailure("\(operation) runs after a restore") }
            try await cluster.node(1).bulk.control(operation.id, .cancel)
        }
        try await drain()
    }

    private func checkedPlay(_ operating: QueueOperator) async throws {
        cluster.observer = groups
        let threshold = 50 + Int(world.random(below: 200))
        cluster.configure = { configuration in
            configuration.groups.snapshotThreshold = threshold
            configuration.groups.entriesKeptBehindSnapshot = threshold / 4
            configuration.limits.restsAfter = .milliseconds(500)
        }
        for _ in 0..<run.nodeCount {
            cluster.addNode(workflows: [oracle.workflow, QueueOperator.tick, QueueOperator.parent])
        }
        try await nodes.untilReady()
        try await setLimits()
        try await nodes.insisting("the schedule is set", within: Self.patience) {
            try await operating.setSchedule(on: $0)
        }
        let end = world.now.advanced(by: run.load)
        try await withThrowingTaskGroup(of: Void.self) { group in
            for queue in QueueOracle.limits.keys.sorted() {
                group.addTask { [self] in try await startRuns(in: queue, until: end) }
            }
            group.addTask { [self] in try await disturb(until: end) }
            group.addTask { [self] in try await operating.operate(until: end) { jobs.filter { $0.queue != "fair" } } }
            group.addTask { [self] in try await move(until: end) }
            group.addTask { [self] in try await nodes.compareStates(until: end, by: groups) }
            group.addTask { [self] in try await run.inject(into: nodes, until: end) }
            try await group.waitForAll()
        }
        try await nodes.untilReady()
        try await operating.checkStuckWork()
        try await finish()
        try await operating.checkStatus()
    }

    private func pause(upTo milliseconds: UInt64) async throws {
        try await world.sleep(for: .milliseconds(Int64(world.random(below: milliseconds)) + 1))
    }

    private func pick<Value>(_ values: [Value]) -> Value { values[Int(world.random(below: UInt64(values.count)))] }

    private func setLimits() async throws {
        for (name, limits) in QueueOracle.limits.sorted(by: { $0.key < $1.key }) {
            try await nodes.insisting("queue '\(name)' is set", within: Self.patience) {
                try await $0.setQueue(name, limits)
            }
        }
    }

    // MARK: What happens

    /// Bursts for a busy key, and single runs for two others. Each start is acknowledged before the next one.
    private func startRuns(in queue: String, until end: MonotonicTime) async throws {
        while world.now < end, oracle.failure == nil {
            let key = pick(["busy", "a", "b"])
            for _ in 0..<(key == "busy" ? 6 : 1) {
                count += 1
                let kind = queue == "fair" ? .plain : pick(Job.Kind.allCases + [.plain, .plain])
                let job = Job(
                    queue: queue, key: key, number: count, kind: kind, milliseconds: Int(world.random(below: 1_500)))
                var options = StartOptions(queue: queue, key: key)
                if kind == .timesOut { (options.timeout, options.gracePeriod) = (.seconds(1), .seconds(3_600)) }
                if queue == "wide" { (options.priority, options.delay) = (pick([0, 1]), pick([nil, .seconds(2)])) }
                try await nodes.insisting("'\(job.id)' is queued", within: Self.patience) { [options, oracle] in
                    _ = try await $0.start(oracle.workflow, id: job.id, input: job, options: options)
                }
                oracle.acknowledge(job)
                jobs.append(job)
            }
            try await pause(upTo: 6_000)
        }
    }

    private func disturb(until end: MonotonicTime) async throws {
        while world.now < end {
            try await pause(upTo: 2_000)
            let candidates = jobs.suffix(20).filter { $0.queue != "fair" }
            guard let node = nodes.anyNode(), !candidates.isEmpty else { continue }
            let job = pick(candidates)
            let action = job.kind == .failsFirst ? .retry : pick([WorkflowAction.cancel, .terminate, .pause])
            if action != .retry { oracle.disturb(job, mayEnd: action != .pause) }
            let lowered = pick([nil, nil, nil, 0, 1, 3])
            _ = try? await nodes.withTimeLimit(.seconds(3)) { [oracle] in
                // The limit changes while runs wait, and never rises above the oracle's.
                if let lowered, var limits = QueueOracle.limits["wide"] {
                    limits.concurrency = lowered
                    try await node.setQueue("wide", limits)
                }
                if action == .retry { oracle.retried.insert(job.id) }
                try await node.control(job.id, action)
            }
        }
    }

    /// With four nodes the fleet gets two tiers, and its clusters are drained one after the other.
    private func move(until end: MonotonicTime) async throws {
        guard run.nodeCount > 3 else { return }
        try await pause(upTo: UInt64(run.load.components.seconds) * 300)
        let limit = pick([nil, 40])
        try await nodes.insisting("the policy is another one", within: Self.patience) { node in
            var policy = try await node.policy()
            (policy.singleClusterBelow, policy.targetClusterSize) = (3, 3)
            if let limit { policy.maximumWorkflowsPerCluster = limit }
            (policy.idleTimeToLive, policy.memberFailureTimeout) = (.seconds(10), .seconds(8))
            try await node.setPolicy(policy)
        }
        while world.now < end {
            try await pause(upTo: 15_000)
            guard let node = nodes.anyNode() else { continue }
            _ = try? await nodes.withTimeLimit(.seconds(5)) { [self] in
                let clusters = try await node.clusters()
                guard !clusters.isEmpty, clusters.allSatisfy({ $0.phase == "active" }) else { return }
                let source = pick(clusters).id
                if clusters.count == 1 { _ = try await node.createCluster() }
                try await node.drainCluster(source)
                run.log("cluster \(source) is drained")
            }
        }
    }

    // MARK: What must come of it

    private func drain() async throws {
        // Requests that timed out may still arrive, so the remedies are repeated.
        try await nodes.insisting("all queues are empty", within: Self.patience * 2) { [self] node in
            guard oracle.failure == nil else { return }
            try await node.resumeFleet()
            if let limits = QueueOracle.limits["wide"] { try await node.setQueue("wide", limits) }
            for info in try await node.list(WorkflowFilter(status: .paused)).runs {
                try await node.control(info.workflowID, .resume)
            }
            let queues = try await node.queues()
            guard queues.count == QueueOracle.limits.count,
                queues.allSatisfy({ $0.running + $0.queued + $0.delayed + $0.moving == 0 })
            else {
                try await world.sleep(for: .seconds(2))
                throw ScenarioFailure("\(queues)")
            }
        }
        if let failure = oracle.failure { throw failure }
    }

    private func finish() async throws {
        guard !jobs.isEmpty else { throw ScenarioFailure("a load without runs shows nothing") }
        try await drain()
        for job in jobs where !oracle.disturbed.contains(job.id) {
            let status = try await nodes.insisting("'\(job.id)' has finished", within: Self.patience) { node in
                let info = try await node.describe(job.id).info
                guard info.status.isFinished else { throw ScenarioFailure("\(info)") }
                return info.status
            }
            if job.kind == .failsFirst, status == .failed { continue }
            guard status == (job.kind == .timesOut ? .cancelled : .completed), oracle.begun.contains(job.id) else {
                throw ScenarioFailure("'\(job.id)' is \(status); it has begun: \(oracle.begun.contains(job.id))")
            }
        }
        // Only a queue that counts no member any more can be deleted.
        for name in QueueOracle.limits.keys.sorted() {
            try await nodes.insisting("queue '\(name)' is deleted", within: Self.patience) { node in
                do {
                    try await node.deleteQueue(name)
                } catch let error as WorkflowError where error.code == .notFound {
                    // An earlier attempt has deleted it.
                }
            }
        }
        run.log("\(jobs.count) runs")
    }
}
