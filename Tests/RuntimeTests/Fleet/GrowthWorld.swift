import FlotillaActors
import FlotillaRaft
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// An upgraded fleet that follows its plans: learners catch up, leaders are elected and transferred, and runs move.
struct GrowthWorld {
    private(set) var state = ManagementState()
    /// Nodes that have been unreachable for long enough to be replaced.
    var lost: Set<NodeID> = []
    /// Nodes that have been unreachable for a few seconds.
    var unreachable: Set<NodeID> = []
    var load = 0.0
    /// Whether clusters without a leader elect one.
    var elects = true
    private(set) var leaders: [GroupID: NodeID] = [:]
    /// All operations that were planned.
    var planned: [ManagementOperation] = []
    /// The voters of any cluster after any command, if most of them were diskless.
    private(set) var disklessMajorities: Set<[NodeID]> = []
    private var caughtUp: [ClusterID: Set<NodeID>] = [:]
    private var now: Int64 = 0
    private var lastID: UInt64 = 0

    init(nodes: UInt64, zones: [String] = [], policy: ExecutionClusterPolicy = ExecutionClusterPolicy()) throws {
        try add(nodes: 1...nodes, zones: zones)
        try apply([.raiseFeatureLevel(FeatureLevel.release3), .createCommonCluster, .setPolicy(policy)])
    }

    /// The nodes with a disk have the lowest IDs.
    init(disks: UInt64, diskless: UInt64) throws {
        for id in 1...disks + diskless { try add(nodes: id...id, isDiskless: id > disks) }
        try apply([.raiseFeatureLevel(FeatureLevel.release4), .createCommonCluster, .setPolicy(.init())])
    }

    mutating func apply(_ command: [ManagementOperation]) throws {
        _ = try state.apply(command, time: now)
        disklessMajorities.formUnion(
            clusters.filter { !$0.spansFleet }.map(\.voters).filter { $0.count(where: state.isDiskless) * 2 > $0.count }
        )
    }

    /// - Parameter zones: assigned in turn.
    mutating func add(
        nodes: ClosedRange<UInt64>, zones: [String] = [], types: [String] = ["w"], isDiskless: Bool = false
    ) throws {
        for id in nodes {
            let labels = zones.isEmpty ? [] : [NodeLabel("zone", zones[Int(id) % zones.count])]
            var node = ManagementBench.node(id, labels: labels)
            (node.featureLevel, node.types) = (FeatureLevel.release4, types.map { WorkflowType($0, version: 1) })
            node.isDiskless = isDiskless
            try apply([.registerNode(node)])
        }
    }

    /// Starts runs at their homes.
    mutating func start(_ count: Int) {
        for cluster in clusters {
            report(cluster.id, adding: count * state.slots.count(of: cluster.group) / SlotMap.count)
        }
    }

    /// One plan, and its effects.
    /// - Returns: whether anything was planned or elected.
    @discardableResult
    mutating func step() throws -> Bool {
        now += RebalanceWorld.period
        var id = lastID
        let plan = RebalancePlanner(state, observation) {
            id += 1
            return ManagementBench.cluster(id)
        }
        lastID = id
        #expect(plan.refusal == nil && plan.commands.count < RebalancePlanner.commandLimit)
        for command in plan.commands { try apply(command) }
        planned += plan.commands.joined()
        #expect(state.violation == nil)
        let before = leaders
        for transfer in plan.commands.isEmpty ? LeaderPlan(state, observation).transfers : [] {
            #expect(leaders[transfer.group] == transfer.from && observation.isReachable(transfer.to))
            leaders[transfer.group] = transfer.to
        }
        obey()
        return !plan.commands.isEmpty || leaders != before
    }

    mutating func settle() throws {
        var quiet = 0
        for _ in 0..<600 where quiet < 2 { quiet = try step() ? 0 : quiet + 1 }
        try #require(quiet == 2, "the plans do not end: \(planned.suffix(6))")
    }

    var clusters: [ExecutionCluster] { state.clusters.sorted().map(\.value) }
    var fleetLoad: FleetLoad { FleetLoad(state, observation) }

    /// The largest difference between the slots per member of two clusters.
    var slotSpread: Int { spread(clusters.map { state.slots.count(of: $0.group) / $0.members.count }) }
    /// The numbers of clusters that live nodes are in.
    var memberships: Set<Int> { Set(live.map { state.memberships[$0]?.count ?? 0 }) }
    var leaderSpread: Int { spread(live.map { node in leaders.values.count { $0 == node } }) }

    /// The largest share by which a node's load differs from the mean.
    var loadDeviation: Double {
        let load = fleetLoad
        guard load.mean > 0 else { return 0 }
        return load.usable.map { abs(load.load(of: $0) / load.mean - 1) }.max() ?? 0
    }

    private var live: [NodeID] { fleetLoad.usable.filter { !unreachable.contains($0) } }
    private func spread(_ counts: [Int]) -> Int { (counts.max() ?? 0) - (counts.min() ?? 0) }

    private var observation: FleetObservation {
        var observation = FleetObservation(now: now, caughtUp: caughtUp, load: load)
        for node in unreachable { observation.silence[node] = 5_000_000_000 }
        for node in lost { observation.silence[node] = .max }
        observation.leaders = leaders
        return observation
    }

    private mutating func obey() {
        let former = leaders
        (leaders, caughtUp) = ([:], [:])
        for cluster in clusters {
            let voters = cluster.voters.filter(observation.isReachable)
            guard voters.count * 2 > cluster.voters.count else { continue }
            leaders[cluster.group] = voters.first { $0 == former[cluster.group] } ?? (elects ? voters[0] : nil)
            caughtUp[cluster.id] = Set(cluster.learners.filter(observation.isReachable))
            for (target, count) in cluster.outgoing.sorted(by: { $0.key < $1.key }) {
                report(cluster.id, adding: -count, exportedTo: state.clusters[target]?.group)
                report(target, adding: count)
            }
            guard case .draining = cluster.phase, state.slots.count(of: cluster.group) == 0 else { continue }
            var sealed = ManagementBench.counts(of: cluster.id, state, active: 0)
            sealed.sealEpoch = cluster.drainEpoch
            _ = state.take(sealed, time: now)
            start(cluster.activeCount)
        }
    }

    private mutating func report(_ id: ClusterID, adding count: Int, exportedTo target: GroupID? = nil) {
        guard let cluster = state.clusters[id], count != 0 else { return }
        let exported = target.map { [$0: (cluster.exported[$0] ?? 0) + UInt64(-count)] } ?? [:]
        _ = state.take(
            ManagementBench.counts(of: id, state, active: cluster.activeCount + count, exported: exported), time: now)
    }
}
