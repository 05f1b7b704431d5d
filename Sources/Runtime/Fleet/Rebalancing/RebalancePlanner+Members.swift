import FlotillaRaft
import FlotillaValues

// The members of general clusters, if the policy follows the nodes. At rest each cluster has `targetClusterSize` voters, and
// each node is in one cluster. The nodes that are left over are learners: they execute runs, and replace voters that leave.
// A node is in several clusters only if nodes are lost, or if its zone is short of nodes. `DiskMajority` can change both.

extension RebalancePlanner {
    // MARK: Repair

    /// Restores the number of voters.
    func voterChange(in cluster: ExecutionCluster, _ load: FleetLoad) -> [ManagementOperation]? {
        let leaver = leaver(of: cluster, load)
        if cluster.voters.count > load.disks.voterCount(of: cluster) { return shrinkage(of: cluster, leaver, load) }
        guard lacksVoter(cluster, load) else { return nil }
        let staying = cluster.voters.filter { $0 != leaver }
        let admitted = load.joined.filter { load.disks.admits($0, to: cluster, replacing: leaver) }
        var choice = MemberChoice(draft, among: Set(admitted))
        guard choice.candidates.isDisjoint(with: cluster.learners) else {
            choice.candidates.formIntersection(cluster.learners.filter { isCaughtUp($0, in: cluster) })
            guard let learner = choice.next(beside: staying) else { return nil }
            return [.associateNode(cluster.id, learner, .voter)]
                + (leaver.map { [.disassociateNode(cluster.id, $0)] } ?? [])
        }
        guard let spare = choice.next(beside: staying) else {
            return leaver.flatMap { departure(of: $0, from: cluster, load) }
        }
        return admission(of: spare, to: cluster)
    }

    /// Adds a learner that is to vote, and makes room for it if diskless learners fill the cluster.
    private func admission(of node: NodeID, to cluster: ExecutionCluster) -> [ManagementOperation] {
        let extra = cluster.learners.suffix(max(0, cluster.members.count - policy.membersMax))
        return extra.map { .disassociateNode(cluster.id, $0) } + [.associateNode(cluster.id, node, .learner)]
    }

    private func shrinkage(of cluster: ExecutionCluster, _ leaver: NodeID?, _ load: FleetLoad) -> [ManagementOperation]?
    {
        let departure = leaver.flatMap { self.departure(of: $0, from: cluster, load) }
        guard departure == nil, leaver == nil || load.disks.applies,
            let voter = MemberChoice(draft, among: Set(load.usable)).surplus(of: cluster.voters, among: cluster.voters)
        else { return departure }
        let left = cluster.voters.filter { $0 != voter }
        guard !load.disks.applies || left.count(where: observation.isReachable) * 2 > left.count else { return nil }
        return [.associateNode(cluster.id, voter, .learner)]
    }

    private func lacksVoter(_ cluster: ExecutionCluster, _ load: FleetLoad) -> Bool {
        cluster.voters.count < load.disks.voterCount(of: cluster) || leaver(of: cluster, load) != nil
    }

    private func isCaughtUp(_ node: NodeID, in cluster: ExecutionCluster) -> Bool {
        observation.caughtUp[cluster.id]?.contains(node) == true
    }

    // MARK: One cluster for each node

    func memberChange(_ load: FleetLoad) -> [ManagementOperation]? {
        let clusters = load.clusters.filter { $0.isGeneral && load.hasQuorum($0) }
        let choice = MemberChoice(draft, among: Set(load.usable))
        let swapping = load.disks.applies ? load.clusters.filter { $0.isActive && load.hasQuorum($0) } : clusters
        return swapEnd(swapping, load, choice) ?? secondMembership(clusters, load, choice)
            ?? swapStart(swapping, load, choice) ?? missingExecutor(clusters, load) ?? firstMembership(clusters, load)
    }

    /// The learners of a cluster, except one that is about to vote.
    func reserve(of cluster: ExecutionCluster, _ load: FleetLoad, _ choice: MemberChoice) -> [NodeID] {
        let (isShort, leaver) = (lacksVoter(cluster, load), leaver(of: cluster, load))
        let needed = cluster.learners.first {
            isShort
                ? draft.nodes[$0]?.isJoining == false && load.disks.admits($0, to: cluster, replacing: leaver)
                : relieved(in: cluster, by: $0, choice) != nil
        }
        return cluster.learners.filter { $0 != needed }
    }

    /// The voter that `node` should replace, or nil if no swap improves the fleet.
    ///
    /// In this order, a swap must move a vote to a disk, reduce crowding, even out the votes, or relieve a node with the role
    /// `learner`. The same rule starts a swap and ends it, so no swap is undone. A pinned cluster swaps only for a disk.
    private func relieved(in cluster: ExecutionCluster, by node: NodeID, _ choice: MemberChoice) -> NodeID? {
        guard draft.nodes[node].map({ !$0.isJoining && !$0.isDraining }) == true else { return nil }
        let (voters, all) = (cluster.voters, cluster.voters + [node])
        guard let voter = choice.surplus(of: all, among: voters) else { return nil }
        let after = (
            choice.diskPenalty(of: node), choice.crowding(of: all.filter { $0 != voter }), choice.places(of: node) + 1,
            choice.rolePenalty(of: node)
        )
        let before = (
            choice.diskPenalty(of: voter), choice.crowding(of: voters), choice.places(of: voter),
            choice.rolePenalty(of: voter)
        )
        return (cluster.isGeneral ? after < before : after.0 < before.0) ? voter : nil
    }

    private func isHealthy(_ cluster: ExecutionCluster, _ load: FleetLoad) -> Bool {
        !lacksVoter(cluster, load) && cluster.voters.allSatisfy(observation.isReachable)
    }

    /// Adds a learner that is to replace a voter. Each swap copies a replica, so the fleet does one at a time.
    private func swapStart(
        _ clusters: [ExecutionCluster], _ load: FleetLoad, _ choice: MemberChoice
    ) -> [ManagementOperation]? {
        guard clusters.allSatisfy({ reserve(of: $0, load, choice) == $0.learners }) else { return nil }
        let nodes = load.usable.filter(observation.isReachable)
            .sorted { (choice.places(of: $0), $0) < (choice.places(of: $1), $1) }
        for cluster in clusters where isHealthy(cluster, load) && cluster.members.count <= capacity(load) {
            guard
                choice.crowding(of: cluster.voters) > 0
                    || cluster.voters.contains(where: {
                        choice.places(of: $0) > 1 || choice.diskPenalty(of: $0) + choice.rolePenalty(of: $0) > 0
                    }),
                let node = nodes.first(where: {
                    cluster.members[$0] == nil && relieved(in: cluster, by: $0, choice) != nil
                })
            else { continue }
            return admission(of: node, to: cluster)
        }
        return nil
    }

    private func swapEnd(
        _ clusters: [ExecutionCluster], _ load: FleetLoad, _ choice: MemberChoice
    ) -> [ManagementOperation]? {
        for cluster in clusters where isHealthy(cluster, load) {
            for learner in cluster.learners where isCaughtUp(learner, in: cluster) {
                guard let voter = relieved(in: cluster, by: learner, choice) else { continue }
                return [.associateNode(cluster.id, learner, .voter), .associateNode(cluster.id, voter, .learner)]
            }
        }
        return nil
    }

    /// Removes a learner that is also in another cluster, unless no other member has a workflow that runs here.
    private func secondMembership(
        _ clusters: [ExecutionCluster], _ load: FleetLoad, _ choice: MemberChoice
    ) -> [ManagementOperation]? {
        for cluster in clusters where !observation.finishingSteps.contains(cluster.id) {
            for node in reserve(of: cluster, load, choice) where generalClusters(on: node) > 1 {
                let others = Set(cluster.members.keys.filter { $0 != node && load.isUsable($0) }.flatMap(types(on:)))
                let isNeeded = types(on: node).contains {
                    !others.contains($0) && cluster.activeWorkflows[ByteText($0.name)] != nil
                }
                if !isNeeded { return [.disassociateNode(cluster.id, node)] }
            }
        }
        return nil
    }

    /// Adds a node that has the code of parked runs. `secondMembership` keeps it for as long as that workflow runs here.
    private func missingExecutor(_ clusters: [ExecutionCluster], _ load: FleetLoad) -> [ManagementOperation]? {
        for cluster in clusters where cluster.members.count < capacity(load) {
            guard let parked = observation.parked[cluster.id] else { continue }
            let missing = parked.subtracting(cluster.members.keys.filter(load.isUsable).flatMap(types(on:)))
                .filter { cluster.activeWorkflows[ByteText($0.name)] != nil }
            let node = load.joined.first { observation.isReachable($0) && !missing.isDisjoint(with: types(on: $0)) }
            if let node { return [.associateNode(cluster.id, node, .learner)] }
        }
        return nil
    }

    /// Adds a node without a cluster to the smallest one.
    private func firstMembership(_ clusters: [ExecutionCluster], _ load: FleetLoad) -> [ManagementOperation]? {
        guard let node = load.usable.first(where: { observation.isReachable($0) && generalClusters(on: $0) == 0 }),
            let smallest = clusters.min(by: { ($0.members.count, $0.id) < ($1.members.count, $1.id) }),
            smallest.members.count < capacity(load)
        else { return nil }
        return [.associateNode(smallest.id, node, .learner)]
    }

    /// If a few disks vote in all clusters, the diskless nodes also need the place that is otherwise kept for a swap.
    private func capacity(_ load: FleetLoad) -> Int { policy.membersMax + (load.disks.applies ? 1 : 0) }

    private func generalClusters(on node: NodeID) -> Int { draft.clusters(on: node).count(where: \.isGeneral) }

    func types(on node: NodeID) -> [WorkflowType] { draft.nodes[node]?.types ?? [] }
}
