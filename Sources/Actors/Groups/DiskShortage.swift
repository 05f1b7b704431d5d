import FlotillaIO
package import FlotillaRaft

// What groups do where disks are nearly full: they take commands that give room back, and no others.

extension GroupScheduler {
    /// Called when the log's worker may have looked at the disk.
    func noteShortage() {
        if let bytes = logWriter.disk?.burstBytes.withLock({ $0 }) {
            // One of the groups is the management group.
            let share = bytes / max(1, groups.count - 1)
            context.burstBytes.withLock { $0 = share }
        }
        let shortage = logWriter.shortage.withLock { $0 }
        guard shortage != nil || context.shortage != nil else { return }
        if let shortage, context.shortage == nil {
            logger.error(
                "the log's disk is nearly full; if most disks are, only commands that free space are accepted",
                ["reason": shortage.message])
        } else if shortage == nil {
            logger.info("the log's disk has free space again; all commands are accepted")
        }
        context.setShortage(shortage.map { GroupError(.diskFull, $0.message) })
    }

    /// With every tick. Nodes with a little more room than others cut their logs as well: they have the same ones.
    func lookForRoom() {
        let now = loop.now
        measureRoom()
        if !context.shortNodes.isEmpty { seeksRoomUntil = now.advanced(by: .seconds(30)) }
        guard let end = seeksRoomUntil else { return }
        if end < now { seeksRoomUntil = nil }
        context.setSeeksRoom(seeksRoomUntil != nil)
        for group in groupsInOrder {
            group.assumeOnLoop { group in
                group.takeSnapshotForRoom()
                group.sweepForRoom()
                group.yieldLeadershipForRoom()
            }
        }
    }

    /// The run store, a fetch and other programs fill the disk without a write to the log.
    private func measureRoom() {
        guard let due = measuresRoomAt, due <= loop.now, context.shortage != nil || logWriter.knowsRoom
        else { return }
        measuresRoomAt = nil
        // Snapshots are written one at a time, and each replaces an older one.
        var (largest, growth) = (UInt64(0), UInt64(0))
        for group in groups.values where group.assumeOnLoop({ $0.stopReason == nil }) {
            let (last, applied) = group.assumeOnLoop { ($0.snapshots.storedBytesMax, $0.snapshots.appliedBytes) }
            (largest, growth) = (max(largest, last), growth + applied)
        }
        logWriter.lookAtRoom(keeping: largest + growth) { [weak self] in
            self?.assumeOnLoop { scheduler in
                scheduler.measuresRoomAt = scheduler.loop.now.advanced(by: .seconds(1))
                scheduler.noteShortage()
            }
        }
    }
}

extension GroupError {
    /// Begins the message of a read that another member may be able to serve.
    package static let laggingReplica = "the replica has not caught up with "
}

extension NodeCore {
    /// The nodes whose disks are full, or nearly so.
    package var nodesShortOfSpace: Set<NodeID> { context.shortNodes }

    package var isShortOfSpace: Bool { context.shortage ?? context.proposalRefusal != nil }

    /// Whether a group continues without this node, because its disk is full.
    package func isLeftBehind() async -> Bool {
        guard isShortOfSpace else { return false }
        return await onLoop { [self] in hosted.all.contains { $0.assumeOnLoop { $0.isLeftBehind } } }
    }
}

extension Configuration {
    /// The voters on some nodes, if the other voters are no majority.
    package func votersDenyingMajority(among nodes: Set<NodeID>) -> [NodeID]? {
        guard !nodes.isEmpty else { return nil }
        let found = voters.compactMap { node(of: $0) }.filter { nodes.contains($0) }
        return voters.count - found.count <= voters.count / 2 ? found : nil
    }
}

extension RaftGroup {
    /// Why a command is not taken although it could be written.
    func shortage(for proposal: GroupInbox.Proposal) -> GroupError? {
        let short = context.shortNodes
        guard !short.isEmpty, !proposal.operations.allSatisfy({ stateMachine.givesRoom($0) }) else { return nil }
        // A minority gets the others' commands anyway, and its refusal would only stop the runs that it owns.
        guard let full = core.configuration.votersDenyingMajority(among: short) else { return nil }
        if let shortage = context.shortage { return shortage }
        return GroupError(
            .diskFull,
            "the disks of \(full.map { "\($0)" }.joined(separator: " and ")) are nearly full, and the remaining space "
                + "is reserved for commands that free space: prune finished workflows, terminate others, or free "
                + "disk space")
    }

    /// A shortage begins only after a write, and cannot stop the commands that are already pending.
    func burst(with proposal: GroupInbox.Proposal) -> GroupError? {
        guard pending.bytes > 256 << 10, pending.bytes > context.burstBytes.withLock({ $0 }),
            proposal.operations.reduce(0, { $0 + $1.body.count }) > 1_024,
            !proposal.operations.allSatisfy({ stateMachine.givesRoom($0) })
        else { return nil }
        return GroupError(.overloaded, "the pending commands could fill the disk of \(node); try again later")
    }

    /// Why the snapshot that this replica needs did not fit.
    var fetchProblem: GroupError? { snapshots.refused.flatMap { $0.commit == core.commitIndex ? $0.error : nil } }

    /// Why this replica cannot follow its log.
    var spaceProblem: GroupError? {
        context.proposalRefusal ?? fetchProblem ?? context.shortage.flatMap { stateMachine.isReadyToApply ? nil : $0 }
    }

    /// Whether the other members continue without this one, for lack of space here.
    var isLeftBehind: Bool {
        fetchProblem != nil
            || spaceProblem != nil
                && core.configuration.votersDenyingMajority(among: context.shortNodes.union([node])) == nil
    }

    func isShort(_ replica: ReplicaID) -> Bool { node(of: replica).map(context.shortNodes.contains) ?? false }

    /// Whether to keep as little as possible. A member that fetches needs the log, and may be the one that ends the shortage.
    var seeksRoom: Bool {
        context.seeksRoom && (context.shortage != nil || snapshots.transfers?.offered.keys.allSatisfy(isShort) ?? true)
    }

    /// A leader that cannot write would stop the timers and queues of its whole group.
    func yieldLeadershipForRoom() {
        let configuration = core.configuration
        guard context.shortage != nil, stopReason == nil, core.status.role == .leader, !configuration.isJoint else {
            return
        }
        let heirs = caughtUpMembers.filter { configuration.voters.contains($0) && !isShort($0) }
        // This node may be unable to write its vote.
        if heirs.count > configuration.voters.count / 2, transferLeadership(among: Array(heirs)) { wake() }
    }

    /// A snapshot lets the log go, however few entries it has. The next one waits for ten times as long as the last one took.
    func takeSnapshotForRoom() {
        let now = loop.now
        guard stopReason == nil, seeksRoom, snapshots.appliedBytes > 0 || snapshots.isDueAt != nil,
            snapshots.isDueAt.map({ $0 <= now }) ?? true,
            snapshots.isForRoomAt.map({ $0 <= now }) ?? true,
            !snapshots.isBeingTaken, transfers.fetch == nil, transfers.completion == nil, transfers.installing == nil
        else { return }
        let cost = metrics.lastSnapshot.map { $0.duration * 10 } ?? .zero
        snapshots.isForRoomAt = now.advanced(by: max(.seconds(3), cost))
        takeSnapshot(behind: core.appliedIndex, appliedTerm)
    }

    /// A backup or a lack of space may have prevented the deletions after the last snapshot, and no other may follow.
    func sweepForRoom() {
        guard let paged, stopReason == nil, context.shortage != nil,
            snapshots.isSweepDueAt.map({ $0 <= loop.now }) ?? true
        else { return }
        snapshots.isSweepDueAt = loop.now.advanced(by: .seconds(3))
        paged.releaseSnapshots(before: snapshots.named)
        paged.freeDiskSpace()
        // The size of a restored snapshot is known only before compression, which could prolong the shortage forever.
        guard let id = snapshots.newest.map({ SnapshotID(identity, $0) }) else { return }
        snapshotStore.perform(on: loop) { store throws(LogError) in
            try store.metadata(id).storedBytes
        } then: { outcome in
            self.assumeOnLoop { group in
                guard case .success(let bytes) = outcome, group.snapshots.newest?.index == id.index,
                    !group.snapshots.isBeingTaken, group.snapshots.isDueAt == nil
                else { return }
                group.snapshots.storedBytesMax = bytes
            }
        }
    }
}
