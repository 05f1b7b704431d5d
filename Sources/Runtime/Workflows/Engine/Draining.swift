import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The grace period of running steps. An execution whose run is paused, or whose node stops, starts nothing more. It
// stops when its running steps are recorded, or when the grace period is over.

extension RunExecution {
    /// Starts the grace period. Idempotent; any thread.
    package func drain() {
        let isFirst = progress.withLock { progress in
            defer { (progress.isDraining, progress.journal.isFrozen) = (true, true) }
            return !progress.isDraining
        }
        guard isFirst else { return }
        if let loan { loan.tell(.drain) } else { executor.ring() }
        let (loop, gracePeriod) = (environment.loop, environment.limits.stepGracePeriod)
        loop.execute { [weak self] in
            let timer = loop.schedule(at: loop.now.advanced(by: gracePeriod)) { [weak self] in _ = self?.halt(.drained)
            }
            guard self?.onStop({ loop.execute { loop.cancel(timer) } }) == nil else { return }
            loop.cancel(timer)
        }
    }

    /// Keeps the body from starting anything.
    /// - Returns: whether it may have steps to finish.
    fileprivate func freeze() -> Bool {
        progress.withLock { progress in
            progress.journal.isFrozen = true
            return !progress.isOver && (loan != nil || progress.journal.hasStepsToFinish)
        }
    }

    /// Gives up the run after its grace period, so that it does not wait for the node's other steps.
    func releaseIfDrained() async {
        guard progress.withLock({ $0.isDraining && !$0.isTerminated }),
            environment.context.featureLevel.agreed >= FeatureLevel.release3
        else { return }
        // A refusal means that the run has ended or has another owner already.
        _ = try? await environment.proposeUntilAnswered(.releaseRun(address), ownerEpoch: epoch)
    }
}

extension WorkflowEngine {
    /// Starts no more runs or steps, before the node stops. Runs without a running step move to other nodes at once.
    /// - Parameter hasPeers: whether there are other nodes.
    /// - Returns: the executions that are finishing steps.
    package func drain(hasPeers: Bool) -> [RunExecution] {
        let (executions, registration) = state.withLock { state in
            state.registration.leave()
            state.isDraining = true
            return (state.running.values.compactMap(\.execution), state.registration.number)
        }
        var busy: [RunExecution] = []
        for execution in executions.sorted(by: { $0.key < $1.key }) {
            if execution.freeze() { busy.append(execution) } else { _ = execution.halt(.drained) }
        }
        if hasPeers, !busy.isEmpty, let registration, environment.context.featureLevel.agreed >= FeatureLevel.release3 {
            let draining = busy.map(\.recorded.sequence)
            // If it fails, the handover at the node's end moves the runs.
            environment.submit(.loseExecutor(node: node, registration: registration, draining: draining), ownerEpoch: 0)
            {
                _ in
            }
        }
        for execution in busy { execution.drain() }
        return busy
    }
}

extension WorkflowEngine {
    var isHeld: Bool { environment.context.isHeld.withLock { $0 } }

    /// Gives the running steps their grace period, after `EngineContext.isHeld` was set. The runs stay assigned.
    package func hold() {
        let executions = state.withLock { $0.running.values.compactMap(\.execution) }
        for execution in executions.sorted(by: { $0.key < $1.key }) { execution.drain() }
    }

    /// Looks at all of this node's runs again, because their assignments were dropped during the hold.
    package func resumeAfterHold() {
        state.withLock { $0.readAfter = 0 }
        ring()
    }
}
