import FlotillaRaft

/// Keeps the majority of each cluster's votes on disks, in a fleet that has nodes with and without one.
///
/// A diskless voter that restarts is permanently lost, so a majority of them would take the cluster's runs with it.
struct DiskMajority {
    /// A joining node has not said yet whether it has a disk.
    private let disks: Set<NodeID>
    private let clusterSize: Int
    /// False if all nodes are alike, or if the policy ignores disks.
    let applies: Bool
    /// The number of voters for a new cluster. Two disks get a diskless third voter, which tolerates one failure.
    let voterCount: Int

    init(_ state: ManagementState) {
        let isNeeded = state.policy.followsNodes && state.nodes.values.contains(where: \.isDiskless)
        let nodes = isNeeded ? state.nodes.values.filter { !$0.isDiskless && !$0.isJoining } : []
        (disks, applies, clusterSize) = (Set(nodes.map(\.node)), !nodes.isEmpty, state.policy.targetClusterSize)
        let staying = nodes.count { !$0.isDraining }
        let odd = staying < 2 ? 1 : max(3, staying.isMultiple(of: 2) ? staying - 1 : staying)
        voterCount = applies && staying < clusterSize ? min(odd, clusterSize) : clusterSize
    }

    func lacksDisk(_ node: NodeID) -> Bool { applies && !disks.contains(node) }

    func holds(among voters: [NodeID]) -> Bool { !applies || voters.count(where: lacksDisk) * 2 < voters.count }

    /// A cluster shrinks only after enough of its votes have moved to disks.
    func voterCount(of cluster: ExecutionCluster) -> Int {
        guard applies, cluster.voters.count(where: disks.contains) * 2 <= voterCount else { return voterCount }
        return max(voterCount, min(cluster.voters.count, clusterSize))
    }

    /// Whether `node` may get a vote. A cluster whose voters are mostly diskless has nothing to lose by one more.
    func admits(_ node: NodeID, to cluster: ExecutionCluster, replacing leaver: NodeID?) -> Bool {
        guard lacksDisk(node) else { return true }
        let staying = cluster.voters.filter { $0 != leaver }
        if isLost(in: cluster) { return staying.count < clusterSize }
        return staying.count < voterCount && holds(among: staying + [node])
    }

    /// Whether `voter` may leave without a replacement.
    func releases(_ voter: NodeID, from cluster: ExecutionCluster) -> Bool {
        lacksDisk(voter) || isLost(in: cluster) || holds(among: cluster.voters.filter { $0 != voter })
    }

    private func isLost(in cluster: ExecutionCluster) -> Bool {
        cluster.voters.count(where: lacksDisk) * 2 > cluster.voters.count
    }
}
