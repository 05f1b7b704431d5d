import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// Receives the events of a run that this node owns. A function that runs here listens itself, and `RemoteListener`
/// forwards the events to a worker. Events arrive on the loop, in the order of the history.
package protocol RunListener: AnyObject, Sendable {
    /// The execution that holds the run on this node.
    var execution: RunExecution { get }
    /// Whether the function is still replaying, or waits for its first commit.
    var isCatchingUp: Bool { get }

    func didRecord(_ record: RecordKey, _ outcome: RecordedOutcome)
    /// Whether the function needs to know of the end of `child`, or of any message if that is nil.
    func watches(_ child: StepKey?) -> Bool
    /// A message has arrived, or `child` has ended.
    func didChange(_ run: Run, child: StepKey?)
    /// A snapshot has replaced the state, so anything may have been recorded.
    func didReplace(_ run: Run)
    func didRequestCancellation()

    /// Keeps the function from starting anything.
    /// - Returns: whether it may have steps to finish.
    func freeze() -> Bool
    /// The grace period of the running steps has begun.
    func didBeginDrain()
}

extension RunExecution: RunListener {
    package var execution: RunExecution { self }

    package var isCatchingUp: Bool {
        state.withLock { !$0.isOver && $0.eviction.isCatchingUp(hasPendingCalls: $0.scheduler.calls.count > 0) }
    }

    package func didRecord(_ record: RecordKey, _ known: RecordedOutcome) {
        let now = environment.loop.now
        let foreign = state.withLock { state in
            state.eviction.touch(at: now)
            if !state.lifecycle.dispatchedSteps.isEmpty, record.kind == .step {
                state.lifecycle.dispatchedSteps.remove(record.key)
            }
            if record.key == StepKey.endRequest, case .value(let value) = known.outcome {
                state.scheduler.cancellation.record(try? environment.codec.decode(value), at: known.place.time)
            } else if record.kind == .step, recorded.relations?.number(of: record.key) != nil {
                state.scheduler.resolveEarly(record, known)
            } else {
                state.scheduler.resolve(record, known)
            }
            return state.foreign?.function
        }
        // An SDK may name such a record after a value that differs in each replay.
        if let foreign, !record.key.isReplayState { foreign.didRecord() }
        executor.wake()
    }

    package func watches(_ child: StepKey?) -> Bool {
        state.withLock {
            !$0.isOver && ($0.scheduler.watchers.watches(child) || child != nil && !$0.mayHaveNewChildEnd)
        }
    }

    package func didChange(_ run: Run, child: StepKey?) {
        if child != nil { state.withLock { $0.mayHaveNewChildEnd = true } }
        for check in state.withLock({ $0.isOver ? [] : $0.scheduler.watchers.checks(for: child) }) { check(run) }
    }

    package func didReplace(_ run: Run) {
        let unresolved = state.withLock { state in
            // The outcomes are not found in their order, so none is delivered before all are known.
            state.scheduler.beginRead()
            state.mayHaveNewChildEnd = true
            state.scheduler.inbox.replace(by: run.messages)
            let sent = (recorded.relations?.outbox.elements ?? []).compactMap(\.value.step).map { RecordKey(.step, $0) }
            return state.scheduler.unresolved + state.scheduler.expected.sorted()
                + sent.filter(state.claims.startedCalls.contains)
        }
        for record in unresolved {
            if record.kind == .receipt {
                state.withLock { state in
                    if let known = state.scheduler.inbox.outcome(of: record.key) {
                        state.scheduler.resolve(record, known)
                    }
                }
            } else if let known = run.outcome(of: record) {
                didRecord(record, known)
            } else if record.kind == .step, run.isArchived(record.key) {
                // Only a replay reads the archive.
                state.withLock { $0.scheduler.endGracePeriod(of: record) }
                drain()
            }
        }
        let cancellation = RecordKey(.step, StepKey.endRequest)
        if let known = run.outcome(of: cancellation) { didRecord(cancellation, known) }
        for check in state.withLock({ $0.isOver ? [] : $0.scheduler.watchers.allChecks }) { check(run) }
        releaseDeliveries()
    }

    package func didRequestCancellation() {
        let foreign = state.withLock { state in
            state.scheduler.cancellation.request()
            return state.foreign?.function
        }
        foreign?.didCancelRun()
        foreign?.recallQueuedAttempts()
        executor.wake()
    }

    package func freeze() -> Bool {
        state.withLock { state in
            state.scheduler.isFrozen = true
            return !state.isOver && state.scheduler.hasStepsToFinish
        }
    }

    package func didBeginDrain() {
        reportFreeze()
        recallQueuedAttempts()
        executor.wake()
    }
}
