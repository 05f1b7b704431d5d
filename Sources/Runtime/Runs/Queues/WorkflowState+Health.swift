import FlotillaActors
package import FlotillaRaft
package import FlotillaValues

// Finds the queues and schedules that have stopped. It runs on the loop, so its work is bounded.

/// The attribute in which a schedule says why its last firing has started nothing.
package let scheduleProblemAttribute = "schedule.problem"
/// Set to "true" with it, because the index finds only whole values.
package let scheduleFailingAttribute = "schedule.failing"

extension WorkflowState {
    package func queueHealth(in group: GroupID, at now: Int64) -> [QueueHealth] {
        var search = DeadlockSearch(self, at: now)
        return queues.lines.sorted { $0.key < $1.key }.map { name, line in
            let age = max(0, now &- (line.waitingSince ?? now))
            var health = QueueHealth(
                name: name.text, running: line.running, queued: line.waiting, oldestSeconds: Int(age / 1_000_000_000))
            if line.held > 0, isDeleted(line, group) { health.blockage = "it was deleted, and still has waiting runs" }
            guard line.waiting > 0, let limits = record(of: line)?.limits else { return health }
            if limits.concurrency == 0 {
                health.blockage = "it has waiting runs, and its concurrency is 0"
            } else if age > DeadlockSearch.ageMin, !timeoutClock.isHeld,
                let parent = search.deadlockedParent(in: line, perKey: limits.perKey)
            {
                health.blockage = "parents such as '\(parent.workflowID)' hold the slots that their children wait for"
            }
            return health
        }
    }

    /// The ID of a run whose cleanup is unfinished, by workflow type.
    package var unfinishedCleanups: [String: String] {
        var found: [String: String] = [:]
        for (_, key) in uncleaned.elements(after: 0, limit: 100) {
            if let type = runs.read(key, { $0.type.name }), found[type] == nil { found[type] = key.workflowID.text }
        }
        return found
    }

    /// A step of a cancelled run that has been silent for a minute, by workflow type.
    package func stuckCancellations(at now: Int64) -> [String: String] {
        let limit = now &- 60_000_000_000
        var found: [String: String] = [:]
        for (_, key) in cancelling.elements(after: 0, limit: 100) {
            guard let run = runs.resident(key)?.value, found[run.type.name] == nil,
                let request = run.cancellation, max(request.requestedAt, run.interruptedAt) < limit
            else { continue }
            var latest = run.progress.filter { $0.value.begunAt != 0 }.mapValues(\.recordedAt)
            run.attempts.visit { step, failed in latest[step] = max(latest[step] ?? .min, failed.nextAt ?? .max) }
            let silent = latest.filter { $0.value < limit && run.steps[$0.key] == nil && !run.isArchived($0.key) }
            if let step = silent.keys.min() { found[run.type.name] = "step \(step) of '\(key.workflowID.text)'" }
        }
        return found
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
