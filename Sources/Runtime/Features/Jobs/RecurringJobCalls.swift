import FlotillaActors
import FlotillaFeatures
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// A recurring job is a schedule, whose firings are one-time jobs: its occurrences.

extension WorkflowRouter {
    /// The reason of occurrences that are resumed with their recurring job.
    private static let pausedTogether = "its recurring job is paused"
    /// How many occurrences are changed at a time.
    private static let occurrencesBreadth = 50
    /// How many pages of runs one page of recurring jobs looks through.
    private static let pagesMax = 20

    func createRecurring(_ job: Job, id: String, _ order: JobOrder) async throws -> (job: JobDescription, isNew: Bool) {
        var schedule = Schedule(JobWorkflow.typeName, everySeconds: 1, input: try order.scheduleInput)
        if case .cron(let cron, let zone) = job.time {
            (schedule.cron, schedule.timeZone, schedule.everySeconds) = (cron, zone, nil)
        }
        if case .every(let seconds) = job.time { schedule.everySeconds = seconds }
        (schedule.overlap, schedule.catchUpSeconds) = (job.overlap, Int(job.catchUp.components.seconds))
        (schedule.until, schedule.attributes) = (job.until?.nanoseconds, try attributes(of: job, madeBy: id))
        // First, because a creation may be repeated after the schedule has ended.
        var run = try await findRun(ofJob: id)
        if run == nil {
            let now = Schedule.wholeSeconds(core.loop.wallNow)
            try ScheduleState.check(schedule, from: order.from, at: now)
            let state = ScheduleState(name: JobID.workflow(id), schedule, from: order.from, at: now)
            var own = try attributes(of: job)
            own[JobAttribute.recurs] = JobAttribute.yes
            // With the workflow ID of a one-time job, only one of the two can be created. Older nodes would misread it.
            let sharesID = core.featureLevel.agreed >= FeatureLevel.release3
            let runID = sharesID ? JobID.workflow(id) : JobID.formerSchedule(id)
            if try await beginSchedule(state, id: runID, attributes: own) {
                let created = try await self.job(id)
                return (created, true)
            }
            run = try await findRun(ofJob: id)
        }
        guard let run else { throw Self.alreadyRun(id) }
        guard run.isRecurringJob else { throw Self.taken(id) }
        let known = try await recurringJob(run)
        guard let others = known.recurrence?.schedule else { throw Self.taken(id) }
        schedule.input = others.input
        guard others == schedule, order.isSame(as: try others.jobOrder, id: id, codec: engines.codec) else {
            throw Self.taken(id)
        }
        return (known, false)
    }

    func schedule(of run: WorkflowDescription) async throws -> ScheduleDescription {
        guard run.info.status.isFinished else {
            return try await query(run.info.workflowID, ScheduleWorkflow.description, true)
        }
        let state = try JSONCoding.decode(ScheduleState.self, from: run.input)
        var known = state.description
        // A cancelled job does not wait for its time zone.
        known.problem = state.problem
        return known
    }

    func recurringJob(_ run: WorkflowDescription) async throws -> JobDescription {
        let known = try await schedule(of: run)
        var job = JobDescription(known, order: try known.schedule.jobOrder, run: run.info)
        guard job.status == .open, known.next.isEmpty, known.queued == 0 else { return job }
        if known.lacksTimeZone == true {
            // The next times are unknown, so only the end of the last catch-up window shows that none is left.
            let earliest = core.loop.wallNow.nanoseconds - Int64(known.schedule.catchUpSeconds) * Schedule.second
            guard let until = known.schedule.until, until < earliest else { return job }
            job.problem = nil
        }
        // The schedule has ended, so the job's outcome is that of its occurrences.
        let count = try await count(JobFilter(madeBy: job.id).runs)
        let statuses = Set(count.byStatus.filter { $0.value > 0 }.keys.map(JobStatus.init))
        if !count.unavailable.isEmpty {
            job.problem = WorkflowError.incomplete(without: count.unavailable).message
        } else if statuses.isDisjoint(with: [.open, .paused]) {
            let dead = count.byStatus[.failed] ?? 0
            job.status = dead > 0 || known.fired == 0 ? .dead : statuses == [.cancelled] ? .cancelled : .delivered
            if job.status == .dead {
                job.problem = dead > 0 ? "dead occurrences: \(dead)" : known.problem ?? "every occurrence was skipped"
            } else if statuses.isEmpty {
                job.problem = "retention has removed its occurrences, so their outcomes are unknown"
            }
        }
        return job
    }

    /// The filter is applied to descriptions, because an update does not change the attributes of the schedule's run.
    func recurringJobs(_ filter: JobFilter, after: String?, limit: Int) async throws -> JobPage {
        guard filter.madeBy == nil else {
            throw WorkflowError(.invalidInput, "madeBy selects occurrences, so it cannot be combined with recurring")
        }
        let runs = WorkflowFilter(type: ScheduleWorkflow.typeName, attributes: [JobAttribute.recurs: JobAttribute.yes])
        let wanted = filter.runs.attributes
        var result = JobPage(jobs: [], next: after)
        for _ in 0..<Self.pagesMax {
            let page = try await list(runs, after: result.next, limit: limit - result.jobs.count)
            for info in page.runs where info.status != .continued {
                do {
                    let job = try await job(InternalID.givenName(of: info.workflowID))
                    guard let known = job.recurrence?.schedule.attributes, filter.status ?? job.status == job.status,
                        wanted.allSatisfy({ known[$0.key] == $0.value })
                    else { continue }
                    result.jobs.append(job)
                } catch let error as WorkflowError where error.code == .notFound {
                    // Deleted meanwhile.
                }
            }
            result.unavailable = Set(result.unavailable + page.unavailable).sorted()
            result.next = page.next
            if page.next == nil || result.jobs.count >= limit || !page.unavailable.isEmpty { break }
        }
        return result
    }

    /// The schedule is changed first, so that it starts no occurrence that would be missed.
    func changeRecurring(_ id: String, runID: String, _ action: JobAction, reason: String) async throws {
        func send(_ command: ScheduleCommand) async throws {
            _ = try await update(runID, ScheduleWorkflow.control, .command(command), updateID: randomName())
        }
        switch action {
        case .trigger: try await send(.trigger)
        case .pause:
            try await send(.pause(note: reason))
            // A repeated pause keeps its reason, and holds off an open bulk resume.
            try await forOccurrences(of: id, [.running, .parked, .paused], stoppingBy: .pause) {
                try await controlRun($0.workflowID, .pause, reason: Self.pausedTogether)
            }
        case .resume:
            try await send(.resume)
            try await forOccurrences(of: id, [.paused]) {
                if $0.reason == Self.pausedTogether { try await controlRun($0.workflowID, .resume) }
            }
        case .cancel:
            try await controlRun(runID, .terminate, reason: reason)
            // The list misses an occurrence that is still in the outbox.
            let isComplete = try await awaitDeliveries(from: runID)
            try await forOccurrences(of: id, [.running, .parked, .paused], stoppingBy: .terminate) {
                try await controlRun($0.workflowID, .terminate, reason: reason)
            }
            guard isComplete else {
                throw WorkflowError(
                    .unavailable,
                    "job '\(id)' is cancelled, but its last occurrence may still start; repeat the request")
            }
        case .retry: throw WorkflowError(.wrongState, "a recurring job cannot be retried")
        }
    }

    /// Changes each occurrence that has one of the statuses, unless it ends meanwhile.
    /// - Throws: `WorkflowError` with `unavailable` if some may have been missed. The caller can then repeat the request.
    func forOccurrences(
        of id: String, _ statuses: [WorkflowStatus], stoppingBy action: BulkAction? = nil,
        _ change: @escaping @Sendable (WorkflowInfo) async throws -> Void
    ) async throws {
        var unavailable: Set<String> = []
        var stop = action.map { BulkOrder(action: $0, filter: JobFilter(madeBy: id).runs, reason: "", signal: nil) }
        stop?.filter.createdBefore = core.loop.wallNow.nanoseconds
        stop?.sender = randomName()
        for status in statuses {
            var (filter, after) = (JobFilter(madeBy: id).runs, String?.none)
            filter.status = status
            repeat {
                let page = try await list(filter, after: after, limit: Self.occurrencesBreadth)
                if let stop, page.runs.count > 1 { await announceStop(stop) }
                try await withThrowingDiscardingTaskGroup { group in
                    for run in page.runs {
                        group.addTask {
                            do {
                                try await change(run)
                            } catch let error as WorkflowError where [.wrongState, .notFound].contains(error.code) {}
                        }
                    }
                }
                unavailable.formUnion(page.unavailable)
                after = page.next
            } while after != nil
        }
        guard unavailable.isEmpty else { throw WorkflowError.incomplete(without: unavailable.sorted()) }
    }
}

extension Schedule {
    var jobOrder: JobOrder { get throws { try JSONCoding.decode(JobOrder.self, from: input.canonicalBytes) } }
}

extension JobOrder {
    var scheduleInput: JSONValue { get throws { try JSONValue(parsing: try encodeValue(self, "a job")) } }
}
