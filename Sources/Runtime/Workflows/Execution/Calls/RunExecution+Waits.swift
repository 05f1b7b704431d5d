import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Waits that the wall clock ends. One timer serves all of a run: for the first of them.

extension RunExecution {
    /// Nothing is to be done about something that the body asked for until something happens, or its time comes.
    /// - Parameters:
    ///   - deadline: of the wall clock, in nanoseconds since 1970; nil where only others end the wait.
    ///   - due: what is to be done then. On the loop.
    package func wait(
        _ record: RecordKey, until deadline: Int64?, isToBeAnnounced: Bool = false,
        _ due: (@Sendable () -> Void)? = nil
    ) {
        let now = environment.loop.wallNow.nanoseconds
        let (isFirst, hasNewBacklog) = state.withLock { state in
            // An evicted run wakes just after its deadline, and has missed nothing.
            let hasNewBacklog = deadline ?? .max < now - OverdueWait.tolerance && state.scheduler.openBacklog()
            if deadline ?? .max <= now, state.scheduler.isCatchingUp { state.alarm.isHeld = true }
            state.alarm.wasSet = state.alarm.wasSet || deadline != nil
            return (
                state.scheduler.wait(record, until: deadline, isToBeAnnounced: isToBeAnnounced, due: due), hasNewBacklog
            )
        }
        if hasNewBacklog { executor.wake() }
        if isFirst { environment.loop.execute { [weak self] in self?.setAlarm() } }
    }

    /// Call this when the function is idle. Overdue waits then end in the order of their deadlines.
    func releaseAlarm() {
        let hasChanged = state.withLock { state in
            let hadBacklog =
                state.scheduler.backlog != nil
                && state.scheduler.updateBacklog(at: environment.loop.wallNow.nanoseconds)
            return state.alarm.isHeld && !state.scheduler.isCatchingUp && exchange(&state.alarm.isHeld, with: false)
                || hadBacklog
        }
        guard hasChanged else { return }
        warnIfMisordered()
        environment.loop.execute { [weak self] in self?.setAlarm() }
    }

    /// On the loop.
    private func setAlarm() {
        let loop = environment.loop
        let (now, wallNow) = (loop.now, loop.wallNow.nanoseconds)
        let (old, first) = state.withLock { state in
            (state.alarm.token.take(), state.alarm.isHeld ? nil : state.scheduler.alarmTime)
        }
        if let old { loop.cancel(old) }
        guard let first else { return }
        let (left, overflow) = first.subtractingReportingOverflow(wallNow)
        // The wall clock may be set forward.
        let interval = environment.limits.wallClockCheckInterval
        let pause = overflow ? interval : min(interval, .nanoseconds(max(0, left)))
        let token = loop.schedule(at: now.advanced(by: pause)) { [weak self] in self?.fireAlarm() }
        state.withLock { $0.alarm.token = token }
    }

    /// On the loop.
    private func fireAlarm() {
        let wallNow = environment.loop.wallNow.nanoseconds
        let (due, hasBacklog) = state.withLock { state in
            state.alarm.token = nil
            return (state.alarm.isHeld ? [] : state.scheduler.takeDue(at: wallNow), state.scheduler.backlog != nil)
        }
        for work in due { work() }
        if hasBacklog { executor.wake() }
        setAlarm()
    }

    package func clearAlarm() {
        guard !isDryRun, state.withLock({ $0.alarm.wasSet }) else { return }
        environment.loop.execute { [self] in
            if let alarm = state.withLock({ $0.alarm.token }) { environment.loop.cancel(alarm) }
        }
    }

    // MARK: Sleeps

    package func sleep(_ setting: WorkflowOperation.TimerSetting, name: String) async throws {
        try checkName(name)
        if enclosingStep != nil { return try await sleepInsideStep(setting) }
        let name = BranchScope.name(name)
        try begin("sleep", name, counter: .timers)
        defer { finish("sleep", name) }
        try await sleep(setting, as: try timerKey(name, setting, isTimeout: false))
    }

    /// - Parameter listens: whether the cancellation of the run ends the sleep.
    package func sleep(_ setting: WorkflowOperation.TimerSetting, as timer: StepKey, listens: Bool = true) async throws
    {
        var traits = PendingCall.Traits()
        let known = recordedTimer(timer, for: setting)
        (traits.listens, traits.overdue) = (listens, known.flatMap { overdue(timer: timer, $0) })
        if traits.overdue != nil, let known,
            max(known.startedAt, recorded.restartedAt) > recorded.replayBaseline
        {
            traits.hasExpired =
                Run.Timer.isTimeout(known.fingerprint, name: timer.name)
                && known.deadline < environment.loop.wallNow.nanoseconds
        }
        defer { close(RecordKey(.sleep, timer)) }
        let reply = try await schedule(RecordKey(.sleep, timer), .wait, traits: traits) { [self] in
            if let known, !isAhead(known.startedAt) {
                wait(for: timer, until: known.deadline)
            } else {
                submit(
                    .startTimer(address, timer, setting), refused: { self.fail(RecordKey(.sleep, timer), $0) },
                    done: { self.wait(for: timer, until: $0.deadline) })
            }
        }
        if case .cancelled = reply { throw Self.cancelled }
    }

    /// A timeout that a deploy has raised gets the later deadline. The end of its block is not recorded, so the old
    /// deadline may belong to a smaller block that ended in time.
    private func recordedTimer(_ timer: StepKey, for setting: WorkflowOperation.TimerSetting) -> Run.Timer? {
        guard var known = recorded.timers[timer] else { return nil }
        guard case .after(let length) = setting, !known.hasFired, known.fingerprint != 0,
            Run.Timer.isTimeout(known.fingerprint, name: timer.name),
            state.withLock({ $0.matcher.fingerprint(of: RecordKey(.sleep, timer)) }) != known.fingerprint
        else { return known }
        let (end, overflow) = max(known.startedAt, recorded.startedAt, recorded.restartedAt).addingReportingOverflow(
            length)
        known.deadline = max(known.deadline, overflow ? .max : end)
        return known
    }

    /// Whether a wait began while the group's time was ahead. Proposing it again lets the group correct its deadline.
    func isAhead(_ start: Int64) -> Bool {
        start &- environment.loop.wallNow.nanoseconds > AgreedClock.tolerance
            && environment.context.featureLevel.agreed >= FeatureLevel.release3
    }

    private func wait(for timer: StepKey, until deadline: Int64) {
        wait(RecordKey(.sleep, timer), until: deadline) { [self] in
            submit(
                .fireTimer(address, timer),
                // This clock has been set back, or runs ahead of the one that stamped the command.
                refused: { _ in self.wait(for: timer, until: self.soon) })
        }
    }

    /// Does what older members of the fleet do not know once there are none.
    func whenAllAreUpgraded(
        _ record: RecordKey, to level: UInt32 = FeatureLevel.release2, every interval: Duration = .seconds(1),
        _ work: @escaping @Sendable () -> Void
    ) {
        guard environment.context.featureLevel.agreed < level else { return work() }
        let next = environment.loop.wallNow.nanoseconds.addingReportingOverflow(interval.clampedNanoseconds)
        wait(record, until: next.partialValue) { self.whenAllAreUpgraded(record, to: level, every: interval, work) }
    }

    /// A moment from now, for what came too early.
    package var soon: Int64 {
        environment.loop.wallNow.nanoseconds.addingReportingOverflow(Backoff.delayMin.clampedNanoseconds).partialValue
    }

    // MARK: Waits that are told of

    /// When a wait that begins now is recorded. Most are over before they are worth an entry.
    var announcementTime: Int64 {
        environment.loop.wallNow.nanoseconds.addingReportingOverflow(
            WorkflowLimits.waitAnnouncedAfter.clampedNanoseconds
        ).partialValue
    }

    /// Waits for something that others do, within a time that goes on across changes of the owner.
    /// - Parameters:
    ///   - ask: under what the wait is recorded, so that every node can tell of it.
    ///   - late: what is to be done when the time is over.
    package func wait(
        _ record: RecordKey, as ask: StepKey, within limit: Duration?, late: @escaping @Sendable () -> Void
    ) {
        let known = recorded.messages?.asks[ask]
        if let known, let deadline = known.deadline, limit == nil || !isAhead(known.recordedAt) {
            return wait(record, until: deadline, late)
        }
        guard let limit else {
            guard known == nil else { return wait(record, until: nil) }
            return wait(record, until: announcementTime, isToBeAnnounced: true) { [self] in
                submit(.message(.announce(address, ask: ask)), done: { _ in self.wait(record, until: nil) })
            }
        }
        submit(
            .message(.limit(address, ask: ask, max(0, limit.clampedNanoseconds))), refused: { self.fail(record, $0) },
            done: { self.wait(record, until: $0.deadline, late) })
    }
}
