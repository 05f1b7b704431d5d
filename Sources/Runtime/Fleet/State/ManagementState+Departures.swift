import FlotillaActors
package import FlotillaRaft
import FlotillaValues

// Replicas that are to go. What management wants is not what is: until a group's own configuration holds no replica on a
// node, a machine that comes under that node's id without its data would be taken for the replica that it was, and vote
// without the entries which that one had acknowledged.

/// The end of a node's membership in a group.
package struct Departure: Hashable, Sendable {
    package var node: NodeID
    package var group: GroupID
    /// Tells it from earlier ends of the same membership.
    package var number: UInt64
}

struct RemovedNode: Sendable {
    var node: NodeID
    var instance: UInt64
}

extension ManagementState {
    /// The group that this state is of.
    package static let group = GroupID(1)

    private static let removalsKept = 1_000

    mutating func recordRemoval(of node: ManagementStateMachine.Node) {
        guard healsMembership else { return }
        removed = removed.suffix(Self.removalsKept - 1) + [RemovedNode(node: node.node, instance: node.instance)]
    }

    /// The instances of removed nodes that every group has let go. Until then, a group may need their votes.
    package var departedInstances: [NodeID: Set<UInt64>] {
        removed.filter { departing[$0.node] == nil || nodes[$0.node] != nil }
            .reduce(into: [:]) { $0[$1.node, default: []].insert($1.instance) }
    }

    /// The removed nodes whose votes a group may still count on.
    package var leavingNodes: [NodeID] { departing.keys.filter { nodes[$0] == nil }.sorted() }

    /// The clusters that may still count on a node which management has taken out of them.
    package func clustersLeft(by node: NodeID) -> [GroupID] {
        departing[node]?.keys.filter { $0 != Self.group }.sorted() ?? []
    }

    /// How long groups wait for a silent member. A removed node is about to stop, so its vote cannot wait as long.
    package var silenceUntilLost: Duration {
        let isWaiting = departing.contains { nodes[$0] == nil && ($1[Self.group] != nil || $1[.common] != nil) }
        return isWaiting ? min(policy.memberFailureTimeout, .seconds(15)) : policy.memberFailureTimeout
    }

    /// Why a removed node's ID cannot be registered yet.
    package func pendingDeparture(of node: NodeID) -> String? {
        guard nodes[node] == nil, let groups = departing[node], !mutated(.forgetsDepartures) else { return nil }
        return "\(groups.keys.sorted().map(\.description).joined(separator: ", ")) may still count on what the "
            + "\(node) that was removed had acknowledged; try again, and see that they have a majority"
    }

    /// Those that are not confirmed, of a group.
    package func departures(from group: GroupID) -> [Departure] {
        departing.compactMap { node, groups in
            groups[group].map { Departure(node: node, group: group, number: $0) }
        }.sorted { $0.number < $1.number }
    }

    package mutating func depart(_ node: NodeID, from group: GroupID) {
        departing[node, default: [:]][group] = nextDeparture
        nextDeparture += 1
    }

    /// The group's leader says that the configuration which is committed there holds no replica on the node.
    package mutating func confirm(_ departure: Departure) -> Bool {
        guard departing[departure.node]?[departure.group] == departure.number else { return false }
        endDeparture(of: departure.node, from: departure.group)
        return true
    }

    /// The node is wanted again: its next departure has another number.
    package mutating func endDeparture(of node: NodeID, from group: GroupID) {
        departing[node]?[group] = nil
        if departing[node]?.isEmpty == true { departing[node] = nil }
    }

    /// The group is no more.
    package mutating func endDepartures(from group: GroupID) {
        for node in departing.keys { endDeparture(of: node, from: group) }
    }

    package var departureViolation: String? {
        for (node, groups) in departing {
            if groups.isEmpty { return "\(node) departs from no group" }
            for (group, number) in groups {
                if number >= nextDeparture { return "departure \(number) was not issued" }
                let isMember = group == Self.group ? nodes[node] != nil : cluster(of: group)?.members[node] != nil
                if isMember { return "\(node) departs from \(group), and is wanted there" }
                if group != Self.group, cluster(of: group) == nil {
                    return "\(node) departs from \(group), which is gone"
                }
            }
        }
        return nil
    }
}
