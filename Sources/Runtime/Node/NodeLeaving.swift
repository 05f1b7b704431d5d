import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

extension Node {
    /// Drains this node and removes it from its fleet. Stop the node afterwards; it cannot start on its data again.
    ///
    /// Running steps get `WorkflowLimits.stepGracePeriod`. When this method returns, no group needs the node's vote. The
    /// last node of a fleet stays a member, because it has the only copy of the data.
    /// - Throws: `NodeError` with `refused` if no other node can take the data, if the fleet has nodes of an earlier
    ///   version, or if leaving takes 30 seconds longer than the grace period. After that timeout, it may still be draining.
    public func leave() async throws { try await running().leave() }
}

extension NodeServices {
    /// How often a draining node checks its progress.
    static let drainInterval: Duration = .milliseconds(50)
    /// How long leaving may take beyond the steps' grace period.
    private static let leaveTimeLimit: Duration = .seconds(30)
    /// How long a removal waits for votes to move.
    private static let handoverTime: Duration = .seconds(8)

    /// A node that is removed while it runs stays up and refuses work, so that its program decides when to stop.
    /// - Throws: `NodeError` if the node was removed before it started.
    func awaitRemoval() async throws {
        guard let reason = try? await core.removal.wait() else { return }
        removal.succeed(())
        directory.setMistake(directory.mistake ?? reason)
        for group in core.hosted.all where group.identity.kind == .workflow { group.timeOutRequests(because: reason) }
        if !wasMember.withLock({ $0 }) { throw NodeError(.joinRefused, reason) }
    }

    func leave() async throws {
        if configuration.founds, configuration.join.isEmpty, directory.read({ $0.nodes.count }) > 1 {
            logger.warning("give this node --join before its next start, or it will create a second fleet")
        }
        let obstacle = Lock("the management group does not respond")
        let limit = configuration.limits.stepGracePeriod + Self.leaveTimeLimit
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask {
                try await self.drainAndRemove { reason in
                    guard obstacle.withLock({ exchange(&$0, with: reason) }) != reason else { return }
                    self.logger.info("waiting to leave the fleet", ["reason": reason])
                }
            }
            // The node may be cut off before it hears the answer to its own removal.
            group.addTask { try await self.removal.value() }
            group.addTask {
                try await self.core.loop.sleep(for: limit)
                throw self.cannotLeave(
                    "\(obstacle.withLock { $0 }). If it is still listed as draining, use 'flotilla node remove' or "
                        + "'flotilla node resume'")
            }
            defer { group.cancelAll() }
            try await group.next()
        }
    }

    /// Refuses to remove a live node whose votes would go to a diskless node, or to an unreachable one that may lack writes.
    func checkRemoval(of node: NodeID) async throws {
        let state = directory.state
        guard let own = state.nodes[node] else { return }
        let view = FleetView(state: state, observation: await core.observe(state))
        if state.mode != .single, !view.isSilent(node) {
            let end = core.loop.now.advanced(by: Self.handoverTime)
            while try await !checkClusters(of: node, mayWait: core.loop.now < end) {
                try await core.loop.sleep(for: .milliseconds(250))
            }
        }
        guard !view.isSilent(node), state.nodes.count > 1,
            await view.liveSuccessors(of: own).isEmpty ? true : isAlone(node, in: state)
        else { return }
        guard !state.successors(of: own).isEmpty else {
            throw NodeError(.refused, "\(node) cannot be removed, because no other node has a disk; add one first")
        }
        throw NodeError(
            .refused,
            "\(node) cannot be removed, because no node that can take its data is reachable; start one of those nodes, "
                + "or add a new one")
    }

    /// A cluster without a quorum cannot copy its data, and is recovered only from a member.
    /// - Returns: false if a cluster should first get successors for the voters that it has lost.
    private func checkClusters(of node: NodeID, mayWait: Bool) async throws -> Bool {
        let state = directory.state
        let clusters = state.clusters(on: node)
        let view = await view(state, asking: clusters)
        for cluster in clusters where view.inspections[cluster.group]?[node] != nil {
            guard let cause = view.lostQuorum(of: cluster) else { continue }
            throw NodeError(
                .refused,
                "\(node) cannot be removed, because it has the data of cluster \(cluster.id), which has no quorum: \(cause). "
                    + "Start those nodes, or run 'flotilla cluster recover' first")
        }
        let heirs = state.nodes[node].map(view.liveSuccessors) ?? []
        for cluster in clusters where cluster.voters.contains(node) {
            let answers = view.inspections[cluster.group] ?? [:]
            guard view.votes(answers[node], cluster) else { continue }
            let left = cluster.voters.filter { $0 != node && view.votes(answers[$0], cluster) }
            let hasSpare = heirs.contains { !$0.isDraining && !left.contains($0.node) }
            if mayWait, hasSpare, left.count < min(3, state.policy.targetClusterSize - 1) { return false }
            guard !cluster.members.keys.contains(where: { $0 != node && answers[$0] != nil }), cluster.members.count > 1
            else { continue }
            throw NodeError(
                .refused,
                "\(node) cannot be removed, because it is the only reachable member of cluster \(cluster.id); run "
                    + "'flotilla node drain \(node.rawValue)' first")
        }
        return true
    }

    /// Whether the only other node fails to answer. One that has just died, or was dead at this start, is not silent yet.
    func isAlone(_ node: NodeID, in state: ManagementState) async -> Bool {
        guard state.nodes.count == 2, let other = state.nodes.keys.filter({ $0 != node }).min(), other != identity.node
        else { return false }
        return (try? await router.perform(InspectGroups(groups: []), on: other)) == nil
    }

    /// Waits briefly until the last node has a removed node's votes, because the operator may stop that one next.
    func awaitHandover(from node: NodeID) async throws {
        let end = core.loop.now.advanced(by: Self.handoverTime)
        while directory.read({ $0.nodes.count == 1 && $0.departing[node] != nil }), core.removal.value == nil {
            guard core.loop.now < end else {
                return logger.warning(
                    "\(node) is removed, but has not handed its votes over yet; keep it running until 'flotilla status' "
                        + "no longer lists it among the voters")
            }
            try await core.loop.sleep(for: Self.drainInterval)
        }
    }

    private func cannotLeave(_ reason: String) -> NodeError {
        NodeError(.refused, "\(identity.node) could not leave its fleet: \(reason)")
    }

    /// Returns only if this is the last node. Otherwise the peers confirm the end.
    private func drainAndRemove(note: (String) -> Void) async throws {
        let hadPeers = directory.read { $0.nodes.count > 1 || !$0.departing.isEmpty }
        while true {
            do {
                guard let obstacle = try await stepTowardsLeaving() else { break }
                note(obstacle)
            } catch let error as GroupError {
                // The node's own replica may have left the management group by now.
                note(error.message)
            }
            try await core.loop.sleep(for: Self.drainInterval)
        }
        // The others learn of their removal from this node, when they reconnect.
        if hadPeers { try await core.loop.sleep(for: Backoff.delayMax * 2) }
    }

    /// - Returns: what the node waits for, or nil if it stays as the last node.
    private func stepTowardsLeaving() async throws -> String? {
        let me = identity.node
        wasMember.withLock { $0 = true }
        try await managementGroup.barrier()
        let state = directory.state
        guard let own = state.nodes[me] else {
            return "it is removed, but a group still needs its vote; keep its data, and restart it if it stops"
        }
        let others = state.nodes.values.filter { $0.node != me }
        guard !state.successors(of: own).isEmpty else {
            guard state.departing.isEmpty else { return "other nodes are still leaving" }
            if own.isDraining { try await manage([.drainNode(me, isDraining: false)]) }
            guard others.isEmpty else { throw cannotLeave("no other node has a disk") }
            logger.warning("this is the last node of its fleet, so it stays a member")
            return nil
        }
        guard state.healsMembership else { throw cannotLeave("upgrade all nodes first") }
        let view = await view(state, asking: state.clusters(on: me))
        let heirs = view.liveSuccessors(of: own)
        guard !heirs.isEmpty, await !isAlone(me, in: state) else {
            return "no node that can take its data is reachable"
        }
        // The votes that are left must not give nodes without a disk a majority. Of disks that leave at once, the lower IDs stay.
        let disks = heirs.count { !$0.isDiskless && (!$0.isDraining || $0.node < me) }
        guard own.isDiskless || !others.contains(where: \.isDiskless) || disks >= (others.count < 3 ? 1 : 2) else {
            if own.isDraining { try await manage([.drainNode(me, isDraining: false)]) }
            return "nodes without a disk would have a majority; add a node with a disk, or remove those first"
        }
        // If all nodes leave at once, the one with the lowest ID waits, and keeps the data.
        guard heirs.contains(where: { !$0.isDraining || $0.node < me || own.isDiskless && !$0.isDiskless }) else {
            // A large fleet's clusters do not move to a draining node.
            if own.isDraining, state.mode != .single { try await manage([.drainNode(me, isDraining: false)]) }
            return "all other nodes are draining"
        }
        var operation = ManagementOperation.drainNode(me, isDraining: true)
        if own.isDraining {
            if let obstacle = view.drainObstacle(of: me) { return obstacle }
            // The steps of a paused run have no owner, and still record their results.
            guard engines.executionCount == 0 else { return "it is still executing steps" }
            operation = .removeNode(me, instance: identity.instance)
        }
        let answer = try await managementGroup.propose([operation.encoded], ownerEpoch: 0)
        return answer.code == 0 ? "its groups have not followed yet" : answer.refusalText
    }
}

extension ManagementState {
    /// The nodes whose storage is at least as durable as that of `own`.
    fileprivate func successors(of own: ManagementStateMachine.Node) -> [ManagementStateMachine.Node] {
        nodes.values.filter { $0.node != own.node && (own.isDiskless || !$0.isDiskless) }
    }
}

extension FleetView {
    fileprivate func liveSuccessors(of own: ManagementStateMachine.Node) -> [ManagementStateMachine.Node] {
        state.successors(of: own).filter { !$0.isJoining && !isSilent($0.node) }
    }
}
