import FlotillaActors
package import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues
import FlotillaWorkflows

// The keeper of a queue knows its live workers, so it keeps the registrations of their workflows current.

extension NodeTasks {
    /// This long after an interruption or a change of keeper, all workers have returned. Until then no offer is removed.
    private static let settlingTime: Duration = .seconds(5)
    private static let managementTimeout: Duration = .seconds(2)

    package func managementDidChange(_ change: ManagementChange) { if change.isStructural { followRegistrations() } }

    /// On the loop.
    func followRegistrations() {
        let current = router.directory.read { $0.registrations }
        guard registrations.withLock({ Swift.exchange(&$0, with: current) }) != current else { return }
        let routes = current.sorted { $0.key < $1.key }.map { _, known in
            (
                known.name,
                WorkerRoute(
                    queue: known.queue, versions: known.versions, currentVersion: known.currentVersion,
                    builds: Dictionary(grouping: known.offers.filter { !$0.build.isEmpty }, by: \.version).mapValues {
                        $0.map(\.build)
                    })
            )
        }
        router.engines.setRoutes(Dictionary(routes) { first, _ in first })
        router.engines.tools.get(FailedRuns.self)?.add(types: routes.map(\.0))
        routeChanges.ring()
    }

    /// Has the waiting runs offered again whose queue, version or build has changed. Until the task is cancelled.
    func rerouteWaitingRuns() async {
        for await _ in routeChanges.rings {
            for (_, body) in dispatched.withLock({ $0 }).sorted(by: { $0.key < $1.key }) { body.checkRoute() }
        }
    }

    /// Until the task is cancelled.
    func keepRegistrations() async {
        for await _ in workerChanges.rings {
            let workers = Dictionary(grouping: liveWorkers, by: \.queue)
            let queues = Set(registrations.withLock { $0.values.map(\.queue) }).union(workers.keys)
            let (own, now) = (queues.filter { keeper(of: $0) == node }, loop.now)
            keptSince.withLock { since in since = own.reduce(into: [:]) { $0[$1] = since[$1] ?? now } }
            missingSince.withLock { $0 = $0.filter { own.contains($0.key) } }
            guard router.core.featureLevel.agreed >= FeatureLevel.release4 else { continue }
            for queue in own.sorted() {
                do {
                    let wanted = offers(of: workers[queue] ?? [], on: queue).filter { conflict(with: $0) == nil }
                    try await register(wanted, keepsOffers: mayBeCutOff(queue, offering: wanted))
                } catch {
                    logger.debug("the workflows of a queue were not registered", ["queue": queue, "error": "\(error)"])
                }
            }
        }
    }

    /// An outage makes the workers disappear one by one. So a missing offer counts once another worker is heard afterwards.
    private func mayBeCutOff(_ queue: String, offering wanted: [WorkflowRegistration]) -> Bool {
        let isMissing = wanted.contains { !Set($0.offers).isSuperset(of: registration(of: $0.name)?.offers ?? []) }
        let now = loop.now
        let since = missingSince.withLock { times in
            times[queue] = isMissing ? times[queue] ?? now : nil
            return times[queue]
        }
        guard let since else { return false }
        return !kept.workers.contains { $0.worker.queue == queue && $0.silence < since.duration(to: now) }
    }

    /// Registers the workflows of a worker that has just connected.
    /// - Returns: nil if the worker has to ask again.
    fileprivate func welcome(_ worker: TaskWorker) async throws -> NodeMessage? {
        guard worker.workflows.count == worker.tasks.count, worker.hasValidBuild else {
            return .refusal("the name of one of this worker's workflows, or of its build, is invalid")
        }
        if worker.isReturning == true { noteInterruption(of: worker.queue) }
        // An operator may just have removed a registration.
        let isCurrent = await catchUpWithManagement()
        let names = Set(worker.workflows.map(\.name))
        let wanted = offers(of: liveWorkers.filter { $0.queue == worker.queue } + [worker], on: worker.queue)
            .filter { names.contains($0.name) }
        // Runs continue without the management group, so a worker that brings nothing new does not wait for it.
        guard isCurrent || wanted.allSatisfy(isRegistered) else { return nil }
        if let reason = wanted.lazy.compactMap(conflict).first { return .refusal(reason) }
        kept.hear(of: worker)
        if worker.build == nil, let pinned = wanted.first(where: { $0.offers.contains(where: \.isPinned) }) {
            logger.warning(
                "a worker without a build gets no runs while others pin its workflow; give it a build",
                ["worker": worker.name.printable, "workflow": pinned.name])
        }
        do {
            if isCurrent { try await register(wanted) }
        } catch let error as NodeError where error.code == .refused {
            kept.forget(worker.id, of: worker.queue)
            return .refusal(error.message)
        }
        return .welcome(ignored: names.subtracting(wanted.map(\.name)).sorted())
    }

    fileprivate func noteClose(of key: WorkerWatches.Key) {
        let (now, own) = (loop.now, offers(of: liveWorkers.filter { $0.id == key.worker }, on: key.queue))
        closedOffers.withLock {
            $0 = $0.filter { $0.time.duration(to: now) < Self.settlingTime } + own.map { (now, $0) }
        }
    }

    /// Starts the settling time again, unless workers that keep reconnecting would then hold up a rollback.
    private func noteInterruption(of queue: String) {
        let now = loop.now
        guard missingSince.withLock({ $0[queue] ?? now }).duration(to: now) < Self.settlingTime * 3 else { return }
        keptSince.withLock { $0[queue] = now }
    }

    /// - Returns: false if the management group does not answer in time.
    private func catchUpWithManagement() async -> Bool {
        await withTaskGroup(of: Bool.self) { [self] group in
            group.addTask { (try? await self.router.core.hosted.group(ManagementState.group).barrier()) != nil }
            group.addTask {
                try? await self.loop.sleep(for: Self.managementTimeout)
                return false
            }
            defer { group.cancelAll() }
            return await group.next() ?? false
        }
    }

    private func isRegistered(_ wanted: WorkflowRegistration) -> Bool {
        guard let known = registration(of: wanted.name), known.queue == wanted.queue else { return false }
        return wanted.offers.allSatisfy { known.versions.contains($0.version) }
    }

    private var liveWorkers: [TaskWorker] {
        kept.workers.filter { $0.isLive && $0.worker.runsWorkflows && $0.worker.hasValidBuild }.map(\.worker)
    }

    /// The workflows of a queue's workers, without those that the nodes' own code routes elsewhere.
    private func offers(of workers: [TaskWorker], on queue: String) -> [WorkflowRegistration] {
        var offers: [String: Set<WorkflowRegistration.Offer>] = [:]
        for worker in workers {
            for type in worker.workflows {
                let offer = WorkflowRegistration.Offer(
                    version: type.version, build: worker.build ?? "", isPinned: worker.pins(type))
                offers[type.name, default: []].insert(offer)
            }
        }
        return offers.sorted { $0.key < $1.key }.compactMap { name, offers in
            let isAllowed =
                router.engines.context.allows(name, on: queue)
                ?? (router.directory.newestVersion(of: name) == nil || registration(of: name) != nil)
            return isAllowed ? WorkflowRegistration(name: name, queue: queue, offers: offers) : nil
        }
    }

    func registration(of name: String) -> WorkflowRegistration? { registrations.withLock { $0[ByteText(name)] } }

    /// The registration of another queue, unless this node's own code has overruled it.
    private func conflict(with wanted: WorkflowRegistration) -> String? {
        // Routes and tasks take all Unicode spellings of a name for the same one.
        let namesake =
            registration(of: wanted.name) ?? registrations.withLock { $0.values.first { $0.name == wanted.name } }
        guard let known = namesake, known.queue != wanted.queue,
            router.engines.context.allows(known.name, on: known.queue) != false
        else { return nil }
        return known.conflict
    }

    private func register(_ workflows: [WorkflowRegistration], keepsOffers: Bool = false) async throws {
        var operations: [ManagementOperation] = []
        for var wanted in workflows {
            if let known = registration(of: wanted.name), known.queue == wanted.queue {
                let since = keptSince.withLock { $0[wanted.queue] } ?? loop.now
                if keepsOffers || since.duration(to: loop.now) < Self.settlingTime {
                    let closed = closedOffers.withLock { $0 }.filter {
                        $0.time >= since && $0.workflow.name == wanted.name
                    }
                    let awaited = Set(known.offers).subtracting(keepsOffers ? [] : closed.flatMap(\.workflow.offers))
                    wanted.offers = awaited.union(wanted.offers).sorted()
                }
                if wanted.offers == known.offers { continue }
            } else if registration(of: wanted.name) != nil, conflict(with: wanted) == nil {
                operations.append(.unregisterWorkflow(wanted.name, version: nil))
            } else if !registrations.withLock({ $0.values.contains { $0.queue == wanted.queue } }) {
                // No other keeper has had workers of a new queue.
                keptSince.withLock { $0[wanted.queue] = loop.now.advanced(by: .zero - Self.settlingTime) }
            }
            operations.append(.registerWorkflow(wanted))
        }
        if !operations.isEmpty { try await router.core.manage(operations) }
    }
}

/// Asks the keeper of a queue to register a worker's workflows.
struct RegisterWorker: TaskRequest {
    typealias Reply = NodeMessage?
    static let name = "registerWorker"
    var worker: TaskWorker

    func perform(on tasks: NodeTasks) async throws -> NodeMessage? { try await tasks.welcome(worker) }
}

/// Tells the keeper of a queue that a worker takes no more work. It keeps its leases.
struct ForgetWorker: TaskRequest {
    typealias Reply = Nothing
    static let name = "forgetWorker"
    var key: WorkerWatches.Key
    /// The worker has said so itself.
    var hasClosed: Bool?

    func perform(on tasks: NodeTasks) async throws -> Nothing {
        if hasClosed == true { tasks.noteClose(of: key) }
        tasks.kept.forget(key.worker, of: key.queue)
        tasks.missingSince.withLock { $0[key.queue] = tasks.loop.now.advanced(by: .zero - OwnerTasks.silenceMax) }
        tasks.workerChanges.ring()
        return Nothing()
    }
}

extension TaskWorker {
    static let buildLabel = "flotilla.build"

    /// Follows a workflow's name and version in messages.
    static func suffix(ofBuild build: String) -> String { ", build \(build)" }

    var runsWorkflows: Bool { resources[LentBody.trial] != nil }
    package var build: String? { labels[Self.buildLabel] }
    var hasValidBuild: Bool { build?.utf8.count ?? 0 <= TaskOffer.nameBytesMax }
    var workflows: [WorkflowType] { tasks.compactMap(WorkflowType.init(bodyTask:)) }

    func pins(_ type: WorkflowType) -> Bool { pinned?.contains(type.bodyTask) == true }
}

extension KeeperQueues.Known {
    /// Older workers poll every 20 s.
    var isLive: Bool { silence < (worker.isStreaming == true ? OwnerTasks.silenceMax : .seconds(30)) }
}
