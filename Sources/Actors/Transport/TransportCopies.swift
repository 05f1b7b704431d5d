import FlotillaIO
import FlotillaRaft

// A peer that runs on an old or forked copy of its data is refused; see `Lineage`.
//
// There is one exception. If all nodes were put back from copies that were taken one after another, then the node with
// the newest copy finds all others old. It tells them so. They restart with a higher boot number and do not campaign, so
// the newest copy leads every group and nobody loses a committed entry.

extension Transport {
    /// How often the peers' write counts are saved while they change.
    private static let sightingsInterval: Duration = .seconds(60)

    private func sighting(of peer: Peer) -> Lineage.Sighting? {
        guard peer.instance != 0 else { return nil }
        return Lineage.Sighting(instance: peer.instance, boot: peer.boot, life: peer.life, lastWrite: peer.lastWrite)
    }

    func objection(toDataOf hello: Hello) -> Refusal? {
        let peer = peers[hello.node]
        let seenNow = peer.flatMap(sighting)
        guard let seen = seenNow ?? lineage.value.peers[hello.node], !mutated(.welcomesOlderData) else { return nil }
        guard seen.isContradicted(by: hello) else {
            // A copy of an idle node lacks nothing, so only the running original gives it away.
            guard let peer, peer.link != nil, peer.instance == hello.instance, peer.life != hello.life,
                peer.lastHeard.duration(to: loop.now) < heartbeatInterval * 2
            else { return nil }
            return Refusal(code: .replaced, message: "another process of \(hello.node) is still connected")
        }
        if seenNow == nil { oldCopies.insert(hello.node) }
        guard seenNow == nil, hasNewestCopy else {
            return Refusal(
                code: .olderBoot,
                message: "\(hello.node) runs on an old copy of its data: it came back as boot \(hello.boot) at write "
                    + "\(hello.lastWrite), which does not continue boot \(seen.boot) at write \(seen.lastWrite). Put the "
                    + "newest data back, or remove the node (flotilla node remove \(hello.node.rawValue)), empty its "
                    + "directory and start it with --join. To use the copy as a separate fleet, run 'flotilla storage "
                    + "rescue' on it")
        }
        guard !hello.isRolledBack || hello.boot <= seen.boot else { return nil }
        return Refusal(
            code: .rolledBack,
            message:
                "\(hello.node) runs on an old copy of its data, like all peers of \(me.node). Unless it already has a "
                + "leader, it restarts and follows \(me.node), which has the newest copy", boot: seen.boot)
    }

    /// Whether all other members have old copies, and this node can lead every group.
    private var hasNewestCopy: Bool {
        let others = Set(registeredInstances.keys).union(lineage.value.peers.keys).subtracting([me.node])
        return !me.isRolledBack && others.isSubset(of: oldCopies)
            && scheduler?.assumeOnLoop { $0.votesInAllGroups(with: others) } == true
    }

    /// The node with the newest copy has asked this one to follow it.
    func rollBack(_ refusal: Refusal) {
        guard let rollbackHandler, scheduler?.assumeOnLoop({ $0.knowsAnyLeader }) == false else { return }
        self.rollbackHandler = nil
        lineage.update { lineage in
            lineage.bootOffset &+= refusal.boot - min(refusal.boot, me.boot)
            // What this copy has seen of its peers belongs to starts that were undone.
            (lineage.isRolledBack, lineage.peers) = (true, [:])
        }
        isRestarting = true
        rollbackHandler(refusal.message)
    }

    func noteSightings() {
        guard !isRestarting else { return }
        let seen = peers.compactMapValues(sighting)
        lineage.update { $0.peers.merge(seen) { $1 } }
    }

    /// Called with every heartbeat.
    func keepLineage(_ now: MonotonicTime) {
        if me.isRolledBack, let scheduler, scheduler.assumeOnLoop({ $0.hasCaughtUp }) {
            me.isRolledBack = false
            scheduler.context.setRolledBack(false)
            lineage.update { $0.isRolledBack = false }
        } else if sightingsSavedAt.duration(to: now) < Self.sightingsInterval {
            return
        }
        sightingsSavedAt = now
        noteSightings()
        lineage.saveSoon(on: loop)
    }
}

extension GroupScheduler {
    fileprivate var knowsAnyLeader: Bool { groups.values.contains { $0.assumeOnLoop { $0.core.status.leader != nil } } }

    /// Whether every replica has applied an entry of its current leader.
    fileprivate var hasCaughtUp: Bool {
        !groups.isEmpty
            && groups.values.allSatisfy { group in
                group.assumeOnLoop { $0.core.status.leader != nil && $0.appliedTerm == $0.core.status.term }
            }
    }

    fileprivate func votesInAllGroups(with others: Set<NodeID>) -> Bool {
        let all = others.union([node])
        return !groups.isEmpty
            && groups.values.allSatisfy { group in
                let configuration = group.assumeOnLoop { $0.core.configuration }
                return configuration.voters.contains(group.identity.replica)
                    && Set(configuration.members.map(\.node)) == all
            }
    }
}

extension NodeCore {
    /// - Parameter handler: called once on the loop, with the reason, if the node must restart to follow a newer copy.
    package func setRollbackHandler(_ handler: @escaping @Sendable (String) -> Void) async {
        await onLoop { [transport] in transport.assumeOnLoop { $0.rollbackHandler = handler } }
    }
}
