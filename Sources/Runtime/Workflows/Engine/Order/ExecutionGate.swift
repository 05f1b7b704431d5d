import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Stands between the journal and a workflow function that runs outside the run's executor, in another language.
///
/// The executor cannot see whether such a function still has something to do, so it asks the gate.
package protocol ExecutionGate: AnyObject, Sendable {
    /// Whether the function waits, has all its replies, and has made no call that is not started yet.
    var isOpen: Bool { get }
    /// Whether the gate is open and the function's last turn made a single call, which may then skip the journal's queue.
    var allowsShortcut: Bool { get }

    /// Starts the function's next call, or sends it its replies. On the run's executor, when that has no job.
    func advance() -> GateState
    /// The gate is open, and the journal has nothing to tell.
    func didSettle()
    /// Something was recorded for the run. On the loop.
    func didRecord()
    /// The run was cancelled, which running steps may want to know before the function does.
    func didCancelRun()
}

package enum GateState {
    case open
    /// The function is running.
    case closed
    /// The gate has done something, and must be asked again.
    case advanced
}

/// Decides whether a message has the type that a function behind a gate expects.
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
    /// Call it from the workflow function, before any other call. The gate is released when the execution stops.
    package func attach(_ gate: any ExecutionGate) {
        progress.withLock { if !$0.isOver { ($0.gate, $0.isTelling) = (gate, true) } }
    }

    var isGated: Bool { progress.withLock { $0.gate != nil } }

    /// The time of the latest step or wait whose outcome the function was told, which is the same in every replay.
    package var toldTime: Int64 { max(recorded.startedAt, progress.withLock { $0.journal.waitedUntil }) }

    /// Waits for a timeout whose scope the function cancels by itself. The run's cancellation does not end the wait.
    /// - Returns: the error that stands for the expiry. If the run fails because of it, a retry restarts the timeout.
    package func timer(_ timeout: Duration, name: String) async throws -> any Error {
        try checkName(name)
        let timer = count(BranchScope.name(name), counter: .timers)
        do {
            try await sleep(.after(max(0, timeout.clampedNanoseconds)), as: timer, listens: false)
        } catch {
            progress.withLock { $0.failures.noteCancelled(RetryPlan(timers: [timer])) }
            throw error
        }
        let expired: any Error = WorkflowError(.timedOut, "'\(name)' timed out after \(timeout)")
        progress.withLock { $0.failures.note(expired, redo: RetryPlan(timers: [timer])) }
        return expired
    }
}
