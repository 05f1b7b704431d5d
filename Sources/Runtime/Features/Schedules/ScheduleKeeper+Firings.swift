import FlotillaActors
import FlotillaIO
import FlotillaRouting
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

// Applies the overlap policy to a firing, and starts its run.

extension ScheduleKeeper {
    /// - Parameter time: the recorded current time, if it may be later than the firing.
    mutating func handle(_ firing: Int64, at time: Int64? = nil) async throws {
        guard state.retryAt != nil || state.running != nil && state.schedule.overlap != .allow else {
            return try await start(firing)
        }
        let time = time ?? firing
        // A regular firing neither ends a backfill nor is lost to it.
        switch state.isBackfilling ? .queue : state.schedule.overlap {
        case .skip: try await skip(at: time)
        case .queue, .allow:
            if state.queue.count >= ScheduleState.queueMax {
                try await report("firings are skipped, because \(ScheduleState.queueMax) are queued")
            } else {
                try await noteBlocked(at: time, "queued")
            }
            enqueue([firing])
            // A run that hangs must not stop the schedule. Firings that only catch up do not count.
            guard state.schedule.overlap == .cancel else { return }
            if let overdueAt = state.running?.overdueAt {
                if firing > overdueAt { try await endRunning() }
            } else {
                let now = try await context.now().nanoseconds
                state.running?.overdueAt = now
            }
        case .cancel:
            state.skipped += state.queue.count
            state.queue = [firing]
            try await noteBlocked(at: time, "skipped")
            try await endRunning()
        }
    }

    /// Whether the next firing is due already, and would cancel the run of an overdue one at once.
    func isSuperseded(due: Int64, at now: Int64) async throws -> Bool {
        guard state.schedule.overlap == .cancel, !state.isBackfilling, now - due >= Schedule.second else {
            return false
        }
        let known = state
        return try await context.step("superseded") { _ in
            let plan = try known.plan(at: now)
            return plan.next.map { plan.due ?? $0 + known.schedule.jitter(of: $0, known.name) <= now } == true
        }
    }

    private mutating func skip(at time: Int64) async throws {
        state.skipped += 1
        try await noteBlocked(at: time, "skipped")
    }

    static let blockedTimeMax = 3_600 * Schedule.second

    mutating func noteBlocked(at time: Int64, _ verb: String) async throws {
        guard isUpgraded, let running = state.running else { return }
        let first = running.firstBlocked ?? time
        state.running?.firstBlocked = first
        guard time &- first >= Self.blockedTimeMax else { return }
        try await report("firings have been \(verb) for an hour or more, because '\(running.workflowID)' is still open")
    }

    mutating func enqueue(_ firings: [Int64]) {
        let room = max(0, ScheduleState.queueMax - state.queue.count)
        state.queue += firings.prefix(room)
        state.skipped += max(0, firings.count - room)
    }

    private mutating func endRunning() async throws {
        guard let running = state.running, !running.isToEnd else { return }
        state.running?.isToEnd = true
        do {
            try await context.execution.closeChild(running.workflowID, by: closePolicy)
        } catch let error as WorkflowError where error.code == .notFound {
            // It has ended, and was removed.
        }
    }

    mutating func handleEnd() async throws {
        guard let running = state.running else { return }
        let outcome = try await context.execution.end(of: running.child, id: running.workflowID)
        if case .completed = outcome {} else if !running.isToEnd { watch([running.workflowID]) }
        state.running = nil
        if running.firstBlocked != nil { try await report(nil) }
        if state.holdsQueue != true { try await startQueued() }
    }

    mutating func startQueued() async throws {
        (state.holdsQueue, state.retryAt) = (nil, nil)
        while state.running == nil || isUpgraded && state.schedule.overlap == .allow, state.retryAt == nil,
            !state.queue.isEmpty
        {
            try await start(state.queue.removeFirst(), isQueued: true)
        }
    }

    /// Why a firing cannot start although no run is `running`.
    private enum Obstacle: Codable, Sendable {
        case openRun(id: String)
        case unavailableCluster
    }

    private var isJob: Bool { state.name.hasPrefix(InternalID.jobPrefix) }

    /// A job has nothing to clean up, and lists know cancelled jobs as terminated runs.
    private var closePolicy: ParentClosePolicy { isJob ? .terminate : .cancel }

    var router: WorkflowRouter? { context.execution.environment.context.tools.get(RunningBulk.self)?.router }

    mutating func watch(_ ids: [String]) {
        guard isUpgraded, !isJob else { return }
        state.watched = Array(((state.watched ?? []) + ids).suffix(ScheduleState.recentMax))
    }

    /// Looks for a watched run that is open, and forgets those that cannot open again.
    private mutating func checkWatchedRuns() async throws -> Obstacle? {
        guard let ids = state.watched, !ids.isEmpty, state.schedule.overlap != .allow else { return nil }
        let router = router
        let statuses = try await context.step("watched") { _ in
            await concurrently(ids) { id -> WorkflowStatus? in
                do {
                    return try await router?.perform(DescribeRun(id: id, isBrief: true), on: id).info.status
                } catch {
                    return (error as? WorkflowError)?.code == .notFound ? .completed : nil
                }
            }
        }
        state.watched = zip(ids, statuses).filter { $1 != .completed }.map(\.0)
        if let (id, _) = zip(ids, statuses).first(where: { $1?.isFinished == false }) { return .openRun(id: id) }
        return statuses.contains(nil) ? .unavailableCluster : nil
    }

    /// Looks for an open run that began under `allow`, until none is left.
    private mutating func checkUntrackedRuns() async throws -> Obstacle? {
        guard state.hasUntrackedRuns == true, state.schedule.overlap != .allow else { return nil }
        let (router, prefix) = (router, state.name + "@")
        let obstacle = try await context.step("untracked") { _ -> Obstacle? in
            var (filter, cursor) = (WorkflowFilter(statuses: [.running, .parked, .paused]), String?.none)
            filter.idPrefix = prefix
            repeat {
                guard let page = try? await router?.list(filter, after: cursor, limit: 100), !page.isPartial else {
                    return .unavailableCluster
                }
                // The children of a firing's run have the prefix too.
                let open = page.runs.first { WallTime(rfc3339: String($0.workflowID.dropFirst(prefix.count))) != nil }
                if let open { return .openRun(id: open.workflowID) }
                cursor = page.next
            } while cursor != nil
            return nil
        }
        if obstacle == nil { state.hasUntrackedRuns = nil }
        return obstacle
    }

    private mutating func postpone(_ firing: Int64) async throws {
        state.queue.insert(firing, at: 0)
        state.retryAt = try await context.now().nanoseconds + 2 * Schedule.second
    }

    /// Starts the workflow of a firing.
    private mutating func start(_ firing: Int64, isQueued: Bool = false) async throws {
        var obstacle = try await checkWatchedRuns()
        if obstacle == nil { obstacle = try await checkUntrackedRuns() }
        switch obstacle {
        case nil: break
        case .unavailableCluster:
            try await report("a firing waits, because an earlier run may be open in a cluster that does not respond")
            return try await postpone(firing)
        case .openRun(let open):
            try await report("firings do not start while the earlier run '\(open)' is open")
            guard isQueued || state.schedule.overlap != .skip else { return try await skip(at: firing) }
            try await postpone(firing)
            if state.schedule.overlap == .cancel { try await context.execution.closeChild(open, by: closePolicy) }
            return
        }
        let schedule = state.schedule
        let environment = context.execution.environment
        do {
            var version = schedule.version
            if version == nil {
                version = try await context.step("version") { _ in
                    if let route = environment.context.route(of: schedule.workflow) { return route.currentVersion }
                    if let newest = environment.context.newestVersion(schedule.workflow) { return newest }
                    return try await environment.withMachine { $0.state.newestVersion(of: schedule.workflow) }
                }
            }
            let (key, id, _) = try await context.execution.startChild(
                WorkflowType(schedule.workflow, version: version ?? 1), name: "firing-\(firing)",
                id: state.workflowID(of: firing),
                schedule.inputText.map { Array($0.utf8) } ?? schedule.input.canonicalBytes, schedule.attributes,
                schedule.overlap == .allow ? nil : .abandon, options: schedule.options?.unlessDefault)
            if schedule.overlap != .allow { state.running = ScheduleState.Running(child: key, workflowID: id) }
            state.fired += 1
            state.problem = nil
            state.recent.append(ScheduleDescription.Firing(time: firing, workflowID: id))
            state.recent.removeFirst(max(0, state.recent.count - ScheduleState.recentMax))
            try await report(nil)
        } catch let error as WorkflowError where error.code == .tooManyWorkflows {
            // Only from `FeatureLevel.release4` on. Waiting in the outbox would keep commands unanswered.
            try await postpone(firing)
            (state.isUpgraded, state.problem) = (true, error.description)
            try await report(
                "a firing waits for the limit of --max-running, --max-running-of, --max-jobs, --max-memory or --max-requests"
            )
        } catch let error as WorkflowError where error.code != .cancelled {
            // Started before, by a backfill, or not to be started: the next firing may be.
            state.skipped += 1
            if error.code != .conflict || firing > state.lastBackfilled ?? .min { state.problem = error.description }
            if error.code != .conflict { try await report(error.message) }
        }
    }
}
