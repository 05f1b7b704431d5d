import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

// How an execution stops, and what its function gets if it makes calls after that.

extension RunExecution {
    package var isOver: Bool { state.withLock { $0.isOver } }
    package var isFinishing: Bool { state.withLock { $0.lifecycle.isFinishing } }
    package var functionHasEnded: Bool { state.withLock { $0.lifecycle.functionHasEnded } }
    package var isTerminated: Bool { state.withLock { $0.lifecycle.isTerminated } }
    package var hasRunningSteps: Bool { state.withLock { $0.scheduler.hasStepsToFinish } }

    /// Whether the execution was drained or has paused itself, and left no step running.
    package var hasStoppedInOrder: Bool {
        state.withLock { $0.lifecycle.hasStoppedInOrder && $0.lifecycle.dispatchedSteps.isEmpty }
    }

    /// A task or a job's request counts as running only from here on.
    /// - Parameter hasGracePeriod: whether a hold or a handover waits for this attempt. A pause does not.
    package func noteDispatch(of step: StepKey, hasGracePeriod: Bool = false) {
        state.withLock { state in
            state.lifecycle.dispatchedSteps.insert(step)
            if hasGracePeriod { state.scheduler.grantGracePeriod(to: RecordKey(.step, step)) }
        }
    }

    /// The attempt has had no effect after all.
    package func withdrawDispatch(of step: StepKey) {
        state.withLock { state in
            state.lifecycle.dispatchedSteps.remove(step)
            state.scheduler.endGracePeriod(of: RecordKey(.step, step))
        }
        executor.wake()
    }

    /// The function has stopped on its worker with no step running.
    package func noteStopInOrder() { state.withLock { $0.lifecycle.hasStoppedInOrder = true } }

    /// From here on, the execution records nothing and delivers nothing.
    package func end(isTerminated: Bool) {
        var abandonsSteps = false
        // A drain can reach a worker before its function has begun.
        let isOnWorker = remoteOwner != nil
        let (waiters, handlers) = state.withLock { state in
            if !state.isOver, !isDryRun, state.lifecycle.isFunctionHere, state.scheduler.hasRunningLocalStep {
                (abandonsSteps, state.lifecycle.hasAbandonedSteps) = (true, true)
            }
            if !state.isOver, state.lifecycle.isDraining || state.lifecycle.mismatch != nil,
                state.lifecycle.isFunctionHere || isOnWorker
            {
                state.lifecycle.hasStoppedInOrder = !state.scheduler.hasRunningLocalStep
            }
            let handlers = state.lifecycle.end(isTerminated: isTerminated)
            // Both may retain the execution.
            state.checkpoints.removeWriters()
            state.foreign = nil
            return (state.scheduler.removeAll(), handlers)
        }
        if abandonsSteps { environment.context.abandonedSteps.add(key.workflowID.text) }
        clearAlarm()
        for waiter in waiters { waiter.resume(throwing: CancellationError()) }
        for handler in handlers { handler() }
    }

    /// Calls `handler` when the execution stops, unless it is removed first.
    /// - Returns: nil if the execution has stopped already, in which case `handler` has been called.
    package func onStop(_ handler: @escaping @Sendable () -> Void) -> UInt64? {
        let number = state.withLock { $0.lifecycle.add(handler) }
        if number == nil { handler() }
        return number
    }

    /// - Returns: false if the handler has been called.
    @discardableResult
    func removeStopHandler(_ number: UInt64) -> Bool { state.withLock { $0.lifecycle.removeHandler(number) } }

    /// Call this when the function has returned.
    package func endFunction() {
        end(isTerminated: false)
        let hadAbandonedSteps = state.withLock { state in
            state.lifecycle.functionHasEnded = true
            return exchange(&state.lifecycle.hasAbandonedSteps, with: false)
        }
        if hadAbandonedSteps { environment.context.abandonedSteps.remove(key.workflowID.text) }
        departure.open()
    }

    /// Stops the execution.
    /// - Returns: the error that unwinds the function.
    package func halt(_ reason: Stop) -> CancellationError {
        end(isTerminated: reason == .terminated)
        stop.fulfill(reason)
        return CancellationError()
    }

    // MARK: Late calls

    /// This many calls after the stop fail immediately. A function that rethrows the first error makes none.
    private static let immediateLateCalls = 3
    private static let lateBackoffMax: Duration = .seconds(60)

    /// Fails a call that is made after the execution has stopped. Each such call backs off longer, so that a function
    /// that ignores every error uses little CPU.
    func refuse() async throws -> Never {
        let (count, error) = state.withLock { state -> (Int, any Error) in
            state.eviction.noteLateCall()
            let isMisuse = state.lifecycle.functionHasEnded && !state.eviction.isEvicted
            return (state.lifecycle.countLateCall(), isMisuse ? contextEnded : CancellationError())
        }
        guard count > Self.immediateLateCalls else { throw error }
        if count == Self.immediateLateCalls + 1, !functionHasEnded { abandonFunction() }
        let delay = Backoff.delay(from: .milliseconds(10), after: count, upTo: Self.lateBackoffMax)
        let (loop, hasClock) = (environment.loop, !isDryRun)
        await withUnsafeContinuation { (waiter: UnsafeContinuation<Void, Never>) in
            guard hasClock else { return }
            loop.execute { _ = loop.schedule(at: loop.now.advanced(by: delay)) { waiter.resume() } }
        }
        throw error
    }

    private var contextEnded: WorkflowError {
        WorkflowError(.contextEnded, "the context of run \(runID) was used after the run had ended on this node")
    }

    private func abandonFunction() {
        environment.logger.log(
            .warning,
            "run \(key) was stopped on this node, but its workflow function ignores every error: it is abandoned, and "
                + "has no effect; rethrow CancellationError", metadata)
        departure.open()
    }
}
