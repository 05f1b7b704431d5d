import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// An execution on a worker, as the run's owner sees it: from the offer or the adoption to the command that follows its end.
final class LentBody: RemoteExecution {
    typealias Link = BodyLink<BodyCall, BodyNews>

    private enum Phase {
        /// Can transition to: waiting, abandoned.
        case new
        /// Can transition to: streaming, polling, abandoned.
        case waiting(TaskOffer, since: MonotonicTime)
        /// A worker gets the execution over its stream, and holds a lease unless it answers a query.
        case streaming(WorkerLease, worker: String)
        /// A worker of version 0.2.0 or earlier has it.
        case polling
        case abandoned
    }

    /// Each worker has one of this resource, so that two runs which may both have ended workers never share one.
    static let trial = "trial"
    /// The label of workers that can run `SemanticsVersion.v2`. Such runs wait for one, since older workers cannot read them.
    static let semanticsLabel = (name: "flotilla.semantics", value: "2")
    /// The same for workers that can read fingerprints.
    static let fingerprintsLabel = (name: "flotilla.fingerprints", value: "1")
    /// An object's callers hold slots until it has answered.
    static let objectPriority = TaskOffer.priorities.upperBound - 1
    /// A query waits so long for a worker.
    private static let queryPatience: Duration = .seconds(5)
    private static let pollingTime: Duration = .seconds(10)

    let queue: String
    private let run: Run
    private let key: RunKey
    private let environment: EngineEnvironment
    private let tasks: NodeTasks
    private let link: Link
    private let calls: BodyCalls
    private let isQuery: Bool
    /// The last worker's code could not serve the run, so the newest build gets it. That result is final.
    private let isReferral: Bool
    /// Nil also after an adoption.
    private let workerBuild = Lock<String?>(nil)
    private let phase: Lock<Phase>
    private let end = Promise<BodyEnd>()
    private let changeCount = Lock(0)

    init(
        _ run: Run, _ key: RunKey, _ terms: BodyTerms, queue: String, _ environment: EngineEnvironment,
        _ tasks: NodeTasks
    ) {
        (self.run, self.key, self.queue, self.environment, self.tasks) = (run, key, queue, environment, tasks)
        (isQuery, isReferral) = (terms.query != nil, terms.isReferral == true)
        phase = Lock(run.lease.map { .streaming($0, worker: run.worker ?? "") } ?? .new)
        link = Link(on: environment.loop, lineBytesMax: 4 * Command.sizeLimit)
        calls = BodyCalls(run: run, key: key, environment: environment, owned: tasks.owned, link: link, end: end)
        link.send(.terms(terms))
    }

    var waiting: (offer: TaskOffer, since: MonotonicTime)? {
        phase.withLock { if case .waiting(let offer, let since) = $0 { (offer, since) } else { nil } }
    }
    var workerName: String { phase.withLock { if case .streaming(_, let name) = $0 { name } else { "" } } }
    private var lease: WorkerLease? { phase.withLock { if case .streaming(let lease, _) = $0 { lease } else { nil } } }
    var hasLease: Bool { lease != nil }
    var needsOwner: Bool { phase.withLock { if case .polling = $0 { true } else { false } } }

    // MARK: Events

    func send(_ change: RunChange) {
        changeCount.withLock { $0 += 1 }
        switch change {
        case .recorded(let record, let outcome):
            link.send(.recorded(outcome: outcome.encoded))
            if record.kind == .step { calls.didRecord(record.key) }
        case .childEnded(let child, let run):
            link.send(.childEnded(child: child, excerpt: LinkBytes(run.excerpt(about: child), key)))
        // The worker would start a step on the terms that wait for it, before it reads this.
        case .endRequested where run.cancellation == nil && abandon(): dispatchAgain()
        case .endRequested: link.send(.endRequested)
        case .drain where abandon(): finish(.releasedInOrder)
        case .drain where lease != nil || run.semantics == .v2 && link.hasHadContact: link.send(.drain)
        case .drain: finish(.released)
        case .ownerStops where lease != nil: link.send(.ownerStops)
        case .ownerStops: finish(abandon() ? .releasedInOrder : .released)
        case .endDrain: link.send(.endDrain)
        case .replaced: finish(.disconnected)
        }
    }

    func deliver(_ call: BodyCall) { link.deliver(call) }

    func finish(_ reason: BodyEnd) { end.fulfill(reason) }

    var hasMissedChanges: Bool {
        guard case .rests(_, let heard, _)? = end.value else { return true }
        return changeCount.withLock { $0 != heard }
    }

    /// Leaves a phase in which no worker has the execution.
    /// - Returns: false if it was in another one.
    private func advance(to next: Phase) -> Bool {
        phase.withLock { phase in
            switch phase {
            case .new, .waiting: phase = next
            case .streaming, .polling, .abandoned: return false
            }
            return true
        }
    }

    private func abandon() -> Bool { advance(to: .abandoned) }

    /// Has the run dispatched again if it waits for workers that are no longer the right ones.
    func checkRoute() {
        guard let waiting else { return }
        let isOutdated = environment.context.queue(of: run.type) != queue || waiting.offer != offer || isOutdatedObject
        if isOutdated, abandon() { dispatchAgain() }
    }

    /// An eviction that has missed a change is followed by a new execution at once.
    private func dispatchAgain() { finish(.rests(until: nil, changes: -1, isDisturbed: false)) }

    private var isFleetHeld: Bool {
        environment.context.isFleetHeld.withLock { $0 }
            && environment.context.featureLevel.agreed >= FeatureLevel.release4
    }

    private var isOutdatedObject: Bool { tasks.newerType(ofObject: run, key, in: environment) != nil }

    // MARK: Referrals

    private var registration: WorkflowRegistration? { tasks.registration(of: run.type.name) }
    private var pinnedBuild: String? { run.build ?? registration?.currentBuild(of: run.type.version) }
    private var newestBuild: String? { registration?.newestBuild(of: run.type.version) }

    var hasAnswered: Bool { if case .answered? = end.value { true } else { false } }

    var hasNewerBuild: Bool {
        guard !isReferral, pinnedBuild == nil, let newestBuild else { return false }
        return workerBuild.withLock { $0 != newestBuild }
    }

    /// Only newer code may wait for a message that is left. A run that polls gets to that code by itself.
    private func strandsMessage(until time: Int64?) async throws -> Bool {
        guard hasNewerBuild, time ?? .max > environment.loop.wallNow.nanoseconds + Self.pollingTime.clampedNanoseconds
        else { return false }
        return try await environment.withMachine { [key] machine in
            machine.state.runs[key]?.messages?.waitingCount ?? 0 > 0
        }
    }

    // MARK: The end

    func serve(_ execution: RunExecution) async -> Int64?? {
        do {
            switch try await lend(execution) {
            case .rests(let until, _, let isDisturbed):
                execution.noteStopInOrder()
                _ = try await execution.propose(.lendRun(execution.address, to: nil))
                if isDisturbed { execution.notePrematureEviction() }
                if try await strandsMessage(until: until) {
                    tasks.refer(key)
                    // As a missed change, it starts the next execution.
                    changeCount.withLock { $0 += 1 }
                }
                return .some(until)
            case .mismatch where !isReferral && run.isObjectWithRecordedState(key):
                // An object has no step in doubt, so it keeps its owner.
                _ = try await execution.propose(.lendRun(execution.address, to: nil))
                tasks.refer(key)
                return .some(nil)
            // Another owner knows nothing of this, and refers the run again if it has to.
            case .mismatch(_, let isInOrder) where hasNewerBuild:
                tasks.refer(key)
                guard isInOrder == true else { break }
                execution.noteStopInOrder()
                _ = try await execution.propose(execution.release)
                return nil
            case .mismatch(let reason, let isInOrder):
                if isInOrder == true { execution.noteStopInOrder() }
                execution.note(mismatch: reason.cut(WorkflowLimits.reasonBytesMax - 16))
                return nil
            case .lost where link.hasHadContact: try await reportDeath(epoch: run.epoch)
            case .releasedInOrder where environment.context.featureLevel.agreed >= FeatureLevel.release4:
                execution.noteStopInOrder()
                _ = try await execution.propose(execution.release)
                return nil
            // A task has no grace period, so its execution may stop before the freeze is known.
            case .released where execution.frozenAt != nil || isFleetHeld:
                _ = try await execution.propose(execution.release)
                return nil
            case .disconnected where lease != nil:
                _ = try await execution.propose(
                    .lendRun(execution.address, to: workerName, reassigns: true, lease: lease))
                return nil
            case .lost, .released, .releasedInOrder, .answered, .disconnected: break
            }
            _ = try await execution.propose(.lendRun(execution.address, to: nil, reassigns: true))
        } catch {
            environment.logger.log(.debug, "this node no longer owns run \(key), so it cannot dispatch it: \(error)")
        }
        return nil
    }

    /// - Returns: nil if the query should be offered again, as when its worker has closed.
    func answer() async throws -> [UInt8]? {
        switch try await lend(nil) {
        case .answered(let answer):
            if let failure = answer.error { throw failure.error }
            return answer.value?.wrappedValue ?? []
        case .lost where link.hasHadContact: try await reportDeath(epoch: 0)
        case .rests, .releasedInOrder, .disconnected: return nil
        case .lost, .mismatch, .released: break
        }
        throw WorkflowError(
            .unavailable,
            "no worker of queue '\(queue)' is available for \(run.type)\(run.build.map(TaskWorker.suffix) ?? ""); "
                + "start one, or raise the concurrency if 'flotilla worker list' shows that they are full")
    }

    /// A run that meets with one lost worker after the other is paused, as it is where nodes are lost.
    private func reportDeath(epoch: UInt64) async throws {
        guard environment.context.featureLevel.agreed >= FeatureLevel.release2 else { return }
        let report = DeathReport(node: DeathReport.worker, suspects: [.init(sequence: run.sequence, epoch: epoch)])
        _ = try await environment.proposeUntilAnswered(.death(report), ownerEpoch: 0)
    }

    // MARK: Finding a worker

    /// - Parameter execution: nil for a query, which records nothing.
    private func lend(_ execution: RunExecution?) async throws -> BodyEnd {
        while !isQuery, environment.context.featureLevel.agreed < FeatureLevel.release2 {
            try await environment.loop.sleep(for: .seconds(1))
        }
        return try await withThrowingDiscardingTaskGroup { group in
            defer { group.cancelAll() }
            group.addTask {
                try? await self.attend(execution)
                self.finish(.released)
            }
            if isQuery {
                group.addTask {
                    try? await self.environment.loop.sleep(for: Self.queryPatience)
                    if !self.link.hasHadContact { self.finish(.released) }
                }
            }
            let end = try await end.wait()
            try Task.checkCancellation()
            return end
        }
    }

    private var offer: TaskOffer {
        var offer = TaskOffer(run.type.bodyTask, queue: queue)
        let deaths = isQuery ? run.traps?.queries : run.traps?.deaths.filter { $0.place == run.lastPlace }
        if deaths?.count ?? 0 >= RunTraps.suspiciousDeaths { offer.needs.resources = [Self.trial: 1] }
        if run.semantics == .v2 { offer.needs.labels = [Self.semanticsLabel.name: Self.semanticsLabel.value] }
        // The same version of the workers added dropped values and headers.
        if run.hasFingerprints || run.hasHeaders || run.checkpoints.members.contains(where: { $0.value.dropped > 0 }) {
            offer.needs.labels[Self.fingerprintsLabel.name] = Self.fingerprintsLabel.value
        }
        offer.needs.labels[TaskWorker.buildLabel] = pinnedBuild ?? (isReferral ? newestBuild : nil)
        if isReferral { offer.isReferral = true }
        if run.isObjectWithRecordedState(key) { offer.priority = Self.objectPriority }
        if isQuery { offer.priority = TaskOffer.priorities.upperBound }
        return offer
    }

    /// Finds a worker or adopts one, and serves it until the task is cancelled.
    private func attend(_ execution: RunExecution?) async throws {
        let (token, offer) = (tasks.owned.makeToken(for: key.workflowID.text), offer)
        tasks.dispatched.withLock { $0[token.lease] = self }
        defer { tasks.dispatched.withLock { $0[token.lease] = nil } }
        if let lease = run.lease {
            let number = tasks.owned.takeUp(offer)
            defer { leaveQueue(number, execution) }
            return await stream(lease, offer, execution)
        }
        if isOutdatedObject {
            // The group changes the version when it assigns the object. It may not know the new one yet.
            try await environment.loop.sleep(for: .milliseconds(50))
            return finish(.releasedInOrder)
        }
        guard advance(to: .waiting(offer, since: environment.loop.now)) else { return try await Promise<Void>().wait() }
        checkRoute()
        let work = TaskWork(
            token: token.text, task: offer.task, input: Array("null".utf8), idempotencyKey: "", attempt: 1,
            needs: offer.needs, progress: nil)
        defer { if needsOwner { closePolledLink(token.digest, isTerminated: execution?.isTerminated == true) } }
        let waiter: OwnerTasks.Waiter? = isQuery ? nil : (key.workflowID.text, nil)
        let given = try await tasks.owned.give(work, offer, for: waiter, of: execution) { worker in
            let name = worker.name.cut(TaskOffer.nameBytesMax)
            let lease = WorkerLease(id: token.lease, workerID: worker.id, queue: worker.queue)
            guard advance(to: worker.isStreaming == true ? .streaming(lease, worker: name) : .polling) else {
                throw CancellationError()
            }
            guard needsOwner else { return }
            tasks.links.withLock { $0[token.digest] = link }
            if let execution { try await recordWorker(name, of: execution) }
        }
        defer { leaveQueue(given.number, execution) }
        workerBuild.withLock { $0 = given.worker.build }
        guard let lease else { return try await servePolls(of: given.worker, execution) }
        if let execution {
            let build = given.worker.pins(run.type) ? given.worker.build : nil
            try await recordWorker(workerName, of: execution, build: build)
        }
        await stream(lease, offer, execution)
    }

    /// - Throws: `CancellationError` if the rate of the run's workflow queue has sent the run back.
    private func recordWorker(_ name: String, of execution: RunExecution, build: String? = nil) async throws {
        do {
            let result = try await execution.propose(.lendRun(execution.address, to: name, lease: lease, build: build))
            if result.wasDone { throw CancellationError() }
        } catch {
            // The worker has reserved a slot for the lease.
            if let lease {
                tasks.peers.send(.expired(lease: lease.id), to: .init(worker: lease.workerID, queue: lease.queue))
            }
            throw error
        }
    }

    /// A lease that goes to another owner keeps its place under the queue's limit until that owner counts it.
    private func leaveQueue(_ number: UInt64, _ execution: RunExecution?) {
        guard lease != nil, end.value == nil, execution?.stop.value == .drained,
            tasks.router.directory.read({ $0.queueLimits[queue]?.concurrency }) != nil
        else { return tasks.owned.leave(number) }
        let (loop, owned) = (environment.loop, tasks.owned)
        loop.execute { _ = loop.schedule(at: loop.now.advanced(by: .seconds(5))) { owned.leave(number) } }
    }

    // MARK: Serving it

    private func stream(_ lease: WorkerLease, _ offer: TaskOffer, _ execution: RunExecution?) async {
        let (peers, worker) = (tasks.peers, WorkerPeers.Key(worker: lease.workerID, queue: lease.queue))
        let start = LinkStart(
            lease: lease.id, epoch: run.epoch, isAdoption: run.lease != nil, isTrial: !offer.needs.resources.isEmpty)
        let (number, isAlive) = peers.open(self, start, to: worker)
        if isAlive || start.isAdoption { link.noteContact() }
        link.redirect { [backlog = changeCount.withLock { $0 }] news in
            guard backlog > 0, case .terms(var terms) = news else { return peers.send(news, on: number, to: worker) }
            terms.backlog = backlog
            peers.send(.terms(terms), on: number, to: worker)
        }
        // Calls arrive on the loop, and proposals go there.
        await withTaskExecutorPreference(tasks.loopExecutor) {
            await calls.answer(for: execution) { self.hasNewerBuild }
        }
        if execution?.isTerminated == true { link.send(.terminated) }
        guard !isQuery else { return peers.close(number, to: worker, with: .expired(lease: lease.id)) }
        peers.close(number, to: worker, with: .detached(link: number))
        // This spares the worker a question if the run has ended.
        execution?.inspect(about: nil) {
            if $0.lease?.id != lease.id { peers.send(.expired(lease: lease.id), to: worker) }
        }
    }

    private func servePolls(of worker: TaskWorker, _ execution: RunExecution?) async throws {
        async let _: Void = calls.answer(for: execution) { self.hasNewerBuild }
        try await link.untilSilent()
        environment.logger.log(.warning, "worker \(worker.name) was lost while it executed run \(key)")
        // Its last poll may still wait, and would be given this run again.
        var lost = worker
        lost.slots = 0
        _ = try? await tasks.poll(for: lost, wait: .zero)
        finish(.lost)
    }

    private func closePolledLink(_ digest: [UInt8], isTerminated: Bool) {
        let close: @Sendable () -> Void = { [links = tasks.links, link] in
            links.withLock { $0[digest] = nil }
            link.close()
        }
        guard isTerminated, link.hasHadContact else { return close() }
        // The link stays for a while, since a function may ask whether its run was terminated.
        link.send(.terminated)
        let loop = environment.loop
        loop.execute { _ = loop.schedule(at: loop.now.advanced(by: OwnerTasks.silenceMax), close) }
    }
}
