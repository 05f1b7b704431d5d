import FlotillaIO
import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// A job is a workflow that every node has: it waits until it is due, and has one step, which sends the request.
package enum JobWorkflow {
    package static let typeName = "$job"
    package static let version: UInt32 = 1
    package static let step = "deliver"

    /// Returns the status of the answer.
    package static var workflow: WorkflowDefinition {
        let workflow = Workflow(typeName, version: Int(version)) { (order: JobOrder, context) in
            try await JobDependencies.wait(for: order.after ?? [], context)
            let run = context.execution.recorded
            let due = JobID.time(context.workflowID) ?? order.due(of: run)
            // A life may leave the sleep out, unless it is on record: the step waits for the last moments itself.
            let isEarly = due - start.clampedNanoseconds > context.execution.environment.loop.wallNow.nanoseconds
            if isEarly || run.timers.count > 0 {
                try await context.sleep(until: WallTime(nanoseconds: due), name: "due")
            }
            let log = try await context.step(step, retry: JobRetries.policy) { step in
                if due > run.startedAt, step.attempt == 1 { try await waitAsOwner(until: due, context.execution) }
                // The desk is gone only after the node has stopped.
                guard let desk = context.execution.environment.context.tools.get(DeliveryDesk.self) else {
                    throw CancellationError()
                }
                return try await JobDelivery(order: order, due: due, context: context, desk: desk).attempt(step)
            }
            return log.attempts.last?.status ?? 0
        }
        var definition = workflow.definition
        definition.beginsAt = { run, input in
            guard run.cancellation == nil, let order = try? JSONCoding.decode(JobOrder.self, from: input),
                order.after == nil
            else { return nil }
            return order.due(of: run) - start.clampedNanoseconds
        }
        return definition
    }

    /// So long before its time a body begins, so that little is left to do when it is due.
    private static let start: Duration = .seconds(1)

    /// Waits without a record, which spares a job half of its commands, and then makes sure that nobody has cancelled the job.
    private static func waitAsOwner(until due: Int64, _ execution: RunExecution) async throws {
        let loop = execution.environment.loop
        while case let left = due - loop.wallNow.nanoseconds, left > 0 {
            try await loop.sleep(for: min(.nanoseconds(left), start))
        }
        while true {
            do {
                let isOwned = try await execution.environment.readMachine { machine in
                    machine.state.runs.read(execution.key) {
                        $0.epoch == execution.epoch && $0.status == .running && $0.cancellation == nil
                    } ?? false
                }
                if isOwned { return }
            } catch {
                execution.environment.logger.debug(
                    "a job that is due waits for its group", ["run": "\(execution.key)", "error": "\(error)"])
            }
            // The engine ends this step once it has seen the same; without an answer the group is asked again.
            try await loop.sleep(for: start)
        }
    }
}

/// Ids of jobs, and of the workflows that they are.
package enum JobID {
    private static let prefix = InternalID.jobPrefix
    /// The name of a schedule has room for it.
    private static let bytesMax = 190

    /// The id of a job's workflow, and the name of the schedule of one that is due again and again.
    package static func workflow(_ id: String) -> String { prefix + id }

    /// The workflow ID of a recurring job that was created below `FeatureLevel.release3`.
    static func formerSchedule(_ id: String) -> String { InternalID.schedulePrefix + workflow(id) }

    /// - Returns: nil for what is no job's.
    package static func job(_ workflow: String) -> String? {
        workflow.hasPrefix(prefix) ? String(workflow.dropFirst(prefix.count)) : nil
    }

    /// What secrets belong to: the runs of a job that is due again and again have its id, "@" and the time.
    package static func owner(_ id: String) -> String { String(id.prefix { $0 != "@" }) }

    /// When one is due that belongs to a job which is due again and again, in nanoseconds since 1970; nil for all others.
    package static func time(_ workflow: String) -> Int64? {
        guard let id = job(workflow), let place = id.firstIndex(of: "@") else { return nil }
        return WallTime(rfc3339: String(id[id.index(after: place)...]))?.nanoseconds
    }

    package static func check(_ id: String) throws {
        guard (1...bytesMax).contains(id.utf8.count), !id.contains("@"),
            id.utf8.allSatisfy({ $0 >= 0x20 && $0 != 0x7F })
        else {
            throw WorkflowError(
                .invalidName, "a job ID must have 1 to \(bytesMax) bytes, without '@' and control characters")
        }
        try WorkflowLimits.checkID(id)
    }
}
