import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// What a started node runs: its place in the cluster, its workflows, its HTTP interface. All of it are children of
/// `run()`.
final class NodeServices: Sendable {
    let configuration: NodeConfiguration
    let environment: NodeEnvironment
    let core: NodeCore
    let identity: NodeIdentity
    let boot: UInt64
    /// How many writes were found damaged when the log was opened.
    let damagedWrites: Int
    /// What of the log was set aside because it is damaged.
    let damagedFiles: [String]
    /// Where it listens for peers, with the port that was chosen.
    let address: String
    let machines: GroupMachines
    let workflows: [any RegisterableWorkflow]
    let engines: EngineTable
    let router: WorkflowRouter
    let gate: AdmissionGate
    let features: [any RunningFeature]
    let failedRuns: FailedRuns
    let unreceivedMessages: UnreceivedMessages
    /// The facts that were gathered last, and when.
    let lastFacts = Lock<(time: MonotonicTime, facts: FleetFacts)?>(nil)
    let backupSource: BackupSource
    let backups: BackupDesk
    private let retentionClock: RetentionClock
    private let server: RequestServer
    /// Where the HTTP interface listens, with the port that was chosen.
    let httpAddress: String?
    /// The interface of binary clients, where there is one.
    private let clientService: ClientService?
    let security: NodeSecurity?
    private let access: NodeAccess
    let logger: FlotillaLogger

    private let joinQuestions: AsyncStream<NodeCore.JoinQuestion>
    private let joinInbox: AsyncStream<NodeCore.JoinQuestion>.Continuation

    /// When this node was a member last, as far as it knows.
    private let lastMembership = Lock<MonotonicTime?>(nil)

    /// Whether the fleet has confirmed this node as a member since it started.
    let wasMember = Lock(false)
    /// Succeeds when peers confirm that this node was removed.
    let removal = Waitable<Void>()
    /// Set once a stopping node's steps have ended. It starts none in the clusters that it joins while it leaves.
    let hasStoppedSteps = Lock(false)

    /// When the node was first found to have caught up with its groups.
    let caughtUpAt = Lock<MonotonicTime?>(nil)
    /// Readiness waits at most this long for a vote, because the policy or an unreachable node can prevent it.
    static let promotionTime: Duration = .seconds(5)

    /// Join requests that may wait; the oldest are dropped, and their nodes ask again.
    static let joinInboxLimit = 64
    /// A member that was silent for this long makes room for its namesake without data.
    static let replacementSilence: Duration = .seconds(5)

    init(
        configuration: NodeConfiguration, environment: NodeEnvironment, core: NodeCore, identity: NodeIdentity,
        store: NodeStore, address: String, machines: GroupMachines, workflows: [any RegisterableWorkflow],
        httpAddress: String?, clientService: ClientService?,
        security: NodeSecurity?, access: NodeAccess
    ) throws {
        self.security = security
        self.httpAddress = httpAddress
        self.clientService = clientService
        self.access = access
        self.configuration = configuration
        self.environment = environment
        self.core = core
        self.identity = identity
        boot = store.boot
        damagedWrites = store.recovered.damages.count
        damagedFiles = store.recovered.keptFiles
        self.address = address
        self.machines = machines
        self.workflows = workflows
        logger = configuration.logger
        gate = AdmissionGate(
            configuration.allAdmission, now: { [loop = environment.loop] in loop.now }, memory: environment.memory,
            trim: { [freed = FreedMemory(few: 1, many: 1)] in freed.note(isLast: true) })
        engines = try EngineTable(
            core, workflows: workflows, checkpoints: machines.checkpoints, boot: store.boot,
            limits: configuration.limits, codec: configuration.payloads, gate: gate, spans: environment.spans,
            traps: store.traps, logger: configuration.logger, random: environment.random,
            newestVersion: { [directory = machines.directory] type in
                // Every node is in the one cluster, which also knows who is alive.
                directory.read({ $0.mode }) == .single ? nil : directory.newestVersion(of: type)
            },
            tokenOffset: identity.tokenOffset, didChange: machines.hostingDidChange)
        engines.setHeld(machines.isHeld || machines.isDraining, keepsLeases: !machines.isHeld)
        backupSource = BackupSource(core, machines.checkpoints, configuration, environment)
        retentionClock = RetentionClock(store.lineage, loop: environment.loop)
        backups = BackupDesk(loop: environment.loop)
        router = WorkflowRouter(
            core: core, engines: engines, directory: machines.directory,
            placements: PlacementView(core: core, directory: machines.directory), random: environment.random)
        failedRuns = FailedRuns(
            types: Set(workflows.map(\.definition.type.name)), now: { [loop = core.loop] in loop.now }, logger: logger)
        engines.tools.add(failedRuns)
        engines.tools.add(RetryingRuns { [loop = core.loop] in loop.now })
        unreceivedMessages = UnreceivedMessages(logger: logger)
        engines.tools.add(unreceivedMessages)
        let context = FeatureContext(
            router: router, settings: configuration.features, logger: logger, address: address,
            failureTimeout: configuration.executorFailureTimeout, sender: environment.sender,
            capacity: environment.capacity)
        features = try Feature.all.compactMap { try $0.start?(context) }
        server = RequestServer(logger: configuration.logger)
        (joinQuestions, joinInbox) = AsyncStream.makeStream(bufferingPolicy: .bufferingNewest(Self.joinInboxLimit))
        engines.caller.set { [weak self] shared, name, input, updateID in
            try await self?.router.update(
                shared, name: name, input: input, updateID: updateID, timeout: nil, isKnownByID: true)
        }
        engines.caller.set(end: { [weak self] id, timeout in
            try await self?.router.outcome(of: id, timeout: timeout)
        })
    }

    /// Until the task is cancelled.
    /// - Throws: `NodeError` where the fleet has come to use what this binary does not support.
    func run() async throws {
        let joinInbox = joinInbox
        machines.features.withLock { $0 = features }
        await core.setJoinHandler { _ = joinInbox.yield($0) }
        core.setMembersHandler { [duties = machines.duties] in duties.note($0) }
        core.setSuccessorHandler { [attention = machines.pendingHosting] in attention.mark($0) }
        await core.setTickHandler { [weak self] in
            guard let self else { return }
            let (members, isHeld) = directory.read { (Set($0.nodes.keys), $0.isHeld) }
            let retentionTime = retentionClock.now()
            machines.duties.tick(core, members: members, retentionTime: isHeld ? nil : retentionTime)
            machines.checkpoints.retry(now: core.loop.now)
            noteMistake()
            machines.watchMembers(core)
            access.tick(self)
            for feature in features { feature.tick() }
            backupSource.expire()
        }
        try await withThrowingDiscardingTaskGroup { group in
            group.addTask {
                let reason = try? await self.machines.fatalError.wait()
                if let reason { throw reason }
            }
            group.addTask { try await self.awaitRemoval() }
            group.addTask { await self.keepRegistered() }
            group.addTask { await self.answerJoinRequests() }
            group.addTask { await self.engines.run() }
            group.addTask { await self.followHold() }
            group.addTask { await self.gate.measureRuns(on: self.core.loop, by: self.estimatedRunBytes) }
            group.addTask {
                await self.machines.duties.confirmHolds { try await self.groupAccess.freshView().isHeld }
            }
            group.addTask {
                await ClusterReconciler(
                    core: self.core, machines: self.machines, router: self.router,
                    attention: self.machines.pendingHosting, logger: self.logger
                ).run()
            }
            group.addTask { await self.server.run(self.answering) }
            for feature in features { group.addTask { await feature.run() } }
            group.addTask { try await self.guardPayloadKeys() }
            group.addTask { await self.keepVoters() }
            group.addTask { await self.keepFeatureLevel() }
            group.addTask { await Rebalancer(self).run() }
            group.addTask {
                await DepartureKeeper(core: self.core, machines: self.machines, logger: self.logger).run()
            }
            group.addTask {
                await MembershipConfirmer(core: self.core, questions: self.machines.confirmations, logger: self.logger)
                    .run()
            }
            group.addTask {
                await WorkflowReporter(
                    core: self.core, directory: self.directory, pending: self.machines.pendingReports,
                    collector: self.machines.reportCollector, router: self.router, logger: self.logger
                ).run()
            }
            group.addTask {
                await RunMigrator(
                    self.groupAccess, attention: self.machines.pendingMigrations,
                    warnings: self.machines.migrationWarnings
                ).run()
            }
            group.addTask {
                await OutboxDispatcher(self.groupAccess, attention: self.machines.pendingDeliveries).run()
            }
            group.addTask { await self.machines.reportCollector.run(self.core, logger: self.logger) }
            if let security {
                group.addTask { await security.follow(on: self.core.loop, logger: self.logger) }
            }
            if let clientService { group.addTask { await clientService.run(self, self.access.control) } }
            group.addTask { await self.router.watchIsolation() }
            group.addTask { await self.access.follow(self) }
        }
    }

    /// Members of another cluster know a founder that has lost its data, and look for it here. What it took on meanwhile
    /// nobody else would know of. On the loop.
    private func noteMistake() {
        let (count, isMember) = directory.read { ($0.nodes.count, $0.nodes[identity.node] != nil) }
        let now = core.loop.now
        let isRemoved = lastMembership.withLock { last in
            if isMember || count == 0 || last == nil { last = now }
            return last.map { $0.duration(to: now) > Self.removalPatience } ?? false
        }
        // The last node of a fleet that has shrunk has the only copy of its data.
        let isNewFleet = directory.read { $0.nextDeparture == 1 }
        // A founder that would have joined that node, had it been up, has split its fleet.
        let call =
            count <= 1 && isNewFleet
            ? core.strangersCallNow : configuration.founds && configuration.leavesOnStop && count > 1 ? callOfSeed : nil
        let mistake =
            isRemoved
            ? "\(identity.node) was removed from its fleet: stop it once no group needs its vote; it can then rejoin "
                + "with an empty data directory and --join" : call
        directory.setMistake(mistake ?? core.removal.value)
    }

    /// Set if a node at one of the `join` addresses belongs to another fleet. On the loop.
    var callOfSeed: String? {
        guard let address = core.strangersAddress, configuration.join.contains(address) else { return nil }
        return
            "the node at \(address) belongs to another fleet, so one of the two was created by mistake; compare their "
            + "runs with 'flotilla workflow list' before you erase either"
    }

    /// A node that starts may not have heard yet that it is a member.
    private static let removalPatience: Duration = .seconds(3)

    /// Lets running steps finish before the node's tasks are cancelled.
    func drain() async {
        guard !environment.isKilled() else { return }
        await engines.drain(hasPeers: directory.read { $0.nodes.count } > 1, unless: environment.isKilled)
        let deadline = core.loop.now.advanced(by: configuration.limits.stepGracePeriod)
        for feature in features { await feature.drain(until: deadline, unless: environment.isKilled) }
        guard configuration.leavesOnStop else { return }
        hasStoppedSteps.withLock { $0 = true }
        machines.holdChanges.ring()
    }

    /// Hands over and ends. Works while the task is cancelled.
    func stop() async {
        joinInbox.finish()
        engines.close(NodeError(.stopped, "the node is shutting down"))
        let deadline = core.loop.now.advanced(by: configuration.handoverTimeLimit)
        await withDiscardingTaskGroup { group in
            for feature in features { group.addTask { await feature.stop(until: deadline) } }
            await handOverRuns(until: deadline)
        }
        await core.handOver(until: deadline)
        await core.stop()
        retentionClock.close()
        engines.tools.removeAll()
        machines.features.withLock { $0 = [] }
    }

    var directory: FleetDirectory { machines.directory }

    /// What other nodes are answered from, and this one's own questions to itself.
    var answering: AnsweringNode {
        AnsweringNode(
            core: core, engines: engines, reports: machines.reportCollector, load: environment.load,
            machine: { await self.machine() },
            answers: features.flatMap(\.answers) + [holdAnswer, interruptedRunsAnswer, resetTimeAnswer, backupAnswer]
                + backupSource.answers)
    }

    var groupAccess: NodeGroupAccess {
        NodeGroupAccess(core: core, directory: directory, router: router, random: environment.random, logger: logger)
    }

    /// Where clients connect, with the port that was chosen.
    var clientAddress: String? { clientService?.address }

    var managementGroup: RaftGroup {
        get async throws { try await core.hosted.group(NodeStart.managementGroup.group) }
    }

    // MARK: Children

    private func keepRegistered() async {
        await withDiscardingTaskGroup { group in
            group.addTask { await self.findPeers() }
            await register()
            group.cancelAll()
        }
        // Older members cannot read that a node is diskless, so it says that after the upgrade.
        guard configuration.dataDirectory == nil else { return }
        while directory.read({ $0.nodes[identity.node]?.isDiskless }) == false {
            do { try await core.loop.sleep(for: Self.featureLevelInterval) } catch { return }
            if directory.read({ $0.healsMembership }) { return await register() }
        }
    }

    /// A leader that joined while this node was down dials its old address, so this node has to find that leader.
    private func findPeers() async {
        while (try? await core.loop.sleep(for: .seconds(2))) != nil {
            let connected = await core.connectedPeers()
            guard !connected.isEmpty else { continue }
            let node = connected.keys.sorted()[Int(environment.random() % UInt64(connected.count))]
            for peer in (try? await router.perform(ListPeers(), on: node)) ?? []
            where connected[NodeID(peer.node)] == nil {
                core.addPeers([NodeID(peer.node): peer.address])
            }
        }
    }

    /// Tells the management group where this node is, unless it knows.
    private func register() async {
        let advertised = configuration.advertise.flatMap { $0.isEmpty || $0 == configuration.listen ? nil : $0 }
        var me = ManagementStateMachine.Node(
            node: identity.node, instance: identity.instance, address: advertised ?? address,
            httpAddress: httpAddress ?? "", featureLevel: machines.level.supported, joinedAt: 0,
            labels: configuration.nodeLabels)
        me.types = workflows.map(\.definition.type).sorted()
        me.wantedRole = configuration.managementRole
        me.tokenOffset = identity.tokenOffset
        await retrying("register this node") { [me] in
            let group = try await self.managementGroup
            try await group.barrier()
            let view = self.directory.state
            var me = me
            let level = view.nodes.isEmpty ? me.featureLevel : view.featureLevel
            me.isDiskless = self.configuration.dataDirectory == nil && level >= FeatureLevel.release4
            if view.nodes.isEmpty || view.nodes[me.node] != nil { self.wasMember.withLock { $0 = true } }
            let policy = self.configuration.executionClusterPolicy
            if let policy, !view.nodes.isEmpty, policy != view.policy {
                self.logger.warning(
                    "the fleet's policy differs from this node's configuration; the fleet's policy applies",
                    ["remedy": "flotilla policy set"])
            }
            if var known = view.nodes[me.node] {
                known.joinedAt = 0
                (known.role, known.isDraining) = (me.role, me.isDraining)
                if known == me, view.slots.hasHomes { return }
            }
            var operations: [ManagementOperation] = [.registerNode(me)]
            // Nobody but the founder comes first. Its fleet begins at the newest level, before it can run a workflow.
            if view.nodes.isEmpty, me.featureLevel > view.featureLevel {
                operations.append(.raiseFeatureLevel(me.featureLevel))
            }
            operations.append(.createCommonCluster)
            if view.nodes.isEmpty {
                var first = policy ?? ExecutionClusterPolicy()
                if first.followsNodes, me.featureLevel < FeatureLevel.release3 {
                    first.maximumWorkflowsPerCluster = view.policy.maximumWorkflowsPerCluster
                }
                operations.append(.setPolicy(first))
            }
            let answer = try await group.propose(operations.map(\.encoded), ownerEpoch: 0)
            switch ManagementStateMachine.Refusal(rawValue: answer.code) {
            case nil: break
            case .nodeDeparting: throw NodeError(.joinRefused, answer.refusalText)
            case let refusal?:
                self.logger.error("the fleet rejected this node", ["reason": "\(refusal)"])
            }
        }
    }

    private func answerJoinRequests() async {
        await withDiscardingTaskGroup { group in
            for await question in joinQuestions {
                _ = group.addTaskUnlessCancelled { await self.answer(question) }
            }
        }
    }

    private func answer(_ question: NodeCore.JoinQuestion) async {
        var node = ManagementStateMachine.Node(
            node: question.node, instance: question.instance, address: question.address,
            httpAddress: question.httpAddress, featureLevel: question.featureLevel, joinedAt: 0)
        node.tokenOffset = identity.tokenOffset
        // The first to be registered must be the founder: a cluster that knows only the other would move there.
        guard directory.read({ $0.nodes[identity.node] != nil }) else {
            return question.replyNotReady("\(identity.node) has not finished joining its fleet; try again")
        }
        do {
            if let reason = try await reasonToWait(question) { return question.replyNotReady(reason) }
            node.isJoining = directory.read { $0.healsMembership }
            let group = try await managementGroup
            let answer = try await group.propose([ManagementOperation.registerNode(node).encoded], ownerEpoch: 0)
            if ManagementStateMachine.Refusal(rawValue: answer.code) == .nodeDeparting {
                return question.replyNotReady(answer.refusalText)
            }
            question.reply(cluster: identity.cluster, refusal: Self.reason(answer, question))
        } catch {
            question.replyNotReady("\(error)")
        }
    }

    /// A node that comes back with empty data makes room for itself. It is registered once every group has removed the
    /// replica that it was: the management state sees to that.
    private func reasonToWait(_ question: NodeCore.JoinQuestion) async throws -> String? {
        try await managementGroup.barrier()
        // A refused proposal for each retry would fill the log.
        if let reason = directory.read({ $0.pendingDeparture(of: question.node) }) {
            return ManagementRefused.display(reason)
        }
        guard let known = directory.read({ $0.nodes[question.node] }),
            known.instance != question.instance
        else { return nil }
        return try await replace(known)
    }

    /// Removes a member whose place another instance wants, if it has been silent: then it is the same machine, which
    /// has lost its data. One that is heard of is a machine of its own.
    /// - Returns: what the other is told.
    private func replace(_ known: ManagementStateMachine.Node) async throws -> String {
        let core = core
        let silence = await core.onLoop { core.silence(of: known.node) }
        guard let silence, silence >= Self.replacementSilence else {
            return "\(known.node) is a member with another data directory, and was seen less than "
                + "\(Self.replacementSilence) ago; remove it (flotilla node remove \(known.node.rawValue)), or "
                + "choose another ID"
        }
        logger.warning(
            "\(known.node) has lost its data: removing it, so that it can join again", ["address": known.address])
        _ = try await managementGroup.propose(
            [ManagementOperation.removeNode(known.node, instance: known.instance).encoded], ownerEpoch: 0)
        return "the replicas of the \(known.node) that lost its data are being removed; try again"
    }

    private static func reason(_ answer: Answer, _ question: NodeCore.JoinQuestion) -> String? {
        guard answer.code != 0 else { return nil }
        switch ManagementStateMachine.Refusal(rawValue: answer.code) {
        case .duplicateNode:
            return "\(question.node) is a member with another data directory; remove it first (flotilla node remove "
                + "\(question.node.rawValue)) or choose another ID"
        case .featureLevelUnsupported: return answer.refusalText
        default: return "refused with code \(answer.code): \(answer.refusalText)"
        }
    }

    /// Tries until it succeeds, the group stops or the task is cancelled.
    private func retrying(_ what: String, _ body: @escaping @Sendable () async throws -> Void) async {
        while !Task.isCancelled {
            do {
                return try await body()
            } catch is CancellationError {
                return
            } catch let error as GroupError where error.code == .stopped {
                return
            } catch {
                logger.warning("could not \(what); retrying", ["error": "\(error)"])
            }
            do { try await core.loop.sleep(until: core.loop.now.advanced(by: .milliseconds(500))) } catch { return }
        }
    }

    // MARK: Executors

    /// Gives this node's runs to others at once, where there are others. On the loop, since the node's tasks are
    /// cancelled already.
    private func handOverRuns(until deadline: MonotonicTime) async {
        guard directory.read({ $0.nodes.count }) > 1 else { return }
        let me = core.node
        await core.pollGroups(until: deadline) { groups in
            // All of them are asked, also where one is not done.
            groups.filter { group in
                !group.assumeIsolatedProposing { machine in
                    guard let machine = machine as? WorkflowStateMachine,
                        let executor = machine.executors.first(where: { $0.node == me && $0.isAlive })
                    else { return nil }
                    return WorkflowOperations.loseExecutor(me, registration: executor.registration)
                }
            }
        }
    }
}
