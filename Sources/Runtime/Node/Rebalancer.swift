import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// Keeps the execution clusters as the policy wants them, on the management leader's node: plans once a period, and as soon
/// as nodes come, go or are lost, or clusters change; proposes the plan's commands one by one. When a plan
/// is empty, it spreads the clusters' leaders.
actor Rebalancer {
    private let services: NodeServices
    private var lastScene: RebalanceScene?
    private var plannedAt: MonotonicTime?
    /// After an upgrade, diskless nodes declare themselves one by one. Until this time, the others may only seem to have disks.
    private var disksKnownAt: MonotonicTime?

    /// How often the leader looks whether something has happened.
    static let checkInterval: Duration = .seconds(1)
    /// Clusters that are asked about their learners at a time.
    private static let questionsMax = 16

    init(_ services: NodeServices) { self.services = services }

    private nonisolated var logger: FlotillaLogger { services.logger }

    /// Until the task is cancelled or the node ends.
    nonisolated func run() async {
        await services.whileManaging(every: Self.checkInterval, "rebalance the fleet") { _ in try await self.check() }
    }

    private func check() async throws {
        let state = services.directory.state
        var observation = await services.core.observe(state)
        await askClusters(state, &observation)
        let scene = RebalanceScene(state, observation)
        let now = services.core.loop.now
        if !state.healsMembership { disksKnownAt = now.advanced(by: NodeServices.featureLevelInterval * 5) }
        if let disksKnownAt, now < disksKnownAt, state.nodes.values.contains(where: \.isDiskless) { return }
        let isDue = plannedAt.map { $0.advanced(by: state.policy.rebalancePeriod) <= now } ?? true
        guard isDue || scene != lastScene else { return }
        (lastScene, plannedAt) = (scene, now)
        await askNodes(state, &observation)
        let plan = RebalancePlanner(state, observation) { [services] in services.newClusterID() }
        if plan.awaitsLeaders { plannedAt = nil }
        try await carryOut(plan)
        if plan.commands.isEmpty {
            await carryOut(LeaderPlan(state, observation, excluding: services.core.nodesShortOfSpace))
        }
    }

    /// A transfer that fails is planned again in the next period.
    private func carryOut(_ plan: LeaderPlan) async {
        await withDiscardingTaskGroup { [services] tasks in
            for transfer in plan.transfers {
                logger.info(
                    "transferring a cluster's leadership", ["group": "\(transfer.group)", "to": "\(transfer.to)"])
                let request = TransferLeadership(group: transfer.group, to: transfer.to)
                tasks.addTask { _ = try? await services.ask(request, of: transfer.from) }
            }
        }
    }

    private func carryOut(_ plan: RebalancePlanner) async throws {
        if let reason = plan.skipReason { logger.info("rebalancing is skipped", ["reason": reason]) }
        if let refusal = plan.refusal {
            logger.error("the rebalancing plan contains an invalid command", ["reason": refusal.message])
        }
        for command in plan.commands {
            logger.info("rebalancing the fleet", ["action": command.map(\.summary).joined(separator: "; ")])
            // One that is refused was planned for a state that is over: the next check sees the new one.
            try await services.manage(command)
        }
    }

    // MARK: What the leader must ask for

    /// Adds the leaders, and the mean load of the nodes that answer.
    private func askNodes(_ state: ManagementState, _ observation: inout FleetObservation) async {
        let nodes = state.nodes.keys.filter { !observation.isLost($0, state.policy) }.sorted()
        let replies = await concurrently(nodes) { [services] in try? await services.ask(InspectNode(), of: $0) }
        let count = replies.count { $0 != nil }
        for case (let node, let reply?) in zip(nodes, replies) {
            observation.load += reply.load / Double(count)
            for group in reply.led ?? [] { observation.leaders[group] = node }
        }
    }

    /// Asks the leaders of the clusters that have learners, have draining or lost members, or lack some of the fleet's code.
    private func askClusters(_ state: ManagementState, _ observation: inout FleetObservation) async {
        let draining = Set(state.nodes.values.filter { $0.isDraining && state.healsMembership }.map(\.node))
        let unusable = draining.union(state.nodes.keys.filter { observation.isLost($0, state.policy) })
        let types = Set(state.nodes.values.flatMap(\.types))
        let clusters = state.clusters.sorted().map(\.value).filter { cluster in
            !cluster.learners.isEmpty || !unusable.isDisjoint(with: cluster.members.keys)
                || types.subtracting(cluster.members.keys.flatMap { state.nodes[$0]?.types ?? [] })
                    .contains { cluster.activeWorkflows[ByteText($0.name)] != nil }
        }
        var known: [ClusterID: GroupInspection] = [:]
        await withTaskGroup(of: Keyed<ClusterID, GroupInspection?>.self) { [observation] group in
            for (position, cluster) in clusters.enumerated() {
                if position >= Self.questionsMax, let answer = await group.next() { known[answer.key] = answer.value }
                // The group may still be led by a voter that is no longer wanted.
                let voters = (cluster.voters + cluster.learners + state.departures(from: cluster.group).map(\.node))
                    .filter { state.nodes[$0] != nil && !observation.isLost($0, state.policy) }
                group.addTask { Keyed(cluster.id, await self.askLeader(of: cluster, among: voters)) }
            }
            for await answer in group { known[answer.key] = answer.value }
        }
        for cluster in clusters {
            observation.caughtUp[cluster.id] = Set(known[cluster.id]?.membership.caughtUp ?? [])
            let isLive = { [observation] (node: NodeID) in
                // Only its cluster still hears from a removed voter.
                state.nodes[node] == nil
                    ? observation.caughtUp[cluster.id]?.contains(node) == true : observation.isReachable(node)
            }
            if known[cluster.id]?.membership.hasQuorum(where: isLive) == true { observation.working.insert(cluster.id) }
            let parked = known[cluster.id]?.holdings?.held?.filter { $0.parked > 0 } ?? []
            if !parked.isEmpty { observation.parked[cluster.id] = Set(parked.map(\.type)) }
            let executors =
                known[cluster.id]?.holdings?.executors ?? cluster.members.keys.filter(observation.isReachable)
            if !draining.isDisjoint(with: executors) { observation.finishingSteps.insert(cluster.id) }
        }
    }

    private nonisolated func askLeader(of cluster: ExecutionCluster, among voters: [NodeID]) async -> GroupInspection? {
        var left = voters
        var next = left.first { $0 == services.core.node } ?? left.first
        while let node = next {
            left.removeAll { $0 == node }
            let answer = try? await services.ask(InspectGroups(groups: [cluster.group]), of: node).first
            guard let answer, answer.membership.incarnation == cluster.incarnation else {
                next = left.first
                continue
            }
            if answer.membership.isLeader { return answer }
            next = left.first { $0 == answer.membership.leader } ?? left.first
        }
        return nil
    }
}

extension NodeServices {
    /// Asks a node, which may be this one.
    func ask<Request: NodeLevelRequest>(_ request: Request, of node: NodeID) async throws -> Request.Reply {
        node == core.node ? try await request.perform(on: answering) : try await router.perform(request, on: node)
    }

    /// The same for what a feature answers.
    func ask<Request: RemoteRequest>(_ request: Request, of node: NodeID) async throws -> Request.Reply {
        guard node == core.node else { return try await router.perform(request, on: node) }
        guard let feature = answering.answers[Request.name] else {
            throw WorkflowError(.unexpectedAnswer, "this node does not know the request '\(Request.name)'")
        }
        return try JSONCoding.decode(Request.Reply.self, from: await feature.answer(JSONCoding.encode(request)))
    }
}
