import FlotillaIO
import FlotillaRaft

/// The frames that fill during a pass, one for each peer.
struct PeerOutbox {
    /// Ascending by node, which is the order in which they leave.
    var frames: [(node: NodeID, writer: PeerFrameWriter)] = []

    /// Finds the frame of a node, or adds an empty one.
    mutating func place(of node: NodeID) -> Int {
        let place = frames.indices.first { frames[$0].node >= node } ?? frames.count
        if place == frames.count || frames[place].node != node { frames.insert((node, PeerFrameWriter()), at: place) }
        return place
    }
}

extension GroupScheduler {
    func isConnected(to node: NodeID) -> Bool { transport?.assumeOnLoop { $0.isConnected(to: node) } ?? false }

    func post(_ send: GroupOutput.Send, of group: RaftGroup) {
        guard isConnected(to: send.node) else { return }
        let identity = group.identity
        guard !isBackingOff(identity.group, send.node) else { return }
        let way = group.assumeOnLoop { $0.largeMessages.way(of: send.message, now: loop.now) }
        guard way != .none else { return }
        metrics.messagesOut += 1
        let routed = RoutedMessage(
            group: identity.group, incarnation: identity.incarnation, kind: identity.kind, message: send.message,
            snapshot: send.offer)
        guard way == .consensus else {
            if !sendBulk(.message(routed), to: send.node) {
                group.assumeOnLoop { _ = $0.largeMessages.lost(send.message.to) }
            }
            return
        }
        let place = outbox.place(of: send.node)
        if outbox.frames[place].writer.add(routed) >= Self.frameTarget { transmit(at: place) }
    }

    func post(_ item: PeerFrameItem, to node: NodeID) {
        let place = outbox.place(of: node)
        outbox.frames[place].writer.add(item)
    }

    func flushOutbox() {
        for place in outbox.frames.indices where !outbox.frames[place].writer.isEmpty { transmit(at: place) }
    }

    private func transmit(at place: Int) {
        let node = outbox.frames[place].node
        if let transport {
            let payload = outbox.frames[place].writer.payload
            if !transport.assumeOnLoop({ $0.send(payload, to: node) }) { metrics.framesDropped += 1 }
        }
        outbox.frames[place].writer.removeAll()
    }

    /// - Returns: false if it was not taken, and may be later.
    func sendBulk(_ item: PeerFrameItem, to node: NodeID) -> Bool {
        transport?.assumeOnLoop { $0.sendBulk(item, to: node) } ?? true
    }
}
