import FlotillaActors
package import FlotillaRaft
import FlotillaValues

/// What to change about the execution clusters: a pure function of the replicated state and of what the management
/// leader sees. Once its commands are applied it has nothing more to say until something happens.
///
/// It works on a draft of the state, one command at a time, until no rule has anything to do: so each command is valid
/// where it stands, and a second plan finds what the first one left. Commands are lists of operations that belong
/// together; they are to be proposed in this order.
package struct RebalancePlanner {
    /// What one plan may do. The rest comes with the next.
    package static let commandLimit = 1_000
    /// At how many clusters one plan may look, where each command looks at all of them: a large fleet is planned in more
    /// steps, none of which takes much longer than in a small one.
    package static let lookLimit = 100_000
    /// Clusters are merged where the result is filled to this share at most, so that new runs do not split it again.
    package static let mergedShare = 0.75

    package private(set) var draft: ManagementState
    package let observation: FleetObservation
    private let makeID: () -> ClusterID
    package private(set) var commands: [[ManagementOperation]] = []
    /// Why the fleet was left as it is, apart from what failures and orders that are under way ask for.
    package private(set) var skipReason: String?
    /// A command that the draft did not take: a mistake in a rule. The plan ends before it.
    package private(set) var refusal: ManagementRefused?

    /// - Parameters:
    ///   - lookLimit: see there.
    ///   - makeID: ids for new clusters.
    package init(
        _ state: ManagementState, _ observation: FleetObservation, lookLimit: Int = RebalancePlanner.lookLimit,
        makeID: @escaping () -> ClusterID
    ) {
        draft = state
        self.observation = observation
        self.makeID = makeID
        let limit = min(Self.commandLimit, max(1, lookLimit / max(1, state.clusters.count)))
        while commands.count < limit, let command = nextCommand() {
            do throws(ManagementRefused) {
                _ = try draft.apply(command, time: observation.now)
            } catch {
                refusal = error
                return
            }
            commands.append(command)
        }
    }

    package var policy: ExecutionClusterPolicy { draft.policy }

    private mutating func nextCommand() -> [ManagementOperation]? {
        let load = FleetLoad(draft, observation)
        switch draft.mode {
        case .single:
            guard load.joined.count >= policy.singleClusterBelow else { return nil }
            return policy.followsNodes ? migrationStart(load) : [.beginMigration]
        case .migrating:
            if !policy.followsNodes, let command = migration(load) { return command }
        case .twoTier: break
        }
        // All of this also happens in a busy fleet: that is when operators add nodes.
        if policy.followsNodes, let command = missingCluster(load) ?? surplusCluster(load) { return command }
        if let command = destruction() ?? repair(load) { return command }
        if policy.followsNodes, let command = memberChange(load) { return command }
        if let command = slotMove(load) { return command }
        guard observation.load <= policy.loadLimit else {
            skipReason = "the fleet is busy: \(observation.load) of its capacity, above \(policy.loadLimit)"
            return nil
        }
        if let command = drainOfIdle(load) { return command }
        return policy.followsNodes ? runSpread(load) : poolCreation(load) ?? merger(load) ?? balance(load)
    }

    // MARK: The common cluster

    /// What it has needs somewhere to go.
    private func migration(_ load: FleetLoad) -> [ManagementOperation]? {
        guard let heir = heir(besides: ExecutionCluster.common, load) else {
            return creation(MemberChoice(draft, among: Set(load.usable)).founders())
        }
        guard case .draining(into: nil)? = draft.clusters[ExecutionCluster.common]?.phase else { return nil }
        return [.drainCluster(ExecutionCluster.common, into: heir.id)]
    }

    /// The cluster with the fewest runs that can take what another one has.
    private func heir(besides id: ClusterID, _ load: FleetLoad) -> ExecutionCluster? {
        load.clusters.filter { $0.id != id && $0.isGeneral }
            .min { (load.runs(of: $0), $0.id) < (load.runs(of: $1), $1.id) }
    }

    // MARK: The end of clusters

    /// A cluster is destroyed once its log is sealed and the slot map does not name it.
    private func destruction() -> [ManagementOperation]? {
        for (id, cluster) in draft.clusters.sorted() where draft.slots.count(of: cluster.group) == 0 {
            if case .sealed(let epoch) = cluster.phase {
                return [.destroyCluster(id, sealEpoch: epoch, isForced: false)]
            }
        }
        return nil
    }

    /// A cluster in which nothing has run for `idleTimeToLive`, unless it is kept ready or is the last home of ids.
    private func drainOfIdle(_ load: FleetLoad) -> [ManagementOperation]? {
        let idle = idleClusters(load)
        for cluster in policy.followsNodes ? idle.filter({ !$0.isGeneral })[...] : idle.dropFirst(policy.readyClusters)
        {
            guard let since = cluster.idleSince, observation.now - since >= policy.idleTimeToLive.clampedNanoseconds
            else { continue }
            let heir = heir(besides: cluster.id, load)
            guard heir != nil || draft.slots.count(of: cluster.group) == 0 else { continue }
            return [.drainCluster(cluster.id, into: heir?.id)]
        }
        return nil
    }

    /// Nothing runs there, and nothing is on its way; the oldest first.
    private func idleClusters(_ load: FleetLoad) -> [ExecutionCluster] {
        load.clusters.filter { $0.isActive && $0.activeCount == 0 && load.runs(of: $0) == 0 }
    }

    // MARK: New clusters

    private func poolCreation(_ load: FleetLoad) -> [ManagementOperation]? {
        guard idleClusters(load).count < policy.readyClusters else { return nil }
        return creation(MemberChoice(draft, among: Set(load.usable)).founders())
    }

    package func creation(_ founders: [NodeID]?) -> [ManagementOperation]? {
        founders.map { [.createCluster(ClusterCreation(cluster: makeID(), founders: $0))] }
    }

    // MARK: Mergers

    /// Two clusters whose runs fit one become one, where no node is left without a cluster by it: fewer nodes than before
    /// share the same clusters.
    private func merger(_ load: FleetLoad) -> [ManagementOperation]? {
        let open = load.clusters.filter { $0.isActive && load.hasQuorum($0) && load.runs(of: $0) > 0 }
            .sorted { (load.runs(of: $0), $0.id) < (load.runs(of: $1), $1.id) }
        let limit = Double(policy.maximumWorkflowsPerCluster) * Self.mergedShare
        let targets = Set(open.flatMap(\.outgoing.keys))
        var places: [NodeID: Int] = [:]
        var heirs: [ByteText?: [ExecutionCluster]] = [:]
        for cluster in open {
            for node in cluster.members.keys { places[node, default: 0] += 1 }
            // The two with the fewest runs of each kind: where those do not fit, none does.
            if heirs[cluster.pinnedType]?.count ?? 0 < 2 { heirs[cluster.pinnedType, default: []].append(cluster) }
        }
        for cluster in open where cluster.outgoing.isEmpty && !targets.contains(cluster.id) {
            guard cluster.members.keys.allSatisfy({ places[$0] ?? 0 > 1 }),
                let heir = heirs[cluster.pinnedType]?.first(where: { $0.id != cluster.id }),
                Double(load.runs(of: heir) + load.runs(of: cluster)) <= limit
            else { continue }
            return [.drainCluster(cluster.id, into: heir.id)]
        }
        return nil
    }
}
