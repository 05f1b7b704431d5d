import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
package import FlotillaValues
import FlotillaWorkflows

// Schedules, by any node. Each is a run of `ScheduleWorkflow`.

extension WorkflowRouter {
    package func createSchedule(
        _ name: String, _ schedule: Schedule, isPaused: Bool
    ) async throws -> ScheduleDescription {
        let now = Schedule.wholeSeconds(core.loop.wallNow)
        try ScheduleWorkflow.checkName(name)
        // The IDs of a schedule's runs begin with its name.
        guard !InternalID.isInternal(name) else {
            throw WorkflowError(.invalidName, "'\(name)' is reserved for internal workflows; choose another name")
        }
        try schedule.check(at: now)
        try await checkWorkflow(of: schedule)
        var state = ScheduleState(name: name, schedule: schedule, anchor: now, last: now)
        state.isPaused = isPaused
        // A deleted schedule of this name may have left a run open.
        if core.featureLevel.agreed >= FeatureLevel.release4 {
            (state.isUpgraded, state.hasUntrackedRuns) = (true, try await mayHaveOpenRun(name) ? true : nil)
        }
        let id = ScheduleWorkflow.id(of: name)
        if try await beginSchedule(state, id: id) { return state.description }
        // One that was deleted may not have been removed at once.
        if try await hasEnded(id) {
            _ = try await perform(PruneRun(id: id), on: id)
            if try await beginSchedule(state, id: id) { return state.description }
        }
        throw WorkflowError(.conflict, "schedule '\(name)' already exists; replace or delete it")
    }

    /// Starts the run of a schedule that was checked.
    /// - Returns: false if the ID is taken.
    package func beginSchedule(
        _ state: ScheduleState, id: String, attributes: [String: String] = [:]
    ) async throws -> Bool {
        try checkSize(ofSchedule: state)
        do {
            return try await !start(ScheduleWorkflow.workflow, id: id, input: state, attributes: attributes).started
                .existed
        } catch let error as WorkflowError where error.code == .conflict {
            return false
        }
    }

    /// The state grows with queued firings and pauses, and is the input of each later execution.
    package func checkSize(ofSchedule value: some Encodable) throws {
        let limit = engines.context.limits.inputBytesMax
        if case let size = try JSONCoding.encode(value).count, size > max(limit / 2, limit - (128 << 10)) {
            throw WorkflowError(
                .inputTooLarge, "a schedule of \(size) bytes leaves no space for its state; use a smaller input")
        }
    }

    private func mayHaveOpenRun(_ name: String) async throws -> Bool {
        var filter = WorkflowFilter(statuses: [.running, .parked, .paused])
        filter.idPrefix = name + "@"
        let page = try await list(filter, after: nil, limit: 1)
        return page.isPartial || !page.runs.isEmpty
    }

    private func hasEnded(_ id: String) async throws -> Bool {
        try await runStatus(id).isFinished
    }

    private func runStatus(_ id: String) async throws -> WorkflowStatus {
        try await perform(DescribeRun(id: id, isBrief: true), on: id).info.status
    }

    package func schedule(_ name: String) async throws -> ScheduleDescription {
        try await naming(name) { id in
            let status = try await runStatus(id)
            guard !status.isFinished else { throw WorkflowError(.notFound, "it has ended") }
            var known = try await query(id, ScheduleWorkflow.description, true)
            if status == .paused { (known.isPaused, known.next) = (true, []) }
            return known
        }
    }

    /// - Throws: `WorkflowError` with `unavailable` if a cluster does not respond.
    package func schedules() async throws -> [ScheduleDescription] {
        let (schedules, unavailable) = try await listSchedules()
        guard unavailable.isEmpty else { throw WorkflowError.incomplete(without: unavailable) }
        return schedules
    }

    package func listSchedules() async throws -> (schedules: [ScheduleDescription], unavailable: [String]) {
        var found: [ScheduleDescription] = []
        var unavailable: Set<String> = []
        var after: String?
        repeat {
            let page = try await list(WorkflowFilter(type: ScheduleWorkflow.typeName), after: after, limit: 100)
            for info in page.runs where !info.status.isFinished {
                // Those of jobs are shown as jobs.
                guard let name = ScheduleWorkflow.name(of: info.workflowID), !name.hasPrefix(InternalID.jobPrefix)
                else { continue }
                do {
                    found.append(try await schedule(name))
                } catch let error as WorkflowError where error.code == .notFound {
                    // Deleted meanwhile.
                }
            }
            unavailable.formUnion(page.unavailable)
            after = page.next
        } while after != nil
        // A new execution stands behind others, so the order of the list is not that of their making.
        return (found.sorted { $0.name.utf8.lexicographicallyPrecedes($1.name.utf8) }, unavailable.sorted())
    }

    package func changeSchedule(_ name: String, _ command: ScheduleCommand) async throws -> ScheduleDescription {
        if case .replace(let schedule) = command { try await checkWorkflow(of: schedule) }
        if case .backfill(let start, let end) = command, start > end {
            throw WorkflowError(.invalidInput, "the range of a backfill ends before it begins")
        }
        // Both commands restart the timing, so repeating one would drop the firings that are due. A schedule that
        // cannot be read can still be changed.
        switch command {
        case .replace(let wanted):
            if let known = try? await schedule(name), known.schedule == wanted { return known }
            try checkSize(ofSchedule: wanted)
        case .resume:
            try await naming(name) { id in
                guard try await runStatus(id) == .paused else { return }
                try requireNodeForSchedules()
                _ = try await perform(ControlRun(id: id, action: .resume, reason: ""), on: id)
            }
            if let known = try? await schedule(name), !known.isPaused { return known }
        case .pause, .trigger, .backfill: break
        }
        let reply = try await naming(name) { id in
            let status = try await runStatus(id)
            guard !status.isFinished else { throw WorkflowError(.notFound, "it has ended") }
            guard status != .paused else {
                throw WorkflowError(.wrongState, "the run '\(id)' of the schedule is paused; resume the schedule first")
            }
            try requireNodeForSchedules()
            return try await update(id, ScheduleWorkflow.control, .command(command), updateID: randomName())
        }
        guard reply.problem == ScheduleState.omittedInput else { return reply }
        return (try? await schedule(name)) ?? reply
    }

    /// A command would otherwise time out, and take effect later.
    package func requireNodeForSchedules() throws {
        guard directory.read({ !$0.nodes.isEmpty && $0.nodes.values.allSatisfy(\.isDraining) }) else { return }
        throw WorkflowError(
            .wrongState, "nothing was changed, because all nodes are drained; hold the fleet, and resume a node first")
    }

    package func deleteSchedule(_ name: String) async throws {
        try await naming(name) { id in
            do {
                _ = try await perform(
                    ControlRun(id: id, action: .terminate, reason: "the schedule was deleted"), on: id)
                _ = try await perform(PruneRun(id: id), on: id)
            } catch let error as WorkflowError where error.code == .wrongState {
                // It had ended before, or still has to start what fired last; then it is removed some time later.
                guard try await awaitDeliveries(from: id) else {
                    throw WorkflowError(
                        .unavailable, "schedule '\(name)' is deleted, but its last firing may still start a run")
                }
            }
        }
    }

    /// - Throws: `unknownWorkflow` or `invalidInput` for a schedule whose firings would all start nothing.
    private func checkWorkflow(of schedule: Schedule) async throws {
        if let options = schedule.options {
            try options.check()
            try core.featureLevel.requireStartOptions(options)
            if let queue = options.queue { _ = try await group(ofQueue: queue) }
        }
        if engines.hasWorkflow(named: schedule.workflow) { return }
        let known = try await versions()
        guard known.unavailable.isEmpty, !known.versions.contains(where: { $0.type == schedule.workflow }) else {
            return
        }
        throw WorkflowError(
            .unknownWorkflow,
            "no node ever registered a workflow '\(schedule.workflow)'; check the name, or start a node or a worker that has it"
        )
    }

    private func naming<Result>(_ name: String, _ body: (_ id: String) async throws -> Result) async throws -> Result {
        do {
            guard !name.hasPrefix(InternalID.jobPrefix) else { throw WorkflowError(.notFound, "it is a job's") }
            return try await body(ScheduleWorkflow.id(of: name))
        } catch let error as WorkflowError where error.code == .notFound {
            throw WorkflowError(.notFound, "there is no schedule '\(name)'; GET /v1/schedules lists them")
        }
    }
}

extension WorkflowError {
    /// For a caller that has no other way to learn that clusters were left out.
    package static func incomplete(without clusters: [String]) -> WorkflowError {
        WorkflowError(.unavailable, "incomplete: the clusters \(clusters.joined(separator: ", ")) do not respond")
    }
}
