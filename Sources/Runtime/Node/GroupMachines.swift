import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The state machines of a node's groups, and whom it tells of their changes.
final class GroupMachines: Sendable {
    let level: FeatureLevel
    /// The core holds these machines.
    private let core = WeakBox<NodeCore>()
    let directory = FleetDirectory()
    /// Clusters hosted here that may have runs or slots to give away; see `RunMigrator`.
    let pendingMigrations = PendingGroups()
    let migrationWarnings = Lock<[GroupID: String]>([:])
    /// Groups whose runs have something to tell others.
    let pendingDeliveries = PendingGroups()
    /// Clusters led here, of which management may not have heard everything.
    let pendingReports = PendingGroups()
    let duties: LeaderDuties
    /// Where this node leads the management group: what others report.
    let reportCollector = ReportCollector()
    /// Clusters that have changed, or come here or gone, for whoever keeps this node's groups as they should be.
    let pendingHosting = PendingGroups()
    private let followed = Lock(FollowedClusters())

    /// Comes when the node has to end, such as when the fleet uses a feature level that this binary does not support.
    let fatalError = Promise<NodeError>()

    /// Groups led here that are to add a member.
    let confirmations = ConfirmationQuestions()

    /// They hear of changes of the management state while the node runs.
    let features = Lock<[any RunningFeature]>([])
    /// Rings when groups are to confirm that a node has left them.
    let departures = Bell()

    /// Rings when `isHeld` or `isDraining` may have changed.
    let holdChanges = Bell()

    let checkpoints: CheckpointJournal
    private let membership = Lock<(identity: NodeIdentity?, isRegistered: Bool)>((nil, false))

    init(level: FeatureLevel, checkpoints: CheckpointJournal, duties: LeaderDuties) {
        self.level = level
        self.duties = duties
        self.checkpoints = checkpoints
    }

    func attach(_ core: NodeCore) {
        self.core.set(core)
        core.setConfirmationHandler { [confirmations] in confirmations.add($0, $1) }
    }

    /// Called before the first group is hosted.
    func belong(to identity: NodeIdentity) {
        membership.withLock { $0.identity = identity }
        directory.cluster.withLock { $0 = identity.cluster }
    }

    /// Whether the node must not run workflows. A new node does not know of a hold before it sees its own registration.
    var isHeld: Bool { !membership.withLock { $0.isRegistered } || directory.read { $0.isHeld } }

    /// Whether this node gives its runs away, because it is draining or was removed.
    var isDraining: Bool {
        guard let me = membership.withLock({ $0.isRegistered ? $0.identity?.node : nil }) else { return false }
        return directory.read { $0.healsMembership && $0.nodes[me]?.isDraining != false }
    }

    var registry: StateMachineRegistry {
        var registry = StateMachineRegistry()
        registry.register(.management, of: ManagementStateMachine.self) { [self] _ in
            ManagementStateMachine(agreedLevel: level) { [self] in managementDidChange($0, $1) }
        }
        let attention: @Sendable (GroupID) -> Void = { [pendingReports, duties] group in
            pendingReports.mark(group)
            duties.note(group)
        }
        let types = WorkflowTypeSets()
        registry.register(.workflow, of: WorkflowStateMachine.self) {
            [checkpoints, pendingMigrations, pendingDeliveries] group in
            WorkflowStateMachine(
                group: group, checkpoints: checkpoints, types: types, attention: attention,
                deliveries: pendingMigrations.mark, outbox: pendingDeliveries.mark)
        }
        return registry
    }

    private func managementDidChange(_ view: ManagementState, _ change: ManagementChange) {
        let forcedLosses = directory.replace(with: view, at: core.value?.loop.now).forcedLosses
        if view.featureLevel > level.supported {
            fatalError.fulfill(
                NodeError(
                    .joinRefused,
                    "the fleet uses feature level \(view.featureLevel), and this binary supports \(level.supported): "
                        + "start the node with a newer one"))
        }
        for feature in features.withLock({ $0 }) { feature.managementDidChange(change) }
        let tokenOffset = membership.withLock { known in
            if let me = known.identity, view.nodes[me.node]?.instance == me.instance { known.isRegistered = true }
            return known.identity?.tokenOffset ?? 0
        }
        if change.isStructural { holdChanges.ring() }
        guard let core = core.value else { return }
        guard change.isStructural else { return runsDidChange(in: change.reported, view) }
        if change.hasNodes {
            // The nodes that a rescue has abandoned are never dialed.
            core.setMembers(view.nodes.mapValues { ($0.instance, $0.tokenOffset == tokenOffset ? $0.address : "") })
        }
        core.setRemoved(view.departedInstances)
        updateVoters(view, core)
        var groups = change.groups
        if change.isWhole { followed.withLock { $0.forget() } }
        // What was given up by force may have had what any of them waits for.
        if change.isWhole || forcedLosses != view.forcedLosses {
            groups.formUnion(view.clusters(on: core.node).map(\.group))
            groups.formUnion(core.hosted.all.filter { $0.identity.kind == .workflow }.map(\.identity.group))
        }
        follow(groups, view, core)
        // Whoever has something to give away may have somebody to give it to from now on.
        if !change.groups.isEmpty {
            for group in followed.withLock({ $0.ordered }) where core.hosted[group] != nil {
                pendingMigrations.mark(group)
            }
        }
        // What it has is hearsay to nobody until it is to move.
        if view.mode == .migrating { pendingReports.mark(GroupID.common) }
        if !view.departing.isEmpty { departures.ring() }
    }

    /// Tells the groups when members have been unreachable for the member timeout, or are back. With every tick.
    func watchMembers(_ core: NodeCore) {
        let (nodes, timeout) = directory.read { ($0.nodes, $0.silenceUntilLost) }
        // Nodes that share no cluster exchange heartbeats only once a second.
        let limit = max(timeout, FleetStatus.silenceLimit * 1.5)
        let lost = Set(nodes.keys.lazy.filter { core.silence(of: $0) ?? .zero > limit })
        if followed.withLock({ exchange(&$0.lost, with: lost) }) != lost { updateVoters(directory.state, core) }
    }

    /// The voters of the groups that span the fleet depend on the state of every node. On the loop.
    private func updateVoters(_ view: ManagementState, _ core: NodeCore) {
        let lost = followed.withLock { $0.lost }
        var desired = [ManagementState.group: view.desiredMembers(lost: lost)]
        if let common = view.cluster(of: .common), common.spansFleet {
            desired[.common] = view.desiredMembers(of: common, lost: lost)
        }
        core.setDesired(desired)
    }

    /// Replicas of these groups have come to this node, or gone.
    func hostingDidChange(_ groups: [GroupID]) {
        guard let core = core.value else { return }
        let clusters = Set(groups).subtracting([ManagementState.group])
        // There, so that what follows from an older view does not come last.
        core.loop.execute { [self] in follow(clusters, directory.state, core) }
    }

    /// Brings what this node does for clusters up to date. On the loop.
    private func follow(_ groups: Set<GroupID>, _ view: ManagementState, _ core: NodeCore) {
        let (desired, members) = followed.withLock { followed in
            let desired = followed.look(at: groups, view, on: core.node) { core.hosted[$0] != nil }
            return (desired, followed.nodes)
        }
        core.setDesired(desired)
        core.setNeighbours(view.neighbours(of: core.node, besides: members))
        for group in groups {
            pendingHosting.mark(group)
            if core.hosted[group] != nil { pendingMigrations.mark(group) }
        }
    }

    /// How often this node has looked at a cluster because something about it changed.
    var clusterLooks: UInt64 { followed.withLock { $0.looks } }

    /// What clusters report changes what is left of the orders that they have.
    private func runsDidChange(in clusters: Set<ClusterID>, _ view: ManagementState) {
        for cluster in clusters.sorted().compactMap({ view.clusters[$0] })
        where cluster.hasOrders && core.value?.hosted[cluster.group] != nil {
            pendingMigrations.mark(cluster.group)
        }
        if view.mode == .migrating { pendingReports.mark(GroupID.common) }
    }
}
