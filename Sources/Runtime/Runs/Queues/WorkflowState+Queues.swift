import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaValues

// Queued runs are admitted when a command is applied, so every replica admits the same ones. The command that frees a
// slot also fills it. Only timers, and work that exceeds a command's portion, need the leader's `AdvanceQueues`.

extension WorkflowState {
    /// How many runs any command admits, settles or times out. All replicas must use the same number.
    private static let inlinePortion = 64

    /// Ends a command that has changed runs with gates.
    ///
    /// It fires only the timers that are due at once. The leader decides about the others, because it knows of a hold.
    mutating func advanceTouchedQueues(_ context: ApplyContext) {
        advanceQueues(limit: Self.inlinePortion, firingUntil: 0, context)
    }

    /// Fires the timers that are due, and then advances the touched queues.
    mutating func advanceQueues(
        limit: Int, firingUntil due: Int64, only chosen: [UInt64]? = nil, _ context: ApplyContext
    ) {
        // What happens here is not the deed of the command's principal, nor of a run's owner.
        var context = context
        (context.principal, context.ownerEpoch) = ("", 0)
        for sequence in chosen ?? [] {
            // The end of a delay makes the run due again, for its start.
            for _ in 0..<2 {
                let isDue = startOrder[sequence].flatMap(runs.outline).map { queues.isDue($0, by: due, timeoutClock) }
                if isDue == true { fireGateTimer(of: sequence, context) }
            }
        }
        for _ in 0..<(chosen == nil ? limit : 0) {
            guard let timer = queues.firstTimer(by: timeoutClock), timer.time <= due else { break }
            fireGateTimer(of: timer.sequence, context)
        }
        var budget = limit
        for name in Set(queues.touched).sorted() {
            // Each queue gets a step, so a long one cannot starve the others.
            while step(name, context) {
                budget -= 1
                if budget <= 0 { break }
            }
            // The migrator takes what has come to the wrong group to the queue's home.
            if let record = queues.lines[name]?.record, !isHome(of: record, context.group) { changes.deliveries = true }
        }
        queues.touched.removeAll(keepingCapacity: true)
    }

    /// When `AdvanceQueues` has something to do next; nil if only another command can change that.
    package var queuesDueAt: Int64? {
        (queues.lines.values.compactMap(dueTime) + [queues.firstTimer(by: timeoutClock)?.time].compactMap(\.self)).min()
    }

    func dueTime(of line: QueueLine) -> Int64? {
        guard let record = record(of: line) else { return nil }
        if line.unsettled.count > 0 { return 0 }
        return candidate(in: line, record) == nil ? nil : record.nextStartAt
    }

    func record(of line: QueueLine) -> QueueRecord? { runs.resident(line.record)?.value.queueRecord }

    /// The run that only the rate limit can still hold back.
    private func candidate(in line: QueueLine, _ record: QueueRecord) -> UInt64? {
        guard !timeoutClock.isHeld, line.members >= record.members, line.running < record.limits.concurrency ?? .max
        else {
            return nil
        }
        return line.next(perKey: record.limits.perKey)
    }

    /// Settles or admits one run.
    /// - Returns: false if there was none.
    private mutating func step(_ name: ByteText, _ context: ApplyContext) -> Bool {
        // No copy of the line may outlive these reads, or a change would copy its maps.
        if let sequence = queues.lines[name]?.unsettled.first?.key, let key = startOrder[sequence] {
            return settle(key, in: name, context) || leaveDeletedQueue(name, context)
        }
        let sequence = queues.lines[name].flatMap { line in
            record(of: line).flatMap { $0.nextStartAt <= context.time ? candidate(in: line, $0) : nil }
                .flatMap { mustLoad(toAdmit: $0, in: line) ? nil : $0 }
        }
        guard let key = sequence.flatMap({ startOrder[$0] }), let gate = gate(of: key) else { return false }
        // Two debounced runs of a key meet only here if one of them was moving when the other one started.
        if gate.isDebounced, supersede(like: key, in: name, context) { return true }
        let turn = changeRecord(of: name) { record in
            record.noteStart(at: context.time)
            return record.nextNumber(at: context.time)
        }
        letStart(key, context)
        if let turn, let next = queues.lines[name]?.first(of: gate.key).flatMap({ startOrder[$0] }) {
            transition(next) { $0.gate?.turn = turn }
        }
        return true
    }

    /// Whether a queue's record is nowhere in the fleet.
    func isDeleted(_ line: QueueLine, _ group: GroupID) -> Bool {
        isHome(of: line.record, group) && record(of: line) == nil && absence(of: line.record).code == .noSuchRun
    }

    /// Releases one finished run of a queue that was deleted by force, so that it can be pruned.
    private mutating func leaveDeletedQueue(_ name: ByteText, _ context: ApplyContext) -> Bool {
        let sequence = queues.lines[name].flatMap { isDeleted($0, context.group) ? $0.leaving.first?.key : nil }
        guard context.featureLevel >= FeatureLevel.release4, let key = sequence.flatMap({ startOrder[$0] }) else {
            return false
        }
        transition(key) { $0.gate?.isMember = false }
        return true
    }

    func gate(of key: RunKey) -> RunGate? {
        guard let run = runs.resident(key) else { return runs.outline(key)?.gate }
        return run.value.gate
    }

    /// - Returns: nil if the record is not in this group.
    private mutating func changeRecord(of name: ByteText, _ change: (inout QueueRecord) -> Int64) -> Int64? {
        guard let (key, members) = queues.lines[name].map({ ($0.record, $0.members) }) else { return nil }
        return update(key) { run -> Int64? in
            guard var record = run.queueRecord else { return nil }
            // A queue that was deleted by force and set again finds members that it has not counted.
            record.members = max(record.members, members)
            defer { run.queueRecord = record }
            return change(&record)
        } ?? nil
    }

    /// Makes an open run join its queue, or a finished one leave it.
    /// - Returns: false if the record is not in this group.
    @discardableResult
    mutating func settle(_ key: RunKey, in name: ByteText, _ context: ApplyContext) -> Bool {
        guard let gate = gate(of: key) else { return false }
        let ticket = changeRecord(of: name) { record in
            record.members += gate.isMember ? -1 : 1
            return record.nextNumber(at: context.time)
        }
        guard let ticket else { return false }
        var settled = gate
        (settled.isMember, settled.ticket, settled.turn) = (!gate.isMember, ticket, ticket)
        if gate.debouncedUntil != 0, gate.firstTicket == 0 { settled.firstTicket = ticket }
        transition(key) { $0.gate = settled }
        if settled.isMember, gate.isDebounced { _ = supersede(like: key, in: name, isJoining: true, context) }
        return true
    }

    /// Cancels the older of two debounced runs of a key.
    private mutating func supersede(
        like run: RunKey, in name: ByteText, isJoining: Bool = false, _ context: ApplyContext
    ) -> Bool {
        guard let key = runs.read(run, { $0.debounceKey }), let pair = queues.lines[name]?.superseded(of: key),
            let old = startOrder[pair.old],
            let new = startOrder[pair.new]
        else { return false }
        // An older run that joins again has no place to pass on.
        if !isJoining || old != run, let former = gate(of: old), var gate = gate(of: new), gate.debouncedUntil != 0 {
            // Otherwise, each start would send the work to the back of a busy queue.
            if former.phase == .waiting || former.keepsTurn {
                (gate.ticket, gate.turn, gate.keepsTurn) = (former.ticket, former.turn, true)
            }
            if former.debouncedUntil < gate.debouncedUntil {
                (gate.debouncedUntil, gate.dueAt) = (former.debouncedUntil, min(gate.dueAt, former.debouncedUntil))
                if former.phase == .waiting, former.debouncedUntil <= context.time { gate.phase = .waiting }
            }
            transition(new) { $0.gate = gate }
        }
        cancelUnstarted(old, Run.Request(reason: "superseded by '\(new.workflowID)'", requestedAt: context.time))
        return true
    }

    /// Ends a run that has nothing to undo, without a slot.
    mutating func cancelUnstarted(_ key: RunKey, _ request: Run.Request) {
        transition(key) { run in
            (run.status, run.finishedAt) = (.cancelled, request.requestedAt)
            (run.cancellation, run.intervention) = (request, nil)
        }
        changes.stopped.append(key)
        closeRelations(key, time: request.requestedAt)
    }

    private mutating func letStart(_ key: RunKey, _ context: ApplyContext) {
        guard var gate = gate(of: key), let chosen = runs.read(key, { leastLoadedNode(for: $0.type) }) else { return }
        (gate.phase, gate.hasRun) = (.admitted, true)
        gate.dueAt = gate.timeout == 0 ? 0 : timeoutClock.deadline(after: gate.timeout, context)
        if context.featureLevel >= FeatureLevel.release4,
            queues.lines[gate.queue].flatMap(record(of:))?.limits.rate != nil
        {
            (gate.admittedAt, gate.awaitsNode) = (context.time, chosen == nil)
        }
        transition(key) { run in
            run.gate = gate
            if let chosen { run.assign(to: chosen) } else { run.status = .parked }
        }
    }

    private mutating func fireGateTimer(of sequence: UInt64, _ context: ApplyContext) {
        guard let key = startOrder[sequence], var gate = gate(of: key) else {
            preconditionFailure("run \(sequence) has a timer and no gate")
        }
        switch gate.phase {
        case .delayed:
            if gate.awaitsAncestor, extendDelay(of: key, gate, context) { return }
            // Its key must not overtake those that have been waiting meanwhile.
            (gate.phase, gate.turn) = (.waiting, gate.keepsTurn ? gate.turn : max(gate.turn, context.time))
            if context.featureLevel < FeatureLevel.release4 { gate.dueAt = 0 }
            transition(key) { $0.gate = gate }
        case .waiting: letStart(key, context)
        case .admitted, .expired: fireTimeout(of: key, gate, context)
        }
    }

    /// Whether a run holds a slot of a queue in which others wait.
    package func holdsWantedSlot(_ key: RunKey) -> Bool {
        gate(of: key).map { !$0.isHeld && queues.lines[$0.queue]?.waiting ?? 0 > 0 } ?? false
    }

    // MARK: What users see

    func obstacle(of run: Run, _ gate: RunGate) -> RunGate.Obstacle {
        guard let line = queues.lines[gate.queue] else { return .turn }
        guard let record = record(of: line) else { return .absence }
        guard line.members >= record.members else { return .move }
        if timeoutClock.isHeld { return .hold }
        let parent = run.relations?.parent.flatMap { self.gate(of: RunKey(line.record.namespace.text, $0.workflowID)) }
        let parentsKey = parent.flatMap { $0.queue == gate.queue && !$0.isHeld ? $0.key : nil }
        if line.running(of: gate.key) >= record.limits.perKey ?? .max {
            return parentsKey == gate.key ? .parent : .perKey
        }
        if line.running >= record.limits.concurrency ?? .max { return parentsKey == nil ? .concurrency : .parent }
        return record.limits.rate == nil ? .turn : .rate
    }

    /// - Returns: nil if the queue's record is not in this group.
    package func queue(named name: String) -> WorkflowQueue? {
        guard let line = queues.lines[ByteText(name)], let record = record(of: line) else { return nil }
        var queue = WorkflowQueue(name: name, limits: record.limits)
        (queue.running, queue.queued, queue.delayed) = (line.running, line.waiting, line.held - line.waiting)
        queue.moving = max(0, record.members - line.members)
        return queue
    }
}
