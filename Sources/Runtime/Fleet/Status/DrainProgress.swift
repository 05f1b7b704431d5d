import FlotillaActors
package import FlotillaRaft
import FlotillaValues

// How far a node's drain has come, by the groups' own configurations and executors.

extension FleetView {
    private struct Vote {
        var group: String
        var isMoving: Bool
    }

    func drainStatus(of node: NodeID) -> String {
        let obstacle = drainObstacle(of: node)
        if state.nodes.count > 1, state.nodes.values.allSatisfy({ $0.isDiskless != ($0.node == node) }) {
            return (obstacle == nil ? "is drained" : "drains")
                + ", but has the fleet's only disk: add a node with a disk before you remove it"
        }
        if let obstacle { return "drains: \(obstacle)" }
        let kept = votes(of: node).map(\.group).joined(separator: " and ")
        let reason = state.healsMembership ? "no other node can take over" : "the fleet has nodes of an earlier version"
        return "is drained" + (kept.isEmpty ? "" : ", but still votes in \(kept), because \(reason)")
            + ": remove it with flotilla node remove \(node.rawValue)"
    }

    /// What a draining node still has to give away, or nil if it is drained.
    package func drainObstacle(of node: NodeID) -> String? {
        let instances = state.services.instances(on: node).count
        if instances > 0 { return "it still runs \(instances) instances of services" }
        let clusters = state.clusters(on: node)
        let memberships = clusters.count + (state.departing[node]?.count ?? 0)
        if memberships > 0, state.mode != .single { return "it is still a member of \(memberships) clusters" }
        guard state.healsMembership else { return nil }
        for cluster in clusters {
            guard let leader = best(of: inspections[cluster.group] ?? [:]), leader.membership.isLeader,
                let executors = leader.holdings?.executors
            else { return "\(cluster.name) has no leader" }
            if executors.contains(node) { return "it is finishing its running steps" }
        }
        let moving = votes(of: node).filter(\.isMoving).map(\.group)
        return moving.isEmpty ? nil : "it still votes in " + moving.joined(separator: " and ")
    }

    private func votes(of node: NodeID) -> [Vote] {
        var votes: [Vote] = []
        if let own = management, (own.voters + own.outgoingVoters).contains(node) {
            let reachable = Set(state.nodes.keys.filter { !isSilent($0) })
            let plan = ManagementVoters(state: state, observation: observation, caughtUp: reachable, leader: own.leader)
            let isDecided = !state.voters.contains(node) && Set(state.voters).isSubset(of: reachable.union(own.voters))
            votes.append(
                Vote(group: "the management group", isMoving: own.isJoint || isDecided || !plan.changes.isEmpty))
        }
        for cluster in state.clusters(on: node) {
            guard let own = best(of: inspections[cluster.group] ?? [:])?.membership,
                (own.voters + own.outgoingVoters).contains(node)
            else { continue }
            votes.append(
                Vote(
                    group: cluster.name, isMoving: own.isJoint || nextVoters(of: cluster, own)?.contains(node) == false)
            )
        }
        return votes
    }
}
