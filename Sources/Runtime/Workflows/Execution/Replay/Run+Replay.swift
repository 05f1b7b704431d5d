import FlotillaRuns
import FlotillaValues

// How much of a run's record a replay has to pass before it reaches code that has never run.

extension Run {
    /// Whether a record of this time exists, and neither an acceptance, a fork nor a retry exempts it.
    func isChecked(_ time: Int64?) -> Bool { time.map { $0 > replayBaseline || $0 < checkedUntil } ?? false }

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
        for (end, _) in awaitedChildren { calls.insert(end) }
        for (_, message) in relations?.outbox.elements ?? [] {
            if let step = message.step { add(RecordKey(.step, step)) }
        }
        return calls
    }

    /// The children whose ends the function has waited for and not got, with the times of that.
    var awaitedChildren: [(end: RecordKey, since: Int64)] {
        var found: [(end: RecordKey, since: Int64)] = []
        steps.visit { key, step in
            guard let marker = ReplayMarker(key), marker.kind == .awaited, steps[marker.call.key] == nil,
                !isArchived(marker.call.key)
            else { return }
            found.append((marker.call, step.recordedAt))
        }
        return found
    }
}
