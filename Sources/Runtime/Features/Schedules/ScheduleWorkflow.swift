import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// A schedule is a workflow that every node has: its state is its record, a firing starts a child under an id that
/// follows from the firing's time, and a new execution begins before the record gets long.
package enum ScheduleWorkflow {
    package static let typeName = scheduleTypeName
    package static let control = WorkflowUpdate<ScheduleRequest, ScheduleDescription>("control")
    package static let description = WorkflowQuery<Bool, ScheduleDescription>("description")
    /// What happens in an execution until the next one begins.
    private static let eventsMax = 200

    package static let workflow = Workflow<ScheduleState, ScheduleState>(typeName, version: 1) { state, context in
        let known = context.variable(state)
        // The input may exceed the limit of a user's query.
        context.execution.setQuery(description.name) { _ in
            try encodeValue(known.value.description, "the description of a schedule")
        }
        var keeper = ScheduleKeeper(state: state, published: known, context: context)
        for _ in 0..<eventsMax {
            try await keeper.handleEventOrBackOff()
            known.set(keeper.state)
            // A cancelled job is described by the input of its last execution.
            if keeper.state.revision != state.revision { break }
        }
        // The end of what runs may have been heard of and not been dealt with.
        try await context.execution.continueAsNew(
            try encodeValue(keeper.state, "the state of a schedule"), version: nil,
            keeping: [keeper.state.running?.child].compactMap(\.self))
    }

    /// The workflow id of a schedule.
    package static func id(of name: String) -> String { InternalID.schedulePrefix + name }

    /// - Returns: nil for other workflow ids, and for former executions of schedules.
    package static func name(of id: String) -> String? {
        let prefix = InternalID.schedulePrefix
        return id.hasPrefix(prefix) && !ExecutionID.isFormer(id) ? String(id.dropFirst(prefix.count)) : nil
    }

    package static func checkName(_ name: String) throws {
        guard !name.isEmpty, name.utf8.count <= 200 else {
            throw WorkflowError(.invalidName, "a schedule's name must have 1 to 200 bytes, got \(name.utf8.count)")
        }
        try WorkflowLimits.checkID(name)
        try WorkflowLimits.checkID(id(of: name))
    }
}

/// What a schedule's body does. All that it decides by is recorded.
package struct ScheduleKeeper {
    package var state: ScheduleState
    /// The state that queries read.
    package let published: RunVariable<ScheduleState>
    package let context: WorkflowContext
    /// Whether the last plan did, so that a wait is logged once per execution.
    var waitsForTimeZone = false

    private var isUpgraded: Bool { state.isUpgraded == true }

    /// No single error ends a schedule.
    mutating func handleEventOrBackOff() async throws {
        do {
            try await handleEvent()
        } catch let error as WorkflowError where error.code != .cancelled && isUpgraded {
            state.problem = error.description
            try await report(error.message)
            try await context.sleep(for: .seconds(10), name: "backoff")
        }
    }

    /// Shows a problem in the fleet's status, or withdraws it. Older nodes would not replay the call.
    private mutating func report(_ problem: String?) async throws {
        guard problem != state.reported, isUpgraded || state.reported != nil else { return }
        state.reported = problem
        let text = problem.map {
            String(decoding: $0.printable.utf8.prefix(WorkflowLimits.attributeValueBytesMax - 3), as: UTF8.self)
        }
        do {
            try await context.setAttributes([
                scheduleProblemAttribute: text, scheduleFailingAttribute: text.map { _ in "true" },
            ])
        } catch let error as WorkflowError where error.code != .cancelled {
            context.logger.warning("the status cannot show the schedule's problem: \(error.message)")
        }
    }

    /// Waits for the next firing, a command, or the end of what runs, and does what is to be done.
    package mutating func handleEvent() async throws {
        var (next, due): (Int64?, Int64?)
        var checksDelay = false
        if !state.isPaused {
            let (state, environment) = (self.state, context.execution.environment)
            // Recorded: nodes may know time zones differently.
            let plan = try await context.step("next") { _ in
                var plan = try state.plan(at: environment.loop.wallNow.nanoseconds)
                let level = environment.context.featureLevel.agreed
                if level >= FeatureLevel.release3 { plan.checksDelay = true }
                if level >= FeatureLevel.release4 { plan.keepsOverdue = true }
                if plan.waitsForTimeZone {
                    environment.context.missingTimeZones.note(state.schedule.timeZone, at: environment.loop.now)
                }
                if plan.waitsForTimeZone, !waitsForTimeZone {
                    context.logger.warning("waiting: \(state.schedule.timeZoneProblem)")
                } else if !plan.waitsForTimeZone, waitsForTimeZone {
                    context.logger.info("no longer waiting for a time zone")
                }
                return plan
            }
            waitsForTimeZone = plan.waitsForTimeZone
            checksDelay = plan.checksDelay == true
            if plan.keepsOverdue == true { self.state.isUpgraded = true }
            next = plan.next
            due = plan.due ?? next.map { $0 + state.schedule.jitter(of: $0, state.name) }
            self.state.advance(to: plan.last)
            self.state.skipped += plan.missed
        }
        let box = Mailbox(.update, ScheduleWorkflow.control.name)
        let retryAt = state.retryAt.flatMap { state.holdsQueue != true && $0 < due ?? .max ? $0 : nil }
        switch try await context.execution.nextEvent(box, child: state.running?.child, until: retryAt ?? due) {
        case .message: try await handleCommand()
        case .time where retryAt != nil: try await startQueued()
        case .time:
            guard let next, let due else { return }
            state.last = next
            // The plan may be from before an outage.
            if checksDelay, state.isTooLate(due: due, at: try await context.now().nanoseconds) {
                state.skipped += 1
                return
            }
            try await handle(next)
        case .childEnd: try await handleEnd()
        }
    }

    private mutating func handle(_ firing: Int64) async throws {
        guard state.retryAt != nil || state.running != nil && state.schedule.overlap != .allow else {
            return try await start(firing)
        }
        // A regular firing neither ends a backfill nor is lost to it.
        switch state.isBackfilling ? .queue : state.schedule.overlap {
        case .skip: try await skip(firing)
        case .queue, .allow:
            if state.queue.count >= ScheduleState.queueMax {
                try await report("firings are skipped, because \(ScheduleState.queueMax) are queued")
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
            try await endRunning()
        }
    }

    private mutating func skip(_ firing: Int64) async throws {
        state.skipped += 1
        guard isUpgraded, let running = state.running else { return }
        let first = running.firstSkipped ?? firing
        state.running?.firstSkipped = first
        guard firing &- first >= 3_600 * Schedule.second else { return }
        try await report("firings have been skipped for an hour or more, because '\(running.workflowID)' is still open")
    }

    private mutating func enqueue(_ firings: [Int64]) {
        let room = max(0, ScheduleState.queueMax - state.queue.count)
        state.queue += firings.prefix(room)
        state.skipped += max(0, firings.count - room)
    }

    private mutating func endRunning() async throws {
        guard let running = state.running, !running.isToEnd else { return }
        state.running?.isToEnd = true
        do {
            // A job has nothing to clean up, and lists know cancelled jobs as terminated runs.
            let isJob = state.name.hasPrefix(InternalID.jobPrefix)
            try await context.execution.closeChild(running.workflowID, by: isJob ? .terminate : .cancel)
        } catch let error as WorkflowError where error.code == .notFound {
            // It has ended, and was removed.
        }
    }

    private mutating func handleEnd() async throws {
        guard let running = state.running else { return }
        _ = try await context.execution.end(of: running.child, id: running.workflowID)
        state.running = nil
        if running.firstSkipped != nil { try await report(nil) }
        if state.holdsQueue != true { try await startQueued() }
    }

    private mutating func startQueued() async throws {
        (state.holdsQueue, state.retryAt) = (nil, nil)
        while state.running == nil || isUpgraded && state.schedule.overlap == .allow, state.retryAt == nil,
            !state.queue.isEmpty
        {
            try await start(state.queue.removeFirst())
        }
    }

    /// Starts the workflow of a firing.
    private mutating func start(_ firing: Int64) async throws {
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
            state.queue.insert(firing, at: 0)
            state.retryAt = try await context.now().nanoseconds + 2 * Schedule.second
            (state.isUpgraded, state.problem) = (true, error.description)
            try await report("a firing waits for the limit of --max-running or --max-running-of")
        } catch let error as WorkflowError where error.code != .cancelled {
            // Started before, by a backfill, or not to be started: the next firing may be.
            state.skipped += 1
            state.problem = error.description
            if error.code != .conflict { try await report(error.message) }
        }
    }

    // MARK: Commands

    private mutating func handleCommand() async throws {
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
                state.schedule = schedule
                if !mayBeOverdue || !hasSameTimes { (state.anchor, state.last, state.pauses) = (now, now, nil) }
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

extension WorkflowState {
    /// The highest version of a type that a live node has; else that one ever had.
    package func newestVersion(of name: String) -> UInt32? {
        let live = executors.map(\.value).filter(\.isAlive).flatMap(\.capabilities).filter { $0.name == name }
        return (live.max() ?? knownTypes.filter { $0.name == name }.max())?.version
    }
}
