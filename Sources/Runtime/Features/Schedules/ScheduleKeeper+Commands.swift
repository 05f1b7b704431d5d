import FlotillaActors
import FlotillaIO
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
                state.apply(amendment, at: Schedule.wholeSeconds(try await context.now()))
            case .command(.pause(let note)):
                if isUpgraded, !state.isPaused { try await keepOverdueFirings() }
                (state.isPaused, state.note) = (true, note)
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
            case .command(.replace(let schedule)):
                let now = Schedule.wholeSeconds(try await context.now())
                try await check(schedule, now)
                let mayBeOverdue = isUpgraded || state.pauses != nil
                let hasSameTimes =
                    schedule.everySeconds == state.schedule.everySeconds && schedule.cron == state.schedule.cron
                    && schedule.timeZone == state.schedule.timeZone && schedule.until == state.schedule.until
                if state.schedule.overlap == .allow, schedule.overlap != .allow {
                    watch(state.recent.map(\.workflowID))
                    if watchesRuns { state.hasUntrackedRuns = true }
                }
                state.schedule = schedule
                if !mayBeOverdue || !hasSameTimes { (state.anchor, state.last, state.pauses) = (now, now, nil) }
                if isUpgraded, !hasSameTimes, !state.queue.isEmpty {
                    state.skipped += state.queue.count
                    (state.queue, state.retryAt) = ([], nil)
                    try await report(nil)
                }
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
            for firing in firings { try await handle(firing) }
        } else {
            try enqueue(backfilled: firings)
            try await startQueued()
        }
    }
}
