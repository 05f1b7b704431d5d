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

    var isUpgraded: Bool { state.isUpgraded == true }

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
    mutating func report(_ problem: String?) async throws {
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
        var (checksDelay, timesBlocking) = (false, false)
        if !state.isPaused {
            let (state, environment) = (self.state, context.execution.environment)
            // Recorded: nodes may know time zones differently.
            let plan = try await context.step("next") { _ in
                var plan = try state.plan(at: environment.loop.wallNow.nanoseconds)
                let level = environment.context.featureLevel.agreed
                if level >= FeatureLevel.release3 { plan.checksDelay = true }
                if level >= FeatureLevel.release4 { (plan.keepsOverdue, plan.timesBlocking) = (true, true) }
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
            timesBlocking = plan.timesBlocking == true
            if plan.keepsOverdue == true { self.state.isUpgraded = true }
            next = plan.next
            due = plan.due ?? next.map { $0 + state.schedule.jitter(of: $0, state.name) }
            self.state.advance(to: plan.last)
            self.state.skipped += plan.missed
            // After its last firing, no event would publish this.
            published.set(self.state)
        }
        let box = Mailbox(.update, ScheduleWorkflow.control.name)
        let retryAt = state.retryAt.flatMap { state.holdsQueue != true && $0 < due ?? .max ? $0 : nil }
        // The next firing may be a week away.
        let mayReport = timesBlocking && state.reported == nil && state.schedule.overlap != .allow
        let reportAt = (state.running?.firstBlocked).map { $0 + Self.blockedTimeMax }.flatMap {
            mayReport && $0 < retryAt ?? due ?? .max ? $0 : nil
        }
        switch try await context.execution.nextEvent(
            box, child: state.running?.child, until: reportAt ?? retryAt ?? due)
        {
        case .message: try await handleCommand()
        case .time where reportAt != nil:
            try await noteBlocked(at: reportAt ?? 0, state.queue.isEmpty ? "skipped" : "queued")
        case .time where retryAt != nil: try await startQueued()
        case .time:
            guard let next, let due else { return }
            state.last = next
            // The plan may be from before an outage.
            let now = checksDelay ? try await context.now().nanoseconds : nil
            if let now, state.isTooLate(due: due, at: now) {
                state.skipped += 1
                return
            }
            if timesBlocking, let now, try await isSuperseded(due: due, at: now) {
                state.skipped += 1
                return
            }
            try await handle(next, at: timesBlocking ? now : nil)
        case .childEnd: try await handleEnd()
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
