import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A held engine drops its assignments, and reads them again afterwards. The operator's controls are exempt from a hold of the fleet.

extension WorkflowEngine {
    var isHeld: Bool { environment.context.isHeld.withLock { $0 } || isGroupHeld }

    /// The node and the group learn of a hold separately. No execution begins until both know that it has ended.
    var isGroupHeld: Bool { groupHold.withLock { $0.since != nil } }

    /// Whether the group is on hold, and has yet to record that this node has stopped.
    package var owesHoldRecord: Bool { groupHold.withLock { $0.since != nil && $0.since != $0.recorded } && !hasEnded }

    /// A worker learns of a hold, and records its running steps, only through the run's owner.
    func adoptsUnderHold(_ run: Run) -> Bool { run.lease != nil && isOnlyFleetHeld }

    private var isOnlyFleetHeld: Bool {
        (environment.context.isFleetHeld.withLock { $0 } || isGroupHeld)
            && !environment.context.isDrained.withLock { $0 }
    }

    func ignoresHold(_ key: RunKey) -> Bool { InternalID.isBulkOperation(key.workflowID.text) && isOnlyFleetHeld }

    /// Whether the run belongs in `EngineState.exempt`. A hold may begin before a schedule gets to its command.
    func needsExemption(_ run: Run, _ key: RunKey) -> Bool { adoptsUnderHold(run) || run.hasOpenCommand(key) }

    func beginsUnderHold(_ run: Run, _ key: RunKey) -> Bool {
        ignoresHold(key) || isOnlyFleetHeld && needsExemption(run, key)
    }

    /// Gives the running steps their grace period, after `EngineContext.isHeld` was set. The runs stay assigned.
    /// - Parameter keepsLeases: only this node is held, so executions on workers continue under other owners.
    package func hold(keepsLeases: Bool) {
        for listener in state.withLock({ $0.listeners }) where !ignoresHold(listener.execution.key) {
            guard keepsLeases, (listener as? RemoteListener)?.remote.needsOwner == false, !listener.execution.isDraining
            else {
                listener.drain(for: keepsLeases ? .handover : .hold)
                continue
            }
            // The release of the hold may overtake the execution's end.
            let rest = EngineState.Rest(until: nil, beganAt: environment.loop.now, isOver: true)
            state.withLock {
                if $0.holds(listener.execution.stop, for: listener.execution.key) {
                    _ = $0.setRest(rest, of: listener.execution.key)
                }
            }
            _ = listener.execution.halt(.drained)
        }
    }

    /// Looks at all of this node's runs again, because their assignments were dropped during the hold.
    package func resumeAfterHold() {
        state.withLock { $0.readAfter = 0 }
        for listener in state.withLock({ $0.listeners }) { listener.endDrain(for: .hold) }
        ring()
    }

    /// On the loop, before the engine sees the runs of that state.
    func followHold(of group: WorkflowState) {
        let since = group.timeoutClock.heldSince
        guard groupHold.withLock({ exchange(&$0.since, with: since) }) != since else { return }
        if since == nil { environment.context.interruptedRuns.withLock { $0 = InterruptedRuns() } }
        if isHeld { ring() } else { resumeAfterHold() }
    }

    /// On the loop. Remembers the runs whose steps were cut off during the hold.
    func noteInterruptions(by changes: WorkflowChanges, in group: WorkflowState) {
        // A run with a task stops at once, which may be before the group has recorded the hold.
        let isEarly =
            !changes.cutOff.isEmpty && environment.context.isFleetHeld.withLock { $0 } && isRegistered(in: group)
        guard group.timeoutClock.isHeld || isEarly else { return }
        for key in changes.runs + changes.cutOff.sorted() {
            guard let (status, type) = group.runs.read(key, { ($0.status, $0.type.name) }), type != scheduleTypeName,
                !InternalID.isBulkOperation(key.workflowID.text)
            else { continue }
            environment.context.interruptedRuns.withLock { ids in
                if status.isFinished {
                    ids.remove(key.workflowID.text)
                } else if changes.cutOff.contains(key) {
                    ids.insert(key.workflowID.text, isSuspected: changes.suspected.contains(key))
                }
            }
        }
    }

    /// The runs that were stopped here, and whose code ignores that.
    package var unresponsiveRuns: [String] { state.withLock { $0.unresponsive.values.map(\.key.workflowID.text) } }

    /// Tells a held group once the last execution has ended, so that a restart or a pause puts no step in doubt.
    func recordHoldIfStopped(in tasks: inout DiscardingTaskGroup) {
        guard owesHoldRecord, let since = groupHold.withLock({ $0.since }) else { return }
        let mayRecord = state.withLock { state in
            // A stopping node may have cut off steps without releasing their runs.
            state.runsOnlyBulkOperations && state.registration.hasCaughtUp && !state.isDraining
                && !exchange(&state.isRecordingHold, with: true)
        }
        guard mayRecord else { return }
        _ = tasks.addTaskUnlessCancelled { [self] in
            // Without the record, the node's runs are in doubt as after a crash.
            _ = try? await environment.proposeUntilAnswered(
                .holdExecutor(.init(node: node, boot: boot, heldSince: since)), ownerEpoch: 0)
            groupHold.withLock { $0.recorded = since }
            state.withLock { $0.isRecordingHold = false }
            ring()
        }
    }
}

extension EngineState {
    package var runsOnlyBulkOperations: Bool {
        running.keys.allSatisfy { InternalID.isBulkOperation($0.workflowID.text) }
    }
}

extension Run {
    /// Whether it is a schedule that has yet to answer a command.
    func hasOpenCommand(_ key: RunKey) -> Bool {
        guard key.workflowID.text.utf8.first == UInt8(ascii: "$"), type.name == scheduleTypeName else { return false }
        var isOpen = false
        messages?.messages.visit { if $1.reply == nil, Mailbox($0.name)?.kind == .update { isOpen = true } }
        return isOpen
    }
}
