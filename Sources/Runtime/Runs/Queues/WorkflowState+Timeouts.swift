import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaValues

// The timeout of a run: it is cancelled, gets a grace period in which it can really clean up, and can be retried.

extension WorkflowState {
    /// How often a timed-out run that waits for a worker is looked at.
    private static let workerCheckInterval: Int64 = 60_000_000_000
    /// How long cleanup that has begun waits for a worker. It has a limit because a node may have taken the workflow over.
    private static let workerWaitMax: Int64 = 86_400_000_000_000
    private static let leaseWait: Int64 = 120_000_000_000
    /// A timer that fires later than this shows that the group was down.
    private static let latenessMax: Int64 = 1_000_000_000

    mutating func fireTimeout(of key: RunKey, _ gate: RunGate, _ context: ApplyContext) {
        let reason = Run.timeoutPrefix + DurationText.text(.nanoseconds(gate.timeout))
        var context = context
        context.namespace = key.namespace.text
        if gate.phase == .admitted {
            // The grace period counts from now, so a run can clean up after an outage too.
            startGracePeriod(of: key, gate.gracePeriod, context)
            _ = try? control(key.workflowID.text, .cancel, reason: reason, context)
        } else if gate.dueAt == 0 {
            restartGracePeriod(of: key, gate, context)
        } else if runs.read(key, { $0.awaitsWorkerToCleanUp }) == true {
            startGracePeriod(of: key, Self.workerCheckInterval, context)
        } else if gate.mayRenewGracePeriod, !gate.awaitsWorker, isKeptFromCleanup(key, gate, context) {
            transition(key) { $0.gate?.renewGracePeriod() }
            restartGracePeriod(of: key, gate, context)
        } else if gate.mayRenewGracePeriod, let rest = gracePeriodLeftAfterHold(gate, context) {
            update(key) { $0.gate?.renewals += 1 }
            startGracePeriod(of: key, rest, context)
        } else if gate.hasExpired, cutOffHungSteps(of: key, context) {
            restartGracePeriod(of: key, gate, context)
        } else {
            changes.timedOut.append(key)
            let note = gate.hasExpired && runs.read(key, { $0.isInCleanup }) == true ? Run.unfinishedSuffix : ""
            _ = try? control(key.workflowID.text, .terminate, reason: reason + note, context)
        }
    }

    /// Fails the steps that have kept the function from its cleanup for the whole grace period, and replays it.
    /// - Returns: false if there are none, or if a cleanup step has outlasted that period too. A replay would repeat it.
    private mutating func cutOffHungSteps(of key: RunKey, _ context: ApplyContext) -> Bool {
        guard let (sequence, hung, wasInCleanup) = runs.read(key, { ($0.sequence, $0.hungSteps, $0.isInCleanup) }),
            !hung.isEmpty
        else {
            return false
        }
        transition(key) { run in
            for step in hung { run.cutOff(step, context) }
            run.endLease()
        }
        guard runs.read(key, { $0.hasRunningCleanup(wasInCleanup, at: context.time) }) != true else { return false }
        reassign(sequence, at: context.time)
        return true
    }

    /// A child with the same timeout as its parent is due a moment later, because it has started later.
    /// - Returns: whether the run has now timed out.
    mutating func fireImminentTimeout(of key: RunKey, _ context: ApplyContext) -> Bool {
        guard let gate = gate(of: key), gate.phase == .admitted, gate.dueAt != 0,
            gate.dueAt <= timeoutClock.deadline(after: 2_000_000_000, context)
        else { return false }
        fireTimeout(of: key, gate, context)
        return true
    }

    private func isKeptFromCleanup(_ key: RunKey, _ gate: RunGate, _ context: ApplyContext) -> Bool {
        if timeoutClock.deadline(after: 0, context) - gate.dueAt > Self.latenessMax { return true }
        return runs.read(key) { run in
            // A responsive worker would have recorded the cancellation by now.
            if run.lease != nil, run.hasUndeliveredCancellation, gate.renewals == 0,
                gate.gracePeriod >= Self.latenessMax
            {
                return true
            }
            if run.lacksWorker, !run.isCleanupIdle(at: context.time - Self.latenessMax) { return true }
            return !run.isDormant && run.owner.map { isOwned(run, by: $0) } == false
        } == true
    }

    /// A hold does not reassign a dormant run, so it has not renewed that run's period.
    private func gracePeriodLeftAfterHold(_ gate: RunGate, _ context: ApplyContext) -> Int64? {
        let rest = gate.gracePeriod - max(0, timeoutClock.deadline(after: 0, context) - timeoutClock.stoppedAt)
        return timeoutClock.stoppedAt != 0 && rest > Self.latenessMax ? rest : nil
    }

    private mutating func restartGracePeriod(of key: RunKey, _ gate: RunGate, _ context: ApplyContext) {
        guard let (lacksWorker, hasLease) = runs.read(key, { ($0.lacksWorker, $0.lease != nil) }) else { return }
        // The worker may have been lost with the owner, which shows only when its lease expires.
        let least = lacksWorker ? Self.workerWaitMax : hasLease ? Self.leaseWait : 0
        startGracePeriod(of: key, max(gate.gracePeriod, least), context)
        if lacksWorker { update(key) { $0.gate?.awaitsWorker = true } }
    }

    private mutating func startGracePeriod(of key: RunKey, _ length: Int64, _ context: ApplyContext) {
        let end = timeoutClock.deadline(after: length, context)
        transition(key) { run in
            run.gate?.phase = .expired
            run.gate?.dueAt = end
            run.gate?.awaitsWorker = false
            if context.featureLevel >= FeatureLevel.release4 { run.gate?.hasExpired = true }
        }
    }

    /// Call this when a worker gets a run.
    mutating func noteDispatch(of key: RunKey, _ context: ApplyContext) {
        guard context.featureLevel >= FeatureLevel.release4, let gate = gate(of: key), gate.timeout > 0 else { return }
        update(key) { $0.gate?.wasDispatched = true }
        if gate.phase == .expired, gate.awaitsWorker || runs.read(key, { $0.hasUndeliveredCancellation }) == true {
            startGracePeriod(of: key, gate.gracePeriod, context)
        }
    }
}

extension Run {
    fileprivate static let timeoutPrefix = "timed out after "
    fileprivate static let unfinishedSuffix = "; its cleanup is unfinished"

    /// Whether the end of its grace period has terminated the run in its cleanup.
    package var hasUnfinishedCleanup: Bool {
        status == .terminated && gate?.hasExpired == true
            && intervention?.reason.hasSuffix(Self.unfinishedSuffix) == true
    }

    /// Clears `hasUnfinishedCleanup`, even if the operator has copied the engine's reason.
    mutating func abandonCleanup(reason: String) {
        intervention?.reason = reason.hasSuffix(Self.unfinishedSuffix) ? reason + " and abandoned" : reason
    }

    /// Whether an open run can only finish its cancellation, and no longer continue as if it had none.
    fileprivate var isInCleanup: Bool {
        cancellation != nil && (!isStoppedByTimeout || planWithoutCancellation(isCutOff: true).isCompensated)
    }

    /// The steps that the cancellation has let finish. The list is empty if an older owner has encrypted it.
    private var stepsAtCancellation: Set<StepKey> {
        let listed = steps[.endRequest].flatMap { try? JSONCoding.decode(Set<StepKey>.self, from: $0.value) } ?? []
        return listed.filter { !isMarked(.shielded, $0) }
    }

    fileprivate func hasRunningCleanup(_ isInCleanup: Bool, at now: Int64) -> Bool {
        // Only a first attempt has a recorded start.
        let retrying = attempts.sorted().filter { $0.value.nextAt ?? .max <= now }.map(\.key)
        let running = begunSteps + retrying.filter { steps[$0] == nil && !isArchived($0) }
        return running.contains { isInCleanup || isMarked(.shielded, $0) }
    }

    fileprivate var hungSteps: [StepKey] {
        // Another branch may have cleaned up already.
        guard status == .running, isStoppedByTimeout else { return [] }
        return stepsAtCancellation.filter { outcome(of: RecordKey(.step, $0)) == nil && !isArchived($0) }.sorted()
    }

    fileprivate mutating func cutOff(_ step: StepKey, _ context: ApplyContext) {
        let (known, time) = (attempts[step], place(context))
        var failed = StepAttempts(
            startedAt: begunAt(of: step) ?? time, failedAt: time, failure: .stepOfCancelledRun,
            owner: owner ?? NodeID(0),
            epoch: epoch, effort: StepEffort(attempt: (known?.effort.attempt ?? 0) &+ 1, duration: 0))
        failed.fingerprint = known?.fingerprint ?? progress[step]?.fingerprint ?? 0
        attempts.insert(failed, for: step)
        mark(.cutOff, step, context)
    }

    /// Such a run ends as terminated, even after its cleanup.
    var hasCutOffStep: Bool { isStoppedByTimeout && stepsAtCancellation.contains { isMarked(.cutOff, $0) } }

    /// Whether its own function has ended the run.
    package var hasEndedItself: Bool {
        status.isEndOfBody || status == .terminated && hasCutOffStep && !hasUnfinishedCleanup
    }

    /// The steps that have failed since the cancellation, and wait for another attempt.
    var failingCleanup: [StepKey] {
        guard let time = steps[.endRequest]?.recordedAt else { return [] }
        return attempts.sorted().filter { $0.value.failedAt > time && $0.value.nextAt != nil }.map(\.key)
    }

    /// A short backoff or sleep takes a run from its worker without making it dormant.
    fileprivate func isCleanupIdle(at time: Int64) -> Bool {
        guard let start = steps[.endRequest]?.recordedAt, begunSteps.isEmpty else { return false }
        var ends = failingCleanup.filter { steps[$0] == nil }.compactMap { attempts[$0]?.nextAt }
        timers.visit { key, timer in
            if timer.startedAt > start, !timer.hasFired, !Timer.isTimeout(timer.fingerprint, name: key.name) {
                ends.append(timer.deadline)
            }
        }
        // A run with a longer wait would be dormant unless another branch had work.
        return ends.min().map { $0 > time && $0 <= time &+ 6_000_000_000 } ?? false
    }

    package var hasTimeout: Bool { gate?.timeout ?? 0 > 0 }

    /// Whether its timeout has ended the run, or is ending it.
    package var isTimedOut: Bool {
        gate?.hasExpired == true && status != .completed
            && (cancellation ?? intervention)?.reason.hasPrefix(Self.timeoutPrefix) == true
    }

    /// The same, also for the timeout of an ancestor.
    package var isStoppedByTimeout: Bool { isTimedOut || isClosedByParentsTimeout && status != .completed }

    /// When the run was last retried after its timeout. The timeouts inside it that were open then count from that time.
    package var restartedAt: Int64 { steps[ReplayMarker.restarted.key]?.recordedAt ?? .min }

    fileprivate var hasUndeliveredCancellation: Bool { cancellation != nil && steps[.endRequest] == nil }

    fileprivate var lacksWorker: Bool { gate?.wasDispatched == true && worker == nil && lease == nil && !isDormant }

    fileprivate var awaitsWorkerToCleanUp: Bool {
        gate?.wasDispatched == true && lease == nil && hasUndeliveredCancellation
    }

    /// How to continue a run as if it had not timed out. Any call after the cancellation may have undone work.
    var planAfterTimeout: RetryPlan? {
        guard isStoppedByTimeout, [.cancelled, .terminated, .failed].contains(status) else { return nil }
        return planWithoutCancellation(isCutOff: hasUnfinishedCleanup || status == .terminated && !hasCutOffStep)
    }

    var isCancelledWithoutCleanup: Bool {
        status == .cancelled && semantics == .v2
            && (retryPlan?.isCompensated != true || steps[ReplayMarker.spared.key] != nil)
            && !planWithoutCancellation(isCutOff: false).isCompensated
    }

    private func planWithoutCancellation(isCutOff: Bool) -> RetryPlan {
        var plan = RetryPlan()
        guard let position = steps[.endRequest] else { return plan }
        let time = position.recordedAt
        let running = stepsAtCancellation
        // Unless one of them has hung, the run was terminated in its cleanup, which may have no record yet.
        plan.isCompensated = isCutOff && running.allSatisfy { outcome(of: RecordKey(.step, $0)) != nil }
        archives?.visit { if $1.lastAt > time { plan.isCompensated = true } }
        // A fork cannot begin after the cancellation.
        if let first = retryPlan?.forkStep, steps[first]?.recordedAt ?? .min < time { plan.forkStep = first }
        steps.visit { key, step in
            if step.recordedAt > time, !running.contains(key), !InnerKey.isInner(key), !isMarked(.sentEarlier, key) {
                plan.isCompensated = true
            }
        }
        for (key, failed) in attempts.sorted() where failed.failedAt > time {
            if !running.contains(key) { plan.isCompensated = true }
            plan.interruptedSteps.append(key)
        }
        timers.visit { if $1.startedAt > time { plan.isCompensated = true } }
        if progress.contains(where: { $1.begunAt > time && !running.contains($0) }) { plan.isCompensated = true }
        return plan
    }
}
