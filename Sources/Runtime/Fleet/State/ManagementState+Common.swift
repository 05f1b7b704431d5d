package import FlotillaActors
package import FlotillaRaft
import FlotillaValues

// The common cluster: a small fleet runs everything in one cluster that all of its nodes belong to. A fleet that has grown
// beyond that drains it like any other.

/// How far a fleet has come.
package enum FleetMode: String, Sendable {
    /// Everything runs in the common cluster. Can transition to: migrating.
    case single
    /// New workflows go to execution clusters, and those of the common cluster move there. Can transition to: twoTier.
    case migrating
    /// There is no common cluster any more.
    case twoTier
}

extension ExecutionCluster {
    /// Not an id that anybody could draw.
    package static let common = ClusterID(high: 0, low: 2)
}

extension ManagementState {
    package var mode: FleetMode {
        guard let common = clusters[ExecutionCluster.common] else { return .twoTier }
        return common.spansFleet ? .single : .migrating
    }

    /// Whom a cluster's group should consist of. The common cluster's leader chooses up to five voters among all nodes.
    package func desiredMembers(of cluster: ExecutionCluster, lost: Set<NodeID> = []) -> DesiredMembers {
        let voters = cluster.voters
        var desired = DesiredMembers(
            Array(cluster.members.keys), eligible: voters,
            votersMax: cluster.spansFleet ? DesiredMembers.defaultVotersMax : max(1, voters.count))
        desired.diskless = Set(cluster.members.keys.filter(isDiskless))
        guard cluster.spansFleet, healsMembership else { return desired }
        // Of two nodes, the same one votes in every group. Otherwise the fleet would need both.
        let isPair = nodes.count == 2 && !nodes.values.contains(where: \.isDraining)
        let reluctance = nodes.filter { !$0.value.isJoining }.mapValues { node -> Int in
            (node.isDiskless ? 4 : 0) + (node.wantedRole == .learner ? 2 : 0) + (isPair && node.role != .voter ? 1 : 0)
        }
        desired.lost = lost
        desired.preferences = VoterPreferences(
            declining: Set(nodes.values.filter { $0.isDraining || $0.isJoining }.map(\.node)), reluctance: reluctance)
        desired.preferences?.zones = zones
        // Three good voters are better than five that include reluctant ones.
        let ranks = reluctance.filter { !lost.contains($0.key) }.values.sorted()
        if ranks.count >= 3, reluctance.values.count(where: { $0 <= ranks[2] }) < 5, ranks.last != ranks[2] {
            desired.votersMax = 3
        }
        return desired
    }

    /// Those that a node is a member of, by id.
    package func clusters(on node: NodeID) -> [ExecutionCluster] {
        (memberships[node] ?? []).sorted().compactMap { clusters[$0] }
    }

    /// Who must notice a node's end at once, and whose end it must: members of its clusters, those who vote in the
    /// management group, and everybody where it votes there itself.
    /// - Parameter members: of clusters that concern the node.
    package func neighbours(of node: NodeID, besides members: Set<NodeID>) -> Set<NodeID>? {
        guard let me = nodes[node], me.role == .learner else { return nil }
        var found = members.union(nodes.values.filter { $0.role == .voter }.map(\.node))
        found.remove(node)
        return found
    }

    /// By the group that its messages go to.
    package func cluster(of group: GroupID) -> ExecutionCluster? { clustersByGroup[group].flatMap { clusters[$0] } }

    package mutating func createCommonCluster(time: Int64) throws(ManagementRefused) -> Bool {
        // A fleet that has let it go never gets another one.
        guard clusters[ExecutionCluster.common] == nil, !slots.hasHomes else { return false }
        guard !nodes.isEmpty else { throw ManagementRefused(.unknownNode, "a cluster needs a node to be on") }
        var cluster = ExecutionCluster(
            ClusterCreation(cluster: ExecutionCluster.common, founders: []), group: GroupID.common,
            createdAt: time)
        cluster.spansFleet = true
        cluster.idleSince = time
        enter(cluster)
        for node in nodes.keys { joinCommonCluster(node) }
        return true
    }

    package mutating func joinCommonCluster(_ node: NodeID) {
        let member = ExecutionCluster.Member(role: .voter, isFounder: false)
        _ = clusters.update(ExecutionCluster.common) { $0.members[node] = $0.members[node] ?? member }
        memberships[node, default: []].insert(ExecutionCluster.common)
    }

    /// From now on the common cluster takes nothing new; there is no way back.
    package mutating func beginMigration() throws(ManagementRefused) -> Bool {
        guard let common = clusters[ExecutionCluster.common], common.spansFleet else { return false }
        _ = clusters.update(ExecutionCluster.common) { $0.spansFleet = false }
        return try drainCluster(ExecutionCluster.common, into: nil)
    }

    /// Adds a cluster that is new.
    package mutating func enter(_ cluster: ExecutionCluster) {
        clusters.insert(cluster, for: cluster.id)
        clustersByGroup[cluster.group] = cluster.id
        settleSlots(at: cluster.group)
    }
}
