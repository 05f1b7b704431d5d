import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

/// From an opened store to a node that takes part in its cluster.
struct NodeStart {
    let configuration: NodeConfiguration
    let environment: NodeEnvironment
    let store: NodeStore
    /// Nil where connections are open to everybody.
    let security: NodeSecurity?
    private var core: NodeCore?
    private var random: SeededGenerator

    /// How long a node that has never belonged to a cluster asks its seeds before it gives up.
    static let joinTimeLimit: Duration = .seconds(60)
    static let joinRetryInterval: Duration = .milliseconds(300)
    /// How long a start waits for the management group. Where that has no majority clusters go on without it; the
    /// node's commands may then begin at a lower feature level than the fleet's.
    static let catchUpTimeLimit: Duration = .seconds(2)

    init(
        configuration: NodeConfiguration, environment: NodeEnvironment, store: NodeStore, security: NodeSecurity?
    ) {
        self.configuration = configuration
        self.environment = environment
        self.store = store
        self.security = security
        random = SeededGenerator(seed: environment.seed)
    }

    /// - Parameter httpAddress: where the HTTP interface listens; nil where there is none.
    mutating func run(
        workflows: [any RegisterableWorkflow], httpAddress: String?,
        access: NodeAccess
    ) async throws -> NodeServices {
        // Before anything begins: a name that is registered twice would be noticed by the first run.
        _ = try WorkflowEngine.definitions(of: workflows)
        var identity = try await identify()
        if store.recovered.tornBytes > 0 {
            configuration.logger.info(
                "the log ended in a write that was cut off; it was never acknowledged",
                ["bytes": "\(store.recovered.tornBytes)"])
        }
        for damage in store.recovered.damages {
            configuration.logger.warning(
                damage.isNeeded
                    ? "the log is damaged; the group has no vote here until a leader has restored the entries"
                    : "the log is damaged in entries that are no longer needed", ["damage": "\(damage)"])
        }
        let level = FeatureLevel(supported: configuration.featureLevel)
        let machines = GroupMachines(
            level: level, checkpoints: store.checkpoints,
            duties: LeaderDuties(
                executorTimeout: configuration.executorFailureTimeout, retention: configuration.retentionPolicy,
                limits: configuration.limits, memoryBytes: configuration.admission.memoryBytes))
        var parts = NodeCore.Parts(
            identity: identity, boot: store.boot, address: configuration.advertise ?? configuration.listen,
            loop: environment.loop, network: environment.network, store: store.store,
            logWorker: environment.logWorker, readWorker: environment.bulkWorker, snapshots: store.snapshotStore,
            settings: configuration.groups,
            registry: machines.registry, featureLevel: level,
            capabilities: workflows.map { "\($0.definition.name)/\($0.definition.version)" }, seed: random.next(),
            logger: configuration.logger)
        parts.observer = environment.observer
        parts.lineage = store.lineage
        let core = NodeCore(parts)
        self.core = core
        machines.attach(core)
        let address: String
        do {
            address = try await core.start(listen: configuration.listen)
        } catch let error as NetworkError {
            throw NodeError(.listenFailed, "cannot listen on \(configuration.listen): \(error.message)")
        }
        let recovered = try await enterCluster(core, &identity)
        machines.belong(to: identity)
        await core.setRollbackHandler { reason in
            var error = NodeError(.dataUnusable, "\(reason). Start the node again")
            error.needsRestart = true
            machines.fatalError.fulfill(error)
        }
        do {
            try await core.host(recovered, snapshots: store.snapshots)
        } catch let error as ApplyError {
            throw NodeError(.dataUnusable, "a snapshot cannot be restored: \(error.message)")
        } catch let error as GroupError {
            throw NodeError(.dataUnusable, error.message)
        }
        core.addPeers(store.addressHints)
        core.setSeeds(configuration.join)
        let clients = try await startClients(identity)
        // What the fleet agreed on counts from this node's first command on, where it can be known.
        await core.untilCaughtUp(with: ManagementState.group, within: Self.catchUpTimeLimit)
        if let reason = machines.fatalError.value { throw reason }
        try machines.directory.state.checkPayloadKeys(of: configuration.codec)
        configuration.logger.info(
            "the node has started",
            [
                "node": "\(identity.node.rawValue)", "cluster": String(identity.cluster, radix: 16),
                "address": address, "http": httpAddress ?? "none", "boot": "\(store.boot)",
            ])
        return try NodeServices(
            configuration: configuration, environment: environment, core: core, identity: identity,
            store: store, address: address, machines: machines, workflows: workflows,
            httpAddress: httpAddress,
            clientService: clients, security: security, access: access)
    }

    private func startClients(_ identity: NodeIdentity) async throws -> ClientService? {
        guard let address = configuration.clients else { return nil }
        do {
            return try await ClientService.start(
                on: address, identity, loop: environment.loop,
                network: security.map { TCPNetwork(tls: $0.clients) } ?? environment.network)
        } catch {
            throw NodeError(.listenFailed, "cannot listen on \(address): \(error.message)")
        }
    }

    /// Who this node is, by its data; a new identity where there is none.
    private mutating func identify() async throws -> NodeIdentity {
        if let known = store.recovered.identity {
            guard known.node == configuration.id else {
                throw NodeError(
                    .dataUnusable,
                    "\(configuration.dataDirectory ?? "") is the data of \(known.node), not of \(configuration.id): "
                        + "use the right directory or the right ID")
            }
            if let security, known.cluster != 0, known.cluster != security.identity.cluster {
                throw NodeError(
                    .invalidConfiguration,
                    "the node's certificate is for cluster \(ClusterName.text(security.identity.cluster)), and its "
                        + "data belongs to \(ClusterName.text(known.cluster)): create the CA with 'flotilla certs "
                        + "create-ca --cluster \(ClusterName.text(known.cluster))'")
            }
            return known
        }
        let identity = NodeIdentity(cluster: 0, node: configuration.id, instance: random.next() | 1)
        // Durable before anyone hears of it: a node that forgot its instance could not come back.
        try await store.persist(identity, environment)
        return identity
    }

    /// Founds or joins a cluster, unless the data belongs to one.
    /// - Returns: what the log holds now.
    private mutating func enterCluster(
        _ core: NodeCore, _ identity: inout NodeIdentity
    ) async throws -> RecoveredLog {
        var recovered = store.recovered
        guard identity.cluster == 0 else { return recovered }
        guard !configuration.founds || !configuration.leavesOnStop || !configuration.join.isEmpty else {
            throw NodeError(
                .invalidConfiguration,
                "a first node with --leave-on-stop would create a second fleet at its next start: give it "
                    + "--bootstrap, and --join with the addresses that the other nodes will have")
        }
        if configuration.founds, try await !hasFleet(core) {
            try await checkThatNoFleetCalls(core)
            let random = random.next() | 1
            identity.cluster = security?.identity.cluster ?? random
            recovered = try await store.found(identity, groups: Self.firstGroups, environment)
            // Nobody else is there who would have to understand it.
            core.featureLevel.raise(to: core.featureLevel.supported)
        } else {
            guard recovered.groups.isEmpty else {
                throw NodeError(
                    .dataUnusable,
                    "the bootstrap of \(configuration.dataDirectory ?? "") was interrupted: bootstrap it again, or "
                        + "empty the directory to join another fleet")
            }
            identity.cluster = try await join(core)
            identity.generation = await core.generation()
            try await store.persist(identity, environment)
        }
        await core.setCluster(identity.cluster)
        return recovered
    }

    /// Ends what was started when the start failed.
    func abandon() async { await core?.stop() }

    // MARK: Founding

    /// What the first node of a fleet begins with.
    static let managementGroup = ReplicaIdentity(
        group: ManagementState.group, incarnation: 1, kind: .management, replica: ReplicaID(1))
    static let executionGroup = ReplicaIdentity(
        group: GroupID.common, incarnation: 1, kind: .workflow, replica: ReplicaID(1))
    private static let firstGroups = [managementGroup, executionGroup]

    /// Whether one of the other nodes belongs to a cluster, as where the founder has lost its data and is started as at its
    /// first time: it joins them then, instead of founding a second cluster.
    private func hasFleet(_ core: NodeCore) async throws -> Bool {
        for seed in configuration.join {
            guard let cluster = await core.cluster(at: seed) else { continue }
            configuration.logger.warning(
                "a fleet already exists: this node joins it instead of bootstrapping a new one",
                ["seed": seed, "cluster": String(cluster, radix: 16)])
            return true
        }
        return false
    }

    /// A first node that has lost its data knows no seed, but its old peers keep connecting to its address. It does not
    /// join them unasked, because it may be another program on the port of a stopped member, and would replace that.
    private func checkThatNoFleetCalls(_ core: NodeCore) async throws {
        guard !configuration.listen.hasSuffix(":0") else { return }
        let deadline = environment.loop.now.advanced(by: configuration.bootstrapDelay)
        while environment.loop.now < deadline {
            try await environment.loop.sleep(for: Backoff.delayMin)
            guard let (node, address) = await core.earlyCaller() else { continue }
            throw NodeError(
                .joinRefused,
                "this node has no data and would create a new fleet, but \(node) expects a member of its own fleet at "
                    + "\(configuration.listen). If this is that member and its data is lost, start it with "
                    + "--join \(address). Otherwise use the right data directory, or listen on another address")
        }
    }

    // MARK: Joining

    private func join(_ core: NodeCore) async throws -> UInt64 {
        guard !configuration.join.isEmpty else {
            throw NodeError(
                .joinRefused, "this node belongs to no fleet yet: specify a node to join, or bootstrap a new fleet")
        }
        let deadline = environment.loop.now.advanced(by: Self.joinTimeLimit)
        var reasons: [String: String] = [:]
        while environment.loop.now < deadline {
            for seed in configuration.join {
                switch await core.join(at: seed, httpAddress: configuration.http ?? "") {
                case .member(let cluster): return cluster
                case .refused(let reason): throw NodeError(.joinRefused, reason)
                case .tryAgain(let reason):
                    if reasons.updateValue(reason, forKey: seed) != reason {
                        configuration.logger.info("cannot join yet", ["seed": seed, "reason": reason])
                    }
                }
            }
            try await environment.loop.sleep(until: environment.loop.now.advanced(by: Self.joinRetryInterval))
        }
        let seeds = configuration.join.joined(separator: ", ")
        let reason = Set(reasons.values).sorted().joined(separator: "; ")
        throw NodeError(.joinRefused, "could not join through \(seeds) within \(Self.joinTimeLimit): \(reason)")
    }
}
