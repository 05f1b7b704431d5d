import FlotillaActors
import FlotillaFeatures
import FlotillaIO
package import FlotillaRouting
import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

/// What can be done to a job.
package enum JobAction: String, CaseIterable, Sendable {
    case cancel, pause, resume, retry, trigger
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
        if job.isRecurring { return try await createRecurring(job, id: id, order) }
        if given != nil, try await exists(JobID.formerSchedule(id)) { throw Self.taken(id) }
        try await checkDependencies(of: job, id: id)
        let start = WorkflowStart(
            JobWorkflow.typeName, version: JobWorkflow.version, input: try encodeValue(order, "job '\(id)'"),
            attributes: try attributes(of: job), trace: trace)
        do {
            if try await !self.start(start, id: JobID.workflow(id)).existed { return (description(of: job, id), true) }
        } catch let error as WorkflowError where error.hasAlreadyRun {
            throw Self.alreadyRun(id)
        } catch let error as WorkflowError where error.code == .conflict {
            // The same secrets are encrypted differently each time.
        } catch let error as WorkflowError where error.code == .tooManyWorkflows {
            throw WorkflowError(.tooManyWorkflows, "too many unfinished jobs: \(error.message)")
        }
        let run = try await run(ofJob: id)
        guard !run.isRecurringJob else { throw Self.taken(id) }
        let known = try JobDescription(run)
        guard known.attributes == job.attributes, order.isSame(as: try run.jobOrder, id: id, codec: engines.codec)
        else { throw Self.taken(id) }
        return (known, false)
    }

    private func checkDependencies(of job: Job, id: String) async throws {
        for other in job.after {
            let found = try await findRun(ofJob: other, isBrief: true)
            guard found?.isRecurringJob != false else { continue }
            // A creation may be repeated after the dependency was pruned.
            if try await exists(JobID.workflow(id)) { return }
            throw WorkflowError(
                .invalidInput,
                found == nil
                    ? "there is no job '\(other)' for this one to depend on"
                    : "job '\(other)' is recurring, so no job can depend on it; name one of its occurrences")
        }
    }

    static func taken(_ id: String) -> WorkflowError {
        WorkflowError(
            .conflict, "job '\(id)' already exists with different parameters; update or delete it, or choose another ID"
        )
    }

    static func alreadyRun(_ id: String) -> WorkflowError {
        .alreadyRun(
            message: "job '\(id)' has already run, and retention has removed it; "
                + "choose another ID, or delete the job to run it again")
    }

    private func exists(_ id: String) async throws -> Bool {
        do {
            _ = try await perform(LocateRun(id: id), on: id)
            return true
        } catch let error as WorkflowError where error.code == .notFound {
            return false
        }
    }

    func attributes(of job: Job, madeBy id: String? = nil) throws -> [String: String] {
        guard !job.attributes.keys.contains(where: { $0.hasPrefix(JobAttribute.prefix) }) else {
            throw WorkflowError(
                .invalidAttribute, "attributes that begin with '\(JobAttribute.prefix)' are reserved")
        }
        var attributes = job.attributes
        attributes[JobAttribute.destination] = try JobAttribute.destination(of: job.url)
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

    // MARK: Reading

    /// The run of a one-time job, or the schedule's run of a recurring one.
    func findRun(ofJob id: String, isBrief: Bool = false) async throws -> WorkflowDescription? {
        for runID in [JobID.workflow(id), JobID.formerSchedule(id)] {
            do {
                let run = try await perform(DescribeRun(id: runID, isBrief: isBrief ? true : nil), on: runID)
                if run.info.status != .continued { return run }
            } catch let error as WorkflowError where error.code == .notFound {}
        }
        return nil
    }

    /// - Throws: `WorkflowError` with `notFound`.
    func run(ofJob id: String, isBrief: Bool = false) async throws -> WorkflowDescription {
        guard let run = try await findRun(ofJob: id, isBrief: isBrief) else { throw Self.noJob(id) }
        return run
    }

    private static func noJob(_ id: String) -> WorkflowError {
        WorkflowError(.notFound, "there is no job '\(id)'; GET /v1/jobs lists them")
    }

    /// - Throws: `WorkflowError` with `notFound`.
    package func job(_ id: String) async throws -> JobDescription {
        let run = try await run(ofJob: id)
        return try await run.isRecurringJob ? recurringJob(run) : JobDescription(run)
    }

    package func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage {
        let filter = try filter.normalized()
        if isRecurring { return try await recurringJobs(filter, after: after, limit: limit) }
        let page = try await list(filter.runs, after: after, limit: limit)
        return JobPage(jobs: page.runs.map(JobDescription.init), next: page.next, unavailable: page.unavailable)
    }

    // MARK: Changes

    /// - Returns: the job as it then stands.
    package func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription {
        let run = try await run(ofJob: id, isBrief: true)
        let runID = run.info.workflowID
        if run.isRecurringJob, !run.info.status.isFinished, action != .cancel, action != .retry {
            try requireNodeForSchedules()
        }
        if run.isRecurringJob, run.info.status == .paused, action != .cancel {
            guard action == .resume else { throw Self.pausedRun(of: id) }
            try await controlRun(runID, .resume)
        }
        do {
            switch (action, run.isRecurringJob) {
            case (.retry, true):
                throw WorkflowError(
                    .wrongState, "job '\(id)' is recurring: retry its occurrences, which the filter madeBy selects")
            case (.trigger, false):
                throw WorkflowError(
                    .wrongState, "job '\(id)' is not recurring: update its due time, or redeliver it")
            case (_, true): try await changeRecurring(id, runID: runID, action, reason: reason)
            // One that waits, or is under way, has nothing to clean up.
            case (.cancel, false): try await controlRun(runID, .terminate, reason: reason)
            case (.pause, false): try await controlRun(runID, .pause, reason: reason)
            case (.resume, false): try await controlRun(runID, .resume, reason: reason)
            case (.retry, false): try await controlRun(runID, .retry, reason: reason)
            }
        } catch let error as WorkflowError where error.code == .wrongState {
            guard action != (run.isRecurringJob ? .retry : .trigger) else { throw error }
            throw Self.notAllowed("\(action)", try await job(id))
        }
        return try await job(id)
    }

    /// A paused run answers no command.
    static func pausedRun(of id: String) -> WorkflowError {
        WorkflowError(.wrongState, "the run of job '\(id)' is paused; resume the job first")
    }

    static func notAllowed(_ action: String, _ job: JobDescription) -> WorkflowError {
        WorkflowError(.wrongState, "job '\(job.id)' is \(job.status), which does not allow '\(action)'")
    }

    func controlRun(_ runID: String, _ action: WorkflowAction, reason: String = "") async throws {
        _ = try await perform(ControlRun(id: runID, action: action, reason: reason), on: runID)
    }

    /// Retries the dead jobs of a filter.
    package func retryJobs(_ filter: JobFilter, after: String?, limit: Int) async throws -> RetriedJobs {
        guard filter.status == nil || filter.status == .dead else {
            throw WorkflowError(.invalidInput, "only dead-lettered jobs can be retried; omit status")
        }
        var filter = try filter.normalized()
        filter.status = .dead
        let page = try await list(filter.runs, after: after, limit: limit)
        var count = 0
        for run in page.runs {
            do {
                try await controlRun(run.workflowID, .retry)
                count += 1
            } catch let error as WorkflowError where error.code == .wrongState || error.code == .notFound {
                // Somebody else was faster.
            }
        }
        return (count, page.next, page.unavailable)
    }

    /// Cancels a job unless it has ended, and forgets it.
    package func deleteJob(_ id: String) async throws {
        let reason = "the job was deleted"
        let run = try await findRun(ofJob: id, isBrief: true)
        // Without a run, retention may have left the ID.
        let runID = run?.info.workflowID ?? JobID.workflow(id)
        do {
            if run?.isRecurringJob == true {
                try await changeRecurring(id, runID: runID, .cancel, reason: reason)
            } else if run?.info.status.isFinished == false {
                try await controlRun(runID, .terminate, reason: reason)
            }
        } catch let error as WorkflowError where error.code == .wrongState || error.code == .notFound {
            // It has ended.
        }
        do {
            _ = try await perform(PruneRun(id: runID), on: runID)
        } catch let error as WorkflowError where error.code == .notFound {
            throw Self.noJob(id)
        }
    }
}

extension WorkflowDescription {
    var isRecurringJob: Bool { info.type == ScheduleWorkflow.typeName }
    var jobOrder: JobOrder { get throws { try JSONCoding.decode(JobOrder.self, from: input) } }
}
