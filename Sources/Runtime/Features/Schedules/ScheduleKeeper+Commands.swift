import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension ScheduleKeeper {
    mutating func handleCommand() async throws {
        let request = try await context.receive(ScheduleWorkflow.control)
        do {
            switch request.input {
            case .amend(let amendment):
                guard amendment.revision == state.revision else {
                    throw WorkflowError(.invalidInput, "the schedule has changed since it was read")
                }
                let now = Schedule.wholeSeconds(try await context.now())
                if amendment.isRescheduled { try await countOverdueFirings(at: now) }
                changeOverlap(to: amendment.schedule.overlap, at: now)
                state.apply(amendment, at: now)
            case .command(.pause(let note)):
                if isUpgraded, !state.isPaused { try await keepOverdueFirings() }
                (state.isPaused, state.note) = (true, isUpgraded ? note.cut(WorkflowLimits.reasonBytesMax) : note)
                if isUpgraded { (state.holdsQueue, state.retryAt) = (true, nil) }
                try await report(nil)
            // Both commands restart the timing, so repeating one would drop the overdue firings.
            case .command(.resume) where isUpgraded && !state.isPaused: break
            case .command(.replace(state.schedule)) where isUpgraded: break
            case .command(.resume):
                (state.isPaused, state.note) = (false, "")
                let (known, now) = (state, try await context.now().nanoseconds)
                state.endPause(at: try await context.step("resume") { _ in try known.dueTime(by: now) })
                if state.holdsQueue == true { try await startQueued() }
            case .command(.replace(let schedule)): try await replace(with: schedule)
            case .command(.trigger):
                if state.queue.isEmpty { state.holdsQueue = nil }
                try await handle(try await context.now().nanoseconds)
            case .command(.backfill(let start, let end)): try await backfill(from: start, to: end)
            }
        } catch let error as WorkflowError
            where error.code == .invalidInput || error.code == .stepFailed || error.code != .cancelled && isUpgraded
        {
            return try await request.reject(error.message)
        }
        // The caller may read the schedule as soon as the reply is recorded.
        published.set(state)
        try await request.reply(state.reply)
    }

    private mutating func replace(with schedule: Schedule) async throws {
        let (old, now) = (state.schedule, Schedule.wholeSeconds(try await context.now()))
        try await check(schedule, now)
        let hasSameTimes =
            isUpgraded
            ? schedule.hasSameTimes(as: old)
            : (schedule.everySeconds, schedule.cron, schedule.timeZone, schedule.until) == (
                old.everySeconds, old.cron, old.timeZone, old.until
            )
        changeOverlap(to: schedule.overlap, at: now)
        if hasSameTimes, isUpgraded || state.pauses != nil { return state.adopt(schedule, at: now) }
        try await countOverdueFirings(at: now)
        (state.schedule, state.anchor, state.last, state.pauses) = (schedule, now, now, nil)
        guard isUpgraded, !state.queue.isEmpty else { return }
        state.skipped += state.queue.count
        (state.queue, state.retryAt) = ([], nil)
        try await report(nil)
    }

    private mutating func changeOverlap(to overlap: ScheduleOverlap, at now: Int64) {
        guard isUpgraded, overlap != state.schedule.overlap else { return }
        if state.schedule.overlap == .allow {
            watch(state.recent.map(\.workflowID))
            state.hasUntrackedRuns = true
        } else if overlap == .allow, !state.queue.isEmpty, state.holdsQueue != true {
            // The queued firings would otherwise wait for a run that may hang.
            state.retryAt = now
        }
    }

    /// Counts the firings that new times drop. The count is recorded, because it depends on the node's time zones.
    private mutating func countOverdueFirings(at now: Int64) async throws {
        guard isUpgraded else { return }
        let known = state
        let count = try await context.step("overdue") { _ in try known.overdueCount(at: now) }
        state.skipped += count
    }

    /// A schedule that waits for its time zone or catches up has firings from before the pause, which it still owes.
    private mutating func keepOverdueFirings() async throws {
        let (known, loop) = (state, context.execution.environment.loop)
        let time = try await context.step("pause") { _ in try known.overdueTime(at: loop.wallNow.nanoseconds) }
        if let time { state.beginPause(at: time) }
    }

    /// Recorded, as what nodes know of time zones may differ.
    private func check(_ schedule: Schedule, _ now: Int64) async throws {
        let problem = try await context.step("check") { _ -> String in
            do {
                try schedule.checkable(replacing: state.schedule).check(at: now)
                return ""
            } catch let error as WorkflowError {
                return error.message
            }
        }
        if !problem.isEmpty { throw WorkflowError(.invalidInput, problem) }
    }

    private mutating func enqueue(backfilled firings: [Int64]) throws {
        guard isUpgraded else { return enqueue(firings) }
        let added = Set(firings).subtracting(state.queue).sorted()
        guard state.queue.count + added.count <= ScheduleState.queueMax else {
            throw WorkflowError(
                .invalidInput,
                "\(state.queue.count) firings are queued, and \(added.count) more would exceed the limit of "
                    + "\(ScheduleState.queueMax); backfill a shorter range, or try again later")
        }
        enqueue(added)
        state.lastBackfilled = added.last ?? state.lastBackfilled
    }

    /// Retention may remove such a run before its firing has left the queue, and the firing would then repeat it.
    private func withoutRetainedRuns(_ firings: [Int64]) async throws -> [Int64] {
        guard isUpgraded else { return firings }
        let (router, known, reuse) = (router, state, state.schedule.options?.reuseID ?? .never)
        let missing = try await context.step("retained") { _ -> [Int64]? in
            let needed = await concurrently(firings) { firing -> Bool? in
                let id = known.workflowID(of: firing)
                do {
                    guard let run = try await router?.perform(DescribeRun(id: id, isBrief: true), on: id) else {
                        return true
                    }
                    let isReused = reuse == .always || reuse == .ifUnsuccessful && run.info.status != .completed
                    return run.info.status.isFinished && isReused
                } catch {
                    return (error as? WorkflowError)?.code == .notFound ? true : nil
                }
            }
            return needed.contains(nil) ? nil : zip(firings, needed).filter { $1 == true }.map(\.0)
        }
        guard let missing else {
            throw WorkflowError(
                .unavailable, "a cluster that may have runs of this range does not respond; try again later")
        }
        return missing
    }

    private mutating func backfill(from start: Int64, to end: Int64) async throws {
        let state = self.state
        let firings = try await context.step("backfill") { _ in
            try state.firings(from: start, to: end, limit: ScheduleState.queueMax + 1)
        }
        guard firings.count <= ScheduleState.queueMax else {
            throw WorkflowError(
                .invalidInput,
                "the range has more than \(ScheduleState.queueMax) firings; backfill a shorter range")
        }
        if state.schedule.overlap == .allow, state.retryAt == nil {
            if state.queue.isEmpty { self.state.holdsQueue = nil }
            if isUpgraded { self.state.lastBackfilled = firings.last ?? state.lastBackfilled }
            for firing in firings { try await handle(firing) }
        } else {
            let new = try await withoutRetainedRuns(firings)
            try enqueue(backfilled: new)
            try await startQueued()
        }
        guard isUpgraded, let first = firings.first, let last = firings.last, last > state.last else { return }
        let now = try await context.now().nanoseconds
        self.state.settle(from: first, through: min(last, now))
    }
}
