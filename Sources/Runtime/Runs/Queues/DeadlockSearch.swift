import FlotillaValues

/// Finds parents that hold the slots that their descendants wait for, in any of the group's queues.
///
/// A run is blocked if all runs that could let it continue are blocked. So it is enough to find one run that is not, among
/// those that it reaches. A run in another group counts as such a run.
struct DeadlockSearch {
    /// A step or a wait is recorded as started only after a second or two, so a younger deadlock may be none.
    static let ageMin: Int64 = 5_000_000_000

    /// The slots of a queue, or those of one of its keys.
    private struct Slots: Hashable {
        var queue: ByteText
        var key: ByteText?
    }

    private let state: WorkflowState
    private let now: Int64
    /// The number of records that it may still read, because it runs on the loop.
    private var budget = 50_000

    init(_ state: WorkflowState, at now: Int64) { (self.state, self.now) = (state, now) }

    /// Returns a parent that keeps a waiting run of the line from ever starting.
    mutating func deadlockedParent(in line: QueueLine, perKey: Int?) -> RunKey? {
        // One run stands for those that wait for any slot, and one for those of each key that holds slots.
        let keys = perKey == nil ? [] : holders(of: line).compactMap { state.gate(of: $0)?.key }
        var free: Set<Slots> = []
        for case let waiter? in [line.next(perKey: perKey)] + keys.map(line.first(of:)) {
            if let key = state.startOrder[waiter], let parent = blocker(of: key, unless: &free) { return parent }
        }
        return nil
    }

    private mutating func holders(of line: QueueLine) -> [RunKey] {
        let sequences = line.holders.elements(after: 0, limit: max(1, min(line.running, budget)))
        budget -= sequences.count
        return sequences.compactMap { state.startOrder[$0.key] }
    }

    /// - Parameter free: the slots that are known to be freed some time.
    private mutating func blocker(of start: RunKey, unless free: inout Set<Slots>) -> RunKey? {
        var (parent, hasCycle) = (RunKey?.none, false)
        var pending: [(key: RunKey, behind: Slots?)] = [(start, nil)]
        var (seen, seenSlots): (Set<RunKey>, Set<Slots>) = ([], [])
        // A search that ends early has met only blocked runs, so it reports a cycle among them.
        while budget > 0, let (key, behind) = pending.popLast() {
            guard seen.insert(key).inserted else {
                hasCycle = true
                continue
            }
            budget -= 10
            let run = state.runs.outline(key)
            if let gate = run?.gate, run?.isQueued == true, let line = state.queues.lines[gate.queue],
                let slots = fullSlots(for: gate, in: line), !free.contains(slots)
            {
                guard seenSlots.insert(slots).inserted else {
                    hasCycle = true
                    continue
                }
                for holder in holders(of: line)
                where slots.key == nil || slots.key == state.gate(of: holder)?.key {
                    pending.append((holder, slots))
                }
            } else if let run, !run.isQueued, now &- run.lastPlace > Self.ageMin, let id = onlyAwaitedChild(of: run) {
                pending.append((RunKey(key.namespace.text, id), behind))
                parent = parent ?? key
            } else {
                if let behind { free.insert(behind) }
                return nil
            }
        }
        return budget > 0 || hasCycle ? parent : nil
    }

    private func fullSlots(for gate: RunGate, in line: QueueLine) -> Slots? {
        guard gate.phase != .delayed, let limits = state.record(of: line)?.limits, line.running > 0 else { return nil }
        if line.running(of: gate.key) >= limits.perKey ?? .max { return Slots(queue: gate.queue, key: gate.key) }
        return line.running >= limits.concurrency ?? .max ? Slots(queue: gate.queue) : nil
    }

    private mutating func onlyAwaitedChild(of run: Run) -> String? {
        guard run.status == .running, run.progress.isEmpty, let children = run.relations?.children else { return nil }
        budget -= children.count + run.timers.count + run.attempts.count + (run.messages?.asks.count ?? 0)
        return run.onlyAwaitedChild
    }
}

extension Run {
    /// Nil unless the run has no running step, and waits for nothing but children. Not every such wait is recorded,
    /// so the latest open child stands in for a missing record.
    var onlyAwaitedChild: String? {
        guard status == .running, progress.isEmpty, let children = relations?.children else { return nil }
        var isBusy = false
        timers.visit { if !$1.hasFired, !Run.Timer.isTimeout($1.fingerprint, name: $0.name) { isBusy = true } }
        attempts.visit { if $1.nextAt != nil { isBusy = true } }
        messages?.asks.visit { if $1.outcome == nil, Mailbox($0.name) != nil { isBusy = true } }
        guard !isBusy else { return nil }
        var latest: (time: Int64, id: String)?
        children.visit { key, child in
            guard child.end == nil else { return }
            let wait = steps[ReplayMarker(.awaited, RecordKey(.step, ChildKey.end(of: key))).key]
            let candidate = (wait?.recordedAt ?? child.startedAt, child.workflowID)
            if candidate > latest ?? (.min, "") { latest = candidate }
        }
        return latest?.id
    }
}
