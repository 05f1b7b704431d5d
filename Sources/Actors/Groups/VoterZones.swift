package import FlotillaRaft

/// The failure domains of the nodes that name one.
package struct VoterZones: Hashable, Sendable {
    private let zones: [NodeID: String]

    package init(_ zones: [NodeID: String] = [:]) { self.zones = zones }

    /// The voters of a zone that has the majority of three or more.
    package func crowded(_ voters: [NodeID]) -> [NodeID] {
        voters.count < 3 ? [] : voters.filter { count(beside: $0, among: voters) * 2 > voters.count }
    }

    /// The swaps that take a vote from such a zone, in the order of the arguments. None is undone by a later one.
    package func swaps(of voters: [NodeID], for spares: [NodeID]) -> [(voter: NodeID, spare: NodeID)] {
        crowded(voters).flatMap { voter in
            spares.filter { zones[$0] != nil && count(beside: $0, among: voters) < voters.count / 2 }.map {
                (voter, $0)
            }
        }
    }

    private func count(beside node: NodeID, among voters: [NodeID]) -> Int {
        zones[node].map { zone in voters.count { zones[$0] == zone } } ?? 0
    }
}
