public import FlotillaIO
public import FlotillaRaft

/// The consensus layer of one node: its scheduler, transport and hosted groups. The runtime above it defines what the
/// groups mean.
public final class NodeCore: Sendable {
    public let node: NodeID
    public let loop: any Loop
    public let hosted = HostedGroups()
    public let featureLevel: FeatureLevel
    let scheduler: GroupScheduler
    let transport: Transport
    let context: GroupContext
    let changes = PendingChanges()
    let snapshotStore: SnapshotStore
    let registry: StateMachineRegistry
    /// Replicas that once lived here.
    let removed = Lock<[ReplicaIdentity]>([])
    let logger: FlotillaLogger

    /// The components of a core.
    public struct Parts: Sendable {
        public var identity: NodeIdentity
        public var boot: UInt64
        public var address: String
        public var loop: any Loop
        public var network: any Network
        public var store: any LogStore
        public var logWorker: any Worker
        /// Reads entries that are no longer in memory. It is separate from the log's worker, so that fsyncs do not
        /// delay reads.
        public var readWorker: any Worker
        public var snapshots: SnapshotStore
        public var settings: GroupSettings
        public var registry: StateMachineRegistry
        public var featureLevel: FeatureLevel
        public var capabilities: [String]
        public var seed: UInt64
        public var logger: FlotillaLogger
        /// Set by simulations, to compare replicas.
        package var observer: (any GroupObserver)?
        package var lineage = LineageFile()
        public init(
            identity: NodeIdentity, boot: UInt64, address: String, loop: any Loop, network: any Network,
            store: any LogStore, logWorker: any Worker, readWorker: any Worker, snapshots: SnapshotStore,
            settings: GroupSettings, registry: StateMachineRegistry, featureLevel: FeatureLevel, capabilities: [String],
            seed: UInt64,
            logger: FlotillaLogger
        ) {
            self.identity = identity
            self.boot = boot
            self.address = address
            self.loop = loop
            self.network = network
            self.store = store
            self.logWorker = logWorker
            self.readWorker = readWorker
            self.snapshots = snapshots
            self.settings = settings
            self.registry = registry
            self.featureLevel = featureLevel
            self.capabilities = capabilities
            self.seed = seed
            self.logger = logger
        }
    }

    public init(_ parts: Parts) {
        node = parts.identity.node
        loop = parts.loop
        snapshotStore = parts.snapshots
        registry = parts.registry
        featureLevel = parts.featureLevel
        logger = parts.logger
        context = GroupContext(
            node: parts.identity.node, boot: parts.boot, loop: parts.loop, settings: parts.settings,
            snapshotStore: parts.snapshots, featureLevel: parts.featureLevel, seed: parts.seed, logger: parts.logger,
            observer: parts.observer)
        scheduler = GroupScheduler(
            context, store: parts.store, logWorker: parts.logWorker, readWorker: parts.readWorker)
        transport = Transport(
            loop: parts.loop, network: parts.network,
            hello: Hello(
                cluster: parts.identity.cluster, node: parts.identity.node, instance: parts.identity.instance,
                boot: parts.boot, featureLevel: parts.featureLevel.supported, address: parts.address,
                purpose: .consensus, capabilities: parts.capabilities),
            lastWrite: { [store = parts.store] in store.lastWrite },
            generation: parts.identity.generation, lineage: parts.lineage, settings: parts.settings, seed: parts.seed,
            logger: parts.logger)
        context.attach(scheduler)
    }

    /// Runs `body` on the loop, and waits for it. It ignores task cancellation, so that cleanup code can use it.
    public func onLoop<Result: Sendable>(_ body: @escaping @Sendable () -> Result) async -> Result {
        await withCheckedContinuation { continuation in
            loop.execute { continuation.resume(returning: body()) }
        }
    }

    // MARK: Life

    /// Starts listening for peers.
    /// - Returns: the bound address.
    public func start(listen address: String) async throws -> String {
        try await onLoop { [self] () -> Result<String, any Error> in
            Result {
                let bound = try transport.assumeOnLoop { try $0.listen(on: address) }
                scheduler.assumeOnLoop { $0.start(transport: transport) }
                transport.assumeOnLoop { $0.start(scheduler: scheduler) }
                return bound
            }
        }.get()
    }

    /// Starts the recovered groups. From then on, leaders can create further replicas on this node.
    /// - Parameter snapshots: the bytes of each recovered group's snapshot.
    public func host(_ recovered: RecoveredLog, snapshots: [GroupID: [UInt8]]) async throws {
        // Not on the loop, which others wait for.
        var states: [GroupID: GroupRestoration] = [:]
        for replica in recovered.groups.map(\.replica) {
            guard let bytes = snapshots[replica.group], let type = registry.type(of: replica.kind) else { continue }
            states[replica.group] = try RaftGroup.decodeState(bytes, for: type, by: registry.decoder(for: replica))
        }
        try await onLoop { [self, states] () -> Result<Void, any Error> in
            Result {
                for group in recovered.groups {
                    let id = group.replica.group
                    try host(group.replica, recovered: group, snapshot: snapshots[id], state: states[id])
                }
                removed.withLock { $0 = recovered.removedReplicas }
                scheduler.assumeOnLoop { $0.makeReplica = { [weak self] in self?.makeReplica(for: $0) } }
            }
        }.get()
    }

    /// Waits until this node's replica of a group knows a leader and has applied its whole log, or it stops, or `limit`
    /// expires. The disk alone does not show whether the last entries were committed.
    public func untilCaughtUp(with id: GroupID, within limit: Duration) async {
        guard let group = hosted[id] else { return }
        await poll(until: loop.now.advanced(by: limit)) {
            group.assumeOnLoop { group in
                group.stopReason != nil
                    || group.core.status.leader != nil && group.core.appliedIndex >= group.core.lastIndex
            }
        }
    }

    /// Stops groups, timers and connections. Callers that are waiting for a group get an error with the reason.
    public func stop() async {
        let reason = GroupError(.stopped, "the node has shut down")
        hosted.close(reason)
        await onLoop { [self] in
            scheduler.assumeOnLoop { $0.stop(reason) }
            transport.assumeOnLoop { $0.stop() }
        }
        changes.close(reason)
        context.setMembersHandler(nil)
        context.setSuccessorHandler(nil)
        context.setConfirmationHandler(nil)
    }

    // MARK: Groups

    /// - Parameter state: what `snapshot` holds, where it was decoded already.
    func host(
        _ identity: ReplicaIdentity, recovered: RecoveredLog.Group?, snapshot: [UInt8]?, state: GroupRestoration? = nil
    ) throws {
        guard let machine = registry.make(identity.kind, for: identity.group) else {
            throw GroupError(
                .unknownGroup,
                "the log holds \(identity.group) of \(identity.kind), which this binary does not know: upgrade it")
        }
        let group = RaftGroup(identity, in: context, recovered: recovered, machine)
        if recovered?.snapshot != nil {
            try group.assumeOnLoop { group in
                let (machine, decoder) = (type(of: group.stateMachine), group.paged?.decoder)
                try group.restoreAtStart(state ?? RaftGroup.decodeState(snapshot ?? [], for: machine, by: decoder))
            }
        }
        scheduler.assumeOnLoop { $0.add(group) }
        hosted.add(group)
    }

    /// Takes a message as one that was read from a peer's frame. Loop only, for measurements.
    package func receive(
        _ message: Message, of group: GroupID, incarnation: UInt64, kind: GroupKind, from node: NodeID
    ) {
        let routed = RoutedMessage(group: group, incarnation: incarnation, kind: kind, message: message)
        scheduler.assumeOnLoop { $0.receive(routed, from: node) }
    }

    // MARK: Cluster

    /// Adds address hints for other nodes. A peer's handshake overrides them.
    public func addPeers(_ addresses: [NodeID: String]) {
        loop.execute { [transport] in
            transport.assumeOnLoop { transport in
                for (node, address) in addresses.sorted(by: { $0.key < $1.key }) {
                    transport.addPeer(node, address: address)
                }
            }
        }
    }

    /// The addresses of the nodes that have a connection with this one.
    package func connectedPeers() async -> [NodeID: String] {
        await onLoop { [transport] in
            transport.assumeOnLoop { $0.peers.compactMapValues { $0.link == nil ? nil : $0.address } }
        }
    }

    /// Sets the seed addresses of fleet nodes that this node knows nothing else about.
    public func setSeeds(_ addresses: [String]) {
        loop.execute { [transport] in transport.assumeOnLoop { $0.setSeeds(addresses) } }
    }

    /// Sets the fleet's members, with their instances and addresses, as recorded by the management group.
    public func setMembers(_ members: [NodeID: (instance: UInt64, address: String)]) {
        loop.execute { [transport] in
            transport.assumeOnLoop { transport in
                transport.setMembers(members.mapValues(\.instance))
                for (node, member) in members.sorted(by: { $0.key < $1.key }) {
                    transport.addPeer(node, address: member.address)
                }
            }
        }
    }

    /// Sets the nodes with which this node exchanges frequent heartbeats, for fast failure detection. Nil means all
    /// peers. Other peers exchange one heartbeat a second.
    public func setNeighbours(_ nodes: Set<NodeID>?) {
        loop.execute { [transport] in transport.assumeOnLoop { $0.setNeighbours(nodes) } }
    }

    /// Sets the desired members of these groups. Nil means that none are specified. Other groups are unchanged.
    public func setDesired(_ changed: [GroupID: DesiredMembers?]) {
        loop.execute { [scheduler] in scheduler.assumeOnLoop { $0.setDesired(changed) } }
    }

    public func setCluster(_ cluster: UInt64) async {
        await onLoop { [transport] in transport.assumeOnLoop { $0.setCluster(cluster) } }
    }

    /// The generation of the fleet that this node belongs to, or has just joined.
    package func generation() async -> FleetGeneration? {
        await onLoop { [transport] in transport.assumeOnLoop { $0.generation } }
    }

    /// Another node's request to join the fleet, with methods to answer it.
    public struct JoinQuestion: Sendable {
        public let node: NodeID
        public let instance: UInt64
        public let address: String
        public let httpAddress: String
        public let featureLevel: UInt32
        let answer: @Sendable (JoinResponse) -> Void

        /// - Parameter refusal: the reason for a rejection, or nil if the node is now a member.
        public func reply(cluster: UInt64, refusal: String?) {
            answer(
                JoinResponse(
                    cluster: cluster, refusal: refusal.map { Refusal(code: .duplicateNode, message: $0) }))
        }

        /// Asks the other node to try again later.
        public func replyNotReady(_ reason: String) {
            answer(JoinResponse(cluster: 0, refusal: Refusal(code: .notReady, message: reason)))
        }
    }

    /// - Parameter handler: called on the loop for each request.
    public func setJoinHandler(_ handler: @escaping @Sendable (JoinQuestion) -> Void) async {
        await onLoop { [transport] in
            transport.assumeOnLoop { transport in
                transport.joinHandler = { request, answer in
                    handler(
                        JoinQuestion(
                            node: request.node, instance: request.instance, address: request.address,
                            httpAddress: request.httpAddress, featureLevel: request.featureLevel, answer: answer))
                }
            }
        }
    }

    public enum JoinOutcome: Sendable {
        case member(cluster: UInt64)
        /// The request was permanently rejected. A retry would get the same answer.
        case refused(String)
        case tryAgain(String)
    }

    /// Asks the node at `address` for membership.
    public func join(at address: String, httpAddress: String) async -> JoinOutcome {
        let outcome = await withTaskCancellationHandler {
            await withCheckedContinuation { continuation in
                loop.execute { [transport] in
                    transport.assumeOnLoop { transport in
                        transport.join(at: address, httpAddress: httpAddress) { continuation.resume(returning: $0) }
                    }
                }
            }
        } onCancel: {
            loop.execute { [transport] in transport.assumeOnLoop { $0.abandonJoin() } }
        }
        switch outcome {
        case .failure(let error): return .tryAgain(error.description)
        case .success(let response):
            guard let refusal = response.refusal else { return .member(cluster: response.cluster) }
            return refusal.code == .notReady ? .tryAgain(refusal.message) : .refused(refusal.message)
        }
    }

    /// Asks the node at `address` which cluster it belongs to; nil if it does not answer or belongs to none.
    public func cluster(at address: String) async -> UInt64? {
        await withCheckedContinuation { continuation in
            loop.execute { [transport] in
                transport.assumeOnLoop { transport in
                    transport.probe(address) { continuation.resume(returning: $0) }
                }
            }
        }
    }

    /// Returns the time since the last message from a node. Loop only.
    public func silence(of node: NodeID) -> Duration? { transport.assumeOnLoop { $0.silence(of: node) } }

    /// The boot of a node's process, as last heard. Loop only.
    package func boot(of node: NodeID) -> UInt64? { transport.assumeOnLoop { $0.peers[node]?.boot } }

    /// Returns this node's counters since it started.
    public func counters() async -> (scheduler: SchedulerMetrics, transport: TransportMetrics) {
        await onLoop { [scheduler, transport] in
            (scheduler.assumeOnLoop { $0.counters() }, transport.assumeOnLoop { $0.metrics })
        }
    }

    /// Returns a warning about connections from nodes of other fleets, or nil if there were none.
    public func strangersCall() async -> String? { await onLoop { self.strangersCallNow } }

    /// The warning about connections from nodes of other fleets, if any. Loop only.
    public var strangersCallNow: String? { transport.assumeOnLoop { $0.strangersCall } }

    /// That node's address, while it keeps calling. On the loop.
    package var strangersAddress: String? {
        transport.assumeOnLoop { $0.lastStranger }.flatMap {
            $0.time.duration(to: loop.now) < .seconds(30) ? $0.address : nil
        }
    }

    /// Returns a member of a fleet that has connected while this node belonged to none.
    package func earlyCaller() async -> (node: NodeID, address: String)? {
        await onLoop { self.transport.assumeOnLoop { $0.earlyCaller } }
    }

    /// - Parameter body: called on the loop with every tick.
    public func setTickHandler(_ body: @escaping @Sendable () -> Void) async {
        await onLoop { [scheduler] in scheduler.assumeOnLoop { $0.onTick = body } }
    }

    /// - Parameter handler: called on the loop when a group's members change. It must not block.
    public func setMembersHandler(_ handler: @escaping @Sendable (GroupID) -> Void) {
        context.setMembersHandler(handler)
    }

    /// - Parameter handler: called on the loop when a group addresses a newer replica on this node than the one that
    ///   the node hosts. See `RaftGroup.hasSuccessor`. It must not block.
    public func setSuccessorHandler(_ handler: @escaping @Sendable (GroupID) -> Void) {
        context.setSuccessorHandler(handler)
    }

    /// The groups that have a member on a node, ascending. Loop only.
    public func groups(on node: NodeID) -> [GroupID] { scheduler.assumeOnLoop { $0.groupsByNode.all(on: node) } }

    // MARK: Handing over

    /// Polls `isDone` on the loop until it returns true or `deadline` has passed. Polling uses only the loop, so it
    /// also works while the node's tasks are being cancelled.
    public func poll(until deadline: MonotonicTime, _ isDone: @escaping @Sendable () -> Bool) async {
        await withCheckedContinuation { continuation in
            loop.execute { [self] in pollStep(deadline, isDone) { continuation.resume() } }
        }
    }

    private func pollStep(
        _ deadline: MonotonicTime, _ isDone: @escaping @Sendable () -> Bool, _ finish: @escaping @Sendable () -> Void
    ) {
        guard !isDone(), loop.now < deadline else { return finish() }
        _ = loop.schedule(at: loop.now.advanced(by: Self.pollInterval)) { [self] in
            pollStep(deadline, isDone, finish)
        }
    }

    private static let pollInterval: Duration = .milliseconds(20)

    /// Transfers leadership of every group to another voter, and waits until that is done or `deadline` has passed.
    public func handOver(until deadline: MonotonicTime) async {
        await pollGroups(until: deadline) { [self] in handOver($0) }
    }

    /// Polls groups like `poll` until all are done. `body` returns the groups that are not done, and is then called
    /// with those. When none remain, all groups are checked once more, because a group may have new work, such as
    /// leadership.
    public func pollGroups(
        until deadline: MonotonicTime, _ body: @escaping @Sendable ([RaftGroup]) -> [RaftGroup]
    ) async {
        let left = Lock<[RaftGroup]>([])
        await poll(until: deadline) { [self] in
            var groups = body(left.withLock { $0 })
            if groups.isEmpty { groups = body(scheduler.assumeOnLoop { $0.groupsInOrder }) }
            left.withLock { [groups] in $0 = groups }
            return groups.isEmpty
        }
    }

    /// Asks other voters to take over what this node leads. Loop only.
    /// - Returns: whether there was anything to hand over, and somebody to take it.
    @discardableResult
    package func handOverNow() -> Bool { !handOver(scheduler.assumeOnLoop { $0.groupsInOrder }).isEmpty }

    /// - Returns: those of `groups` where there was anything to hand over, and somebody to take it.
    private func handOver(_ groups: [RaftGroup]) -> [RaftGroup] {
        let left = groups.filter { group in
            group.assumeOnLoop { $0.stopReason == nil && $0.transferLeadership() }
        }
        for group in left { scheduler.assumeOnLoop { $0.markDirty(group) } }
        return left
    }
}
