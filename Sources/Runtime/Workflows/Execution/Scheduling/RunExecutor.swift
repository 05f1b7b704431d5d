package import FlotillaIO

/// Runs a workflow function and its child tasks: one job at a time, first in, first out, on whichever thread of the pool
/// is free.
///
/// So a function that gets the same outcomes in the same order makes the same calls in the same order. When it is
/// idle, the host decides how it continues.
package final class RunExecutor: TaskExecutor {
    private struct State {
        var jobs = JobQueue()
        /// Tells the thread that runs the jobs from those that did before; 0 while there is none.
        var turn: UInt64 = 0
        var lastTurn: UInt64 = 0
        /// Nil until the thread has begun.
        var thread: ThreadID?
        /// Something has happened since the host was last asked.
        var isWoken = false
        /// Who has to come back to the executor, and the turn that their thread had.
        var returning: [(turn: UInt64, waiter: UnsafeContinuation<Void, Never>)] = []
        /// The job that runs now; nil between jobs.
        var current: UnownedJob?
        /// Nil until a cancellation has been delivered.
        var observers: CancellationObservers?
        /// Finds a thread for a turn; nil leaves that to the pool.
        var scheduler: Scheduler?

        /// The job that runs on the calling thread.
        var callingJob: UnownedJob? { turn != 0 && thread == ThreadID() ? current : nil }

        mutating func beginTurn() -> UInt64? {
            guard turn == 0, isWoken || !jobs.isEmpty else { return nil }
            lastTurn += 1
            turn = lastTurn
            thread = nil
            return turn
        }
    }

    package typealias Scheduler = @Sendable (_ turn: @escaping @Sendable () -> Void) -> Void

    private enum Next {
        case job(UnownedJob)
        case idle
        case leave
    }

    private let state = Lock(State())
    private let loop: any Loop
    /// Nil once nobody cares any more. `nonisolated(unsafe)`: set before the first job, and read from then on.
    package nonisolated(unsafe) weak var host: (any RunExecutorHost)?

    package init(on loop: any Loop) { self.loop = loop }

    package func enqueue(_ job: consuming ExecutorJob) {
        let job = UnownedJob(job)
        let turn = state.withLock { state in
            state.jobs.append(job)
            if state.observers != nil, let source = state.callingJob { state.observers?.pass(from: source, to: job) }
            return state.beginTurn()
        }
        if let turn { take(turn) }
    }

    /// Has the host asked once the function is idle. Any thread.
    package func wake() {
        let turn = state.withLock { state in
            state.isWoken = true
            return state.beginTurn()
        }
        if let turn { take(turn) }
    }

    /// Whether the job that runs on the calling thread is the only thing that the function has to do now.
    package var isLastJob: Bool {
        let me = ThreadID()
        return state.withLock { $0.turn != 0 && $0.thread == me && $0.jobs.isEmpty }
    }

    // MARK: Cancellation

    /// Starts to track which tasks have observed the run's cancellation.
    package func trackObservations() { state.withLock { $0.observers = $0.observers ?? CancellationObservers() } }

    /// The calling task's observation. Setting it does nothing before `trackObservations`.
    package var observation: CancellationObservers.Observation? {
        get { state.withLock { $0.observers?[$0.callingJob] } }
        set {
            state.withLock { state in
                guard state.observers != nil else { return }
                let job = state.callingJob
                state.observers?[job] = newValue
            }
        }
    }

    // MARK: Turns

    /// So many jobs run before others on the pool have their turn.
    private static let jobsPerTurn = 256

    /// Has later turns run on a thread of the caller's choice, or again on the pool.
    package func setScheduler(_ scheduler: Scheduler?) { state.withLock { $0.scheduler = scheduler } }

    private func take(_ turn: UInt64) {
        guard let scheduler = state.withLock({ $0.scheduler }) else {
            return loop.executeOnPool { [self] in run(turn) }
        }
        scheduler { [self] in run(turn) }
    }

    private func run(_ turn: UInt64) {
        let me = ThreadID()
        let host = host
        host?.mark?.enter()
        defer { host?.mark?.leave() }
        state.withLock { $0.thread = me }
        for count in 1... {
            switch next(turn) {
            case .job(let job):
                job.runSynchronously(on: asUnownedTaskExecutor())
                guard isMine(turn) else { return }
                if count.isMultiple(of: Self.jobsPerTurn) { return passOn(turn) }
            case .idle:
                if host?.functionIsIdle() == true { state.withLock { $0.isWoken = true } }
            case .leave: return
            }
        }
    }

    private func next(_ turn: UInt64) -> Next {
        state.withLock { state in
            state.current = state.jobs.popFirst()
            if let job = state.current {
                state.isWoken = true
                return .job(job)
            }
            if state.isWoken {
                state.isWoken = false
                return .idle
            }
            state.turn = 0
            return .leave
        }
    }

    private func passOn(_ turn: UInt64) {
        host?.functionIsBusy()
        let next = state.withLock { state in
            state.turn = 0
            return state.beginTurn()
        }
        if let next { take(next) }
    }

    /// - Returns: false where the job has lent the thread, and not got it back.
    private func isMine(_ turn: UInt64) -> Bool {
        let (isMine, returning) = state.withLock { state -> (Bool, [UnsafeContinuation<Void, Never>]) in
            guard state.turn != turn else { return (true, []) }
            guard !state.returning.isEmpty else { return (false, []) }
            let returning = state.returning.filter { $0.turn == turn }.map(\.waiter)
            state.returning.removeAll { $0.turn == turn }
            return (false, returning)
        }
        for waiter in returning { waiter.resume() }
        return isMine
    }

    // MARK: Steps

    /// Runs `body` beside the executor: other branches go on meanwhile, on other threads. It begins on this thread,
    /// since a change of threads costs more than most steps do.
    package func leaving<Result: Sendable>(
        for pool: PoolExecutor, _ body: () async throws -> Result
    ) async throws -> Result {
        let turn = lend()
        let result: Swift.Result<Result, any Error>
        do {
            // The task changes its executor as it goes in and as it comes out, and leaves its thread each time.
            if turn != nil { Pool.awaitSuccessor() }
            result = .success(
                try await withTaskExecutorPreference(pool) {
                    Pool.awaitSuccessor(false)
                    defer { Pool.awaitSuccessor() }
                    return try await body()
                })
        } catch {
            result = .failure(error)
        }
        Pool.awaitSuccessor(false)
        if let turn, !takeBack(turn) {
            await withUnsafeContinuation { waiter in state.withLock { $0.returning.append((turn, waiter)) } }
        }
        return try result.get()
    }

    /// - Returns: nil where the caller does not run on this executor.
    private func lend() -> UInt64? {
        let me = ThreadID()
        let isHere = state.withLock { state in
            guard state.turn != 0, state.thread == me else { return false }
            state.current = nil
            return true
        }
        guard isHere else { return nil }
        // What can begin beside the step does.
        func isIdle(_ state: inout State) -> Bool {
            // Cleared before the host is asked, so that a wake-up after its answer is kept.
            state.isWoken = false
            return state.jobs.isEmpty
        }
        while state.withLock(isIdle), host?.functionIsIdle() == true {}
        let (turn, next) = state.withLock { state in
            let turn = state.turn
            state.turn = 0
            return (turn, state.beginTurn())
        }
        if let next { take(next) }
        return turn
    }

    /// - Returns: whether the caller runs on the executor now: the body has been suspended and has come back, or
    ///   nobody has taken the thread's place.
    private func takeBack(_ turn: UInt64) -> Bool {
        let me = ThreadID()
        return state.withLock { state in
            if state.turn != 0 { return state.thread == me }
            state.turn = turn
            state.thread = me
            state.current = nil
            return true
        }
    }
}

/// Decides how an idle function continues.
package protocol RunExecutorHost: AnyObject, Sendable {
    /// It is at work while a thread runs it.
    var mark: TrapMark? { get }
    /// Delivers an outcome or starts a call, if it can.
    /// - Returns: whether it did.
    func functionIsIdle() -> Bool
    /// The function has run many jobs without becoming idle.
    func functionIsBusy()
}

/// First in, first out; space is given back when it runs empty or half of it is used up.
private struct JobQueue {
    private var jobs: ContiguousArray<UnownedJob> = []
    private var head = 0
    var isEmpty: Bool { head == jobs.count }

    mutating func append(_ job: UnownedJob) { jobs.append(job) }

    mutating func popFirst() -> UnownedJob? {
        guard head < jobs.count else { return nil }
        let job = jobs[head]
        head += 1
        if head == jobs.count {
            jobs.removeAll(keepingCapacity: true)
            head = 0
        } else if head >= 64, head * 2 >= jobs.count {
            jobs.removeSubrange(0..<head)
            head = 0
        }
        return job
    }
}
