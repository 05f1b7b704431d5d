import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// A workflow worker: it registers its workflows, asks its queue for runs, and executes those that owners push.
final class StreamWorker: Sendable {
    private typealias Link = WorkerLeases.Link

    /// The worker's conversation with the keeper of its queue.
    private struct Session {
        var address: StreamClient.Address
        var isWelcome = false
        var openPoll: UInt64?
        /// Since the last `hello` or poll.
        var ticks = 0
    }

    private struct State {
        var awakeAt: MonotonicTime?
        var leases: WorkerLeases
        var session: Session?
        var lastPoll: UInt64 = 0
        var startCount: UInt64 = 0
        var adoptionCount: UInt64 = 0
        var ticksWithoutFleet = 0
        var isClosing = false
        var isStalled = false
        var hasRegistered = false
        var refusal: String?
        /// The last report of abandoned steps on each pipe.
        var reports: [StreamClient.Address: [String]] = [:]

        var takesWork: Bool { !isClosing && !isStalled }
    }

    private struct Start {
        var lease: UInt64
        var execution: WorkerExecution
    }

    struct Status {
        /// Why the worker takes no runs; nil if it does.
        var problem: String?
        var isStalled: Bool
        var running: Int
        var concurrency: Int
        var startCount: UInt64
        var adoptionCount: UInt64
    }

    /// Leases survive an outage of all nodes, so running steps continue for this long without them.
    static let outageMax: Duration = .seconds(60)
    /// After a pause of this length, the nodes may have given the worker up.
    static let freezeTime = OwnerTasks.silenceMax - .seconds(2)
    /// How long a closing worker waits for the nodes to acknowledge its last messages.
    private static let farewellTime: Duration = .seconds(3)
    private static let reportInterval: Duration = .milliseconds(20)
    private static let pollTicks = Int(NodeTasks.pollWait / StreamPipe.tickInterval)

    /// Fulfilled when the workflows are registered.
    let firstContact = Promise<Void>()
    private let profile: TaskWorker
    private let code: BodyWorker
    private let client: StreamClient
    private let state: Lock<State>
    /// At most `concurrency` wait here.
    private let starts = AsyncStream.makeStream(of: Start.self)

    init(_ worker: TaskWorker, code: BodyWorker, concurrency: Int, transport: any StreamTransport) {
        var code = code
        code.abandonedSteps = AbandonedSteps()
        (profile, self.code) = (code.profile(worker), code)
        client = StreamClient(.init(worker: worker.id, queue: worker.queue), transport: transport, loop: code.loop)
        state = Lock(State(leases: WorkerLeases(concurrency: concurrency)))
    }

    var status: Status {
        state.withLock { state in
            let problem: String? =
                if state.isClosing {
                    "the worker is closing"
                } else if state.isStalled {
                    "the program does not serve its worker"
                } else if !state.hasRegistered || state.ticksWithoutFleet > 2 * Self.pollTicks {
                    "the worker is not connected to its fleet"
                } else {
                    nil
                }
            return Status(
                problem: problem, isStalled: state.isStalled, running: state.leases.entries.count,
                concurrency: state.leases.concurrency, startCount: state.startCount, adoptionCount: state.adoptionCount)
        }
    }

    // MARK: Lifecycle

    /// Returns after `close`, when all runs are handed over. Cancellation stops them at once.
    func run() async throws {
        // Steps that compute on all threads of the pool must not make the worker seem lost.
        let (loop, executor) = (code.loop, LoopTaskExecutor(code.loop))
        try await withThrowingTaskGroup(of: Void.self) { group in
            group.addTask(executorPreference: executor) { try await self.client.run(self.handle) }
            group.addTask(executorPreference: executor) {
                while true {
                    try await loop.sleep(for: StreamPipe.tickInterval)
                    self.tick()
                }
            }
            group.addTask(executorPreference: executor) {
                for await _ in self.code.abandonedSteps.changes.rings {
                    self.reportAbandonedSteps()
                    try await loop.sleep(for: Self.reportInterval)
                }
                throw CancellationError()
            }
            group.addTask {
                await self.runExecutions()
                let end = loop.now.advanced(by: Self.farewellTime)
                while !self.client.isFlushed, loop.now < end { try await loop.sleep(for: .milliseconds(10)) }
            }
            defer {
                for execution in state.withLock({ $0.leases.executions }) { execution.stop(.lost) }
                group.cancelAll()
            }
            try await group.next()
        }
        if let reason = state.withLock({ $0.refusal }) { throw WorkflowError(.conflict, reason) }
    }

    private func runExecutions() async {
        await withDiscardingTaskGroup { group in
            for await start in starts.stream {
                let (lease, execution) = (start.lease, start.execution)
                group.addTask { [self] in
                    let end = await execution.run()
                    // On the loop, so that no adoption is under way.
                    await withCheckedContinuation { done in
                        code.loop.execute { [self] in
                            drop(lease, saying: execution.report(end) ? nil : .released)
                            ask()
                            done.resume()
                        }
                    }
                }
            }
        }
    }

    /// Starts no more steps, and hands each run over when its running steps are recorded. Any thread.
    func close() {
        code.loop.execute { [self] in
            state.withLock { $0.isClosing = true }
            leaveQueue()
            for execution in state.withLock({ $0.leases.executions }) { execution.release.fulfill(code.gracePeriod) }
            starts.continuation.finish()
        }
    }

    /// Gives all runs up while the host program is stuck. Any thread.
    func setStalled(_ isStalled: Bool) {
        code.loop.execute { [self] in
            guard state.withLock({ exchange(&$0.isStalled, with: isStalled) }) != isStalled, isStalled else { return }
            leaveQueue()
            // As after a crash, so that a run which blocks one worker after the other is paused.
            dropAll(saying: .lost)
        }
    }

    private func leaveQueue() {
        state.withLock { $0.session = nil }
        if let keeper = client.keeper { client.send(.leave, to: keeper) }
    }

    private func dropAll(saying end: BodyEnd) {
        for lease in state.withLock({ $0.leases.entries.keys.sorted() }) { drop(lease, saying: end) }
    }

    private func drop(_ lease: UInt64, saying end: BodyEnd?) {
        guard let entry = state.withLock({ $0.leases.remove(lease) }) else { return }
        entry.execution?.stop(.lost)
        if let end, let link = entry.link { client.send(.call(link: link.number, .end(end)), to: link.address) }
    }

    // MARK: On the loop

    /// A process that was frozen may have lost its runs. They start no step until the nodes have had time to say so.
    private func noticeFreeze() {
        let now = code.loop.now
        let gap = state.withLock { exchange(&$0.awakeAt, with: now) }?.duration(to: now) ?? .zero
        guard gap > Self.freezeTime else { return }
        code.logger.warning("this worker was frozen, so its runs may have moved", ["for": "\(gap)"])
        for execution in state.withLock({ $0.leases.executions }) { execution.hold(for: .seconds(5)) }
    }

    private func tick() {
        noticeFreeze()
        client.setHasRuns(state.withLock { !$0.leases.entries.isEmpty })
        client.tick()
        reportAbandonedSteps()
        let live = client.liveAddresses
        let (unowned, outage) = state.withLock { state in
            state.session?.ticks += 1
            state.ticksWithoutFleet += 1
            return (state.leases.tick(live: live), StreamPipe.tickInterval * state.ticksWithoutFleet)
        }
        if outage == Self.outageMax { dropAll(saying: .released) }
        guard let keeper = client.keeper, live.contains(keeper) else { return }
        for (lease, entry) in unowned {
            if let id = entry.execution?.workflowID {
                client.send(.check(lease: lease, workflowID: id), to: keeper)
            } else {
                drop(lease, saying: .released)
            }
        }
        ask()
    }

    /// Tells every node, because any of them may be down during a hold.
    private func reportAbandonedSteps() {
        let (ids, addresses) = (code.abandonedSteps.workflowIDs, client.addresses)
        let live = client.liveAddresses
        var reports = state.withLock { $0.reports.filter { addresses.contains($0.key) } }
        for address in addresses where live.contains(address) && reports[address, default: []] != ids {
            client.send(.abandoned(workflowIDs: ids), to: address)
            reports[address] = ids
        }
        state.withLock { $0.reports = reports }
    }

    /// Greets a new keeper, or polls the known one.
    private func ask() {
        guard let keeper = client.keeper else { return }
        let message = state.withLock { state -> WorkerMessage? in
            guard state.takesWork else { return nil }
            guard let session = state.session, session.address == keeper, session.ticks < 2 * Self.pollTicks else {
                state.session = Session(address: keeper)
                var profile = profile
                if state.hasRegistered { profile.isReturning = true }
                return .hello(profile)
            }
            let slots = state.leases.freeSlots
            guard session.isWelcome, session.openPoll == nil, slots > 0 || session.ticks >= Self.pollTicks else {
                return nil
            }
            state.lastPoll += 1
            state.session = Session(address: keeper, isWelcome: true, openPoll: slots > 0 ? state.lastPoll : nil)
            return .poll(
                number: state.lastPoll, slots: slots, running: state.leases.concurrency - slots,
                takesTrial: !state.leases.hasTrial, isFullOfCallers: state.leases.isFullOfCallers)
        }
        if let message { client.send(message, to: keeper) }
    }

    @Sendable private func handle(_ event: StreamClient.Event) throws {
        noticeFreeze()
        switch event {
        case .response:
            state.withLock { $0.ticksWithoutFleet = 0 }
            ask()
        case .message(.welcome(let ignored), let address): didRegister(ignoring: ignored, at: address)
        case .message(.refusal(let reason), _):
            state.withLock { $0.refusal = reason }
            close()
        case .message(.polled(let number, let leases), _):
            state.withLock { state in
                for lease in leases { state.leases.reserve(lease) }
                if state.session?.openPoll == number { state.session?.openPoll = nil }
            }
        case .message(.start(let number, let start), let address): open(Link(address: address, number: number), start)
        case .message(.news(let number, let news), let address): hear(news, on: Link(address: address, number: number))
        case .message(.detached(let number), let address):
            let link = Link(address: address, number: number)
            state.withLock { $0.leases[link] }?.execution?.owner.attach(nil)
            state.withLock { $0.leases.detach(link) }
        case .message(.expired(let lease), _):
            // The slot stays taken until the function has returned.
            let execution = state.withLock { $0.leases.entries[lease]?.execution }
            if let execution { execution.stop(.lost) } else { drop(lease, saying: .released) }
        }
    }

    private func didRegister(ignoring ignored: [String], at address: StreamClient.Address) {
        let isFirst = state.withLock { state in
            if state.session?.address == address { state.session?.isWelcome = true }
            return !exchange(&state.hasRegistered, with: true)
        }
        guard isFirst else { return }
        code.logger.info("\(profile.name) runs \(profile.tasks.joined(separator: ", ")) from queue \(profile.queue).")
        if !ignored.isEmpty {
            code.logger.warning(
                "nodes have their own code for these workflows, and it decides where they run",
                ["workflows": ignored.joined(separator: ",")])
        }
        firstContact.fulfill(())
    }

    private func open(_ link: Link, _ start: LinkStart) {
        switch state.withLock({ $0.leases.admit(start, on: link, takesNew: $0.takesWork) }) {
        case .accepted: state.withLock { $0.leases[link] }?.execution?.owner.attach(nil)
        case .ignored: break
        case .declined(let end): client.send(.call(link: link.number, .end(end)), to: link.address)
        }
    }

    private func hear(_ news: BodyNews, on link: Link) {
        guard let (lease, known) = state.withLock({ $0.leases[link] }) else { return }
        do {
            if case .recorded(let bytes) = news, state.withLock({ $0.leases.hasTrial }),
                case let place = try RecordedOutcome(decoding: bytes).place, place.kind == .step,
                !place.key.name.text.hasPrefix("$")
            {
                state.withLock { $0.leases.endTrial(of: lease) }
            }
            guard case .terms(let terms) = news else { return try known?.hear(news) ?? () }
            guard known != nil || state.withLock({ $0.takesWork }) else { return drop(lease, saying: .releasedInOrder) }
            let execution = try known ?? WorkerExecution(terms, code)
            try known?.hear(news)
            execution.owner.attach { [client] in client.send(.call(link: link.number, $0), to: link.address) }
            // An operator may have moved the run between two owners.
            if let build = terms.build, build != profile.build { try execution.hear(.drain) }
            guard known == nil else { return state.withLock { $0.adoptionCount += 1 } }
            state.withLock { state in
                state.leases.begin(execution, of: lease)
                state.startCount += 1
            }
            client.setHasRuns(true)
            starts.continuation.yield(Start(lease: lease, execution: execution))
        } catch {
            code.logger.error("a workflow stopped on this worker: \(error)")
            drop(lease, saying: .otherVersion("its worker cannot read its record (\(error))"))
        }
    }
}

/// Runs a task and its children on a loop.
final class LoopTaskExecutor: TaskExecutor {
    private let loop: any Loop

    init(_ loop: any Loop) { self.loop = loop }

    func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        loop.execute { job.runSynchronously(on: self.asUnownedTaskExecutor()) }
    }
}
