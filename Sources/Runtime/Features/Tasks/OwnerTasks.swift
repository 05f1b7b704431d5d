package import FlotillaAPI
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues
import FlotillaWorkflows

/// The tasks for which runs on this node wait.
package final class OwnerTasks: Sendable {
    /// A worker that is to do a task, and what it gets once that is on record.
    private struct Taker: Sendable {
        var worker: TaskWorker
        let work = Promise<TaskWork?>()
        /// Whether it gets no work, and no assignment was recorded.
        let isDeclined = Lock(false)
    }

    /// A run and its step. There is no step if the run waits for a workflow worker.
    typealias Waiter = (id: String, step: StepKey?)

    private struct State {
        var lastNumber: UInt64
        /// Nobody has taken them yet.
        var waiting: [UInt64: (offer: TaskOffer, taker: Promise<Taker?>)] = [:]
        /// The same tasks by workflow ID and number, for describing a run.
        var queued: [String: [UInt64: QueuedTasks]] = [:]
        /// Workers have them.
        var given: [UInt64: TaskOffer] = [:]
        /// By the digests of their tokens.
        var assignments: [[UInt8]: TaskAssignment] = [:]
        /// What came of them is on record. Workers ask again where they have not heard that.
        var ended: Set<[UInt8]> = []
        /// The tasks of held or paused runs that workers continue, by their digests. Only their last owner has their numbers.
        var unattended: [[UInt8]: (number: UInt64?, run: String, heardAt: MonotonicTime)] = [:]
        var changes = Changes()
    }

    /// What queues have not heard of.
    package struct Changes: Sendable {
        package var added: [TaskOffer] = []
        package var removed: [TaskOffer] = []
    }

    /// A worker that says nothing of a task for so long is lost, unless the task has its own timeout.
    package static let silenceMax: Duration = .seconds(10)
    /// So often workers say that they go on.
    static let beatInterval: Duration = .seconds(3)
    private static let endedMax = 10_000

    let loop: any Loop
    private let node: NodeID
    private let random: @Sendable () -> UInt64
    /// Whether a queue's keeper counts the tasks that workers have.
    private let isLimited: @Sendable (String) -> Bool
    private let state: Lock<State>
    let missedPolls = Lock(MissedPolls())
    /// Rings when queues are to hear of something.
    package let bell = Bell()

    package init(
        loop: any Loop, node: NodeID, random: @escaping @Sendable () -> UInt64,
        isLimited: @escaping @Sendable (String) -> Bool
    ) {
        (self.loop, self.node, self.random, self.isLimited) = (loop, node, random, isLimited)
        // Not those of this node's former life, of which queues may still know.
        state = Lock(State(lastNumber: random() >> 8))
    }

    // MARK: For runs

    func makeToken(for workflowID: String) -> TaskToken {
        let secret = withUnsafeBytes(of: (random(), random())) { Array($0) }
        return TaskToken(workflowID: workflowID, node: node, secret: secret)
    }

    /// Waits for a worker, and gives it the work; the caller leaves the number once the worker has it no more.
    /// - Parameters:
    ///   - waiter: the run whose description shows the wait; nil for a query.
    ///   - record: runs before the worker begins, so that the run's next owner knows the worker.
    func give<Recorded>(
        _ work: TaskWork, _ offer: TaskOffer, for waiter: Waiter?, of execution: RunExecution?,
        record: (TaskWorker) async throws -> Recorded
    ) async throws -> (number: UInt64, worker: TaskWorker, recorded: Recorded) {
        try await execution?.awaitPendingStop()
        var (number, taker) = try await self.taker(for: offer, waiter)
        while let execution, await execution.hasPendingStop {
            leave(number)
            taker.isDeclined.withLock { $0 = true }
            taker.work.fulfill(nil)
            try await execution.awaitPendingStop()
            (number, taker) = try await self.taker(for: offer, waiter)
        }
        do {
            let recorded = try await record(taker.worker)
            taker.work.fulfill(work)
            return (number, taker.worker, recorded)
        } catch {
            leave(number)
            taker.work.fulfill(nil)
            throw error
        }
    }

    private func taker(for offer: TaskOffer, _ waiter: Waiter?) async throws -> (number: UInt64, Taker) {
        let promise = Promise<Taker?>()
        let now = loop.wallNow.nanoseconds
        let offer = state.withLock { state in
            state.lastNumber += 1
            var offer = offer
            offer.number = state.lastNumber
            state.waiting[offer.number] = (offer, promise)
            state.changes.added.append(offer)
            if let (id, step) = waiter {
                var queued = QueuedTasks(
                    step: step?.name.text ?? "", occurrence: step?.occurrence ?? 0, queue: offer.queue, since: now)
                queued.task = offer.task + (offer.needs.labels[TaskWorker.buildLabel].map(TaskWorker.suffix) ?? "")
                state.queued[id, default: [:]][offer.number] = queued
            }
            return offer
        }
        defer { if let waiter { unlist(offer.number, of: waiter.id) } }
        bell.ring()
        let limit = offer.timeouts?.queue
        let cancelTimer = limit.map { loop.promise(promise, fulfilledAt: loop.now.advanced(by: $0), with: nil).cancel }
        defer { cancelTimer?() }
        do {
            if let taker = try await promise.wait() { return (offer.number, taker) }
            throw TaskFailure(
                type: "QueueTimeout",
                message: "no worker of queue '\(offer.queue)' took the task '\(offer.task)' within "
                    + DurationText.text(limit ?? .zero), isRetryable: false)
        } catch {
            // Where somebody took it at the same moment, that one is told that there is nothing to do.
            state.withLock { state in
                if state.waiting.removeValue(forKey: offer.number) != nil { state.changes.removed.append(offer) }
            }
            bell.ring()
            leave(offer.number)
            promise.value??.work.fulfill(nil)
            throw error
        }
    }

    private func unlist(_ number: UInt64, of id: String) {
        state.withLock { state in
            state.queued[id]?[number] = nil
            if state.queued[id]?.isEmpty == true { state.queued[id] = nil }
        }
    }

    /// The tasks of a run that wait for a worker, oldest first. Steps "name[0]", "name[1]" and so on count as one.
    package func queuedTasks(of id: String) -> [QueuedTasks] {
        var (steps, positions) = ([QueuedTasks](), [[String]: Int]())
        for (_, var task) in state.withLock({ $0.queued[id] ?? [:] }).sorted(by: { $0.key < $1.key }) {
            task.step = Self.withoutIndex(task.step)
            if let position = positions[[task.step, task.queue]] {
                steps[position].count += 1
            } else {
                positions[[task.step, task.queue]] = steps.count
                steps.append(task)
            }
        }
        return steps
    }

    /// Turns the step "name[0]" into "name".
    static func withoutIndex(_ step: String) -> String {
        guard step.hasSuffix("]"), let bracket = step.lastIndex(of: "["), bracket > step.startIndex,
            Int(step[bracket...].dropFirst().dropLast()) != nil
        else { return step }
        return String(step[..<bracket])
    }

    /// A worker has had the task since before this node had its run.
    func takeUp(_ offer: TaskOffer) -> UInt64 {
        var offer = offer
        offer.isGiven = true
        let isLimited = isLimited(offer.queue)
        let number = state.withLock { state in
            state.lastNumber += 1
            offer.number = state.lastNumber
            state.given[offer.number] = offer
            if isLimited { state.changes.added.append(offer) }
            return offer.number
        }
        if isLimited { bell.ring() }
        return number
    }

    /// No worker has the task any more, so that another one may begin where its queue has a limit.
    func leave(_ number: UInt64) {
        guard let offer = state.withLock({ $0.given.removeValue(forKey: number) }), isLimited(offer.queue) else {
            return
        }
        state.withLock { $0.changes.removed.append(offer) }
        bell.ring()
    }

    /// Keeps a task counted against its queue's limit after its execution has stopped, while its worker reports to this node.
    func keepSlot(_ number: UInt64, for digest: [UInt8], of run: String) {
        freeSlot(of: digest)
        let now = loop.now
        state.withLock { $0.unattended[digest] = (number, run, now) }
    }

    /// A worker has reported a task that no execution attends. Its owner may have restarted.
    func noteUnattended(_ token: TaskToken) {
        let (now, digest) = (loop.now, token.digest)
        state.withLock { $0.unattended[digest] = ($0.unattended[digest]?.number, token.workflowID, now) }
    }

    var runsWithUnattendedTasks: [String] { state.withLock { $0.unattended.values.map(\.run) } }

    func freeSlot(of digest: [UInt8]) {
        if let number = state.withLock({ $0.unattended.removeValue(forKey: digest) })?.number { leave(number) }
    }

    func assign(_ offer: TaskOffer, _ record: TaskRecord) -> TaskAssignment {
        let assignment = TaskAssignment(of: offer, to: record.worker, polls: record.polls ?? [], now: loop.now)
        state.withLock { $0.assignments[record.digest] = assignment }
        return assignment
    }

    func end(_ assignment: TaskAssignment, _ digest: [UInt8], isRecorded: Bool) {
        state.withLock { state in
            // A run that came back to this node has taken it up anew.
            if state.assignments[digest] === assignment { state.assignments[digest] = nil }
            guard isRecorded else { return }
            if state.ended.count >= Self.endedMax { state.ended = [] }
            state.ended.insert(digest)
        }
    }

    // MARK: For workers

    /// What workers have of queues that count that, and what waits on this node for one.
    package var offers: [TaskOffer] {
        let (waiting, given) = state.withLock { ($0.waiting.values.map(\.offer), Array($0.given.values)) }
        return given.filter { isLimited($0.queue) } + waiting
    }

    /// The waiting tasks by name, queue and labels. Resources are left out, because workers report only their free ones.
    var waitingTasks: [WaitingRuns] {
        var counts: [TaskOffer: Int] = [:]
        let (waiting, queued) = state.withLock { ($0.waiting, $0.queued) }
        for (number, task) in queued.values.joined() where !task.step.isEmpty {
            guard let offer = waiting[number]?.offer else { continue }
            var kind = TaskOffer(offer.task, queue: offer.queue)
            kind.needs.labels = offer.needs.labels
            counts[kind, default: 0] += 1
        }
        return counts.map { WaitingRuns(offer: $0, count: $1) }
    }

    package func takeChanges() -> Changes {
        state.withLock { state in
            defer { state.changes = Changes() }
            return state.changes
        }
    }

    /// Hands a task over.
    /// - Returns: nil where it needs no worker any more.
    package func fetch(_ number: UInt64, for worker: TaskWorker) async throws -> TaskWork? {
        let taken = state.withLock { state in
            // Nil as well where it is asked for twice.
            guard let waiting = state.waiting.removeValue(forKey: number) else { return Promise<Taker?>?.none }
            state.given[number] = waiting.offer
            state.given[number]?.isGiven = true
            return waiting.taker
        }
        guard let promise = taken else { return nil }
        let taker = Taker(worker: worker)
        guard promise.fulfill(taker) else {
            leave(number)
            return nil
        }
        guard let work = try await taker.work.wait() else {
            if taker.isDeclined.withLock({ $0 }) { return nil }
            throw WorkflowError(.conflict, "the task's run has stopped here, and its assignment may be recorded")
        }
        return work
    }

    /// - Returns: whether somebody here waits for it.
    package func hear(_ digest: [UInt8], progress: [UInt8]?) -> Bool {
        let now = loop.now
        guard let assignment = state.withLock({ $0.assignments[digest] }) else {
            state.withLock { $0.unattended[digest]?.heardAt = now }
            return false
        }
        assignment.tell(progress.map { .progress($0) }, now: now)
        return true
    }

    /// What came of a task; the first word counts.
    /// - Returns: whether it is on record; nil where nobody here waits for it.
    package func finish(_ digest: [UInt8], _ news: TaskAssignment.News) async throws -> Bool? {
        freeSlot(of: digest)
        let (assignment, hasEnded) = state.withLock { ($0.assignments[digest], $0.ended.contains(digest)) }
        guard let assignment else { return hasEnded ? true : nil }
        assignment.tell(news, now: loop.now)
        // Nothing of it is kept.
        if case .released = news { return true }
        return try await assignment.isRecorded.value()
    }

    /// Whether a worker has missed a heartbeat.
    var hasSilentWorker: Bool {
        let now = loop.now
        return state.withLock { Array($0.assignments.values) }.contains { $0.silence(at: now) > .seconds(4) }
    }

    /// Finds out which workers are lost, and which tasks never reached theirs.
    func sweep(excusing outage: Duration) {
        let now = loop.now
        missedPolls.withLock { $0.sweep(at: now) }
        let silent = state.withLock { $0.unattended }.filter { $0.value.heardAt.duration(to: now) > Self.silenceMax }
        for (digest, _) in silent.sorted(by: { $0.key.lexicographicallyPrecedes($1.key) }) { freeSlot(of: digest) }
        for assignment in state.withLock({ Array($0.assignments.values) }) {
            if missedPolls.withLock({ $0.contains(assignment) }) { assignment.tell(.released, now: now) }
            if outage > .zero { assignment.excuse(outage, now: now) }
            if assignment.silence(at: now) > assignment.silenceMax { assignment.tell(.lost, now: now) }
        }
    }

    /// Takes the tasks away from a worker that is known to be gone.
    func lose(_ worker: String, of queue: String) {
        let now = loop.now
        for assignment in state.withLock({ Array($0.assignments.values) })
        where assignment.worker == worker && assignment.queue == queue { assignment.tell(.lost, now: now) }
    }
}
