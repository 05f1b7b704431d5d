import FlotillaIO
import FlotillaValues

/// An error that chooses the delay before a step's next attempt, for example from a `Retry-After` header.
public protocol RetryAfterError: Error {
    /// The delay, or nil for the policy's backoff. Neither `delayMax` nor jitter applies to it. The policy still limits
    /// the attempts and their total time.
    var retryAfter: Duration? { get }
}

/// The retry count, backoff and timeouts of a step.
///
/// Attempts are counted across all owners of the run. Each failure is recorded before its backoff starts, so a failover
/// neither forgets nor repeats a failed attempt.
public struct RetryPolicy: Sendable {
    /// The maximum number of attempts, including the first. Nil retries forever.
    public var attempts: Int?
    /// The backoff delay before the second attempt. Each later delay is `factor` times longer, up to `delayMax`.
    public var delay: Duration = .milliseconds(100)
    /// The multiplier of the exponential backoff.
    public var factor: Double = 2
    /// The maximum backoff delay, before jitter is applied.
    public var delayMax: Duration = .seconds(60)
    /// The largest fraction by which a delay is randomly shortened, from 0 to 1. Jitter keeps steps that failed
    /// together from retrying together.
    public var jitter: Double = 0.2
    /// The timeout of one attempt, or nil for no timeout.
    ///
    /// An attempt that takes longer is cancelled. It fails with `stepTimedOut`, unless it still returns a value.
    public var attemptTimeout: Duration?
    /// The maximum time between calls to `StepContext.heartbeat`, or nil for no limit.
    ///
    /// An attempt that misses a heartbeat is cancelled, and fails as if it had exceeded `attemptTimeout`.
    public var heartbeatTimeout: Duration?
    /// The total timeout of all attempts, or nil for no timeout.
    ///
    /// It counts from the start of the first attempt, across all owners. At the deadline, the running attempt is
    /// cancelled and no new attempt starts. The start time is recorded, which costs one extra commit before the first
    /// attempt.
    public var timeLimit: Duration?
    /// Whether cancelling the run also cancels the task of a running attempt.
    ///
    /// If false, the workflow function gets the cancellation after the step. The step's closure can still check
    /// `StepContext.isCancelled`.
    public var isCancelledWithRun = false
    /// Returns whether an error is retryable. A non-retryable error fails the step immediately.
    public var isRetryable: @Sendable (_ error: any Error) -> Bool
    /// What an error makes of the pause behind its attempt, such as a server that says when to come again; nil leaves it.
    package var pauseFor: (@Sendable (_ error: any Error, _ usual: Duration) -> Duration)?
    /// False for steps that mostly wait and are safe to repeat, so that a pause or a shutdown does not wait for them.
    package var hasGracePeriod = true
    /// Whether an attempt has no effect before `RunExecution.noteDispatch(of:)`.
    package var awaitsDispatch = false
    /// False if the caller gets the last error itself instead of `stepFailed`.
    package var wrapsLastError = true

    /// Creates a retry policy with the default backoff.
    /// - Parameters:
    ///   - attempts: the maximum number of attempts, at least 1. Nil retries forever.
    public init(attempts: Int?, isRetryable: @escaping @Sendable (_ error: any Error) -> Bool = { _ in true }) {
        precondition(attempts.map { $0 > 0 } ?? true, "\(attempts ?? 0) attempts are none")
        self.attempts = attempts
        self.isRetryable = isRetryable
    }

    /// Returns the nanoseconds until the next attempt, or nil if there is none.
    /// - Parameter left: nanoseconds until the time limit.
    func backoff(after error: any Error, _ attempt: Int, within left: Int64?, random: () -> UInt64) -> Int64? {
        let usual = pause(after: attempt, chance: Double(random() >> 11) / Double(1 << 53))
        let chosen = (error as? any RetryAfterError)?.retryAfter ?? (error as? WorkflowError)?.chosenBackoff
        let pause = max(.zero, chosen.map { min($0, DurationText.ageLimit) } ?? pauseFor?(error, usual) ?? usual)
            .clampedNanoseconds
        guard left.map({ $0 > pause }) ?? true, attempts.map({ attempt < $0 }) ?? true,
            (error as? WorkflowError)?.isPermanent != true, isRetryable(error)
        else { return nil }
        return pause
    }

    /// Returns when the time limit is over, in nanoseconds since 1970; nil if there is none.
    func deadline(from begunAt: Int64?) -> Int64? {
        guard let timeLimit, let begunAt else { return nil }
        let (sum, isTooLarge) = begunAt.addingReportingOverflow(timeLimit.clampedNanoseconds)
        return isTooLarge ? .max : sum
    }

    /// The pause behind an attempt.
    /// - Parameter chance: from 0 to 1.
    package func pause(after attempt: Int, chance: Double) -> Duration {
        let (first, most) = (max(0, delay.clampedNanoseconds), max(0, delayMax.clampedNanoseconds))
        let whole = Backoff.delay(
            from: .nanoseconds(first), factor: factor, after: min(attempt, 1_000) - 1, upTo: .nanoseconds(most))
        let part = whole / .nanoseconds(1) * (1 - max(0, min(1, jitter)) * chance)
        return .nanoseconds(Int64(min(part, 9e18)))
    }
}
