import FlotillaActors
import FlotillaValues

// An operator's retry of a failed run, and of the children that failed or were closed with it.

extension WorkflowState {
    /// Reopens a run that failed or timed out, or that its parent's end terminated.
    mutating func retry(_ key: RunKey, _ context: ApplyContext) throws(Refused) {
        guard
            let (sequence, plan) = runs.read(
                key, { ($0.sequence, $0.planForRetry) })
        else {
            throw absence(of: key)
        }
        if let plan, plan.isCompensated {
            let isTimedOut = runs.read(key) { $0.isStoppedByTimeout } == true
            throw Self.refusal(toRetry: key.workflowID.text, plan, isTimedOut: isTimedOut)
        }
        if runs.read(key, { $0.isClosingChildrenAfterTimeout }) == true {
            throw Refused(
                .wrongState,
                "workflow '\(key.workflowID)' is still ending its children; resume any that is paused, and try again")
        }
        transition(key) { run in
            let timeoutPlan = run.planAfterTimeout
            if let plan, run.status != .failed {
                // The steps that the timeout has interrupted stay in doubt.
                run.forget(plan, context)
            } else if let plan {
                if run.hasRecords(after: plan) {
                    run.acceptHistory(
                        afterFailureAt: run.firstFailure(of: plan), redoing: plan.steps + plan.interruptedSteps, context
                    )
                } else {
                    // A replay tells these from the calls that a deploy has added.
                    run.markRedone(plan.steps.filter { run.fingerprint(of: $0) != 0 }, context)
                }
                if run.firstFailure(of: plan) == nil { run.markWrites(afterFailureAt: nil, context) }
                run.forget(plan, context)
                run.interruptedAt = 0
            } else if run.status == .failed {
                run.forgetFailedSteps(context)
            } else {
                run.intervention = nil
                run.forget(RetryPlan(), context)
            }
            // A run whose cleanup has failed continues with that cleanup.
            if let timeoutPlan, !timeoutPlan.isCompensated { run.withdrawCancellation(timeoutPlan, context) }
            if context.featureLevel >= FeatureLevel.release4 {
                run.steps.remove(ReplayMarker.reopened.key)
                if run.status != .failed { run.record(Array("true".utf8), as: ReplayMarker.reopened.key, context) }
            }
            run.status = .parked
            (run.owner, run.failure, run.finishedAt, run.retryPlan) = (nil, nil, nil, nil)
        }
        noteOutbox(key)
        assign(sequence)
    }

    /// Reopens a run with `Run.hasUnfinishedCleanup`. It keeps its cancellation, so it can only finish that cleanup.
    mutating func continueCleanup(_ key: RunKey, _ context: ApplyContext) {
        guard let sequence = runs.read(key, { $0.sequence }) else { return }
        transition(key) { run in
            for step in run.failingCleanup { run.attempts.update(step) { $0.nextAt = $0.failedAt } }
            run.retryChildren(including: [], only: run.childrenOfCleanup, context)
            (run.status, run.owner, run.finishedAt, run.intervention) = (.parked, nil, nil, nil)
        }
        noteOutbox(key)
        assign(sequence)
    }

    static func refusal(toRetryCleanupOf id: String) -> Refused {
        Refused(
            .wrongState,
            "workflow '\(id)' has unfinished cleanup, and no failed step to retry; before any fork from the first step "
                + "that was undone, finish the cleanup with: flotilla workflow resume \(quoted(id))")
    }

    private static func refusal(toRetry id: String, _ plan: RetryPlan, isTimedOut: Bool) -> Refused {
        let otherwise =
            isTimedOut ? "fork it from the first step that was undone, or start a new run" : "start a new run instead"
        let remedy =
            plan.forkStep.map {
                "a fork also repeats what other branches and handlers did since then, and lacks the later messages; "
                    + "start the scope over with: flotilla workflow fork \(quoted(id)) --from \(quoted("\($0)"))"
            }
            ?? otherwise
        return Refused(
            .wrongState,
            "workflow '\(id)' ran its compensations, so a retry would continue after steps that were undone; \(remedy)")
    }

    /// Quotes a word for a POSIX shell if it needs quotes.
    private static func quoted(_ word: String) -> String {
        let plain = Set("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_./:@#".utf8)
        if word.utf8.allSatisfy(plain.contains), word.utf8.first != UInt8(ascii: "#") { return word }
        return "'" + word.unicodeScalars.map { $0 == "'" ? "'\\''" : String($0) }.joined() + "'"
    }
}

extension Run {
    /// Until then, a retry would hide the timeout from the children, which would then start over.
    var isClosingChildrenAfterTimeout: Bool {
        status.isFinished && isStoppedByTimeout && isClosingChildren
    }

    var isClosingChildren: Bool { relations?.outbox.elements.contains(where: \.value.followsParentsEnd) == true }

    /// Whether the run has failed only for causes that precede its last retry. Only now is it known that the function
    /// does not handle them.
    var isOwedRetry: Bool {
        guard status == .failed, cancellation == nil, let retryPlan, !retryPlan.isCompensated,
            let retriedAt = steps[ReplayMarker.reopened.key]?.recordedAt, retriedAt >= startedAt
        else { return false }
        // The steps that the failure has cancelled are no causes.
        var causes = retryPlan
        causes.interruptedSteps = []
        causes.steps.removeAll { attempts[$0]?.failure == .cancelledStep }
        return failureTimes(of: causes).max() ?? .max < retriedAt
    }

    /// Whether a child is shielded, or was started after the function got its cancellation.
    private func isCleanup(child: StepKey, startedAt: Int64) -> Bool {
        isMarked(.shielded, child) || startedAt > steps[.endRequest]?.recordedAt ?? .max
    }

    fileprivate var childrenOfCleanup: Set<StepKey> {
        var keys: Set<StepKey> = []
        relations?.children.visit { if isCleanup(child: $0, startedAt: $1.startedAt) { keys.insert($0) } }
        return keys
    }

    /// Whether the run has ended, and a retry or a resume could need the children that it has closed.
    package var mayReopenChildren: Bool {
        status.isFinished && isRetainedAsFailure && (hasUnfinishedCleanup || retryPlan?.isCompensated != true)
    }

    /// Whether the run cleans up with this child, which may outlive it.
    package func cleansUp(with link: RunRelations.Parent) -> Bool {
        guard link.runID == runID else { return false }
        if let child = relations?.children[link.child] {
            return isCleanup(child: link.child, startedAt: child.startedAt)
        }
        let start = link.execution == execution && !isMarked(.sentEarlier, link.child) ? steps[link.child] : nil
        return isCleanup(child: link.child, startedAt: start?.recordedAt ?? .min)
    }

    var planForRetry: RetryPlan? {
        let afterTimeout = planAfterTimeout
        guard status == .failed else { return afterTimeout }
        let hasCleanedUp =
            afterTimeout?.isCompensated == true && retryPlan?.steps.isEmpty == true
            && retryPlan?.children.isEmpty == true
        return hasCleanedUp ? afterTimeout : retryPlan
    }

    fileprivate mutating func withdrawCancellation(_ plan: RetryPlan, _ context: ApplyContext) {
        if let time = steps.remove(.endRequest)?.recordedAt {
            let backoffs = attempts.sorted().filter { $0.value.nextAt != nil && openProgress(of: $0.key) == nil }.map(
                \.key
            )
            .filter { !plan.interruptedSteps.contains($0) }
            acceptHistory(afterFailureAt: time, redoing: plan.interruptedSteps + backoffs, context)
            for (key, timer) in timers.sorted()
            where timer.firedAt ?? .min > time && Timer.isTimeout(timer.fingerprint, name: key.name) {
                timers.update(key) { $0.firedAt = nil }
            }
            // As after a failure, these start over when the run executes again.
            for step in backoffs { forgetAttempts(at: step) }
            for timer in retryPlan?.timers ?? [] where timers[timer]?.firedAt == nil { timers.remove(timer) }
        }
        // The other records must stay: a step may be in doubt, and the function may have left a timeout in time.
        restartTimeouts(of: self, context)
        record(Array("true".utf8), as: ReplayMarker.restarted.key, context)
        for step in plan.interruptedSteps {
            attempts.remove(step)
            steps.remove(ReplayMarker(.cutOff, RecordKey(.step, step)).key)
        }
        (cancellation, intervention, isClosedByParentsTimeout) = (nil, nil, false)
    }

    /// Whether the history may continue after the first call that a retry redoes, for example with cleanup.
    fileprivate func hasRecords(after plan: RetryPlan) -> Bool {
        guard plan.timers.isEmpty, plan.children.isEmpty, plan.interruptedSteps.isEmpty else { return true }
        // A receipt has the time of its message, so it does not show when it was made.
        if messages != nil, !plan.steps.isEmpty { return true }
        // A later call of that name has overtaken it.
        if plan.steps.contains(where: { steps[StepKey($0.name.text, $0.occurrence &+ 1)] != nil }) { return true }
        // Other branches may have continued while an undo step ran. Its fingerprint is odd.
        if plan.steps.contains(where: { attempts[$0]?.fingerprint.isMultiple(of: 2) == false }) { return true }
        return plan.steps.contains { (attempts[$0]?.failedAt ?? steps[$0]?.recordedAt ?? .max) < lastPlace }
    }

    /// The time of the first outcome that a retry forgets.
    fileprivate func firstFailure(of plan: RetryPlan) -> Int64? { failureTimes(of: plan).min() }

    private func failureTimes(of plan: RetryPlan) -> [Int64] {
        let keys = plan.steps + plan.interruptedSteps + plan.children.map { ChildKey.end(of: $0.key) }
        let times = keys.compactMap { attempts[$0]?.failedAt ?? steps[$0]?.recordedAt }
        return times + plan.timers.compactMap { timers[$0]?.firedAt }
    }

    fileprivate mutating func forget(_ plan: RetryPlan, _ context: ApplyContext) {
        for step in plan.steps {
            if isMarked(.cutOff, step) { attempts.remove(step) } else { forgetAttempts(at: step) }
            // A refused signal or child start is recorded as a result.
            steps.remove(step)
        }
        for step in plan.interruptedSteps { attempts.remove(step) }
        for timer in plan.timers { timers.remove(timer) }
        for child in plan.children { reopen(child, context) }
        retryChildren(including: Set(plan.children.map(\.key)), context)
    }

    /// Forgets the recorded end of a child, unless the child completed.
    private mutating func reopen(_ child: RetryPlan.Child, _ context: ApplyContext) {
        let key = ChildKey.end(of: child.key)
        guard let end = steps[key], !Self.isCompletion(end.value) else { return }
        steps.remove(key)
        guard steps[.parent(ofInherited: child.key)] == nil else {
            // Only the source of a fork can retry its child, so the fork starts one of its own.
            guard steps[child.key] != nil else { return }
            steps.remove(child.key)
            steps.remove(.parent(ofInherited: child.key))
            return
        }
        let entry = RunRelations.Child(
            workflowID: child.workflowID, policy: child.policy, execution: execution, startedAt: context.time)
        withRelations { $0.children.insert(entry, for: child.key) }
    }

    package var hasQueuedChildren: Bool { steps[ReplayMarker.queuedChildren.key] != nil }

    /// Asks the open children to retry. An abandoned child is left alone unless the parent was waiting for it.
    fileprivate mutating func retryChildren(
        including awaited: Set<StepKey>, only selected: Set<StepKey>? = nil, _ context: ApplyContext
    ) {
        guard var children = relations?.children.sorted() else { return }
        if hasQueuedChildren {
            // The entry of a failed child is new, but the record of its start is not.
            let starts = children.map {
                steps[$0.key]?.recordedAt ?? ($0.value.startedAt < context.time ? $0.value.startedAt : 0)
            }
            children = children.indices.sorted { (starts[$0], $0) < (starts[$1], $1) }.map { children[$0] }
        }
        let epoch = epoch
        withRelations { relations in
            for (key, child) in children where selected?.contains(key) != false {
                guard child.policy != .abandon || awaited.contains(key), !(child.end.map(Self.isCompletion) ?? false)
                else { continue }
                // The number that the message gets is higher than that of any earlier retry.
                let retry = relations.nextNumber(in: epoch)
                relations.children.update(key) { ($0.end, $0.retry) = (nil, retry) }
                let parent = OutboxMessage.FormerStep(step: key, execution: child.execution)
                relations.add(
                    OutboxMessage(
                        workflowID: child.workflowID, content: .retryChild, createdAt: context.time, former: parent),
                    in: epoch)
            }
        }
    }

    package static func isCompletion(_ end: [UInt8]) -> Bool {
        (try? JSONText(parsing: end))?.members["status"] == .integer(Int64(WorkflowStatus.completed.rawValue))
    }
}
