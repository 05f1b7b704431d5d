package import FlotillaRaft
import FlotillaValues

/// What decides whether a new plan could differ from the last one, apart from loads and counts, which are looked at once a
/// period: who is there, and what the clusters are made of.
package struct RebalanceScene: Hashable {
    package struct Cluster: Hashable {
        package var phase: ExecutionCluster.Phase
        package var members: [NodeID: ExecutionCluster.Member]
        /// It was idle for as long as the policy keeps it.
        package var isExpired: Bool
        package var caughtUp: Set<NodeID>

        package init(
            phase: ExecutionCluster.Phase, members: [NodeID: ExecutionCluster.Member], isExpired: Bool,
            caughtUp: Set<NodeID>
        ) {
            self.phase = phase
            self.members = members
            self.isExpired = isExpired
            self.caughtUp = caughtUp
        }
    }

    /// Whether each node is to leave.
    private let nodes: [NodeID: Bool]
    private let joining: Set<NodeID>
    private let diskless: Set<NodeID>
    private let removed: [NodeID: [GroupID: UInt64]]
    private let lost: Set<NodeID>
    private let finishingSteps: Set<ClusterID>
    private let working: Set<ClusterID>
    private let parked: [ClusterID: Set<WorkflowType>]
    private let clusters: [ClusterID: Cluster]
    private let slotVersion: UInt64
    private let policy: ExecutionClusterPolicy

    package init(_ state: ManagementState, _ observation: FleetObservation) {
        policy = state.policy
        let timeToLive = state.policy.idleTimeToLive.clampedNanoseconds
        nodes = state.nodes.mapValues(\.isDraining)
        joining = Set(state.nodes.values.filter(\.isJoining).map(\.node))
        diskless = Set(state.nodes.keys.filter(state.isDiskless))
        removed = state.departing.filter { state.nodes[$0.key] == nil }
        lost = Set(state.nodes.keys.filter { observation.isLost($0, state.policy) })
        finishingSteps = observation.finishingSteps
        (working, parked) = (observation.working, observation.parked)
        slotVersion = state.slots.version
        var clusters: [ClusterID: Cluster] = [:]
        for (id, cluster) in state.clusters.members {
            clusters[id] = Cluster(
                phase: cluster.phase, members: cluster.members,
                isExpired: cluster.idleSince.map { observation.now - $0 >= timeToLive } ?? false,
                caughtUp: observation.caughtUp[id] ?? [])
        }
        self.clusters = clusters
    }
}
