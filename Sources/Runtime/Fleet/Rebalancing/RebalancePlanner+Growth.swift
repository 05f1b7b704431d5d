import FlotillaRaft
import FlotillaValues

// The number of clusters and their runs, if the policy follows the nodes. There are as few clusters as give every node a
// place: the commands of a cluster share log writes and messages, so many small clusters cost far more CPU per command.

extension RebalancePlanner {
    // MARK: The number of clusters

    private func clusterCount(nodes: Int) -> Int { max(1, nodes / policy.targetClusterSize) }

    func missingCluster(_ load: FleetLoad) -> [ManagementOperation]? {
        let nodes = load.joined.filter(observation.isReachable)
        guard load.clusters.count(where: \.isGeneral) < clusterCount(nodes: nodes.count) else { return nil }
        let founders = MemberChoice(draft, among: Set(nodes)).founders()
        return load.disks.holds(among: founders ?? []) ? creation(founders) : nil
    }

    /// Creates a cluster in the same command. Otherwise every node that starts a run in between would create one.
    func migrationStart(_ load: FleetLoad) -> [ManagementOperation]? {
        guard load.disks.applies else { return [.beginMigration] + (missingCluster(load) ?? []) }
        // All members of the common cluster would become its voters.
        let reachable = Set(load.joined.filter(observation.isReachable))
        guard let voters = MemberChoice(draft, among: reachable).founders(), load.disks.holds(among: voters) else {
            return nil
        }
        let learners = draft.nodes.keys.sorted().filter { !voters.contains($0) }
        return [.beginMigration] + learners.map { .associateNode(ExecutionCluster.common, $0, .learner) }
            + (missingCluster(load) ?? [])
    }

    /// Draining a cluster moves all of its runs, so lost nodes count until they are removed. An operator who creates a
    /// cluster has one period to drain another one into it.
    func surplusCluster(_ load: FleetLoad) -> [ManagementOperation]? {
        let working = load.clusters.filter { $0.isGeneral && load.hasQuorum($0) }
        guard working.count > clusterCount(nodes: draft.nodes.values.count { !$0.isDraining }),
            working.allSatisfy(isEstablished), observation.finishingSteps.isEmpty,
            // A cluster's dead voters count as lost only after a timeout.
            working.allSatisfy({ observation.leaders[$0.group] != nil })
        else { return nil }
        let smallest = working.min { (load.runs(of: $0), $1.id) < (load.runs(of: $1), $0.id) }
        return smallest.map { [.drainCluster($0.id, into: nil)] }
    }

    private func isEstablished(_ cluster: ExecutionCluster) -> Bool {
        observation.now - cluster.createdAt >= policy.rebalancePeriod.clampedNanoseconds
    }

    // MARK: Runs

    /// Orders runs to move if a cluster's share of the runs is far from its share of the slots.
    ///
    /// A move interrupts a running step, so differences that hashing explains are tolerated. A new cluster also waits for
    /// one period: short runs even out by themselves once it has slots.
    func runSpread(_ load: FleetLoad) -> [ManagementOperation]? {
        let working = load.clusters.filter { $0.pinnedType == nil && load.hasQuorum($0) }
        guard working.allSatisfy({ $0.isActive && isEstablished($0) && draft.slots.count(of: $0.group) > 0 }) else {
            return nil
        }
        let runs = working.reduce(0) { $0 + load.runs(of: $1) }
        let slots = working.reduce(0) { $0 + draft.slots.count(of: $1.group) }
        let clusters = working.map { cluster in
            let expected = Double(runs) * Double(draft.slots.count(of: cluster.group)) / Double(slots)
            let surplus = Double(load.runs(of: cluster)) - expected
            let tolerance = max(expected * policy.rebalanceThreshold / 2, 3 * expected.squareRoot(), 10)
            return (cluster: cluster, surplus: Int(surplus), isFar: abs(surplus) > tolerance)
        }
        .sorted { ($0.surplus, $0.cluster.id) < ($1.surplus, $1.cluster.id) }
        for target in clusters where target.surplus < 0 {
            for source in clusters.reversed() where source.isFar || target.isFar {
                let count = min(
                    source.surplus, -target.surplus, source.cluster.activeCount - source.cluster.outgoingCount)
                guard count > 0, canRun(source.cluster, in: target.cluster) else { continue }
                return [order(count, from: source.cluster, to: target.cluster)]
            }
        }
        return nil
    }

    private func canRun(_ source: ExecutionCluster, in target: ExecutionCluster) -> Bool {
        func names(_ cluster: ExecutionCluster) -> Set<ByteText> {
            Set(cluster.members.keys.flatMap(types(on:)).map { ByteText($0.name) })
        }
        return names(source).intersection(source.activeWorkflows.keys).isSubset(of: names(target))
    }
}
