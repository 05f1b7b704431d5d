import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// A workflow function in another language, which runs outside the run's executor.
///
/// The executor cannot see whether such a function still has something to do, so it asks.
package protocol ForeignFunction: AnyObject, Sendable {
    /// Whether the function waits, has all its replies, and has made no call that is not started yet.
    var isIdle: Bool { get }
    /// Whether the function is idle and its last turn made a single call, which may then skip the scheduler's queue.
    var allowsShortcut: Bool { get }

    /// Starts the function's next call, or sends it its replies. On the run's executor, when that has no job.
    func advance() -> ForeignTurn
    /// The function is idle, and the scheduler has nothing to deliver.
    func didSettle()
    /// An outcome of the function's own was recorded. On the loop.
    func didRecord()
    /// The run was cancelled, which running steps may want to know before the function does.
    func didCancelRun()
    /// Asks for the attempts that wait for a thread, and for which `RunExecution.shouldRecall` holds.
    func recallQueuedAttempts()
}

package enum ForeignTurn {
    case idle
    case running
    /// A call was started, so `advance` must be called again.
    case advanced
}

struct ForeignLink {
    let function: any ForeignFunction
    /// A reply may have been delivered that has not reached the function yet.
    var isDelivering = true

    var isIdle: Bool { !isDelivering && function.isIdle }
}

/// Decides whether a message has the type that a foreign function expects.
package struct MessageCheck: Sendable {
    @TaskLocal package static var current: MessageCheck?

    let type: String
    /// - Returns: why the message is not of that type; nil if it is.
    let problem: @Sendable (_ json: [UInt8]) async throws -> String?

    package init(type: String, problem: @escaping @Sendable (_ json: [UInt8]) async throws -> String?) {
        (self.type, self.problem) = (type, problem)
    }
}

extension RunExecution {
    /// Call it from the workflow function, before any other call. It is released when the execution stops.
    package func attach(_ function: any ForeignFunction) {
        state.withLock { if !$0.isOver { $0.foreign = ForeignLink(function: function) } }
    }

    var isForeign: Bool { state.withLock { $0.foreign != nil } }

    /// The time of the latest step or wait whose outcome was delivered, which is the same in every replay.
    package var deliveredTime: Int64 { max(recorded.startedAt, state.withLock { $0.scheduler.waitedUntil }) }

    /// Whether a saga that begins now ends its branches before it compensates. Python and Go left them running before
    /// version 0.3.0, and those histories must still replay.
    package func joinsSaga() throws -> Bool {
        let (position, own) = state.withLock { ($0.scheduler.waitedUntil, $0.joiningSince) }
        let known: Int64? = try recorded.steps[.joiningSagas].map { try decode($0.value, "the first joining saga") }
        if let since = known ?? own { return position >= since }
        guard followsRelease4, !isReplaying else { return false }
        state.withLock { $0.joiningSince = position }
        submit(position, as: .joiningSagas)
        return true
    }

    /// Waits for a timeout whose scope the function cancels by itself. The run's cancellation does not end the wait.
    /// - Returns: the error that stands for the expiry. If the run fails because of it, a retry restarts the timeout.
    package func timer(_ timeout: Duration, name: String) async throws -> any Error {
        try checkName(name)
        let setting = WorkflowOperation.TimerSetting.after(max(0, timeout.clampedNanoseconds))
        let timer = try timerKey(BranchScope.name(name), setting, isTimeout: true)
        do {
            try await sleep(setting, as: timer, listens: false)
        } catch {
            state.withLock { $0.failures.noteCancelled(RetryPlan(timers: [timer])) }
            throw error
        }
        let expired: any Error = WorkflowError(.timedOut, "'\(name)' timed out after \(timeout)")
        state.withLock { $0.failures.note(expired, redo: RetryPlan(timers: [timer])) }
        return expired
    }
}
