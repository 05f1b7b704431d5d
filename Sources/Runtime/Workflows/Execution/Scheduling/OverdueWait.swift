import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// A recorded wait whose deadline passed while nothing executed its run. Outcomes are delivered in the order of their records,
/// so a message from after the deadline would win. The wait's end is therefore recorded with an earlier time.
final class OverdueWait: Sendable {
    /// A live execution may have acted on a message that was less late, and been lost before it recorded the receipt.
    static let tolerance: Int64 = 1_000_000_000

    let deadline: Int64
    let outcome: Outcome
    /// Returns the operation that ends the wait at a time.
    let end: @Sendable (Int64) -> WorkflowOperation

    fileprivate init(deadline: Int64, outcome: Outcome, end: @escaping @Sendable (Int64) -> WorkflowOperation) {
        (self.deadline, self.outcome, self.end) = (deadline, outcome, end)
    }
}

extension RunExecution {
    /// Returns nil unless the wait is open and its deadline has passed.
    private func overdue(
        _ call: RecordKey, from start: Int64, until deadline: Int64?,
        _ make: (Int64) throws -> OverdueWait
    ) rethrows -> OverdueWait? {
        guard let deadline, start < .max, recorded.outcome(of: call) == nil, followsRelease4,
            deadline < max(recorded.lastPlace, environment.loop.wallNow.nanoseconds)
        else { return nil }
        return try make(max(deadline, start + 1, recorded.startedAt))
    }

    func overdue(timer: StepKey, _ known: Run.Timer) -> OverdueWait? {
        overdue(RecordKey(.sleep, timer), from: known.startedAt, until: known.deadline) { [address] in
            OverdueWait(deadline: $0, outcome: .done) { .fireTimer(address, timer, at: $0) }
        }
    }

    func overdue(ask: StepKey) -> OverdueWait? {
        guard let known = recorded.messages?.asks[ask] else { return nil }
        // An awakeable takes no answer after its own deadline.
        let isAnswered = recorded.messages?.messages[StepKey(ask.name.text, 0)] != nil
        let deadline = isAnswered ? known.deadline : recorded.messages?.end(of: ask)
        return overdue(RecordKey(.receipt, ask), from: known.recordedAt, until: deadline) { [address] in
            OverdueWait(deadline: $0, outcome: .receipt(.timedOut)) {
                .message(.take(address, ask: ask, isDue: true, at: $0))
            }
        }
    }

    func overdue(condition: ConditionKey) throws -> OverdueWait? {
        guard let known = recorded.messages?.asks[condition.ask], !recorded.isArchived(condition.step) else {
            return nil
        }
        return try overdue(RecordKey(.step, condition.step), from: known.recordedAt, until: known.deadline) {
            let (address, step, value) = (address, condition.step, try environment.codec.encode(Array("[]".utf8)))
            return OverdueWait(deadline: $0, outcome: .value(value)) {
                .recordStep(address, step, value: value, at: $0)
            }
        }
    }

    /// Ends a wait at an earlier time. The scheduler delivers nothing until it has the result.
    func expire(_ call: RecordKey, _ wait: OverdueWait, at time: Int64) {
        let finish: @Sendable (Bool) -> Void = { [self] hasEnded in
            let place = EventPosition(time: time, kind: call.kind, key: call.key)
            state.withLock { state in
                if hasEnded { state.scheduler.replaceOutcome(of: call, by: .init(place: place, outcome: wait.outcome)) }
                state.scheduler.endRead()
            }
            executor.wake()
        }
        // Such a wait may have ended before the deadline, and has had no turn to record that.
        guard !state.withLock({ $0.scheduler.checksOfWaits }).contains(where: { $0() }) else {
            state.withLock { $0.scheduler.misorderedMailbox = nil }
            return finish(false)
        }
        guard !isDryRun else { return finish(true) }
        warnIfMisordered()
        submit(wait.end(time), refused: { _ in finish(false) }, done: { _ in finish(true) })
    }
}
