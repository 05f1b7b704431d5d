import FlotillaActors
import FlotillaValues

// A bulk operation delays the queued children of the runs that it ends. That delay must outlast a hold or a pause.

extension WorkflowState {
    private static let checkInterval: Int64 = 60_000_000_000
    /// How long a cancelled ancestor can clean up. After that, it may have continued, and may need the child.
    private static let cleanupTime: Int64 = 300_000_000_000
    private static let ancestorsMax = 16

    /// Extends such a delay if an ancestor has lacked the time to end the run. Only the ancestors in this group are known.
    /// - Returns: false if the delay is over.
    mutating func extendDelay(of key: RunKey, _ gate: RunGate, _ context: ApplyContext) -> Bool {
        guard runs.read(key, { $0.cancellation == nil }) == true else { return false }
        let stoppedAt = max(gate.ancestorStoppedAt, startOfCleanup(above: key, at: context.time))
        let sinceHold = timeoutClock.deadline(after: 0, context) - timeoutClock.stoppedAt
        guard
            stoppedAt != 0 && context.time - stoppedAt < Self.cleanupTime
                || timeoutClock.stoppedAt != 0 && sinceHold < Self.cleanupTime
        else { return false }
        transition(key) { run in
            run.gate?.ancestorStoppedAt = stoppedAt
            run.gate?.dueAt = context.time(after: Self.checkInterval)
        }
        return true
    }

    /// The latest time at which an ancestor began to end, or 0. It is `now` for an ancestor that cannot begin yet.
    private func startOfCleanup(above key: RunKey, at now: Int64) -> Int64 {
        var (parent, latest) = (runs.outline(key)?.relations?.parent, Int64(0))
        for _ in 0..<Self.ancestorsMax {
            guard let next = parent.map({ RunKey(key.namespace.text, $0.workflowID) }), let run = runs.outline(next),
                !InternalID.isInternal(next.workflowID.text)
            else { break }
            // Its children are closed by later commands.
            if run.status.isFinished { return max(latest, run.finishedAt ?? 0) }
            if run.status != .running || run.isQueued { return now }
            if run.cancellation != nil, let known = runs.resident(next) {
                latest = max(latest, known.value.steps[.endRequest]?.recordedAt ?? now)
            }
            parent = run.relations?.parent
        }
        return latest
    }
}
