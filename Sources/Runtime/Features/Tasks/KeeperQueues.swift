package import FlotillaFleet
package import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// The queues that a node keeps for the fleet.
///
/// A queue is in the memory of one node, which all find by its name. Nothing is lost with that node: whoever has a task that
/// waits offers it again, to the one that keeps the queue then.
package final class KeeperQueues: Sendable {
    /// A worker that has asked for tasks, or said that it goes on.
    package struct Known: Codable, Hashable, Sendable {
        package var worker: TaskWorker
        package var silence: Duration
    }

    /// What this node has to do with a queue, as far as it knows.
    package enum Part: Sendable {
        case keeper
        /// The keeper does not answer.
        case standIn
        case none
    }

    /// How the node that has a task hands it over; nil where it needs no worker any more.
    package typealias Fetch = @Sendable (KeeperMatcher.Waiting, _ worker: TaskWorker) async -> TaskWork?

    private struct State {
        var board = KeeperMatcher()
        /// Who waits for an answer, by the number of the question.
        var questions: [UInt64: Promise<[KeeperMatcher.Waiting]>] = [:]
        var workers: [WorkerWatches.Key: (worker: TaskWorker, heardAt: MonotonicTime)] = [:]
        var heardAt: [NodeID: MonotonicTime] = [:]
        /// Of queues whose tasks begin at a rate.
        var paces: [String: RateLimiter] = [:]
        /// Of limited queues that this node keeps in another one's place: since when, and when it last did.
        var standIns: [String: (since: MonotonicTime, until: MonotonicTime)] = [:]
        /// Since when this node keeps queues that have a limit of tasks.
        var keptSince: [String: MonotonicTime] = [:]
        /// When a timer looks at queues, since another task may begin then.
        var timed: [String: MonotonicTime] = [:]
        /// What nodes are being asked to hand over: they may not have heard that a worker has it.
        var fetched: Set<KeeperMatcher.Name> = []
        var isClosed = false
    }

    /// Workers that were silent for so long are forgotten.
    private static let memory: Duration = .seconds(60)
    /// A node that was silent for so long is forgotten, with its tasks: by then others have its runs, and have told whoever
    /// keeps their queues now what workers have of them.
    private static let takeoverTime: Duration = .seconds(10)
    /// By then all nodes have told a new keeper, or of a new limit, what workers have.
    private static let countingTime: Duration = .seconds(3)

    private let loop: any Loop
    private let limits: @Sendable () -> [String: QueueLimits]
    private let part: @Sendable (String) -> Part
    private let startedAt: MonotonicTime
    private let state = Lock(State())

    /// - Parameters:
    ///   - limits: of queues, by name, as far as this node has heard of them.
    ///   - part: what this node has to do with a queue.
    package init(
        loop: any Loop, limits: @escaping @Sendable () -> [String: QueueLimits],
        part: @escaping @Sendable (String) -> Part
    ) {
        (self.loop, self.limits, self.part, startedAt) = (loop, limits, part, loop.now)
    }

    // MARK: Tasks

    /// Takes what waits on a node.
    /// - Parameter isAll: whether that is all, so that what else was offered waits no more.
    /// - Returns: how many of its tasks are known here now.
    package func offer(_ offers: [TaskOffer], of node: NodeID, isAll: Bool) -> KeeperMatcher.Counts {
        let now = loop.now
        return state.withLock { state in
            state.heardAt[node] = now
            if isAll { state.board.removeAll(of: node) }
            for offer in offers {
                if let lost = offer.lostWorker { turnAway(lost, from: offer.queue, &state) }
                var offer = offer
                if state.fetched.contains(.init(node: node, number: offer.number)) { offer.isGiven = true }
                state.board.add(offer, of: node)
            }
            for queue in Set(offers.map(\.queue)) { deal(queue, &state) }
            return state.board.count(of: node)
        }
    }

    /// Has a worker ask again, if it is there.
    private func turnAway(_ worker: String, from queue: String, _ state: inout State) {
        turnAway(state.board.questions(of: worker, in: queue), from: queue, &state)
    }

    private func turnAway(_ questions: [UInt64], from queue: String, _ state: inout State) {
        for question in questions {
            state.board.withdraw(question, from: queue)
            state.questions.removeValue(forKey: question)?.fulfill([])
        }
    }

    /// Brings together tasks and workers that wait, as far as the queue's limits allow it.
    private func deal(_ queue: String, _ state: inout State) {
        while state.board.hasBoth(queue) {
            let allowance = allowance(of: queue, &state)
            guard let match = state.board.match(in: queue, within: allowance) else { break }
            // A question whose time is over at this moment takes nothing.
            guard state.questions.removeValue(forKey: match.question)?.fulfill([match.waiting]) == true else {
                continue
            }
            state.board.give(match.waiting, within: allowance)
            begin([match.waiting], &state)
        }
        goOn(queue, &state)
    }

    private func begin(_ tasks: [KeeperMatcher.Waiting], _ state: inout State) {
        guard let queue = tasks.first?.offer.queue else { return }
        state.fetched.formUnion(tasks.map(\.name))
        state.paces[queue]?.take(tasks.count, at: loop.now)
    }

    /// A task was handed over, or could not be.
    private func end(_ task: KeeperMatcher.Waiting, isGiven: Bool) {
        state.withLock { _ = $0.fetched.remove(task.name) }
        // Who has it offers it again, unless it needs no worker any more.
        if !isGiven { withdraw(task.offer.number, of: task.node) }
    }

    private func allowance(of queue: String, _ state: inout State) -> KeeperMatcher.Allowance {
        let limits = limits()[queue]
        if limits?.concurrency != nil, !knowsAll(of: queue, &state) {
            return KeeperMatcher.Allowance(concurrency: 0)
        }
        guard let rate = limits?.rate else {
            state.paces[queue] = nil
            return KeeperMatcher.Allowance(concurrency: limits?.concurrency)
        }
        let now = loop.now
        // The burst makes up for a late timer.
        let pace =
            state.paces[queue].flatMap { $0.rate == rate ? $0 : nil }
            ?? RateLimiter(rate: rate, burst: .milliseconds(10), now: now)
        state.paces[queue] = pace
        return KeeperMatcher.Allowance(concurrency: limits?.concurrency, starts: pace.available(at: now))
    }

    /// Whether this node has heard of all that workers have of a queue: not if it has begun to keep it just now.
    private func knowsAll(of queue: String, _ state: inout State) -> Bool {
        let now = loop.now
        switch part(queue) {
        case .keeper:
            let isCounted = state.keptSince[queue].map { $0.duration(to: now) >= Self.countingTime } ?? false
            return isCounted && startedAt.duration(to: now) >= Self.takeoverTime
        case .none: return false
        case .standIn: break
        }
        let known = state.standIns[queue].flatMap { $0.until.duration(to: now) > Self.takeoverTime ? nil : $0.since }
        state.standIns[queue] = (known ?? now, now)
        return (known ?? now).duration(to: now) >= Self.takeoverTime
    }

    /// Looks at a queue again once its rate allows another task.
    private func goOn(_ queue: String, _ state: inout State) {
        guard let next = state.paces[queue]?.next, next > loop.now, state.board.hasBoth(queue),
            state.timed[queue].map({ next < $0 }) ?? true
        else { return }
        state.timed[queue] = next
        loop.execute { [self] in
            _ = loop.schedule(at: next) { [self] in
                self.state.withLock { state in
                    if state.timed[queue] == next { state.timed[queue] = nil }
                    deal(queue, &state)
                }
            }
        }
    }

    /// Forgets a task that needs no worker any more, or that a worker has no more.
    package func withdraw(_ number: UInt64, of node: NodeID) {
        state.withLock { state in
            if let queue = state.board.remove(number, of: node) { deal(queue, &state) }
        }
    }

    // MARK: Workers

    /// Waits for tasks, and has them handed over.
    /// - Parameter worker: takes back what it has asked before where it has no room.
    /// - Returns: none where `wait` is over.
    package func tasks(for worker: TaskWorker, wait: Duration, _ fetch: @escaping Fetch) async throws -> [TaskWork] {
        guard worker.slots > 0 else {
            state.withLock { turnAway(worker.id, from: worker.queue, &$0) }
            return []
        }
        let end = loop.now.advanced(by: wait)
        while true {
            hear(of: worker)
            let waiting = try await next(for: worker, until: end)
            guard !state.withLock({ $0.isClosed }) else {
                throw WorkflowError(.stopped, "the node is shutting down; another node takes over its queues")
            }
            guard !waiting.isEmpty else { return [] }
            let work = await withTaskGroup(of: TaskWork?.self) { group in
                for task in waiting {
                    group.addTask {
                        let work = await fetch(task, worker)
                        self.end(task, isGiven: work != nil)
                        return work
                    }
                }
                return await group.reduce(into: [TaskWork]()) { work, next in next.map { work.append($0) } }
            }
            if !work.isEmpty || loop.now >= end { return work }
        }
    }

    private func next(for worker: TaskWorker, until end: MonotonicTime) async throws -> [KeeperMatcher.Waiting] {
        let answer = Promise<[KeeperMatcher.Waiting]>()
        let question: UInt64? = state.withLock { state in
            let taken = state.isClosed ? [] : take(for: worker, &state)
            guard taken.isEmpty, !state.isClosed else {
                answer.fulfill(taken)
                return nil
            }
            let question = state.board.ask(worker)
            state.questions[question] = answer
            goOn(worker.queue, &state)
            return question
        }
        guard let question else { return answer.value ?? [] }
        let cancelTimer = loop.promise(answer, fulfilledAt: end, with: []).cancel
        defer {
            cancelTimer()
            state.withLock { state in
                state.board.withdraw(question, from: worker.queue)
                state.questions[question] = nil
            }
        }
        do {
            return try await answer.wait()
        } catch {
            for task in answer.value ?? [] { self.end(task, isGiven: false) }
            throw error
        }
    }

    private func take(for worker: TaskWorker, _ state: inout State) -> [KeeperMatcher.Waiting] {
        let taken = state.board.take(for: worker, within: allowance(of: worker.queue, &state))
        begin(taken, &state)
        return taken
    }

    /// Lets all workers ask another node.
    package func close() {
        let questions = state.withLock { state in
            state.isClosed = true
            defer { state.questions = [:] }
            return state.questions.values
        }
        for question in questions { question.fulfill([]) }
    }

    /// A worker says that it goes on.
    package func hear(of worker: TaskWorker) {
        let now = loop.now
        state.withLock { $0.workers[.init(worker: worker.id, queue: worker.queue)] = (worker, now) }
    }

    func endPolls(of key: WorkerWatches.Key) { state.withLock { turnAway(key.worker, from: key.queue, &$0) } }

    /// Forgets a worker that is known to be gone.
    func forget(_ worker: String, of queue: String) {
        state.withLock { state in
            turnAway(worker, from: queue, &state)
            state.workers[.init(worker: worker, queue: queue)] = nil
        }
    }

    /// Forgets who was silent for long, and sends workers on whose queue has moved to another node.
    package func sweep() {
        let now = loop.now
        let kept = limits().filter { $0.value.concurrency != nil && part($0.key) == .keeper }
        let moved = state.withLock { $0.board.polledQueues }.filter { part($0) == .none }
        state.withLock { state in
            for queue in moved { turnAway(state.board.questions(in: queue), from: queue, &state) }
            state.keptSince = kept.keys.reduce(into: [:]) { $0[$1] = state.keptSince[$1] ?? now }
            for (node, heardAt) in state.heardAt where heardAt.duration(to: now) > Self.takeoverTime {
                state.heardAt[node] = nil
                state.board.removeAll(of: node)
            }
            state.workers = state.workers.filter { $0.value.heardAt.duration(to: now) <= Self.memory }
            // Their limits may have changed.
            for queue in Set(state.workers.values.map(\.worker.queue)) { deal(queue, &state) }
        }
    }

    package var workers: [Known] {
        let now = loop.now
        return state.withLock { state in
            state.workers.values.map { Known(worker: $0.worker, silence: $0.heardAt.duration(to: now)) }
        }
    }

    /// How many tasks wait in each queue.
    package var lengths: [String: Int] { state.withLock { $0.board.lengths } }
}
