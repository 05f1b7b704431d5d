import FlotillaActors
import FlotillaFeatures
import FlotillaIO
package import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// Updates and redeliveries. Each reads the job, computes its next order, and stores that unless the job has changed meanwhile.

extension WorkflowRouter {
    private static let revisionTriesMax = 10

    /// - Parameter redelivers: also sends a delivered or dead job again.
    package func updateJob(_ id: String, _ update: JobUpdate, redelivers: Bool) async throws -> JobDescription {
        try update.check()
        guard redelivers || update != JobUpdate() else {
            throw WorkflowError(.invalidInput, "the update changes nothing; give at least one new value")
        }
        guard core.featureLevel.agreed >= FeatureLevel.release3 else {
            throw WorkflowError(.unavailable, "jobs can be updated and redelivered once all nodes are upgraded")
        }
        try await revising(id) { run in
            guard run.isRecurringJob else { return try await revise(id, run, update, redelivers: redelivers) }
            guard !redelivers else {
                throw WorkflowError(.wrongState, "job '\(id)' is recurring: trigger it, or redeliver an occurrence")
            }
            try await amend(id, run, update)
        }
        return try await job(id)
    }

    /// Repeats a change that a concurrent one has overtaken.
    private func revising(_ id: String, _ change: (WorkflowDescription) async throws -> Void) async throws {
        for _ in 0..<Self.revisionTriesMax {
            do {
                return try await change(try await run(ofJob: id))
            } catch let error as WorkflowError where error.code == .conflict || error.code == .rejected {}
        }
        throw WorkflowError(.conflict, "other requests keep changing job '\(id)'; try again")
    }

    private func revise(_ id: String, _ run: WorkflowDescription, _ update: JobUpdate, redelivers: Bool) async throws {
        guard !update.changesSchedule else {
            throw WorkflowError(.invalidInput, "job '\(id)' is not recurring, so it has no schedule; use at or delay")
        }
        guard !update.changesDueTime || JobID.owner(id) == id else {
            throw WorkflowError(.invalidInput, "the due time of an occurrence is part of its ID, and cannot change")
        }
        let order = try update.applied(
            to: try run.jobOrder, id: JobID.owner(id), codec: engines.codec, at: core.loop.wallNow)
        do {
            try await store(order, in: run, redelivers ? .reopen : update.changesDueTime ? .restart : .keep)
        } catch let error as WorkflowError where error.code == .wrongState {
            let job = try await job(id)
            guard !redelivers, job.status == .delivered || job.status == .dead else {
                throw Self.notAllowed(redelivers ? "redeliver" : "update", job)
            }
            throw WorkflowError(.wrongState, "job '\(id)' is \(job.status): pass the changes to 'redeliver' instead")
        }
    }

    private func store(
        _ order: JobOrder, in run: WorkflowDescription, _ mode: WorkflowOperation.ReviseRun.Mode
    ) async throws {
        let (old, id) = (try run.jobOrder, InternalID.givenName(of: run.info.workflowID))
        // A repeated update must not interrupt a request.
        let isOpen = !run.info.status.isFinished
        if mode != .reopen, isOpen, order.isSame(as: old, id: JobID.owner(id), codec: engines.codec) { return }
        var attributes = run.info.attributes
        attributes[JobAttribute.destination] = try JobAttribute.destination(of: order.url)
        if let at = order.at { attributes[JobAttribute.due] = WallTime(nanoseconds: at).rfc3339 }
        let request = ReviseRunRequest(
            run, step: JobWorkflow.step, mode, input: try encodeValue(order, "job '\(id)'"), attributes: attributes)
        _ = try await perform(request, on: request.id)
    }

    private func amend(_ id: String, _ run: WorkflowDescription, _ update: JobUpdate) async throws {
        guard !update.changesDueTime else {
            throw WorkflowError(
                .invalidInput, "job '\(id)' is recurring, so it has no due time; use from or trigger it")
        }
        guard !run.info.status.isFinished else { throw Self.notAllowed("update", try await recurringJob(run)) }
        guard run.info.status != .paused else { throw Self.pausedRun(of: id) }
        let (known, now) = (try await schedule(of: run), core.loop.wallNow)
        let (old, oldOrder) = (known.schedule, try known.schedule.jobOrder)
        let order = try update.applied(to: oldOrder, id: id, codec: engines.codec, at: now)
        var schedule = try update.applied(to: old)
        schedule.input = try order.scheduleInput
        schedule.attributes[JobAttribute.destination] = try JobAttribute.destination(of: order.url)
        let isRescheduled = !schedule.hasSameTimes(as: old) || order.from != oldOrder.from
        if isRescheduled || schedule.cron != old.cron {
            try ScheduleState.check(
                schedule.checkable(replacing: old), from: order.from, at: Schedule.wholeSeconds(now))
        }
        if schedule.input.canonicalBytes.count > old.input.canonicalBytes.count { try checkSize(ofSchedule: schedule) }
        let amendment = ScheduleAmendment(
            revision: known.revision, schedule: schedule, from: order.from, isRescheduled: isRescheduled)
        try requireNodeForSchedules()
        _ = try await self.update(
            run.info.workflowID, ScheduleWorkflow.control, .amend(amendment), updateID: randomName())
        guard update.changesRequest else { return }
        // Undelivered occurrences would otherwise keep a secret that the receiver is about to drop.
        try await forOccurrences(of: id, [.running, .parked, .paused, .failed]) { occurrence in
            try await revising(InternalID.givenName(of: occurrence.workflowID)) { found in
                // Read again, so that the last of two concurrent updates wins here too.
                let current = try await self.schedule(of: run).schedule.jobOrder
                // A deleted job with this ID may have left occurrences with other content.
                let own = try found.jobOrder
                guard own.body == current.body, own.method == current.method else { return }
                try await store(current, in: found, .keep)
            }
        }
    }
}
