import FlotillaActors
public import FlotillaFleet
import FlotillaIO
public import FlotillaRaft
import FlotillaRouting
import FlotillaValues

// Execution clusters and the nodes' parts in them, as an operator may ask of any node. What management decides is durable
// when a call returns; the groups follow by themselves.

extension Node {
    /// The execution clusters, in the order of their making.
    /// - Parameter withLeaders: asks their members who leads them, and why one may be stuck.
    public func clusters(withLeaders: Bool = false) async throws -> [ClusterStatus] {
        let services = try await running()
        let view = services.directory.state
        guard withLeaders else { return view.clusters.sorted().map { ClusterStatus($0.value, view) } }
        return await services.view(view, asking: view.clusters.sorted().map(\.value)).fleet.clusters
    }

    /// What a cluster and its members say of it.
    /// - Parameter id: or as much of its beginning as no other cluster's has.
    /// - Throws: `NodeError` with `unknownCluster`.
    public func cluster(_ id: String) async throws -> ClusterStatus {
        let services = try await running()
        let cluster = try services.cluster(named: id)
        let view = services.directory.state
        return await services.view(view, asking: [cluster]).status(of: cluster)
    }

    /// Nodes and clusters, with what their members say: who is silent, what is stuck and why.
    public func fleet() async throws -> FleetStatus {
        let services = try await running()
        let view = services.directory.state
        return await services.view(view, asking: view.clusters.sorted().map(\.value)).fleet
    }

    /// Makes a cluster.
    /// - Parameters:
    ///   - nodes: its members; nil takes those with the fewest places, as many as the policy wants.
    ///   - type: workflows of this type alone run there; nil for all that are not pinned.
    /// - Returns: its id. It works as soon as a majority of its nodes has heard.
    @discardableResult
    public func createCluster(on nodes: [NodeID]? = nil, pinnedType type: String? = nil) async throws -> String {
        let services = try await running()
        let view = services.directory.state
        let id = services.newClusterID()
        guard let founders = nodes ?? MemberChoice(view).founders() else {
            throw NodeError(
                .refused,
                "a new cluster needs at least \(view.policy.clusterSizes.lowerBound) nodes that are not draining")
        }
        let creation = ClusterCreation(cluster: id, founders: founders, pinnedType: type.map { ByteText($0) })
        try await services.manage([.createCluster(creation)])
        return id.text
    }

    /// Removes a cluster that its own log says to be empty.
    /// - Parameter isForced: whatever it holds: its runs are lost.
    public func destroyCluster(_ id: String, isForced: Bool = false) async throws {
        let services = try await running()
        let cluster = try services.cluster(named: id)
        var epoch: UInt64 = 0
        if case .sealed(let known) = cluster.phase { epoch = known }
        try await services.manage([.destroyCluster(cluster.id, sealEpoch: epoch, isForced: isForced)])
    }

    /// Takes a node into a cluster. It follows as a learner until it has caught up.
    public func addMember(_ node: NodeID, toCluster id: String, asLearner: Bool = false) async throws {
        let services = try await running()
        let cluster = try services.cluster(named: id)
        try await services.manage([.associateNode(cluster.id, node, asLearner ? .learner : .voter)])
    }

    /// Takes a node out of a cluster; its replica goes.
    /// - Throws: `NodeError` with `unknownCluster`, or `refused`, for instance of the only voter.
    public func removeMember(_ node: NodeID, fromCluster id: String) async throws {
        let services = try await running()
        try await services.manage([.disassociateNode(try services.cluster(named: id).id, node)])
    }

    /// Lets a cluster take no new runs; those that it has go to another one, and then it is removed.
    /// - Parameter successor: where they go; nil sends each run to the home of its ID by the default policy,
    ///   and otherwise takes the cluster with the fewest.
    public func drainCluster(_ id: String, into successor: String? = nil) async throws {
        let services = try await running()
        let cluster = try services.cluster(named: id)
        let view = services.directory.state
        let chosen: ClusterID?
        if let successor {
            chosen = try services.cluster(named: successor).id
        } else if view.policy.followsNodes {
            chosen = nil
        } else {
            chosen =
                view.clusters.members.map(\.value)
                .filter { $0.id != cluster.id && $0.isActive && $0.pinnedType == cluster.pinnedType }
                .min { ($0.activeCount, $0.id) < ($1.activeCount, $1.id) }?.id
        }
        try await services.manage([.drainCluster(cluster.id, into: chosen)])
    }

    /// Takes a drain back.
    public func resumeCluster(_ id: String) async throws {
        let services = try await running()
        try await services.manage([.resumeCluster(try services.cluster(named: id).id)])
    }

    /// Starts to move a node's runs, votes and cluster memberships to other nodes, or cancels that. `fleet()` shows the progress.
    public func drainNode(_ node: NodeID, isDraining: Bool = true) async throws {
        let services = try await running()
        if isDraining, await services.isAlone(node, in: services.directory.state) {
            // The groups must notice that silence first, or they would give their only vote to that node.
            try await services.core.loop.sleep(for: FleetStatus.silenceLimit * 3)
        }
        try await services.manage([.drainNode(node, isDraining: isDraining)])
    }

    /// Changes who votes in the management group. All changes count together: an odd number has to be left.
    public func setRoles(_ roles: [NodeID: NodeRole]) async throws {
        let changes = roles.sorted { $0.key < $1.key }.map { ManagementOperation.changeNodeRole($0.key, $0.value) }
        try await running().manage(changes)
    }

    /// What each node of the fleet is in the management group.
    public func roles() async throws -> [NodeID: NodeRole] {
        try await running().directory.read { $0.nodes.mapValues(\.role) }
    }

    /// By what share the busiest node carries more than the mean, by the runs that it has or is to have.
    public func imbalance() async throws -> Double {
        let view = try await running().directory.state
        return FleetLoad(view, FleetObservation(now: 0)).imbalance
    }

    /// How clusters are made, filled and moved.
    public func policy() async throws -> ExecutionClusterPolicy {
        try await running().directory.read { $0.policy }
    }

    /// Replaces the policy, for the whole fleet.
    /// - Throws: `NodeError` with `refused` if the policy is invalid, or sets no limit of runs before all nodes support that.
    public func setPolicy(_ policy: ExecutionClusterPolicy) async throws {
        let services = try await running()
        if policy.followsNodes, try await services.groupAccess.freshView().featureLevel < FeatureLevel.release3 {
            throw NodeError(
                .refused,
                "a policy without a limit of runs per cluster needs feature level \(FeatureLevel.release3); upgrade all nodes "
                    + "first, or set maximumWorkflowsPerCluster")
        }
        try await services.manage([.setPolicy(policy)])
    }
}

extension NodeServices {
    func manage(_ operations: [ManagementOperation]) async throws { try await core.manage(operations) }

    func newClusterID() -> ClusterID {
        ClusterID(
            milliseconds: core.loop.wallNow.nanoseconds / 1_000_000,
            random: (environment.random(), environment.random()))
    }

    /// - Parameter name: an id, or as much of its beginning as no other has.
    func cluster(named name: String) throws -> ExecutionCluster {
        let view = directory.state
        let found = view.clusters.members.map(\.value).filter { $0.id.text.hasPrefix(name.lowercased()) }
        guard !name.isEmpty, let cluster = found.first else {
            throw NodeError(.unknownCluster, "there is no cluster '\(name)'; flotilla cluster list shows them")
        }
        guard found.count == 1 else {
            throw NodeError(
                .unknownCluster, "'\(name)' matches \(found.count) cluster IDs; use a longer prefix")
        }
        return cluster
    }

    /// Asks the members of clusters, each node once.
    func view(_ state: ManagementState, asking clusters: [ExecutionCluster]) async -> FleetView {
        var view = FleetView(state: state, observation: await core.observe(state))
        view.management = try? await managementGroup.membership()
        var questions: [NodeID: [GroupID]] = [:]
        let silent = await core.onLoop { [core] in
            state.departing.keys.filter { core.silence(of: $0) ?? .zero > FleetStatus.silenceLimit }
        }
        for cluster in clusters {
            let leaving = state.departures(from: cluster.group).map(\.node).filter { !silent.contains($0) }
            for node in cluster.members.keys + leaving { questions[node, default: []].append(cluster.group) }
        }
        let asked = questions.sorted { $0.key < $1.key }
        for (question, inspections) in zip(
            asked, await concurrently(asked) { await self.inspect($0.value, on: $0.key) })
        {
            if let inspections { view.add(inspections, of: question.key) }
        }
        return view
    }

    private func inspect(_ groups: [GroupID], on node: NodeID) async -> [GroupInspection]? {
        let request = InspectGroups(groups: groups.sorted())
        return node == core.node
            ? try? await request.perform(on: answering) : try? await router.perform(request, on: node)
    }
}
