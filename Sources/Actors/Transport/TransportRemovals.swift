package import FlotillaIO
package import FlotillaRaft

// A removed node gets no more log entries, so it learns of its removal from its peers' refusals.

extension Transport {
    func refusal(ifRemoved node: NodeID, instance: UInt64) -> Refusal? {
        guard removedInstances[node]?.contains(instance) == true else { return nil }
        return Refusal(
            code: .removed,
            message: "\(node) was removed from its fleet; it can rejoin with an empty data directory and --join")
    }

    fileprivate func setRemoved(_ instances: [NodeID: Set<UInt64>]) {
        guard exchange(&removedInstances, with: instances) != instances else { return }
        for (node, peer) in peers.sorted(by: { $0.key < $1.key }) {
            if let link = peer.link, let refusal = refusal(ifRemoved: node, instance: peer.instance) {
                refuse(link, refusal)
            }
        }
    }
}

extension NodeCore {
    /// Sets the instances of the removed nodes that no group counts on any more.
    package func setRemoved(_ instances: [NodeID: Set<UInt64>]) {
        loop.execute { [transport] in transport.assumeOnLoop { $0.setRemoved(instances) } }
    }

    /// Fulfilled with the reason when a peer says that this node was removed, and that no group counts on it.
    package var removal: Promise<String> { transport.removal }
}
