package import FlotillaRaft
import FlotillaValues

/// Chooses the members of clusters: nodes with few memberships, in different failure domains by `spreadLabel`.
///
/// Each member in a candidate's domain weighs as much as one more membership of the candidate. If the policy follows the
/// nodes, avoiding `crowding` comes first: the nodes without a membership are new ones, and often all in one zone.
package struct MemberChoice {
    package let state: ManagementState
    /// Who may be chosen: such as all nodes that are alive, or that know a type.
    package var candidates: Set<NodeID>
    /// The memberships of each node. If the policy follows the nodes, only votes in general clusters count.
    private let places: [NodeID: Int]
    private let domains: [NodeID: ByteText]
    /// The most members that a cluster should have in one domain: a minority, if there are enough domains.
    private let domainLimit: Int
    let disks: DiskMajority

    package init(_ state: ManagementState, among candidates: Set<NodeID>? = nil) {
        self.state = state
        disks = DiskMajority(state)
        let stay = state.nodes.values.filter { !$0.isDraining }.map(\.node)
        self.candidates = Set(stay).intersection(candidates ?? Set(stay))
        let key = ByteText(state.policy.spreadLabel)
        let domains = state.nodes.compactMapValues { $0.labels.first { $0.key == key }?.value }
        self.domains = domains
        guard state.policy.followsNodes else {
            (places, domainLimit) = (state.memberships.mapValues(\.count), .max)
            return
        }
        var places: [NodeID: Int] = [:]
        state.clusters.visit { _, cluster in
            for node in cluster.voters where cluster.isGeneral { places[node, default: 0] += 1 }
        }
        self.places = places
        let (size, count) = (
            disks.voterCount, max(1, Set(self.candidates.compactMap { domains[$0] }).count)
        )
        domainLimit = max(size / 2, (size + count - 1) / count)
    }

    package func places(of node: NodeID) -> Int { places[node] ?? 0 }

    /// 1 for a node without a disk, which outweighs everything else. With a limit of runs it is 0, because such clusters
    /// keep no learners, and the node would execute nothing.
    func diskPenalty(of node: NodeID) -> Int { disks.lacksDisk(node) ? 1 : 0 }

    /// 1 for a node with the role `learner`. It only breaks ties, because most nodes of a large fleet may have that role.
    func rolePenalty(of node: NodeID) -> Int {
        state.healsMembership && state.nodes[node]?.wantedRole == .learner ? 1 : 0
    }

    /// As many as the policy and the disks allow, or the largest odd number that there are.
    /// - Returns: nil if there are fewer than a cluster may begin with.
    package func founders(count: Int? = nil) -> [NodeID]? {
        var size = min(count ?? state.policy.targetClusterSize, candidates.count)
        let least = min(state.policy.clusterSizes.lowerBound, state.nodes.count)
        if count == nil, size < state.policy.targetClusterSize, size.isMultiple(of: 2), size > least { size -= 1 }
        guard size >= max(1, least) else { return nil }
        var chosen: [NodeID] = []
        while chosen.count < size, let next = next(beside: chosen) { chosen.append(next) }
        let fewer = Array(chosen.prefix(disks.voterCount))
        return count == nil && disks.holds(among: fewer) ? fewer : chosen
    }

    /// One more member beside those that there are.
    package func next(beside members: some Collection<NodeID>) -> NodeID? {
        let taken = members.compactMap { domains[$0] }
        func weight(_ node: NodeID) -> (Int, Int, Int, Int, NodeID) {
            let neighbours = taken.count { $0 == domains[node] }
            return (
                diskPenalty(of: node), neighbours < domainLimit ? 0 : 1, places(of: node) + neighbours,
                places(of: node), node
            )
        }
        return candidates.subtracting(members).min { weight($0) < weight($1) }
    }

    /// The number of members that exceed the limit of their domains.
    package func crowding(of members: [NodeID]) -> Int {
        let counts = members.compactMap { domains[$0] }.reduce(into: [ByteText: Int]()) { $0[$1, default: 0] += 1 }
        return counts.values.reduce(0) { $0 + max(0, $1 - domainLimit) }
    }

    /// The member that should leave first: one without a disk, one from a crowded domain, or else the one with the most memberships.
    /// - Parameter leavers: the members that may leave.
    package func surplus(of members: [NodeID], among leavers: [NodeID]) -> NodeID? {
        func weight(_ node: NodeID) -> (Int, Int, Int, Int, NodeID) {
            (
                diskPenalty(of: node), -crowding(of: members.filter { $0 != node }), places(of: node),
                rolePenalty(of: node), node
            )
        }
        return leavers.max { weight($0) < weight($1) }
    }
}
