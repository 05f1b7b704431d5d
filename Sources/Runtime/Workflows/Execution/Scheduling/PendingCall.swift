import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// A call of the workflow function that waits in the `ReplayScheduler`.
struct PendingCall {
    enum Reply: Sendable {
        case outcome(Outcome)
        /// The step has no recorded outcome, so the caller runs it.
        case begin
        /// The run was cancelled, and this call observes that.
        case cancelled
    }

    enum Kind: Sendable {
        /// A value that is recorded immediately.
        case record
        /// A wait, which ends early if its task or its run is cancelled.
        case wait
        /// A step, whose closure the caller runs.
        case step
    }

    enum Phase {
        case new
        case started
        /// Nothing happens until an event arrives, or until the deadline, in nanoseconds since 1970.
        case waiting(until: Int64?)
    }

    typealias Waiter = UnsafeContinuation<Reply, any Error>

    /// Checks whether a change of the run is what the call waits for.
    struct Watcher: Sendable {
        /// If set, only the end of this child is of interest.
        var child: StepKey?
        var check: @Sendable (Run) -> Void
    }

    /// How a call takes part in a cancellation and in a shutdown.
    struct Traits: Sendable {
        /// Whether the cancellation of the run reaches the caller here.
        var listens = true
        /// An earlier owner may have started the step, so it runs even if it is cancelled first.
        var isInDoubt = false
        /// A task or a child has succeeded before this execution. A cancellation must not hide that result, because
        /// the function registers its undo step only after it.
        var hasResult = false
        /// Whether a pause or a shutdown waits for the step.
        var hasGracePeriod = true
        /// Only the run's owner knows whether such a step has reached its worker or receiver.
        var awaitsDispatch = false
        /// The step is in doubt and has a retry policy, which the run's cancellation does not cut short.
        var keepsRetrying = false
        /// An earlier execution has found the step in doubt.
        var wasInDoubt = false
        /// The replay's position at a call that is not in the history, if it has to be admitted.
        var madeAt: Int64?
        /// For such a call, the error that it compensates for or cleans up after.
        var undoCause: (any Error)?
        /// The call is an undo step, and the history lacks its start.
        var isNewUndo = false
        var runsAtMostOnce = false
        /// The call is one of the `LostSteps`.
        var isLost = false
        var overdue: OverdueWait?
        /// The call is the timer of a timeout that expired before this execution.
        var hasExpired = false
        /// The step directly follows a message that no earlier execution has received.
        var followsNewMessage = false
        /// The step handles a message that came before an overdue deadline. That deadline must not abort it, because
        /// the message would be consumed without its work.
        var followsTimelyMessage = false
        /// Tells whether the wait may end as soon as it starts.
        var mayBeOver: (@Sendable () -> Bool)?
        /// Records the failure of a condition without a time limit.
        var giveUp: (@Sendable (WorkflowError) -> Void)?
    }

    /// Counts the calls in the order of their making.
    let number: UInt64
    let kind: Kind
    var traits: Traits
    var phase = Phase.new
    var outcome: RecordedOutcome?
    /// Starts the call. Nil for a step.
    var work: (@Sendable () -> Void)?
    var watcher: Watcher?
    /// Runs at the deadline.
    var due: (@Sendable () -> Void)?
    /// The wait must be recorded before the run may be evicted.
    var isToBeAnnounced = false
    /// There are several only if several branches wait for one child.
    var waiters: [(id: UInt64, waiter: Waiter, listens: Bool)] = []
    /// How often `takeSlowSteps` has seen the step running.
    var sweeps: UInt8 = 0

    /// Whether it is a step that has started an attempt and has no outcome.
    var isRunningStep: Bool {
        guard kind == .step, outcome == nil, case .started = phase else { return false }
        return true
    }

    /// The queue that a call joins when it gets its first waiter.
    enum Queue {
        case none
        case ready(EventPosition)
        case new(UInt64)
    }

    mutating func begin() -> ReplayScheduler.Action {
        phase = .started
        if let work = work.take() { return .work(work) }
        return .deliver(exchange(&waiters, with: []).map(\.waiter), .begin)
    }

    mutating func attach(_ waiter: Waiter, _ id: UInt64, listens: Bool) -> Queue {
        waiters.append((id, waiter, listens))
        guard waiters.count == 1 else { return .none }
        if let place = outcome?.place { return .ready(place) }
        if case .new = phase { return .new(number) }
        return .none
    }

    /// - Returns: nil if the call has an outcome already.
    mutating func resolve(_ known: RecordedOutcome) -> (number: UInt64, watcher: Watcher?, hasWaiters: Bool)? {
        guard outcome == nil else { return nil }
        outcome = known
        return (number, watcher, !waiters.isEmpty)
    }
}
