import FlotillaActors
import FlotillaFeatures
import FlotillaIO
package import FlotillaRouting
import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// What can be done to a job.
package enum JobAction: String, CaseIterable, Sendable {
    case cancel, pause, resume, retry
}

// Jobs, by any node. One that is due once is a run of `JobWorkflow`; one that is due again and again a schedule, which
// starts such runs.

extension WorkflowRouter: JobOperations {
    /// - Parameter id: nil makes one.
    /// - Returns: the job, and whether this call created it.
    package func createJob(
        _ job: Job, id: String?, trace: TraceContext? = nil
    ) async throws -> (job: JobDescription, isNew: Bool) {
        try job.check()
        let given = id
        let id = id ?? newRunID().description
        try JobID.check(id)
        let order = try JobOrder(job, id: id, codec: engines.codec)
        if let schedule = try schedule(of: job, order) { return try await createRecurring(id, order, schedule, job) }
        if given != nil, try await exists(ScheduleWorkflow.id(of: JobID.workflow(id))) { throw Self.taken(id) }
        for other in job.after where try await !exists(JobID.workflow(other)) {
            throw WorkflowError(.invalidInput, "there is no job '\(other)' for this one to depend on")
        }
        let start = WorkflowStart(
            JobWorkflow.typeName, version: JobWorkflow.version, input: try encodeValue(order, "job '\(id)'"),
            attributes: try attributes(of: job), trace: trace)
        do {
            let started = try await self.start(start, id: JobID.workflow(id))
            guard !started.existed else { return (try await self.job(id), false) }
            return (description(of: job, id), true)
        } catch let error as WorkflowError where error.hasAlreadyRun {
            throw WorkflowError.alreadyRun(
                message: "job '\(id)' has already run, and retention has removed it; "
                    + "choose another ID, or delete the job to run it again")
        } catch let error as WorkflowError where error.code == .conflict {
            let known = try await perform(DescribeRun(id: JobID.workflow(id)), on: JobID.workflow(id))
            let knownOrder = try JSONCoding.decode(JobOrder.self, from: known.input)
            guard order.isSame(as: knownOrder, id: id, codec: engines.codec) else { throw Self.taken(id) }
            return (try JobDescription(known), false)
        } catch let error as WorkflowError where error.code == .tooManyWorkflows {
            throw WorkflowError(
                .tooManyWorkflows, "too many unfinished jobs: \(error.message)")
        }
    }

    private static func taken(_ id: String) -> WorkflowError {
        WorkflowError(
            .conflict, "job '\(id)' already exists with different parameters; delete it, or choose another ID")
    }

    private func exists(_ id: String) async throws -> Bool {
        do {
            _ = try await perform(LocateRun(id: id), on: id)
            return true
        } catch let error as WorkflowError where error.code == .notFound {
            return false
        }
    }

    private func attributes(of job: Job, madeBy id: String? = nil) throws -> [String: String] {
        guard !job.attributes.keys.contains(where: { $0.hasPrefix(JobAttribute.prefix) }) else {
            throw WorkflowError(
                .invalidAttribute, "attributes that begin with '\(JobAttribute.prefix)' are reserved")
        }
        var attributes = job.attributes
        attributes[JobAttribute.destination] = try JobAddress(job.url).destination.cut(
            WorkflowLimits.attributeValueBytesMax - 10)
        attributes[JobAttribute.tenant] = job.tenant.isEmpty ? nil : job.tenant
        attributes[JobAttribute.madeBy] = id
        switch job.time {
        case .at(let time): attributes[JobAttribute.due] = time.rfc3339
        case .after(let delay):
            let due = core.loop.wallNow.nanoseconds.addingReportingOverflow(delay.clampedNanoseconds)
            attributes[JobAttribute.due] = WallTime(nanoseconds: due.overflow ? .max : due.partialValue).rfc3339
        case .now, .cron, .every: break
        }
        return attributes
    }

    /// What was just created, without asking for it.
    private func description(of job: Job, _ id: String) -> JobDescription {
        let now = core.loop.wallNow.nanoseconds
        var made = JobDescription(id: id, status: .open, url: job.url, due: now, createdAt: now)
        if case .at(let time) = job.time { made.due = max(now, time.nanoseconds) }
        if case .after(let delay) = job.time {
            let (due, isTooFar) = now.addingReportingOverflow(delay.clampedNanoseconds)
            made.due = isTooFar ? .max : due
        }
        (made.attributes, made.tenant, made.method, made.body) = (job.attributes, job.tenant, job.method, job.body)
        return made
    }

    // MARK: Again and again

    /// - Returns: nil for a job that is due once.
    private func schedule(of job: Job, _ order: JobOrder) throws -> Schedule? {
        guard job.isRecurring else { return nil }
        let input = try JSONValue(parsing: try encodeValue(order, "a job"))
        var schedule: Schedule
        switch job.time {
        case .cron(let cron, let zone):
            schedule = Schedule(JobWorkflow.typeName, cron: cron, timeZone: zone, input: input)
        case .every(let seconds): schedule = Schedule(JobWorkflow.typeName, everySeconds: seconds, input: input)
        case .now, .at, .after: return nil
        }
        // Each is delivered, whatever becomes of the one before.
        schedule.overlap = .allow
        schedule.until = job.until?.nanoseconds
        return schedule
    }

    private func createRecurring(
        _ id: String, _ order: JobOrder, _ schedule: Schedule, _ job: Job
    ) async throws -> (job: JobDescription, isNew: Bool) {
        var schedule = schedule
        schedule.attributes = try attributes(of: job, madeBy: id)
        let now = Schedule.wholeSeconds(core.loop.wallNow)
        try schedule.checkTimes(at: now)
        guard try await !exists(JobID.workflow(id)) else { throw Self.taken(id) }
        var own = try attributes(of: job)
        own[JobAttribute.recurs] = JobAttribute.yes
        do {
            _ = try await beginSchedule(JobID.workflow(id), schedule, at: now, attributes: own)
            return (try await recurringJob(id), true)
        } catch let error as WorkflowError where error.code == .conflict {
            let known = try await recurringJob(id)
            var others = known.recurrence?.schedule
            let knownOrder = try others.map { try JSONCoding.decode(JobOrder.self, from: $0.input.canonicalBytes) }
            others?.input = schedule.input
            guard others == schedule, knownOrder.map({ order.isSame(as: $0, id: id, codec: engines.codec) }) == true
            else { throw Self.taken(id) }
            return (known, false)
        }
    }

    private func recurringJob(_ id: String) async throws -> JobDescription {
        let runID = ScheduleWorkflow.id(of: JobID.workflow(id))
        let run = try await perform(DescribeRun(id: runID), on: runID)
        let known =
            run.info.status.isFinished
            ? try JSONCoding.decode(ScheduleState.self, from: run.input).description
            : try await query(runID, ScheduleWorkflow.description, true)
        let order = try JSONCoding.decode(JobOrder.self, from: known.schedule.input.canonicalBytes)
        return JobDescription(known, order: order, run: run.info)
    }

    // MARK: What there is

    /// - Throws: `WorkflowError` with `notFound`.
    package func job(_ id: String) async throws -> JobDescription {
        let runID = JobID.workflow(id)
        return try await either(id) {
            try JobDescription(try await perform(DescribeRun(id: runID), on: runID))
        } recurring: {
            try await recurringJob(id)
        }
    }

    private func either<Result>(
        _ id: String, once: () async throws -> Result, recurring: () async throws -> Result
    ) async throws -> Result {
        do {
            return try await once()
        } catch let error as WorkflowError where error.code == .notFound {}
        do {
            return try await recurring()
        } catch let error as WorkflowError where error.code == .notFound {
            throw WorkflowError(.notFound, "there is no job '\(id)'; GET /v1/jobs lists them")
        }
    }

    package func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage {
        if isRecurring { return try await recurringJobs(after: after, limit: limit) }
        let page = try await list(filter.runs, after: after, limit: limit)
        return JobPage(jobs: page.runs.map(JobDescription.init), next: page.next)
    }

    /// Those that are due again and again.
    private func recurringJobs(after: String?, limit: Int) async throws -> JobPage {
        let filter = WorkflowFilter(
            type: ScheduleWorkflow.typeName, attributes: [JobAttribute.recurs: JobAttribute.yes])
        let page = try await list(filter, after: after, limit: limit)
        var found: [JobDescription] = []
        for info in page.runs {
            guard let id = ScheduleWorkflow.name(of: info.workflowID).flatMap(JobID.job) else { continue }
            do {
                found.append(try await recurringJob(id))
            } catch let error as WorkflowError where error.code == .notFound {
                // Deleted meanwhile.
            }
        }
        return JobPage(jobs: found, next: page.next)
    }

    // MARK: Changes

    /// - Returns: the job as it then stands.
    package func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription {
        do {
            try await change(id, action, reason)
        } catch let error as WorkflowError where error.code == .wrongState {
            let job = try await job(id)
            guard job.recurrence == nil else { throw error }
            throw WorkflowError(.wrongState, "job '\(id)' is \(job.status), which does not allow '\(action)'")
        }
        return try await job(id)
    }

    private func change(_ id: String, _ action: JobAction, _ reason: String) async throws {
        let runID = JobID.workflow(id)
        try await either(id) {
            // One that waits, or is under way, has nothing to clean up.
            let action: WorkflowAction =
                switch action {
                case .cancel: .terminate
                case .pause: .pause
                case .resume: .resume
                case .retry: .retry
                }
            _ = try await perform(ControlRun(id: runID, action: action, reason: reason), on: runID)
        } recurring: {
            let scheduleID = ScheduleWorkflow.id(of: runID)
            switch action {
            case .cancel:
                _ = try await perform(ControlRun(id: scheduleID, action: .terminate, reason: reason), on: scheduleID)
            case .pause, .resume:
                let command = action == .pause ? ScheduleCommand.pause(note: reason) : .resume
                _ = try await update(scheduleID, ScheduleWorkflow.control, command, updateID: randomName())
            case .retry:
                _ = try await recurringJob(id)
                throw WorkflowError(
                    .wrongState, "job '\(id)' is recurring: retry one of its occurrences instead")
            }
        }
    }

    /// Retries the dead jobs of a filter.
    /// - Returns: how many, and where to go on; nil at the end.
    package func retryJobs(
        _ filter: JobFilter, after: String?, limit: Int
    ) async throws -> (count: Int, next: String?) {
        var filter = filter
        filter.status = .dead
        let page = try await list(filter.runs, after: after, limit: limit)
        var count = 0
        for run in page.runs {
            do {
                _ = try await perform(ControlRun(id: run.workflowID, action: .retry, reason: ""), on: run.workflowID)
                count += 1
            } catch let error as WorkflowError where error.code == .wrongState || error.code == .notFound {
                // Somebody else was faster.
            }
        }
        return (count, page.next)
    }

    /// Ends a job where it has not ended, and forgets it. What one has made that is due again and again goes on.
    package func deleteJob(_ id: String) async throws {
        func remove(_ runID: String) async throws {
            do {
                _ = try await perform(
                    ControlRun(id: runID, action: .terminate, reason: "the job was deleted"), on: runID)
            } catch let error as WorkflowError where error.code == .wrongState {
                // It has ended.
            }
            _ = try await perform(PruneRun(id: runID), on: runID)
        }
        let runID = JobID.workflow(id)
        try await either(id) {
            try await remove(runID)
        } recurring: {
            do {
                try await remove(ScheduleWorkflow.id(of: runID))
            } catch let error as WorkflowError where error.code == .notFound {
                // Retention may have left only the ID.
                _ = try await perform(PruneRun(id: runID), on: runID)
            }
        }
    }
}
