import FlotillaIO

/// What waits for the host's next exchange: bytes to take, and the turns of executors, which run on its thread.
///
/// A step then needs one wake-up of the host instead of five changes of thread.
final class HostPipe: Sendable {
    private struct Job {
        let work: @Sendable () -> Void
    }

    private struct State {
        var output: [UInt8] = []
        /// How much of `output` the host has taken.
        var taken = 0
        var jobs: ArraySlice<Job?> = []
        var isExchanging = false
        var isSignalled = false
        /// The host runs no more jobs.
        var isAbandoned = false
        /// The last frame has been written.
        var isFinished = false
        var exchanges: UInt64 = 0

        var hasWork: Bool { taken < output.count || !jobs.isEmpty || isFinished }

        /// A slice keeps what it has dropped, so the job is cleared first.
        mutating func takeJob() -> Job? {
            guard !jobs.isEmpty else { return nil }
            defer { jobs.removeFirst() }
            return jobs[jobs.startIndex].take()
        }

        /// - Returns: whether the caller must wake the host.
        mutating func claimSignal() -> Bool {
            guard !isExchanging, !isSignalled, hasWork else { return false }
            isSignalled = true
            return true
        }
    }

    /// How long one exchange runs jobs, so that the host's own work has its turn.
    private static let slice: Duration = .milliseconds(1)
    /// Log lines are dropped while the host has this much to take.
    private static let backlogMax = 8 << 20
    /// With so many waiting jobs, the host is behind its runs.
    private static let jobsOfBacklog = 256

    let signal: WakeSignal
    /// Whether the host has asked for values as they were written.
    let isVerbatim = Lock(false)
    private let state = Lock(State())

    init() throws(LoopError) { signal = try WakeSignal() }

    private func change(_ body: (inout State) -> Void) {
        let wakes = state.withLock { state in
            body(&state)
            return state.claimSignal()
        }
        if wakes { signal.send() }
    }

    // MARK: The library's side

    func send(_ frame: Frame) {
        var frame = frame
        if frame.kind.carriesValue, !isVerbatim.withLock({ $0 }) { frame.canonicalize() }
        change { state in
            guard !state.isFinished, frame.kind != .log || state.output.count - state.taken < Self.backlogMax else {
                return
            }
            frame.append(to: &state.output)
            state.isFinished = frame.kind == .closed
        }
    }

    func execute(_ work: @escaping @Sendable () -> Void) {
        var isAbandoned = false
        change { state in
            isAbandoned = state.isAbandoned
            if !isAbandoned { state.jobs.append(Job(work: work)) }
        }
        if isAbandoned { Pool.execute(work) }
    }

    /// - Returns: a promise that is fulfilled after the jobs that wait now; nil if they are few.
    func markBacklog() -> Promise<Void>? {
        guard state.withLock({ $0.jobs.count }) >= Self.jobsOfBacklog else { return nil }
        let mark = Promise<Void>()
        execute { mark.fulfill(()) }
        return mark
    }

    /// Leaves all jobs to the pool from now on.
    func abandon() {
        let jobs = state.withLock { state in
            state.isAbandoned = true
            return exchange(&state.jobs, with: [])
        }
        for case let job? in jobs { Pool.execute(job.work) }
    }

    /// A number that stays the same for as long as the host ignores its work; nil if it has none.
    var ignoredExchange: UInt64? { state.withLock { $0.hasWork ? $0.exchanges : nil } }

    // MARK: The host's side

    /// - Returns: false if another exchange is under way.
    func beginExchange() -> Bool {
        state.withLock { state in
            guard !state.isExchanging else { return false }
            (state.isExchanging, state.exchanges) = (true, state.exchanges &+ 1)
            return true
        }
    }

    /// Runs the jobs that are due, and hands over as many bytes as fit.
    /// - Returns: their number; nil if there will be no more.
    func endExchange(into buffer: UnsafeMutableRawBufferPointer) -> Int? {
        runJobs()
        var count: Int?
        change { state in
            let size = min(buffer.count, state.output.count - state.taken)
            if size > 0 || !state.isFinished || state.taken < state.output.count { count = size }
            if size > 0 { buffer.copyBytes(from: state.output[state.taken..<state.taken + size]) }
            state.taken += size
            if state.taken == state.output.count {
                state.output.removeAll(keepingCapacity: state.output.capacity <= 1 << 20)
                state.taken = 0
            } else if state.taken > Self.backlogMax, state.taken > state.output.count / 2 {
                (state.output, state.taken) = (Array(state.output[state.taken...]), 0)
            }
            state.isExchanging = false
        }
        return count
    }

    /// Resets the descriptor. Only during an exchange, in which nobody claims the signal.
    func takeSignal() {
        // A sender may have claimed the signal and not sent it yet. The next exchange then takes it.
        guard state.withLock({ $0.isSignalled }), signal.take() else { return }
        state.withLock { $0.isSignalled = false }
    }

    private func runJobs() {
        var end: ContinuousClock.Instant?
        while let job = state.withLock({ $0.takeJob() }) {
            let deadline = end ?? .now + Self.slice
            end = deadline
            job.work()
            if ContinuousClock.now >= deadline { return }
        }
    }
}
