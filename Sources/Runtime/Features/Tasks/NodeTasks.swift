import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
package import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// A node's part in tasks: brings together what waits here, who keeps its queue, and the workers that ask this node.
package final class NodeTasks: RunningFeature, TaskOperations, QueuedTaskSource {
    package let kept: KeeperQueues
    package let owned: OwnerTasks
    /// The links of bodies that this node has lent, by the digests of their tokens.
    let links = Lock<[[UInt8]: LentBody.Link]>([:])
    let watches = WorkerWatches()
    let relay: StreamRelay
    let loopExecutor: LoopTaskExecutor
    let peers: WorkerPeers
    /// The executions that wait for a workflow worker or have one, by a random number.
    let dispatched = Lock<[UInt64: LentBody]>([:])
    /// The runs whose next execution is a referral; see `LentBody.isReferral`.
    let referrals = Lock<Set<RunKey>>([])
    /// The registrations that this node's engines follow.
    let registrations = Lock<[ByteText: WorkflowRegistration]>([:])
    /// Since when this node keeps each queue of workflow workers.
    let keptSince = Lock<[String: MonotonicTime]>([:])
    /// Since when a registered offer of each queue has had no live worker.
    let missingSince = Lock<[String: MonotonicTime]>([:])
    /// What the workers that have just closed had offered. No settling time waits for them.
    let closedOffers = Lock<[(time: MonotonicTime, workflow: WorkflowRegistration)]>([])
    let (routeChanges, workerChanges) = (Bell(), Bell())
    /// Workers whose polls nobody reads any more.
    let abandonedPolls = AsyncStream.makeStream(of: TaskWorker.self, bufferingPolicy: .bufferingNewest(1_024))
    let router: WorkflowRouter
    let logger: FlotillaLogger
    /// Nodes that did not answer, and until when others are asked in their place.
    private let avoided = Lock<[NodeID: MonotonicTime]>([:])
    /// The nodes that have failed a fetch and offered nothing since. The rest of a lost node's backlog needs no reports.
    let failedOwners = Lock<Set<NodeID>>([])
    let unsentReports = Lock<[UnsentReport]>([])
    /// When nodes last answered for their queues.
    private let answeredAt = Lock<[NodeID: MonotonicTime]>([:])
    /// Who owns the runs of assignments whose tokens name another owner.
    private let owners = Lock<[[UInt8]: NodeID]>([:])

    private static let avoidance: Duration = .seconds(5)
    private static let ownersMax = 10_000
    /// In one message.
    private static let offersMax = 10_000
    /// A result that finds no owner for so long is given back to its worker, which keeps it.
    private static let patience: Duration = .seconds(20)

    package init(_ router: WorkflowRouter, logger: FlotillaLogger) {
        self.router = router
        self.logger = logger
        let directory = router.directory
        let (node, loop, avoided) = (router.core.node, router.core.loop, avoided)
        kept = KeeperQueues(loop: router.core.loop) {
            directory.read { $0.queueLimits }
        } part: { queue in
            let nodes = directory.read { Array($0.nodes.keys) }
            if Self.keeper(of: queue, among: nodes) == node { return .keeper }
            let others = avoided.withLock { avoided in nodes.filter { avoided[$0].map { $0 <= loop.now } ?? true } }
            return Self.keeper(of: queue, among: others) == node ? .standIn : .none
        }
        owned = OwnerTasks(loop: router.core.loop, node: node, random: router.random) { queue in
            directory.read { $0.queueLimits[queue]?.concurrency } != nil
        }
        loopExecutor = LoopTaskExecutor(loop)
        relay = StreamRelay(node: node, loop: loop)
        peers = WorkerPeers(node: node, relay: relay, logger: logger, random: router.random)
        router.engines.tools.add(self)
        router.engines.tools.add(self as any WorkflowDispatcher)
        router.engines.tools.add(self as any LiveWorkerSource)
    }

    var node: NodeID { router.core.node }
    var loop: any Loop { router.core.loop }

    /// What this node answers when others ask.
    package var answers: [NodeAnswer] {
        func answer<Request: TaskRequest>(_: Request.Type) -> NodeAnswer {
            NodeAnswer(to: Request.self) { [weak self] request in
                guard let self else { throw WorkflowError(.stopped, "the node has shut down") }
                return try await request.perform(on: self)
            }
        }
        return [
            answer(OfferTasks.self), answer(PollTasks.self), answer(FetchTask.self), answer(BeatTasks.self),
            answer(FinishTask.self), answer(ListQueues.self), answer(HearWorker.self), answer(ExchangeWithBody.self),
            answer(ListQueuedTasks.self), answer(FindWorker.self), answer(LoseWorker.self), answer(ExchangeStream.self),
            answer(RegisterWorker.self), answer(ForgetWorker.self), answer(MissPolls.self),
            NodeAnswer(name: Self.relayRequest, .onLoop { [weak self] in try self?.receive(relayed: $0) }),
        ]
    }

    func ask<Request: TaskRequest>(_ request: Request, of node: NodeID) async throws -> Request.Reply {
        node == self.node ? try await request.perform(on: self) : try await router.perform(request, on: node)
    }

    /// - Returns: nil as the reply of a node that has not answered.
    func askAll<Request: TaskRequest>(
        _ request: Request, of nodes: [NodeID]
    ) async -> [(node: NodeID, reply: Request.Reply?)] {
        let replies = await concurrently(nodes) { try? await self.ask(request, of: $0) }
        return zip(nodes, replies).map { ($0, $1) }
    }

    // MARK: Queues

    /// Offers what waits, until the task is cancelled.
    package func run() async {
        defer { kept.close() }
        loop.execute { self.followRegistrations() }
        await withDiscardingTaskGroup { group in
            // A keeper that hangs delays only the reconciliation, and not the search for lost workers.
            let second = Bell()
            group.addTask {
                while !Task.isCancelled {
                    let start = self.loop.now
                    do { try await self.loop.sleep(for: .seconds(1)) } catch { return }
                    let isCutOff = self.owned.hasSilentWorker ? await self.mayBeUnreachable() : false
                    let elapsed = start.duration(to: self.loop.now)
                    // No worker could be heard while this node was frozen, and a load balancer may keep them away.
                    self.owned.sweep(excusing: isCutOff || elapsed > .seconds(3) ? elapsed : .zero)
                    self.kept.sweep()
                    self.watches.sweep(at: self.loop.now)
                    second.ring()
                    self.workerChanges.ring()
                }
            }
            group.addTask {
                for await _ in second.rings {
                    await self.reconcile()
                    await self.resendReports()
                }
            }
            group.addTask { await self.withdrawAbandonedPolls() }
            group.addTask { await self.probeAvoidedNodes() }
            group.addTask { await self.serveStreams() }
            group.addTask { await self.keepRegistrations() }
            group.addTask { await self.rerouteWaitingRuns() }
            for await _ in owned.bell.rings {
                let changes = owned.takeChanges()
                for (keeper, offers) in Dictionary(grouping: changes.added, by: { keeper(of: $0.queue) }) {
                    group.addTask { await self.offer(OfferTasks(node: self.node, offers: offers), to: keeper) }
                }
                for (keeper, gone) in Dictionary(grouping: changes.removed, by: { keeper(of: $0.queue) }) {
                    group.addTask {
                        await self.offer(OfferTasks(node: self.node, withdrawn: gone.map(\.number)), to: keeper)
                    }
                }
            }
        }
    }

    /// Keeps avoiding the nodes that are still down, so that their queues do not move back and forth.
    private func probeAvoidedNodes() async {
        while (try? await loop.sleep(for: Self.avoidance / 2)) != nil {
            for other in avoided.withLock({ $0.filter { $0.value > loop.now }.keys.sorted() })
            where router.directory.read({ $0.nodes[other] != nil }) {
                await offer(OfferTasks(node: node), to: other)
            }
        }
    }

    /// Tells keepers anew of all that waits where they know of less or more: one may have ended, or another has come.
    private func reconcile() async {
        var queues = Dictionary(grouping: owned.offers, by: \.queue)
        // Whoever is next in line has to know when the keeper is lost, and no two are to count a queue's tasks.
        for (queue, limits) in router.directory.read({ $0.queueLimits }) where limits.concurrency != nil {
            queues[queue, default: []] += []
        }
        for (keeper, queues) in Dictionary(grouping: queues, by: { keeper(of: $0.key) }) {
            let told = queues.flatMap(\.value)
            let known = await offer(OfferTasks(node: node), to: keeper)
            let given = told.count { $0.isGiven == true }
            guard let known, known != .init(waiting: told.count - given, given: given) else { continue }
            // As it is by now. What workers have comes first: a queue with a limit gives out nothing before it knows that.
            let names = Set(queues.map(\.key))
            let offers = owned.offers.filter { names.contains($0.queue) }
                .sorted { ($0.isGiven == true ? 0 : $0.number) < ($1.isGiven == true ? 0 : $1.number) }
            for start in stride(from: 0, through: max(0, offers.count - 1), by: Self.offersMax) {
                let part = Array(offers[start..<min(offers.count, start + Self.offersMax)])
                await offer(OfferTasks(node: node, offers: part, isAll: start == 0), to: keeper)
            }
        }
    }

    /// - Returns: how many tasks of this node are known there; nil where there is no answer.
    @discardableResult
    private func offer(_ request: OfferTasks, to keeper: NodeID) async -> KeeperMatcher.Counts? {
        let askedAt = loop.now
        do {
            let counts = try await ask(request, of: keeper).counts
            answeredAt.withLock { $0[keeper] = loop.now }
            return counts
        } catch {
            avoid(keeper, because: error, askedAt: askedAt)
            return nil
        }
    }

    /// The node that keeps a queue: for all who know the same nodes it is the same, and each has its share of the queues.
    func keeper(of queue: String) -> NodeID {
        let now = loop.now
        let avoided = avoided.withLock { avoided in
            avoided = avoided.filter { $0.value > now }
            return avoided
        }
        return Self.keeper(of: queue, among: router.directory.read { $0.nodes.keys.filter { avoided[$0] == nil } })
            ?? node
    }

    private static func keeper(of queue: String, among nodes: [NodeID]) -> NodeID? {
        func weight(_ node: NodeID) -> UInt64 {
            var hash = StableHash()
            hash.add("\(node.rawValue)/")
            hash.add(queue)
            return hash.value
        }
        return nodes.max { (weight($0), $0) < (weight($1), $1) }
    }

    func avoid(_ keeper: NodeID, because error: any Error, askedAt: MonotonicTime) {
        // What a node was asked before it ended may fail long after it is back.
        let isBack = answeredAt.withLock { $0[keeper].map { $0 > askedAt } ?? false }
        guard keeper != node, !isBack, !(error is CancellationError) else { return }
        logger.debug(
            "a node does not answer for its queues; another one keeps them", ["node": "\(keeper)", "error": "\(error)"])
        let end = loop.now.advanced(by: Self.avoidance)
        avoided.withLock { $0[keeper] = end }
    }

    /// Has a task's node hand it over.
    func fetch(_ waiting: KeeperMatcher.Waiting, for worker: TaskWorker) async -> TaskWork? {
        // The owner needs to know only about this task.
        var worker = worker
        (worker.tasks, worker.pinned) = ([], worker.pinned?.filter { $0 == waiting.offer.task })
        if !worker.runsWorkflows { worker.fetch = router.random() >> 12 }
        let wasDown = failedOwners.withLock { $0.contains(waiting.node) }
        do {
            return try await ask(FetchTask(number: waiting.offer.number, worker: worker), of: waiting.node).work
        } catch {
            // That node offers it again, unless it has recorded the assignment.
            let isDown = (error as? WorkflowError)?.code != .conflict && !Task.isCancelled
            if isDown { failedOwners.withLock { _ = $0.insert(waiting.node) } }
            if let fetch = worker.fetch, !wasDown || !isDown { await report(missed: fetch..<fetch + 1, of: worker) }
            logger.debug("a task could not be fetched", ["node": "\(waiting.node)", "error": "\(error)"])
            return nil
        }
    }

    // MARK: For workers

    /// Tasks for a worker, as soon as there are any.
    /// - Returns: none where `wait` is over.
    package func tasks(for worker: TaskWorker, wait: Duration) async throws -> [TaskWork] {
        try router.checkIsolation()
        if let polls = worker.polls, !polls.missed.isEmpty {
            // A node that has just been removed reaches nobody. The failure makes the worker report them to another.
            guard router.directory.read({ $0.nodes[node] != nil }) else {
                throw WorkflowError(.stopped, "\(node) is no member of its fleet")
            }
            await report(missed: polls.missed, of: worker)
        }
        do {
            return try await router.unlessIsolated { try await self.poll(for: worker, wait: wait) }
        } catch let error as WorkflowError {
            abandonPolls(of: worker)
            throw error
        }
    }

    func poll(for worker: TaskWorker, wait: Duration) async throws -> [TaskWork] {
        let end = loop.now.advanced(by: wait)
        while true {
            let (keeper, askedAt) = (keeper(of: worker.queue), loop.now)
            do {
                return try await ask(
                    PollTasks(worker: worker, wait: max(.zero, loop.now.duration(to: end))), of: keeper
                ).tasks
            } catch let error as WorkflowError where keeper != node {
                avoid(keeper, because: error, askedAt: askedAt)
                // The keeper may have fetched tasks. The worker reports this poll as missed, which releases them.
                if worker.polls != nil {
                    throw WorkflowError(.unavailable, "\(keeper) has not answered the poll; try again")
                }
            }
        }
    }

    /// A worker goes on.
    /// - Parameter beats: its tasks, and how far they are.
    /// - Returns: those that nobody waits for any more.
    package func workerGoesOn(
        _ worker: TaskWorker, _ beats: [(token: TaskToken, progress: [UInt8]?)]
    ) async throws -> [TaskToken] {
        do {
            return try await router.unlessIsolated { await self.deliver(beats, of: worker) }
        } catch {
            // The quorum may return, and a task's heartbeat timeout keeps running.
            for beat in beats { _ = owned.hear(beat.token.digest, progress: beat.progress) }
            throw error
        }
    }

    private func deliver(_ beats: [(token: TaskToken, progress: [UInt8]?)], of worker: TaskWorker) async -> [TaskToken]
    {
        await withTaskGroup(of: [TaskToken].self) { group in
            // A keeper that is lost keeps no owner waiting.
            group.addTask {
                _ = try? await self.ask(HearWorker(worker: worker), of: self.keeper(of: worker.queue))
                return []
            }
            for (owner, beats) in Dictionary(grouping: beats, by: { owner(of: $0.token) }) {
                group.addTask { await self.tell(owner, beats) }
            }
            return await group.reduce(into: []) { $0 += $1 }
        }
    }

    private func tell(_ owner: NodeID, _ beats: [(token: TaskToken, progress: [UInt8]?)]) async -> [TaskToken] {
        let request = BeatTasks(beats: beats.map { .init(digest: $0.token.digest, progress: $0.progress) })
        let unknown = (try? await ask(request, of: owner).unknown) ?? Array(beats.indices)
        var (gone, moved) = ([TaskToken](), [NodeID: [BeatTasks.Beat]]())
        for index in unknown where beats.indices.contains(index) {
            let token = beats[index].token
            // An owner that has just taken the run over may not have come to the task yet.
            let known = try? await lookUp(token)
            guard known?.isAssigned != false else {
                gone.append(token)
                continue
            }
            if let run = known?.run, run.info.status != .running || router.engines.context.isFleetHeld.withLock({ $0 })
            {
                owned.noteUnattended(token)
            }
            let found = self.owner(of: token)
            if found != owner { moved[found, default: []].append(request.beats[index]) }
        }
        for (owner, beats) in moved { _ = try? await ask(BeatTasks(beats: beats), of: owner) }
        return gone
    }

    /// Tells what came of a task.
    /// - Parameter outcome: nil gives it back, for another worker.
    /// - Throws: `WorkflowError` with `conflict` where the task is not this worker's any more; `unavailable` where it is not
    ///   known whether it is on record: the same may be told again.
    package func finishTask(_ token: TaskToken, _ outcome: TaskOutcome?) async throws {
        try await router.unlessIsolated { try await self.deliver(outcome, of: token) }
        owned.freeSlot(of: token.digest)
    }

    private func deliver(_ outcome: TaskOutcome?, of token: TaskToken) async throws {
        let end = loop.now.advanced(by: Self.patience)
        while loop.now < end {
            let request = FinishTask(digest: token.digest, outcome: outcome)
            do {
                if try await ask(request, of: owner(of: token)).isRecorded == true { return }
            } catch let error as WorkflowError where error.code == .unavailable {
                // The owner is lost.
            }
            let (isAssigned, run) = try await lookUp(token)
            guard isAssigned else {
                throw WorkflowError(
                    .conflict, "this attempt is obsolete: the task has a result or another worker, or its run has ended"
                )
            }
            if let run, await keep(outcome, of: token, in: run) { return }
            try await loop.sleep(for: .milliseconds(100))
        }
        throw WorkflowError(.unavailable, "the task's run currently has no owner; retry the request")
    }

    /// Brings a worker's request to the node that has lent it a body.
    /// - Throws: `WorkflowError` with `conflict` where that body is over.
    package func exchangeWithBody(_ token: TaskToken, _ request: BodyExchange) async throws -> [UInt8] {
        guard router.directory.read({ $0.nodes[token.node] != nil }) else { throw WorkflowError.bodyIsOver }
        return try await ask(ExchangeWithBody(digest: token.digest, request: request), of: token.node).wrappedValue
    }

    // MARK: Owners

    private func owner(of token: TaskToken) -> NodeID { owners.withLock { $0[token.digest] } ?? token.node }

    /// Whether the run's record says that the task is this assignment's. Remembers who owns the run.
    private func lookUp(_ token: TaskToken) async throws -> (isAssigned: Bool, run: WorkflowDescription?) {
        let found: WorkflowDescription
        do {
            let request = DescribeRun(id: token.workflowID, isBrief: true, taskDigest: token.digest)
            found = try await router.perform(request, on: token.workflowID)
        } catch {
            let code = (error as? WorkflowError)?.code
            // This node ends, and another one will know.
            if code == .stopped { throw error }
            return (code != .notFound, nil)
        }
        let isKnown = found.assignment(of: token) != nil
        if isKnown, let owner = found.info.owner {
            owners.withLock { owners in
                if owners.count >= Self.ownersMax { owners = [:] }
                owners[token.digest] = owner
            }
        }
        return (isKnown, found)
    }
}
