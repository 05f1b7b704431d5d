import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

// The grace period of running steps. An execution whose run is paused or moved, or whose node stops, starts nothing more. It
// stops when its running steps are recorded, or when the grace period is over.

extension RunListener {
    /// Starts the grace period. Idempotent; any thread.
    package func drain(for reason: DrainReason = .handover, within gracePeriod: Duration? = nil) {
        execution.recordYoungWaits()
        inDrainOrder {
            let (isFirst, number) = execution.state.withLock { state in
                state.scheduler.isFrozen = true
                for step in state.lifecycle.dispatchedSteps where reason == .pause {
                    state.scheduler.endGracePeriod(of: RecordKey(.step, step))
                }
                return (state.lifecycle.beginDrain(reason), state.lifecycle.undoneDrains)
            }
            if isFirst {
                didBeginDrain()
            } else if reason == .pause, !(self is RemoteListener) {
                // The execution that stands for a worker's has no steps, so it would stop at once.
                execution.executor.wake()
            }
            // A closing worker may have less time than a pause has left.
            if isFirst || gracePeriod != nil { execution.haltAfterGracePeriod(gracePeriod, ofDrain: number) }
        }
    }

    /// Lets the execution continue if nothing else drains it, so that a short pause interrupts no long step.
    package func endDrain(for reason: DrainReason) {
        let remote = (self as? RemoteListener)?.remote
        guard execution.isDraining, remote?.hasLease != false else { return }
        inDrainOrder {
            let hasEnded = execution.state.withLock { state in
                // Without a running step, it may have decided to stop already.
                guard !state.scheduler.isShuttingDown, remote != nil || state.scheduler.hasStepsToFinish,
                    state.lifecycle.endDrain(reason)
                else { return false }
                state.scheduler.isFrozen = false
                return true
            }
            guard hasEnded else { return }
            if let remote { remote.send(.endDrain) } else { execution.executor.wake() }
        }
    }

    /// A hold and a pause come from different threads, and a worker must get their changes in the order that they had here.
    private func inDrainOrder(_ change: () -> Void) {
        guard let order = (self as? RemoteListener)?.drainOrder else { return change() }
        order.withLock { _ in change() }
    }
}

extension RunExecution {
    /// Set while a difference is reported by a caller that holds the function instead of unwinding it. The running steps
    /// then get their grace period.
    @TaskLocal package static var holdsFunction = false

    /// Stops the execution, whose run is then paused.
    func haltForMismatch() -> CancellationError {
        guard Self.holdsFunction, hasRunningSteps else { return halt(.mismatch) }
        state.withLock { $0.scheduler.isFrozen = true }
        recallQueuedAttempts()
        haltAfterGracePeriod()
        return CancellationError()
    }

    /// Checks a call that is about to start. If that pauses the run, the call waits for the execution to stop.
    /// - Returns: whether it may start.
    func mayStart(_ check: () throws -> Void) -> Bool {
        (try? Self.$holdsFunction.withValue(true, operation: check)) != nil
    }

    /// Takes back the start of a step that may not start, and waits for the execution to stop.
    func hold(_ step: RecordKey) async -> CancellationError {
        state.withLock { _ = $0.scheduler.remove(step) }
        await withUnsafeContinuation { waiter in _ = onStop { waiter.resume() } }
        return CancellationError()
    }

    /// Records the waits that are less than a second old, because the next execution may have other code.
    fileprivate func recordYoungWaits() {
        guard followsRelease4 else { return }
        let (announcements, idleAt) = state.withLock { state in
            let position = state.idlePosition
            return (state.scheduler.takeAnnouncements(), state.idle.sweep(at: position, isLast: true))
        }
        for announce in announcements { announce() }
        if let idleAt { recordIdlePosition(idleAt) }
    }

    /// On a worker: starts nothing while the owner stops, or continues under the next one.
    package func setOwnerIsStopping(_ isStopping: Bool) {
        if isStopping { recordYoungWaits() }
        state.withLock { $0.scheduler.isFrozen = isStopping || $0.lifecycle.isDraining || $0.lifecycle.mismatch != nil }
        executor.wake()
    }

    /// The node or the worker is stopping, so no further step starts.
    package func noteShutdown() { state.withLock { $0.scheduler.isShuttingDown = true } }

    package var isDraining: Bool { state.withLock { $0.lifecycle.isDraining } }
    var isShuttingDown: Bool { state.withLock { $0.scheduler.isShuttingDown } }

    /// The program may be closing its pools and connections, so a failure during a shutdown is not recorded. The step
    /// stays in doubt, and runs again as after a crash.
    /// - Throws: `CancellationError` once the execution has stopped, if the failure is dropped.
    func dropIfShuttingDown(_ error: any Error, of step: StepKey, _ heart: StepHeart) async throws {
        guard isShuttingDown, (error as? WorkflowError)?.isPermanent != true,
            !state.withLock({ $0.scheduler.isSentRequest(RecordKey(.step, step)) })
        else {
            return
        }
        environment.logger.log(
            .info,
            "step \(step) of run \(key) has failed during the shutdown, and will run again: \(WorkflowFailure(error))",
            metadata)
        do {
            try await heart.flush()
        } catch {
            // The function must not see this as the step's failure.
            environment.logger.log(
                .warning, "the last heartbeat of step \(step) of run \(key) may not be recorded: \(error)", metadata)
        }
        throw await dropAttempt(of: step)
    }

    /// Leaves an attempt unrecorded, and waits for the execution to stop.
    func dropAttempt(of step: StepKey) async -> CancellationError {
        state.withLock { $0.scheduler.endGracePeriod(of: RecordKey(.step, step)) }
        executor.wake()
        await withUnsafeContinuation { waiter in _ = onStop { waiter.resume() } }
        return CancellationError()
    }

    fileprivate func haltAfterGracePeriod(_ length: Duration? = nil, ofDrain number: Int? = nil, extensions: Int = 60) {
        let (loop, gracePeriod) = (environment.loop, length ?? environment.limits.stepGracePeriod)
        loop.execute { [weak self] in
            let timer = loop.schedule(at: loop.now.advanced(by: gracePeriod)) { [weak self] in
                self?.endGracePeriod(ofDrain: number, extensions: extensions)
            }
            guard self?.onStop({ loop.execute { loop.cancel(timer) } }) == nil else { return }
            loop.cancel(timer)
        }
    }

    /// A worker keeps the results of its steps until a lost owner has a successor, unless it is closing.
    private func endGracePeriod(ofDrain number: Int?, extensions: Int) {
        let isCurrent = state.withLock { state in
            guard let number else { return true }
            if state.lifecycle.undoneDrains == number { _ = state.lifecycle.beginDrain() }
            return state.lifecycle.undoneDrains == number
        }
        guard isCurrent else { return }
        guard extensions > 0, !isShuttingDown, remoteOwner?.hasOpenProposal == true else {
            if hasRunningSteps {
                let problem =
                    remoteOwner?.hasOpenProposal == true
                    ? "may run again, because no node has answered within its grace period"
                    : "has outlasted its grace period, and is cancelled"
                environment.logger.log(.warning, "a step of run \(key) \(problem)", metadata)
            }
            _ = halt(.drained)
            return
        }
        haltAfterGracePeriod(.seconds(1), extensions: extensions - 1)
    }

    /// Gives up the run after its grace period, so that it does not wait for the node's other steps.
    func releaseIfDrained() async {
        // A refusal from the time of a pause can stop the execution after the resume.
        let wasRefused = stop.value == .lost && state.withLock { $0.lifecycle.undoneDrains > 0 }
        guard state.withLock({ ($0.lifecycle.isDraining || wasRefused) && !$0.lifecycle.isTerminated }),
            environment.context.featureLevel.agreed >= FeatureLevel.release3
        else { return }
        environment.context.tools.get(RetryingRuns.self)?.forget(key.workflowID.text)
        // A refusal means that the run has ended or has another owner already.
        _ = try? await environment.proposeUntilAnswered(release, ownerEpoch: epoch)
    }

    /// Gives up a run whose function has not begun here.
    func releaseUnstarted() async {
        _ = try? await environment.proposeUntilAnswered(
            .releaseRun(address, interruptedAt: recorded.interruptedAt), ownerEpoch: epoch)
    }

    /// Bounds the steps in doubt, in case the grace period cuts off a running one.
    func reportFreeze() {
        guard followsRelease4 else { return }
        let (isBusy, position, number) = state.withLock {
            ($0.scheduler.hasRunningStep, $0.scheduler.deliveredUntil, $0.lifecycle.undoneDrains)
        }
        guard isBusy else { return }
        let time = max(position, environment.loop.wallNow.nanoseconds)
        if let remoteOwner { remoteOwner.noteFreeze(at: time) } else { noteFreeze(at: time, ofDrain: number) }
    }

    /// On the owner. A worker's report may belong to an earlier drain, so it counts only if none was undone.
    package func noteFreeze(at time: Int64, ofDrain number: Int = 0) {
        // The function may have passed records whose times it does not know.
        afterWrites { [self] areCommitted in
            guard areCommitted else { return }
            inspect(about: nil) { [self] run in
                state.withLock { $0.lifecycle.freeze = (max(time, run.lastPlace, recorded.interruptedAt), number) }
            }
        }
    }

    /// The operation that gives up the run.
    package var release: WorkflowOperation {
        let isInOrder = hasStoppedInOrder && environment.context.featureLevel.agreed >= FeatureLevel.release4
        if !isInOrder, let frozenAt { return .releaseRun(address, interruptedAt: frozenAt, isCutOff: true) }
        return .releaseRun(address, interruptedAt: isInOrder ? recorded.interruptedAt : nil)
    }

    package var frozenAt: Int64? {
        state.withLock {
            $0.lifecycle.freeze?.undoneDrains == $0.lifecycle.undoneDrains ? $0.lifecycle.freeze?.time : nil
        }
    }
}

extension WorkflowEngine {
    /// Starts no more runs or steps, before the node stops. Runs without a running step move to other nodes at once.
    /// - Parameter hasPeers: whether there are other nodes.
    /// - Returns: the executions that are finishing steps.
    package func drain(hasPeers: Bool) -> [RunExecution] {
        let (listeners, registration) = state.withLock { state in
            state.registration.leave()
            state.isDraining = true
            return (state.listeners, state.registration.number)
        }
        var busy: [any RunListener] = []
        var leased: [RunExecution] = []
        for listener in listeners {
            listener.execution.noteShutdown()
            listener.execution.recordYoungWaits()
            if listener.freeze() {
                busy.append(listener)
            } else if !hasPeers, let remote = (listener as? RemoteListener)?.remote {
                // No other node can record the worker's steps. One that outlasts the grace period keeps its lease.
                remote.send(.ownerStops)
                listener.execution.haltAfterGracePeriod()
                leased.append(listener.execution)
            } else {
                _ = listener.execution.halt(.drained)
            }
        }
        let hasRemote = listeners.contains { $0 is RemoteListener }
        let finishing = busy.map(\.execution) + leased
        // A single node would get its released runs back, and its end would put their next steps in doubt.
        if hasRemote && hasPeers || !busy.isEmpty, let registration,
            environment.context.featureLevel.agreed >= FeatureLevel.release3
        {
            let draining = finishing.map(\.recorded.sequence)
            // If it fails, the handover at the node's end moves the runs.
            environment.submit(.loseExecutor(node: node, registration: registration, draining: draining), ownerEpoch: 0)
            {
                _ in
            }
        }
        for listener in busy { listener.drain() }
        return finishing
    }
}
