package import FlotillaRaft
package import FlotillaValues

// Finds the queues and schedules that have stopped. It runs on the loop, so its work is bounded.

/// The attribute in which a schedule says why its last firing has started nothing.
package let scheduleProblemAttribute = "schedule.problem"
/// Set to "true" with it, because the index finds only whole values.
package let scheduleFailingAttribute = "schedule.failing"

extension WorkflowState {
    /// The number of records that one search for deadlocks reads.
    private static let deadlockBudget = 50_000
    /// A step or a wait is recorded as started only after a second or two, so a younger deadlock may be none.
    private static let deadlockAge: Int64 = 5_000_000_000

    package func queueHealth(in group: GroupID, at now: Int64) -> [QueueHealth] {
        var budget = Self.deadlockBudget
        return queues.lines.sorted { $0.key < $1.key }.map { name, line in
            let age = max(0, now &- (line.waitingSince ?? now))
            var health = QueueHealth(
                name: name.text, running: line.running, queued: line.waiting, oldestSeconds: Int(age / 1_000_000_000))
            if line.held > 0, isDeleted(line, group) { health.blockage = "it was deleted, and still has waiting runs" }
            guard line.waiting > 0, let limits = record(of: line)?.limits else { return health }
            if limits.concurrency == 0 {
                health.blockage = "it has waiting runs, and its concurrency is 0"
            } else if age > Self.deadlockAge, !timeoutClock.isHeld,
                let parent = deadlockedParent(in: line, limits, at: now, &budget)
            {
                health.blockage = "parents such as '\(parent.workflowID)' hold the slots that their children wait for"
            }
            return health
        }
    }

    /// Returns a parent if all slots of the queue, or of one key, belong to runs that wait for a child that needs one.
    private func deadlockedParent(in line: QueueLine, _ limits: WorkflowQueueLimits, at now: Int64, _ budget: inout Int)
        -> RunKey?
    {
        var isAllBlocked = line.running >= limits.concurrency ?? .max
        var blocked: [ByteText: Int] = [:]
        var (position, last) = (UInt64(0), RunKey?.none)
        while let sequence = line.holders.elements(after: position, limit: 1).first?.key {
            guard budget > 0, isAllBlocked || limits.perKey != nil, let key = startOrder[sequence], let run = runs[key],
                let own = run.gate
            else { return nil }
            position = sequence
            budget -= 10
            guard now &- run.lastPlace > Self.deadlockAge, let id = run.onlyAwaitedChild(&budget),
                let child = gate(of: RunKey(key.namespace.text, id)), child.queue == own.queue, child.phase != .delayed
            else {
                isAllBlocked = false
                continue
            }
            last = key
            guard child.key == own.key else { continue }
            blocked[own.key, default: 0] += 1
            if blocked[own.key] == max(line.running(of: own.key), limits.perKey ?? .max) { return key }
        }
        return isAllBlocked ? last : nil
    }

    /// The problems of up to 100 schedules, by name.
    package var failingSchedules: [String: String] {
        var problems: [String: String] = [:]
        let term = RunIndex.Term(attribute: scheduleFailingAttribute, "true")
        // Former executions keep their attributes, and are older than the open one.
        for sequence in index.sequences(of: term, .newest, after: .max, limit: 2_000) where problems.count < 100 {
            guard let key = startOrder[sequence] else { continue }
            let problem = runs.read(key) {
                $0.status.isFinished || $0.type.name != scheduleTypeName
                    ? nil : $0.attributes[ByteText(scheduleProblemAttribute)]
            }
            if let problem = problem ?? nil { problems[InternalID.givenName(of: key.workflowID.text)] = problem.text }
        }
        return problems
    }
}

extension Run {
    /// The latest open child, if the run has no running step and waits for nothing but children.
    fileprivate func onlyAwaitedChild(_ budget: inout Int) -> String? {
        guard status == .running, progress.isEmpty, let children = relations?.children, children.count > 0 else {
            return nil
        }
        budget -= children.count + timers.count + attempts.count + (messages?.asks.count ?? 0)
        var isBusy = false
        timers.visit { if !$1.hasFired, !Timer.isTimeout($1.fingerprint, name: $0.name) { isBusy = true } }
        attempts.visit { if $1.nextAt != nil { isBusy = true } }
        messages?.asks.visit { if $1.outcome == nil, Mailbox($0.name) != nil { isBusy = true } }
        var latest: (startedAt: Int64, id: String)?
        children.visit { _, child in
            if child.end == nil, (child.startedAt, child.workflowID) > latest ?? (.min, "") {
                latest = (child.startedAt, child.workflowID)
            }
        }
        return isBusy ? nil : latest?.id
    }
}
