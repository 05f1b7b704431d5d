import FlotillaRaft
import FlotillaValues

// A queue also admits runs that no node or worker can execute, because they would otherwise block its other workflows.
// Those runs would exceed the rate by beginning together, so they return to their places when the outage ends.

extension WorkflowState {
    /// Counts the first lease of a run against its queue's rate, or returns the run to the queue.
    /// - Returns: whether the run was returned.
    mutating func defersFirstLease(_ address: RunAddress, _ context: ApplyContext) throws(Refused) -> Bool {
        let key = RunKey(context.namespace, address.workflowID)
        guard let gate = gate(of: key), gate.admittedAt != 0 else { return false }
        var mayReturn = false
        _ = try withOwnedRun(address, context, whilePaused: false) { run in
            // A node may have begun the run before its workflow moved to workers.
            mayReturn = run.lastPlace <= gate.admittedAt && run.cancellation == nil
            run.gate?.admittedAt = 0
            return OperationResult()
        }
        guard mayReturn, let (home, limits) = queues.lines[gate.queue].map({ ($0.record, record(of: $0)?.limits) })
        else {
            return false
        }
        // A newer run of the key could overtake this one, and the last input must win.
        if gate.isDebounced, limits?.perKey != 1, limits?.concurrency != 0 { return false }
        guard update(home, { $0.queueRecord?.takeLease(at: context.time) == false }) == true else { return false }
        transition(key) { $0.returnToQueue() }
        return true
    }
}

extension Run {
    /// The time of a message from outside, which does not show that the run has begun.
    mutating func placeOfMessage(_ context: ApplyContext) -> Int64 {
        let previous = lastPlace
        let next = placeWithoutProgress(context)
        if let time = gate?.admittedAt, time != 0, previous <= time { gate?.admittedAt = next }
        return next
    }

    /// Frees the run's slot and stops its timeout. The run keeps its ticket.
    mutating func returnToQueue() {
        let hasRun = lastPlace != 0 || interruptedAt > 0
        (status, owner) = (.running, nil)
        gate?.phase = .waiting
        gate?.dueAt = 0
        gate?.hasRun = hasRun
    }
}
