import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

// From the group's changes to running bodies, and back when a run is taken away.

extension WorkflowEngine: WorkflowObserver {
    /// On the loop, after each batch of commands.
    package func workflowsDidChange(_ changes: WorkflowChanges, in machine: WorkflowStateMachine) {
        // Each call that takes the state or a whole run copies it. So there is one copy here, and the loop tests single
        // fields of a run first.
        let replica = machine.state
        if changes.hold || changes.everything { followHold(of: replica) }
        noteInterruptions(by: changes, in: replica)
        for key in changes.stopped { environment.context.tools.get(RetryingRuns.self)?.forget(key.workflowID.text) }
        let isRegistered = isRegistered(in: replica)
        var stops: [(Promise<RunExecution.Stop>, RunExecution.Stop)] = []
        var cancels: [EngineState.Running] = []
        var draining: [(any RunListener, DrainReason)] = []
        var resumed: [any RunListener] = []
        var endings: [(Promise<Ending>, Ending)] = []
        let moved = Set(changes.moved)
        var hasPutOff = false
        var concerned: [(listener: any RunListener, run: RunKey, child: StepKey?)] = []
        let told = changes.told + changes.childEnds.map(\.run)
        let hasWork = state.withLock { state in
            let keys =
                changes.everything ? (Array(state.running.keys) + state.awaitedKeys).sorted() : changes.runs
            if changes.everything {
                state.readAfter = 0
                state.resting.removeAll()
                state.forgetFirstRecords()
            }
            for key in keys {
                // Only a snapshot can bring a change of a run that is not in memory.
                let outline =
                    changes.everything && machine.state.runs.resident(key) == nil
                    ? machine.state.runs.outline(key) : nil
                let run = outline.map { Boxed($0) } ?? machine.state.runs.shared(key)
                if let run, isRegistered, run.value.owner == node, run.value.status == .running,
                    replica.isOwned(run.value, by: node)
                {
                    let assignment = Assignment(key: key, epoch: run.value.epoch)
                    if needsExemption(run.value, key) { state.exempt[key] = assignment.epoch }
                    if let stop = state.evictNamesake(of: assignment, run.value.runID) {
                        stops.append((stop, .terminated))
                    }
                    guard !state.holdBack(assignment, run.value.traps, environment.loop.now) else { continue }
                    // A run that was assigned once is new: what limits those is admission.
                    state.receive(
                        assignment,
                        waitsForRoom: assignment.epoch > 1 && run.value.cancellation == nil && run.value.lease == nil,
                        isPunctual: changes.punctual.contains(key))
                    state.listener(of: key)?.execution.touch()
                    state.keepFirstRecord(run, of: key)
                    if run.value.hasOutdatedExecution, let listener = state.listener(of: key),
                        listener.execution.epoch == assignment.epoch
                    {
                        draining.append((listener, .handover))
                    } else if let listener = state.listener(of: key), listener.execution.epoch == assignment.epoch,
                        listener.execution.isDraining
                    {
                        resumed.append(listener)
                    }
                    if run.value.cancellation != nil, let here = state.running[key] { cancels.append(here) }
                } else if let run, isRegistered, run.value.pausedOwner != nil,
                    let listener = state.listener(ofPaused: run.value, key, on: node)
                {
                    draining.append((listener, .pause))
                } else if let run, isRegistered, run.value.pausedOwner != nil, replica.isExecuted(run.value, by: node) {
                    let assignment = Assignment(key: key, epoch: run.value.epoch)
                    if needsExemption(run.value, key) { state.exempt[key] = assignment.epoch }
                    state.receive(assignment)
                } else {
                    if let here = state.running[key], !(run.map { here.hasEndedItself($0.value) } ?? false) {
                        let wasEnded = run.map { $0.value.status == .terminated } ?? !moved.contains(key)
                        stops.append((here.stop, wasEnded ? .terminated : .lost))
                    }
                    state.forget(key)
                }
                guard state.hasWaiters(for: key) else { continue }
                let absence: Ending = moved.contains(key) ? .moved : .removed
                guard let ending = run.map({ Ending($0.value) }) ?? absence else { continue }
                for waiter in state.takeWaiters(for: key) {
                    endings.append((waiter, outline == nil ? ending : .stored))
                }
            }
            for key in told {
                let run = machine.state.runs.shared(key)
                state.touch(key, epoch: run?.value.epoch)
                guard let run, run.value.hasOpenCommand(key), isRegistered, replica.isOwned(run.value, by: node)
                else { continue }
                state.exempt[key] = run.value.epoch
                if isHeld { state.receive(Assignment(key: key, epoch: run.value.epoch)) }
            }
            let heard: [(run: RunKey, child: StepKey?)] =
                changes.everything
                ? state.running.keys.sorted().map { ($0, nil) }
                : changes.told.map { ($0, nil) } + changes.childEnds.map { ($0.run, $0.child) }
            concerned = heard.compactMap { key, child in state.listener(of: key).map { ($0, key, child) } }
            hasPutOff = state.resting.hasPutOff || state.suspects.nextTrial != nil
            return state.readAfter != nil || !state.inbox.isEmpty
        }
        // A node that is not registered yet is replaying its log.
        if machine.isLeader, isRegistered { reportOutsideEnds(changes, in: replica) }
        if hasPutOff { watchRests() }
        for (stop, reason) in stops { stop.fulfill(reason) }
        for (listener, reason) in draining { listener.drain(for: reason) }
        for here in cancels {
            here.cancel.make()
            here.listener?.didRequestCancellation()
        }
        for (listener, key, child) in concerned where changes.everything || listener.watches(child) {
            guard let run = machine.state.runs.resident(key)?.value, run.epoch == listener.execution.epoch else {
                continue
            }
            if changes.everything { listener.didReplace(run) } else { listener.didChange(run, child: child) }
        }
        for listener in resumed { listener.endDrain(for: .pause) }
        for (waiter, ending) in endings { waiter.fulfill(ending) }
        environment.bells.ring(changes.everything ? nil : changes.runs + changes.published)
        if hasWork { ring() }
        if changes.executors || changes.everything {
            state.withLock { $0.registration.note(isRegistered: isRegistered) }
            if isRegistered { updateCapabilities(in: machine.state) } else { ring() }
        }
    }

    /// Logs and counts what no execution reports.
    private func reportOutsideEnds(_ changes: WorkflowChanges, in group: WorkflowState) {
        let tools = environment.context.tools
        for key in changes.stopped {
            guard let run = group.runs[key], run.unreceivedCount > 0 else { continue }
            tools.get(UnreceivedMessages.self)?.note(run.unreceivedCount, key.workflowID.text, type: run.type.name)
        }
        for key in changes.timedOut {
            guard let run = group.runs[key], run.isTimedOut || run.status == .terminated else { continue }
            let detail =
                run.hasUnfinishedCleanup
                ? " during its cleanup, and was terminated; 'flotilla workflow resume' continues it"
                : "; see --status timed-out"
            let failure = WorkflowFailure(WorkflowError(.timedOut, "the run has timed out" + detail))
            tools.get(FailedRuns.self)?.note(key.workflowID.text, type: run.type.name, failure)
        }
    }

    /// On the loop, after each batch of commands, before `workflowsDidChange`.
    package func runsDidRecord(_ changes: WorkflowChanges, in machine: WorkflowStateMachine) {
        let records = changes.records
        let listeners = state.withLock { state in
            state.hasListeners ? records.map { state.listener(of: $0.run) } : []
        }
        let runs = machine.state.runs
        for (number, listener) in listeners.enumerated() {
            let (key, record) = records[number]
            guard let listener, let run = runs.shared(key), run.value.epoch == listener.execution.epoch
            else { continue }
            let outcome = run.value.outcome(of: record) ?? changes.archivedOutcome(of: record, in: key)
            if let outcome { listener.didRecord(record, outcome) }
        }
    }

    package var queuedRuns: (all: Int, punctual: Int)? {
        state.withLock { $0.registration.number == nil ? nil : $0.resting.putOffCounts }
    }

    package func groupDidStop() { end() }

    /// What the supervisor has to begin. In the order of the keys, so that a simulated history can be repeated.
    package func takeAssignments() async -> [Assignment] {
        let (assignments, readAfter) = state.withLock { $0.takeInbox() }
        guard let readAfter else { return assignments }
        do {
            // On the loop, so that no change falls between the reading and the queueing.
            let begin = try await environment.withMachine { [self] in takeOwnedRuns(after: readAfter, of: $0.state) }
            return assignments + begin
        } catch is CancellationError {
            return []
        } catch {
            stopRunning(because: "\(error)")
            return []
        }
    }

    /// Reads a portion of this node's runs from the state, and rings for the next portion.
    /// - Returns: those that begin now. The others are put off.
    private func takeOwnedRuns(after position: UInt64, of group: WorkflowState) -> [Assignment] {
        guard isRegistered(in: group) else { return [] }
        let portion = WorkflowStateMachine.assignmentPortion
        let sequences = group.runs(ownedBy: node).elements(after: position, limit: portion).map(\.key)
        let owned = sequences.compactMap { group.startOrder[$0] }.compactMap { key in
            group.runs.read(key) {
                (assignment: Assignment(key: key, epoch: $0.epoch), traps: $0.traps, isExempt: needsExemption($0, key))
            }
        }
        let now = environment.loop.now
        let begin = state.withLock { state in
            for run in owned where run.isExempt { state.exempt[run.assignment.key] = run.assignment.epoch }
            if sequences.count == portion { state.readAfter = state.readAfter ?? sequences.last }
            return state.takeRoom(for: owned.filter { !state.holdBack($0.assignment, $0.traps, now) }.map(\.assignment))
        }
        if begin.count < owned.count { watchRests() }
        if sequences.count == portion { ring() }
        return begin
    }

    package func launch(_ assignment: Assignment, in group: inout DiscardingTaskGroup) {
        let (begun, isFirst) = state.withLock { state in
            let isExempt = !state.exempt.isEmpty && state.exempt[assignment.key] == assignment.epoch
            if isExempt { state.exempt[assignment.key] = nil }
            let begun =
                state.isDraining || isHeld && !isExempt && !ignoresHold(assignment.key) ? nil : state.begin(assignment)
            return (begun, begun != nil && noteRun(in: &state))
        }
        guard let (stop, cancel, previous) = begun else { return }
        previous?.fulfill(.lost)
        if isFirst { watchRests() }
        let isAdded = group.addTaskUnlessCancelled {
            await self.execute(assignment, stop: stop, cancel: cancel)
            let (rests, isLast, wakes) = self.state.withLock { state in
                let rests = state.holds(stop, for: assignment.key) && state.end(assignment)
                return (rests, state.running.isEmpty, !state.inbox.isEmpty)
            }
            if rests {
                self.watchRests()
                self.environment.context.freed.note(isLast: isLast)
            }
            if wakes || self.isGroupHeld { self.ring() } else { self.ringIfIdle() }
        }
        if !isAdded { _ = state.withLock { $0.end(assignment) } }
    }

    /// One run on this node, from its record to its end or its loss.
    private func execute(
        _ assignment: Assignment, stop: Promise<RunExecution.Stop>, cancel: CancelRequest
    ) async {
        guard let listener = await read(assignment, stop: stop, cancel: cancel) else { return }
        let (execution, remote) = (listener.execution, (listener as? RemoteListener)?.remote)
        if execution.recorded.hasOutdatedExecution {
            guard execution.recorded.lease != nil else { return await execution.releaseUnstarted() }
            listener.drain()
        }
        if execution.recorded.status == .paused { listener.drain(for: .pause) }
        if adoptsUnderHold(execution.recorded) { listener.drain(for: .hold) }
        let definition = definitions[execution.recorded.type]
        guard definition != nil || remote != nil else { return await giveBack(execution) }
        if let beginsAt = definition?.beginsAt, let input = try? await execution.input(),
            let time = beginsAt(execution.recorded, input), time > environment.loop.wallNow.nanoseconds
        {
            let rest = EngineState.Rest(until: time, beganAt: environment.loop.now)
            if state.withLock({ $0.putOffBody(of: assignment.key, rest) }) { return }
        }
        environment.logger.log(.debug, "run begins on \(node)", execution.metadata)
        // The one task that its creator may leave behind: a body that never ends would hold up the node's end, and the
        // next life of its run, for ever.
        let work: @Sendable () async -> Void = {
            if let remote {
                await self.serve(remote, execution)
            } else if let definition {
                await TrapMark.$current.withValue(execution.mark) { await execution.runFunction(definition) }
            }
            execution.endFunction()
            stop.fulfill(.ended)
            self.state.withLock { $0.clearUnresponsive(execution) }
        }
        let body = remote == nil ? execution.start(work) : Task { await work() }
        let reason = await withTaskCancellationHandler {
            (try? await stop.wait()) ?? .shutdown
        } onCancel: {
            execution.end(isTerminated: false)
            body.cancel()
        }
        if case .shutdown = reason, !Task.isCancelled { stopRunning(because: "the group has stopped on this node") }
        if reason != .ended {
            execution.end(isTerminated: reason == .terminated)
            body.cancel()
            // One that is put to rest is looked after by who put it there.
            if reason != .evicted { watchGracePeriod(of: execution) }
        }
        await execution.releaseIfDrained()
        if reason != .ended { await execution.departure.wait() }
        // What its task took is free before the run counts as ended, so that it can be given back with the others'.
        if execution.functionHasEnded { await body.value }
        await execution.pauseForMismatch()
    }

    /// Has the group reassign or park a run whose type this node no longer has.
    private func giveBack(_ execution: RunExecution) async {
        environment.logger.log(
            .info, "this node was assigned a run of \(execution.recorded.type), which it does not have",
            execution.metadata)
        // The group may still list the type for this node, and would return the run at once.
        guard (try? await environment.loop.sleep(for: .seconds(1))) != nil,
            environment.context.featureLevel.agreed >= FeatureLevel.release4
        else { return }
        await execution.releaseUnstarted()
    }

    /// The run's record, if it is still this node's in this epoch. From then on the execution hears of what is
    /// recorded.
    private func read(
        _ assignment: Assignment, stop: Promise<RunExecution.Stop>, cancel: CancelRequest
    ) async -> (any RunListener)? {
        do {
            while true {
                guard let run = try await record(of: assignment, stop)?.value else { return nil }
                if run.cancellation != nil { cancel.make() }
                // Not on the loop, whose memory has the state: what is free between its parts is not given back.
                let execution = RunExecution(
                    key: assignment.key, recorded: run, environment: environment, stop: stop, cancel: cancel)
                let listener = listener(for: execution)
                let (isEntered, mayRun) = state.withLock { state in
                    guard isHeld, !beginsUnderHold(run, assignment.key) else {
                        return (state.enter(listener), !state.isDraining)
                    }
                    // The hold may end before this task does, so the assignment goes back to the supervisor.
                    let rest = EngineState.Rest(until: nil, beganAt: environment.loop.now, isOver: true)
                    if state.holds(stop, for: assignment.key) { _ = state.setRest(rest, of: assignment.key) }
                    return (false, false)
                }
                guard mayRun else { return nil }
                if isEntered { return listener }
            }
        } catch is CancellationError {
            return nil
        } catch {
            stopRunning(because: "\(error)")
            return nil
        }
    }

    /// - Returns: nil where the run is not this task's any more.
    private func record(of assignment: Assignment, _ stop: Promise<RunExecution.Stop>) async throws -> Boxed<Run>? {
        let key = assignment.key
        if let run = state.withLock({ $0.holds(stop, for: key) ? $0.takeFirstRecord(of: assignment) : nil }) {
            return run
        }
        return try await environment.withMachine { [node, state] machine in
            guard let run = machine.state.runs.resident(key), machine.state.isExecuted(run.value, by: node),
                run.value.epoch == assignment.epoch
            else { return nil }
            return state.withLock { state in
                guard state.holds(stop, for: key) else { return nil }
                state.noteReading(of: key)
                return run
            }
        }
    }

    /// Names the steps in the log that continue in spite of their cancellation. A timer, because every task here is
    /// cancelled.
    private func watchGracePeriod(of execution: RunExecution) {
        let loop = environment.loop
        let deadline = loop.now.advanced(by: environment.limits.stepGracePeriod)
        loop.execute { [self, weak execution] in
            guard let execution, !execution.functionHasEnded else { return }
            _ = loop.schedule(at: deadline) { [self, weak execution] in
                guard let execution else { return }
                nameUnresponsive(execution)
                // Otherwise its task would keep a hold from being recorded, and a later shutdown from ending.
                execution.departure.open()
            }
        }
    }

    /// Any thread.
    package func nameUnresponsive(_ execution: RunExecution) {
        // Under the lock that the body's end takes after it has set its mark: none is left behind.
        let isUnresponsive = state.withLock { state in
            if !execution.functionHasEnded { state.markUnresponsive(execution) }
            return !execution.functionHasEnded
        }
        guard isUnresponsive else { return }
        let names = execution.runningNames.joined(separator: ", ")
        environment.logger.log(
            .warning,
            "run \(execution.key) was stopped but is still executing: \(names.isEmpty ? "its function" : names) ignores "
                + "cancellation; it records nothing, and shutdown does not wait for it",
            execution.metadata)
        if hasEnded { execution.departure.open() }
    }
}
