import FlotillaRuns
import FlotillaValues

// How much of a run's record a replay has to pass before it reaches code that has never run.

extension Run {
    /// The number of outcomes and timers that the workflow function asks for again.
    var replayedRecordCount: UInt64 {
        var count = stepCount + UInt64(timers.count) + (messages?.metCount ?? 0)
        attempts.visit { if $1.nextAt == nil { count += 1 } }
        checkpoints.visit { name, _ in count += CheckpointWriter(name, in: self).functionWriteCount }
        steps.visit { key, _ in if InnerKey.isInner(key) { count -= 1 } }
        return count
    }

    /// The calls that are recorded as started and have no outcome: running steps, backoffs, waits and deliveries.
    var startedCalls: Set<RecordKey> {
        var calls: Set<RecordKey> = []
        func add(_ record: RecordKey) { if outcome(of: record) == nil { calls.insert(record) } }
        attempts.visit { step, _ in add(RecordKey(.step, step)) }
        for (step, progress) in progress where progress.begunAt != 0 { add(RecordKey(.step, step)) }
        messages?.asks.visit { ask, _ in
            add(ConditionKey(ask: ask).map { RecordKey(.step, $0.step) } ?? RecordKey(.receipt, ask))
        }
        for (_, message) in relations?.outbox.elements ?? [] {
            if let step = message.step { add(RecordKey(.step, step)) }
        }
        return calls
    }
}
