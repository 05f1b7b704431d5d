package import FlotillaRaft
package import FlotillaValues

/// What the management leader sees of the fleet beside the replicated state.
package struct FleetObservation: Sendable {
    /// The group's time, in nanoseconds since 1970.
    package var now: Int64
    /// For how long each node was not heard of, in nanoseconds; nothing for one that is.
    package var silence: [NodeID: Int64] = [:]
    /// Learners of clusters whose log is close enough to their leader's that a vote of theirs costs no availability.
    package var caughtUp: [ClusterID: Set<NodeID>] = [:]
    /// Clusters in which a draining member still executes runs.
    package var finishingSteps: Set<ClusterID> = []
    /// Clusters whose own voters have a reachable majority. Those can differ from the wanted voters.
    package var working: Set<ClusterID> = []
    /// The workflow versions whose runs no member of a cluster executes.
    package var parked: [ClusterID: Set<WorkflowType>] = [:]
    /// The share of the fleet's capacity that is in use.
    package var load = 0.0
    /// The nodes that say that they lead. Nodes below `FeatureLevel.release3` do not say.
    package var leaders: [GroupID: NodeID] = [:]

    /// As a member of clusters.
    package func isLost(_ node: NodeID, _ policy: ExecutionClusterPolicy) -> Bool {
        isSilent(node, for: policy.memberFailureTimeout)
    }

    /// Whether a node is reachable now. An unreachable node receives no new work, even before it is lost.
    package func isReachable(_ node: NodeID) -> Bool { !isSilent(node, for: FleetStatus.silenceLimit) }

    package func isSilent(_ node: NodeID, for limit: Duration) -> Bool {
        (silence[node] ?? 0) > limit.clampedNanoseconds
    }

    package init(
        now: Int64, silence: [NodeID: Int64] = [:], caughtUp: [ClusterID: Set<NodeID>] = [:], load: Double = 0.0
    ) {
        self.now = now
        self.silence = silence
        self.caughtUp = caughtUp
        self.load = load
    }
}

/// What each node carries, once the moves that have been ordered are done.
///
/// A cluster's runs are taken to be spread evenly over its voters that are alive, about as the cluster itself assigns
/// them. A learner counts only if it stays: in a general cluster of a policy that follows the nodes.
package struct FleetLoad {
    /// Nodes that are alive and stay, ascending.
    package let usable: [NodeID]
    /// The usable nodes that have finished joining, so that their disks and zones are known.
    let joined: [NodeID]
    private let usableNodes: Set<NodeID>
    package let lost: Set<NodeID>
    private let learnersStay: Bool
    let disks: DiskMajority
    private let observation: FleetObservation
    /// For each group without a leader, the number of removed nodes that its own configuration may still count on.
    private var removedMembers: [GroupID: Int] = [:]
    /// Those that are not sealed, by id.
    package let clusters: [ExecutionCluster]
    package private(set) var runs: [ClusterID: Int] = [:]
    package private(set) var loads: [NodeID: Double] = [:]

    package init(_ state: ManagementState, _ observation: FleetObservation) {
        let nodes = state.nodes.values.sorted { $0.node < $1.node }
        lost = Set(nodes.map(\.node).filter { observation.isLost($0, state.policy) })
        usable = nodes.filter { [lost] in !$0.isDraining && !lost.contains($0.node) }.map(\.node)
        joined = usable.filter { state.nodes[$0]?.isJoining == false }
        usableNodes = Set(usable)
        (disks, self.observation) = (DiskMajority(state), observation)
        learnersStay = state.policy.followsNodes
        clusters = state.clusters.sorted().map(\.value).filter { cluster in
            if case .sealed = cluster.phase { false } else { true }
        }
        for (node, groups) in state.departing where state.healsMembership && state.nodes[node] == nil {
            for group in groups.keys where observation.leaders[group] == nil { removedMembers[group, default: 0] += 1 }
        }
        for cluster in clusters {
            guard case .draining(let successor?) = cluster.phase else {
                runs[cluster.id, default: 0] += cluster.activeCount - cluster.outgoingCount
                for (target, count) in cluster.outgoing { runs[target, default: 0] += count }
                continue
            }
            runs[successor, default: 0] += cluster.activeCount
        }
        for cluster in clusters {
            for node in carriers(cluster) { loads[node, default: 0] += share(of: cluster) }
        }
    }

    package func isUsable(_ node: NodeID) -> Bool { usableNodes.contains(node) }
    package func load(of node: NodeID) -> Double { loads[node] ?? 0 }
    package func runs(of cluster: ExecutionCluster) -> Int { runs[cluster.id] ?? 0 }
    package func carriers(_ cluster: ExecutionCluster) -> [NodeID] {
        (learnersStay && cluster.isGeneral ? cluster.members.keys.sorted() : cluster.voters).filter {
            !lost.contains($0)
        }
    }
    package func size(_ cluster: ExecutionCluster) -> Int { max(1, carriers(cluster).count) }
    /// What each of them carries of it.
    package func share(of cluster: ExecutionCluster) -> Double { Double(runs(of: cluster)) / Double(size(cluster)) }

    /// Whether a majority of its voters is alive, so that it can change at all.
    package func hasQuorum(_ cluster: ExecutionCluster) -> Bool {
        if observation.working.contains(cluster.id) { return true }
        guard let removed = removedMembers[cluster.group] else {
            return cluster.voters.count { !lost.contains($0) } * 2 > cluster.voters.count
        }
        return cluster.voters.count(where: observation.isReachable) * 2 > cluster.voters.count + removed
    }

    /// The usable nodes that carry more than `share` above the mean, the busiest first.
    package func busiest(above share: Double) -> [NodeID] {
        let limit = mean * (1 + share)
        return usable.filter { load(of: $0) > limit }.sorted { (load(of: $1), $0) < (load(of: $0), $1) }
    }

    package var mean: Double { usable.reduce(0) { $0 + load(of: $1) } / Double(max(1, usable.count)) }

    /// By what share the busiest node exceeds the mean.
    package var imbalance: Double {
        let mean = mean
        let most = usable.map(load).max() ?? 0
        return mean > 0 ? (most - mean) / mean : 0
    }
}
