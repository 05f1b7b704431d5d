import FlotillaActors
package import FlotillaRaft
import FlotillaValues

/// The leadership transfers that spread the leaders of the execution clusters evenly over the nodes.
///
/// A node with too many leaders may share no cluster with a node that has too few. The plan therefore searches for chains
/// of transfers, as an augmenting path does in bipartite matching.
package struct LeaderPlan {
    package struct Transfer: Hashable, Sendable {
        package var group: GroupID
        package var from: NodeID
        package var to: NodeID
    }

    /// The most chains in one plan. The next plan continues.
    private static let chainLimit = 64

    /// The groups that each node is to lead.
    private var led: [NodeID: [GroupID]] = [:]
    /// The voters that can take over each group.
    private var heirs: [GroupID: [NodeID]] = [:]
    package private(set) var transfers: [Transfer] = []

    /// - Parameter excluded: nodes that take no further leadership.
    package init(_ state: ManagementState, _ observation: FleetObservation, excluding excluded: Set<NodeID> = []) {
        guard state.featureLevel >= FeatureLevel.release3, state.mode != .single else { return }
        for cluster in state.clusters.sorted().map(\.value) where cluster.isActive {
            guard let leader = observation.leaders[cluster.group] else { continue }
            led[leader, default: []].append(cluster.group)
            heirs[cluster.group] = cluster.voters.filter {
                observation.isReachable($0) && state.nodes[$0]?.isDraining == false && !excluded.contains($0)
            }
        }
        for _ in 0..<Self.chainLimit {
            guard let chain = nextChain() else { break }
            for transfer in chain {
                led[transfer.from]?.removeAll { $0 == transfer.group }
                led[transfer.to, default: []].append(transfer.group)
            }
        }
        for (node, groups) in led.sorted(by: { $0.key < $1.key }) {
            for group in groups {
                guard let leader = observation.leaders[group], leader != node else { continue }
                transfers.append(Transfer(group: group, from: leader, to: node))
            }
        }
    }

    private func count(_ node: NodeID) -> Int { led[node]?.count ?? 0 }

    private func nextChain() -> [Transfer]? {
        let least = heirs.values.joined().map(count).min() ?? 0
        for node in led.keys.sorted(by: { (count($1), $0) < (count($0), $1) }) where count(node) > least + 1 {
            if let chain = chain(from: node) { return chain }
        }
        return nil
    }

    /// The shortest chain to a node that leads at least two groups fewer, by breadth-first search.
    private func chain(from source: NodeID) -> [Transfer]? {
        var chains: [NodeID: [Transfer]] = [source: []]
        var queue = [source][...]
        while let node = queue.popFirst() {
            for group in led[node] ?? [] {
                for heir in heirs[group] ?? [] where chains[heir] == nil {
                    chains[heir] = (chains[node] ?? []) + [Transfer(group: group, from: node, to: heir)]
                    if count(heir) + 1 < count(source) { return chains[heir] }
                    queue.append(heir)
                }
            }
        }
        return nil
    }
}
