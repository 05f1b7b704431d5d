import FlotillaActors
import FlotillaIO
import FlotillaValues

/// Decides when an idle function leaves memory. It is replayed at its next event, exactly as after a failover.
struct EvictionState {
    /// The last call or delivery.
    private var lastActivity: MonotonicTime
    private let startedAt: MonotonicTime
    /// The number of records that this execution has submitted.
    private var recordCount: UInt64 = 0
    /// An evicted function would miss the outcome of a command in flight, and nothing would wake it.
    private var openCommands = 0
    private var wasReportedBusy = false
    private(set) var isEvicted = false
    /// The function made a call after its eviction, so one of its branches was not waiting.
    private(set) var wasPremature = false

    /// A replay costs time for each record, so a long history must be idle for longer.
    private static let idleTimePerRecord: Duration = .milliseconds(1)

    init(at now: MonotonicTime) { (lastActivity, startedAt) = (now, now) }

    mutating func touch(at now: MonotonicTime) { lastActivity = now }
    mutating func countRecord() { recordCount += 1 }
    mutating func openCommand() { openCommands += 1 }
    mutating func closeCommand() { openCommands -= 1 }
    mutating func noteLateCall() { wasPremature = wasPremature || isEvicted }
    mutating func notePrematureEviction() { wasPremature = true }
    mutating func evict() { isEvicted = true }

    /// Returns true once, when the function has been running for a second without a call.
    mutating func reportsBusy(at now: MonotonicTime) -> Bool {
        guard !wasReportedBusy, lastActivity.duration(to: now) > .seconds(1) else { return false }
        wasReportedBusy = true
        return true
    }

    /// Whether the function is still replaying, or waits for its first commit.
    func isCatchingUp(hasPendingCalls: Bool) -> Bool {
        recordCount <= openCommands && (openCommands > 0 || !hasPendingCalls)
    }

    /// Returns the idle time that this history requires, if the function has been idle for that long.
    func elapsedIdleTime(atLeast base: Duration, timeSlice: Duration?, replayedRecords: UInt64, at now: MonotonicTime)
        -> Duration?
    {
        guard openCommands == 0 else { return nil }
        let records = Int64(clamping: replayedRecords + recordCount)
        var time = min(max(base, Self.idleTimePerRecord * records), RunExecution.evictionDelays.upperBound)
        if let timeSlice, startedAt.duration(to: now) > max(timeSlice, time * 2) { time = min(time, .milliseconds(20)) }
        return lastActivity.advanced(by: time) <= now ? time : nil
    }
}

extension RunExecution {
    /// A shorter delay gains nothing. The longest one stands for never, and does not overflow a sum.
    package static let evictionDelays: ClosedRange<Duration> = .milliseconds(10) ... .seconds(365 * 86_400)

    /// How often a run is replayed if a message has come for a recorded wait that its code does not reach.
    private static let strandedMessageInterval: Duration = .seconds(20)

    /// Postpones the eviction, because an event is about to be delivered.
    package func touch() {
        let now = environment.loop.now
        state.withLock { $0.eviction.touch(at: now) }
    }

    /// Stops the execution if its function has only waited for `delay`.
    /// - Parameter timeSlice: after this time in memory, or longer for a long history, a short wait is enough.
    /// - Returns: nil if it continues. Otherwise, its earliest deadline, if it has one.
    package func evict(after delay: Duration, timeSlice: Duration? = nil) -> Int64?? {
        let (now, wallNow) = (environment.loop.now, environment.loop.wallNow.nanoseconds)
        return state.withLock { state -> Int64?? in
            guard !state.isOver, state.receipts.isEmpty, state.heldReceipts.isEmpty, !state.idle.isPending,
                state.foreign?.isIdle != false,
                let idleTime = state.eviction.elapsedIdleTime(
                    atLeast: delay, timeSlice: timeSlice, replayedRecords: state.claims.recordCount, at: now)
            else { return nil }
            let (onlyWaits, deadline) = state.scheduler.waiting
            guard onlyWaits else { return nil }
            // A run that wakes so soon is cheaper to keep.
            let (soon, isTooLarge) = wallNow.addingReportingOverflow(idleTime.clampedNanoseconds)
            if let deadline, !isTooLarge, deadline < soon { return nil }
            state.lifecycle.evict()
            state.eviction.evict()
            // No event would tell the run of a rollback, after which it receives the message.
            let waits = state.unclaimed.waits(after: state.scheduler.position.ofWaits)
            guard waits.contains(where: { state.scheduler.inbox.nextValue(in: $0.name) != nil }) else {
                return .some(deadline)
            }
            return .some(min(deadline ?? .max, wallNow + Self.strandedMessageInterval.clampedNanoseconds))
        }
    }

    /// Whether the function made a call after it was evicted.
    package var wasEvictedPrematurely: Bool { state.withLock { $0.eviction.wasPremature } }

    /// Notes the same of a function that ran on a worker.
    package func notePrematureEviction() { state.withLock { $0.eviction.notePrematureEviction() } }
}
