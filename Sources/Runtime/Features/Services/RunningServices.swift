import FlotillaAPI
import FlotillaActors
package import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

extension Feature {
    /// What a fleet keeps running.
    package static let services = Feature(
        routes: ServiceRoutes.all, commands: ServiceCommands.all, settings: ServiceSettings.self,
        start: { RunningServices($0) })
}

/// A node's part in services: it runs its instances, and plans for all if it leads the management group.
struct RunningServices: RunningFeature {
    private let router: WorkflowRouter
    private let failureTimeout: Duration
    private let settings: ServiceSettings
    private let manager: ServiceManager
    private let keeper: ServiceKeeper

    init(_ context: FeatureContext) {
        (router, failureTimeout) = (context.router, context.failureTimeout)
        settings = context.settings[ServiceSettings.self]
        manager = ServiceManager(context)
        keeper = ServiceKeeper(context)
    }

    private var core: NodeCore { router.core }

    var answers: [NodeAnswer] {
        [
            NodeAnswer(to: RenewServices.self) { try await renew($0, at: core.node) },
            NodeAnswer(to: InspectServices.self) { _ in keeper.outcomes },
            NodeAnswer(to: ReadServiceLog.self) { keeper.logs.read($0) },
        ]
    }

    var isIdle: Bool { keeper.runningCount == 0 }

    func run() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await keeper.run { try await renew($0, at: $1) } }
            group.addTask {
                await manager.run {
                    $0 == core.node ? keeper.outcomes : try await router.perform(InspectServices(), on: $0)
                }
            }
        }
    }

    private func renew(_ request: RenewServices, at leader: NodeID) async throws -> RenewServices.Reply {
        guard leader == core.node else { return try await router.perform(request, on: leader) }
        return try await manager.leases.renew(NodeID(request.node), core)
    }

    func stop(until deadline: MonotonicTime) async {
        await keeper.close(until: deadline) { try await renew($0, at: $1) }
    }

    func tick() {
        manager.tick()
        if core.removal.value != nil, !isIdle { keeper.changes.ring() }
    }

    func managementDidChange(_ change: ManagementChange) {
        if change.hasServices || change.isStructural { keeper.changes.ring() }
        if change.hasServices || change.hasNodes { manager.attention.ring() }
    }

    func addMetrics(to page: inout MetricsPage) async {
        let (state, observation) = await knownServices()
        manager.addMetrics(to: &page)
        ServiceFigures(state, observation, running: keeper.runningCount).add(to: &page)
    }

    func addFacts(to facts: inout FleetFacts, asking nodes: [NodeID]) async {
        let (state, observation) = await knownServices()
        for service in ServiceStatus.all(of: state, observation) {
            facts.serviceProblems[service.name] = service.problem
        }
    }
}

extension RunningServices: ServiceOperations {
    func fleetServices() async throws -> (state: ManagementState, observation: ServiceObservation) {
        try router.directory.checkMembership()
        return await knownServices()
    }

    private func knownServices() async -> (state: ManagementState, observation: ServiceObservation) {
        let state = router.directory.state
        let seen = await core.observe(state)
        var observation = ServiceObservation(now: seen.now, failureTimeout: failureTimeout)
        // Nodes that share no group exchange only one heartbeat a second, and must not look lost in between.
        observation.lost = Set(state.nodes.keys.filter { seen.isSilent($0, for: failureTimeout + .seconds(1)) })
        observation.allocation = settings.allocation
        // A node that is starting or stopping has no membership to judge by.
        if !observation.lost.isEmpty, let members = try? await core.hosted[ManagementState.group]?.membership() {
            observation.lacksQuorum = !members.hasQuorum { [lost = observation.lost] in !lost.contains($0) }
        }
        return (state, observation)
    }

    func applyBlueprint(_ file: BlueprintFile) async throws -> Blueprint {
        try await withThrowingTaskGroup(of: Blueprint?.self) { tasks in
            tasks.addTask { try await commit(file) }
            tasks.addTask {
                try await core.loop.sleep(for: settings.blueprintTimeout)
                return nil
            }
            defer { tasks.cancelAll() }
            if case let blueprint?? = try await tasks.next() { return blueprint }
            throw GroupError(
                .timedOut,
                "the blueprint was not processed within \(DurationText.text(settings.blueprintTimeout)), and may "
                    + "still take effect; applying it again is safe")
        }
    }

    private func commit(_ file: BlueprintFile) async throws -> Blueprint {
        // Such a member would stop at the command.
        guard core.featureLevel.agreed >= FeatureLevel.release2 else {
            throw NodeError(.refused, "some nodes do not support services: upgrade them, and try again")
        }
        let group = try await core.hosted.group(ManagementState.group)
        func current() async throws -> Blueprint? {
            try await group.barrier()
            return router.directory.read { $0.services.blueprint(named: file.name) }
        }
        var blueprint = file.blueprint
        let former = try await current()
        if file.revision == nil { blueprint.revision = former?.revision ?? 0 }
        try await propose(.apply(blueprint))
        return try await current() ?? Blueprint(name: file.name, revision: 0, services: [])
    }

    func steerService(_ name: String, _ action: ServiceAction, reason: String) async throws {
        guard core.featureLevel.agreed >= FeatureLevel.release2 else {
            throw NodeError(.refused, "there is no service \(name)")
        }
        if action.step == .undo {
            try await core.hosted.group(ManagementState.group).barrier()
            // A repeated command would return to the version that is being rolled back.
            let release = router.directory.read { $0.services.releases[name] }
            if let release, release.cause == .rollback, !release.isDone, release.former ?? .max > release.revision {
                throw NodeError(
                    .refused, "\(name) is already being rolled back; apply a blueprint to choose another version")
            }
            if let release, release.cause == .rollback, release.former == nil {
                throw NodeError(
                    .refused, "\(name) was already rolled back; apply a blueprint to choose another version")
            }
        }
        try await propose(.steer(service: name, action.step, reason: reason))
        // The next status from this node shows the change.
        try await core.hosted.group(ManagementState.group).barrier()
    }

    private func propose(_ change: ServiceChange) async throws {
        func obstacle() -> String? { change.obstacle(atLevel: router.directory.read { $0.featureLevel }) }
        // This node may only be behind.
        if obstacle() != nil { try await core.hosted.group(ManagementState.group).barrier() }
        if let obstacle = obstacle() { throw NodeError(.refused, obstacle) }
        try await core.manage([.changeServices(change)])
    }

    func serviceLog(_ query: ServiceLogQuery) async throws -> ServiceLog {
        let state = router.directory.state
        guard let release = state.services.releases[query.service] else {
            throw NodeError(.refused, "there is no service \(query.service)")
        }
        // The state does not remember where past instances ran.
        var nodes = Set(state.services.instances(of: query.service).map(\.node))
        nodes.formUnion(state.services.offers.filter { release.specs.values.contains(where: $0.value.canRun) }.keys)
        if let instance = query.instance.flatMap({ state.services[$0] }) { nodes = [instance.node] }
        return try await query.run(on: nodes.filter { state.nodes[$0] != nil }.sorted()) { request, node in
            node == core.node ? keeper.logs.read(request) : try await router.perform(request, on: node)
        }
    }
}
