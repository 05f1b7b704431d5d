public import FlotillaIO
import FlotillaRuns
public import FlotillaValues
public import FoundationEssentials

/// The durable operations of a running workflow, such as steps, timers and messages.
///
/// You can use the context from child tasks of the workflow function.
///
/// The function is replayed from the start after a failover, and when an evicted run wakes up
/// (`WorkflowLimits.restsAfter`). Each replay gets the same results, errors, messages and timeouts, one at a time and
/// in their recorded order. A race therefore has the same winner, and a cancelled branch stops at the same point. This
/// holds for `async let` and task groups. It does not hold if you await anything other than the context outside a step,
/// because the timing of that wait is not recorded.
///
/// Calls are identified by name and occurrence: the second use of a name is its second occurrence, regardless of what
/// ran in between. Give concurrent branches different names, or let `map` do so.
///
/// Inside a step's closure, `step`, `now`, `uuid`, `random` and `sleep` are plain calls that record nothing. `emit`,
/// `checkpoint` and attributes work, and are repeated if the step is. Calls that wait for or talk to another run throw.
///
/// When the function must stop on this node, its task is cancelled and calls throw `CancellationError`. Let that error
/// propagate.
public struct WorkflowContext: Sendable {
    package let execution: RunExecution
    /// Comes between the steps and their bodies, where a simulation lets steps fail.
    package var interception: StepInterception?
    /// The user's interceptors, outermost first.
    var interceptors: [any WorkflowInterceptor] = []

    package init(execution: RunExecution) { self.execution = execution }

    /// This life of the body is over: what it does has no effect any more.
    package var hasStopped: Bool { execution.isOver }

    /// The run's workflow ID.
    public var workflowID: String { execution.key.workflowID.text }
    /// The run's unique ID.
    public var runID: RunID { execution.runID }

    /// Runs `body` as a step, and records its result or its error.
    ///
    /// The closure runs at least once. It runs again if this node crashes or loses the run before the outcome is
    /// recorded. It then gets the same idempotency key and a higher fencing token. After the outcome is recorded, the
    /// closure runs again only if an operator retries the failure.
    /// - Throws: the error of `body`, which every replay throws again. A `Codable` error of a non-private type is
    ///   thrown as itself. Any other error becomes a `WorkflowError` with `stepFailed` and the error's type and
    ///   message. Also `WorkflowError` with `duplicateStep`, `resultTooLarge`, `invalidName`, `unencodable` or
    ///   `undecodableResult`. If the run is cancelled, `WorkflowError` with `cancelled` is thrown once, before `body`
    ///   starts.
    public func step<Result: Codable & Sendable>(
        _ name: String, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try await step(StepCall(name: name), body)
    }

    /// Runs a step, and retries it according to a retry policy.
    ///
    /// Failed attempts are recorded, so the attempt count survives a failover. The final failure is recorded too.
    /// - Throws: the errors of `step(_:_:)`, except that an error of `body` always becomes a `WorkflowError` with
    ///   `stepFailed` and the last failure, on every owner. `WorkflowError.cause(as:)` returns the last error as its
    ///   own type.
    public func step<Result: Codable & Sendable>(
        _ name: String, retry: RetryPolicy, _ body: (StepContext) async throws -> Result
    ) async throws -> Result {
        try await step(StepCall(name: name, policy: retry), body)
    }

    /// Runs a step that returns no result, and retries it according to a retry policy.
    public func step(
        _ name: String, retry: RetryPolicy, _ body: (StepContext) async throws -> Void
    ) async throws {
        _ = try await step(name, retry: retry) { step in
            try await body(step)
            return JSONValue.null
        }
    }

    /// Runs a step that returns no result, and records its completion.
    public func step(_ name: String, _ body: (StepContext) async throws -> Void) async throws {
        _ = try await step(name) { step in
            try await body(step)
            return JSONValue.null
        }
    }

    /// Sleeps for `duration`, measured by the group's clock from the first call. The timer survives a failover.
    ///
    /// If the run is cancelled, this method throws `WorkflowError.Code.cancelled` once.
    /// - Parameter name: the timer's name. Concurrent sleeps need different names.
    public func sleep(for duration: Duration, name: String = "sleep") async throws {
        try await execution.sleep(.after(max(0, duration.clampedNanoseconds)), name: name)
    }

    /// Sleeps until the group's clock reaches `moment`. The timer survives a failover.
    /// - Parameter name: the timer's name. Concurrent sleeps need different names.
    public func sleep(until moment: WallTime, name: String = "sleep") async throws {
        try await execution.sleep(.at(moment.nanoseconds), name: name)
    }

    /// Sleeps until a date. The timer survives a failover.
    /// - Parameter name: the timer's name. Concurrent sleeps need different names.
    public func sleep(until date: Date, name: String = "sleep") async throws {
        try await sleep(until: WallTime(date), name: name)
    }

    /// Returns the wall-clock time, and records it so that a replay gets the same value.
    public func now(_ name: String = "") async throws -> WallTime {
        WallTime(
            nanoseconds: try await execution.value("$now", name) { $0.loop.wallNow.nanoseconds })
    }

    /// Returns a random number, and records it so that a replay gets the same value.
    public func random(_ name: String = "") async throws -> UInt64 {
        try await execution.value("$random", name) { $0.random() }
    }

    /// Returns a random lowercase UUID (version 4), and records it so that a replay gets the same value.
    public func uuid(_ name: String = "") async throws -> String {
        try await execution.value("$uuid", name) { environment in
            let high = environment.random() & 0xFFFF_FFFF_FFFF_0FFF | 0x4000
            let low = environment.random() & 0x3FFF_FFFF_FFFF_FFFF | 0x8000_0000_0000_0000
            return uuidText(high: high, low: low)
        }
    }

    /// Whether the run was terminated. If so, the function's task is cancelled too, and nothing more is recorded.
    public var isTerminated: Bool { execution.isTerminated }

    /// Returns whether the run was cancelled with `WorkflowAction.cancel`.
    ///
    /// Use this method in code that runs for a long time without a step or a sleep, which would throw the cancellation.
    /// A replay sees the cancellation at the same call.
    /// - Parameter name: identifies the call. Concurrent branches must use different names.
    public func isCancelled(_ name: String = "") async throws -> Bool {
        try await execution.checkCancellation(name)
    }

    /// Records a value under a key, separately from the steps.
    ///
    /// Clients can read the value, and the key's earlier values, from any node. The call may return before the value is
    /// committed. The value is committed before any later step, message, query answer or result.
    /// - Throws: the errors of `step`.
    public func checkpoint<Value: Codable & Sendable>(_ key: String, _ value: Value) async throws {
        try await execution.setCheckpoint(key, value)
    }

    /// Records a value under a key, and drops all but the key's last `keepLast` values.
    ///
    /// Dropping stops at a value that the workflow function has read or can still read, because a replay needs it.
    /// - Throws: the errors of `step`; `invalidInput` if `keepLast` is below 1.
    public func checkpoint<Value: Codable & Sendable>(_ key: String, _ value: Value, keepLast: Int) async throws {
        try await execution.setCheckpoint(key, value, keepLast: keepLast)
    }

    /// Returns the last value that this workflow function recorded under `key`, or nil if there is none yet.
    ///
    /// At each point of a replay, the function gets the value that it originally got there.
    public func checkpoint<Value: Codable & Sendable>(_ key: String, as type: Value.Type)
        async throws -> Value?
    {
        try await execution.latestCheckpoint(key, as: type)
    }
}

/// Information about the current attempt of a step, which is passed to the step's closure.
public struct StepContext: Sendable {
    /// A key that is the same for every attempt of this step. Send it with requests, so that the receiver can drop
    /// duplicates.
    public var idempotencyKey: String { heart.idempotencyKey + innerPath }
    /// A number that increases with every change of the run's owner, and with every restore or rescue of the fleet.
    ///
    /// A receiver that remembers the highest token can reject requests from a stale owner, such as one that was
    /// partitioned.
    public let fencingToken: UInt64
    let epoch: UInt64
    /// The number of this attempt, starting at 1. It counts the failures under a `RetryPolicy` across all owners.
    public internal(set) var attempt: Int
    /// The node's clock, for waits inside the step's closure. Unlike the system's clocks, it uses virtual time in a
    /// simulation.
    public let clock: NodeClock
    package let cancel: CancelRequest
    package let heart: StepHeart
    package let payloads: PayloadCoding
    /// The trace context of this attempt, or nil if the run was started without one.
    ///
    /// Propagate it in outgoing requests with `TraceContext.traceparent`. It belongs to the trace that started the run,
    /// whichever node executes the step.
    public let trace: TraceContext?
    /// Tells the idempotency key of a nested step from that of the step around it.
    var innerPath = ""
    /// Whether the run was cancelled. The step can return early, and its result is still recorded.
    public var isCancelled: Bool { cancel.isMade }
    /// Whether the node or the worker is closing. The step then has the grace period left, and runs again if it throws.
    public var isClosing: Bool { heart.execution.isShuttingDown }

    /// Whether an earlier owner may already have run this closure without recording a result.
    public var mayBeRepetition: Bool { epoch > 1 }
}
