package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// Executes the runs that one group assigns to this node, and serves requests for all of the group's runs.
///
/// `work()` owns all of the engine's tasks, and an idle engine has none. You can make requests from any task as soon as
/// the group exists, even while `work()` is not running.
public final class WorkflowEngine: Sendable {
    package let environment: EngineEnvironment
    package let state: Lock<EngineState>
    /// The start of the group's hold, and of the last hold that this node has recorded.
    let groupHold = Lock<(since: Int64?, recorded: Int64?)>((nil, nil))

    package init(client: any GroupProposer, group: GroupID, context: EngineContext) {
        state = Lock(EngineState(bodiesMax: context.limits.replayedBodiesMax))
        environment = EngineEnvironment(client: client, group: group, context: context, bells: RunBells(of: state))
    }

    package var node: NodeID { environment.client.node }
    package var boot: UInt64 { environment.context.boot }
    package var definitions: [WorkflowType: WorkflowDefinition] { environment.context.definitions }

    /// - Throws: `WorkflowError` with `duplicateWorkflow`.
    package static func definitions(
        of workflows: [any RegisterableWorkflow]
    ) throws(WorkflowError) -> [WorkflowType: WorkflowDefinition] {
        var definitions: [WorkflowType: WorkflowDefinition] = [:]
        for workflow in workflows {
            let definition = workflow.definition
            guard definitions.updateValue(definition, forKey: definition.type) == nil else {
                throw WorkflowError(
                    .duplicateWorkflow,
                    "\(definition.type) is registered twice; give one another version")
            }
        }
        return definitions
    }

    /// Does what there is to do: registers this node, and runs its workflows. Returns when nothing is left, and for
    /// good when the task is cancelled or the group stops on this node. To be given a task by whoever is called by
    /// `EngineContext.calls`; where there is nothing to do, or the engine has a task already, it returns at once.
    ///
    /// Cancelling records nothing: the runs stop here and go on under their next owner. It returns after the last body
    /// has ended. A body that ignores cancellation cannot be abandoned, because the task tree owns it: after
    /// `WorkflowLimits.stepGracePeriod` it is named in the log and in `unresponsiveSteps`, and a process that must end
    /// then can only exit.
    package func work() async {
        guard state.withLock({ $0.bell.enter() }) else { return }
        do {
            try await attach()
            await withDiscardingTaskGroup { group in
                var isFull = await supervise(in: &group)
                while isFull {
                    let handover = Promise<Bool>()
                    group.addTask {
                        await withDiscardingTaskGroup { _ = handover.fulfill(await self.supervise(in: &$0)) }
                    }
                    isFull = (try? await handover.wait()) ?? false
                }
                if Task.isCancelled { end() }
                if hasEnded { group.cancelAll() }
            }
        } catch is CancellationError {
            end()
        } catch {
            environment.logger.log(
                .error, "the workflow engine of \(node) does not start: \(error)")
            end()
        }
        if hasEnded { didEnd() }
    }

    /// Swift searches a task group's children one by one when a child ends, so a group must stay small.
    private static let runsPerTaskGroup = 256

    /// Launches what there is to do as children of a task group.
    /// - Returns: true if another group must take over, and false if nothing is left to do.
    private func supervise(in group: inout DiscardingTaskGroup) async -> Bool {
        var count = 0
        while count < Self.runsPerTaskGroup {
            guard await nextRing() else { return false }
            if state.withLock({ $0.registration.begin() }) { group.addTask { await self.register() } }
            recordHoldIfStopped(in: &group)
            for assignment in await takeAssignments() {
                launch(assignment, in: &group)
                count += 1
            }
        }
        return true
    }

    /// Whether nothing is done any more.
    package var hasEnded: Bool { state.withLock { $0.bell.isFinished } }

    /// Tells those who wait. Idempotent.
    package func didEnd() {
        let waiters = state.withLock { state in
            state.hasStopped = true
            return state.takeAllWaiters()
        }
        for waiter in waiters { waiter.fulfill(.stopped) }
        stopWatchingRests()
        environment.bells.ring(nil)
    }

    /// Hands this node's runs to other nodes, and stops accepting new runs.
    ///
    /// Call this method before a planned stop, so that the stop interrupts no run. It returns after the group has
    /// applied the change.
    /// - Throws: `CancellationError`, or the error that prevented the group from applying the change.
    public func handOver() async throws {
        let registration = state.withLock { state in
            state.registration.leave()
            return state.registration.number
        }
        guard let registration else { return }
        _ = try await environment.proposeUntilAnswered(
            .loseExecutor(node: node, registration: registration), ownerEpoch: 0)
    }

    /// The steps that are still running although they were cancelled more than a grace period ago. Thread-safe.
    public var unresponsiveSteps: [String] {
        state.withLock { state in
            state.unresponsive.values.flatMap { execution in
                execution.runningNames.map { "\($0) of \(execution.key)" }
            }.sorted()
        }
    }

    /// Ends `run()` from within.
    package func stopRunning(because reason: String) {
        environment.logger.log(.error, "the workflow engine of \(node) stops: \(reason)")
        end()
    }

    /// The first time: from now on the group tells what happens, and what was there before is to be looked at.
    private func attach() async throws {
        guard state.withLock({ !$0.isAttached }) else { return }
        try await environment.withMachine { machine in
            machine.observer = self
            self.followHold(of: machine.state)
            if machine.hasStopped { self.end() }
        }
        state.withLock { state in
            state.isAttached = true
            state.readAfter = 0
            state.registration.want()
        }
    }

    // MARK: Registration

    /// Registers this node as an executor. A child of the supervisor, whenever the group does not know the node or has
    /// given it up.
    private func register() async {
        do {
            try await reportTraps()
            try await waitUntilFit()
            try await succeedFormerExecutor()
            let isDrained = environment.context.isDrained.withLock { $0 }
            let operation = WorkflowOperation.registerExecutor(
                node: node, boot: boot, capabilities: isDrained ? [] : environment.context.capabilities.sorted())
            let result = try await environment.context.registrations.run(on: environment.loop) {
                try await environment.proposeUntilAnswered(operation, ownerEpoch: 0)
            }
            state.withLock { $0.registration.number = result.registration }
            environment.logger.log(
                .info, "\(node) registered \(definitions.count) workflows",
                ["registration": "\(result.registration)", "boot": "\(boot)"])
        } catch is CancellationError {
            return
        } catch let refused as Refused {
            return stopRunning(because: refused.message)
        } catch {
            return stopRunning(because: "\(error)")
        }
        state.withLock { $0.registration.end() }
        // It may have been given up again meanwhile.
        ring()
    }
}

extension WorkflowEngine {
    /// Waits until this node can keep up with runs. A node that took them sooner would stall them, or lose them again.
    private func waitUntilFit() async throws {
        let loop = environment.loop
        let end = loop.now.advanced(by: state.withLock { $0.registration.backoff(at: loop.now) })
        while loop.now < end || environment.context.isStalled.withLock({ $0 }),
            try await environment.withMachine({ [self] in areOthersServing($0.state) })
        {
            try await loop.sleep(for: .milliseconds(100))
        }
        // A restarted node may have much of the log left to apply.
        try await environment.catchUp()
    }

    /// Gives this node's runs away if other nodes can execute them, after `EngineContext.isStalled` was set.
    package func stepAside() {
        environment.client.inspect { [self] machine in
            guard let group = (machine as? WorkflowStateMachine)?.state, areOthersServing(group),
                let executor = group.executors[node], executor.isAlive
            else { return }
            // The caller tries again for as long as the stall lasts.
            environment.submit(.loseExecutor(node: node, registration: executor.registration), ownerEpoch: 0) { _ in }
        }
    }

    /// Whether other live nodes can run every type that this one has.
    private func areOthersServing(_ group: WorkflowState) -> Bool {
        definitions.keys.allSatisfy { type in group.executors.contains { $0.key != node && $0.value.canRun(type) } }
    }

    /// Tells the group which of its runs have ended this node's process, before it gives this node any.
    private func reportTraps() async throws {
        let (reports, suspects) = environment.context.traps.reports(for: environment.group)
        // Members of the first version know nothing of it.
        guard !reports.isEmpty || !suspects.isEmpty, environment.context.featureLevel.agreed >= FeatureLevel.release2
        else { return }
        if !suspects.isEmpty { try await reportDeath(suspects) }
        for report in reports {
            _ = try await environment.proposeUntilAnswered(.trap(report), ownerEpoch: 0)
            let key = RunKey(defaultNamespace, report.run.workflowID)
            let run = try await environment.withMachine { $0.state.runs[key] }
            let place =
                report.epoch == 0 ? "a query" : report.part.isEmpty ? "its workflow function" : "step '\(report.part)'"
            environment.logger.log(
                .error,
                "a trap in the code of workflow '\(report.run.workflowID)' crashed this node's process"
                    + (run?.status == .paused ? "; it is paused" : ""), ["in": place])
        }
        environment.context.traps.forget(environment.group)
    }

    private func reportDeath(_ suspects: [TrapNotes.Suspect]) async throws {
        let found = try await environment.withMachine { machine in
            suspects.filter { suspect in
                machine.state.startOrder[suspect.sequence].flatMap { machine.state.runs[$0]?.runID } == suspect.runID
            }.sorted { $0.sequence < $1.sequence }
        }
        guard !found.isEmpty else { return }
        let report = DeathReport(node: node, suspects: found.map { .init(sequence: $0.sequence, epoch: $0.epoch) })
        _ = try await environment.proposeUntilAnswered(.death(report), ownerEpoch: 0)
        environment.logger.log(
            .warning, "this node's process died while it was executing \(found.count) workflows")
    }
}

extension EngineEnvironment {
    /// A barrier without a timeout.
    func catchUp() async throws {
        var backoff = Backoff()
        while true {
            do {
                return try await client.barrier()
            } catch let error as GroupError where error.isTemporary {
                var generator = ClosureGenerator(draw: random)
                try await loop.sleep(for: backoff.next(using: &generator))
            }
        }
    }

    /// Runs `body` on the loop with the group's workflows.
    ///
    /// If `body` looks for a stored run, it finds none, and is called again with that run. It must have no effect until then.
    package func withMachine<Result: Sendable>(
        _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result {
        let first = try await client.withState { ($0 as? WorkflowStateMachine)?.attempt(body, with: nil) }
        if case .done(let result) = first { return result }
        return try await complete(first, body)
    }

    /// The same once this node has applied everything that was committed before the call.
    package func readMachine<Result: Sendable>(
        _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result {
        let first = try await client.readState { ($0 as? WorkflowStateMachine)?.attempt(body, with: nil) }
        if case .done(let result) = first { return result }
        return try await complete(first, body)
    }

    private func complete<Result: Sendable>(
        _ first: ReadAttempt<Result>?, _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result {
        var attempt = first
        while case .lacksRuns(let reader) = attempt {
            do {
                try await reader.load()
            } catch let error as LogError {
                guard error.code != .closed else { throw GroupError(.stopped, error.message) }
                throw WorkflowError(.unexpectedAnswer, WorkflowError.unreadableRun + "\(client.node): \(error.message)")
            }
            attempt = try await client.withState { ($0 as? WorkflowStateMachine)?.attempt(body, with: reader) }
        }
        guard case .done(let result) = attempt else {
            throw WorkflowError(.unexpectedAnswer, "the group does not replicate workflows")
        }
        return result
    }
}

extension WorkflowError {
    fileprivate static let unreadableRun = "the run cannot be read on "

    /// Whether one replica's disk has failed or it lags, so that another member may have the answer.
    package var isUnreadableRun: Bool {
        code == .unexpectedAnswer && message.hasPrefix(Self.unreadableRun)
            || [.diskFull, .unavailable].contains(code) && message.hasPrefix(GroupError.laggingReplica)
    }
}
