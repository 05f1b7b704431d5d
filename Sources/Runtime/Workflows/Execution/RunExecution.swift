import FlotillaActors
package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// One pass of a workflow function: it replays the run's history from the start, and then continues the run.
///
/// All mutable state is in `ExecutionState`, behind one lock. The calls of `WorkflowContext` are in `Calls/`, and each
/// of them waits in the `ReplayScheduler`.
package final class RunExecution: Sendable {
    /// The mode says where the function runs, and whether it may have effects.
    package enum Mode: Sendable {
        /// On the node that owns the run.
        case local
        /// On a worker, which has no replica and asks the owner.
        case worker(any OwnerProxy)
        /// Only against the history, without effects. A worker reads archived records from `owner`.
        case replay(ReplayNotes, owner: (any OwnerProxy)? = nil)
    }

    /// Why an execution stops.
    package enum Stop: Sendable {
        /// The function has ended.
        case ended
        /// The run has another owner, or none.
        case lost
        /// The run was terminated.
        case terminated
        /// The function only waits.
        case evicted
        /// The code does not match the history.
        case mismatch
        /// The run was paused or its node is stopping, and its running steps have finished or used their grace period.
        case drained
        /// The node or the group is stopping.
        case shutdown
    }

    package let key: RunKey
    /// The run as it was when this execution began. The copy shares its storage with the state machine.
    package let recorded: Run
    /// `followsRelease4` as it was when this execution began. A hosted function receives it in `BEGIN`.
    package let isUpgraded: Bool
    package let environment: EngineEnvironment
    package let mode: Mode
    package let stop: Promise<Stop>
    package let cancel: CancelRequest
    /// The run ID, followed by the execution's number after a `continueAsNew`.
    package let executionName: String
    package let watchers = VariableWatchers()
    package let executor: RunExecutor
    /// Names the run if its code crashes the process. Nil in replay mode.
    package let mark: TrapMark?
    /// Opens when the function has ended, or has been abandoned.
    package let departure = Latch()
    let state: Lock<ExecutionState>
    /// The task that runs the function.
    let function = Lock<Task<Void, Never>?>(nil)

    package init(
        key: RunKey, recorded: Run, environment: EngineEnvironment, mode: Mode = .local,
        stop: Promise<Stop> = Promise(),
        cancel: CancelRequest = CancelRequest()
    ) {
        self.key = key
        self.recorded = recorded
        self.environment = environment
        self.mode = mode
        self.stop = stop
        self.cancel = cancel
        isUpgraded = Self.followsRelease4(recorded, key, in: environment)
        executionName = recorded.execution == 1 ? "\(recorded.runID)" : "\(recorded.runID).\(recorded.execution)"
        var cancellation = CancellationState()
        if let position = recorded.steps[StepKey.endRequest] {
            // Only older owners have encrypted it. Without their key, an earlier record stops the execution.
            cancellation.record(try? environment.codec.decode(position.value), at: position.recordedAt)
        } else if cancel.isMade {
            cancellation.request()
        }
        let isReplay = if case .replay = mode { true } else { false }
        state = Lock(
            ExecutionState(
                scheduler: ReplayScheduler(recorded, cancellation: cancellation, isReplay: isReplay),
                claims: RecordClaims(recorded), unclaimed: Self.recordsToCheck(of: recorded, key, in: environment),
                matcher: CallMatcher(recorded), eviction: EvictionState(at: environment.loop.now)))
        if recorded.lastPlace != 0 { state.withLock { $0.idle = IdlePositions(recorded) } }
        if let time = recorded.awaitedChildren.map(\.since).max() { state.withLock { $0.awaitedChildAt = time } }
        let address = RunAddress(workflowID: key.workflowID.text, runID: recorded.runID)
        mark = isReplay ? nil : environment.context.traps.mark(recorded, address, in: environment.group)
        executor = RunExecutor(on: environment.loop)
        executor.host = self
        if recorded.cancellation != nil, !followsRelease4 { state.withLock { $0.scheduler.lateMessagesAfter = nil } }
    }

    package var runID: RunID { recorded.runID }
    package var epoch: UInt64 { recorded.epoch }
    package var semantics: SemanticsVersion { recorded.semantics }
    package var address: RunAddress { RunAddress(workflowID: key.workflowID.text, runID: recorded.runID) }
    package var metadata: FlotillaLogger.Metadata { ["workflow": "\(key)", "run": "\(runID)", "epoch": "\(epoch)"] }

    /// Whether the execution only replays the history, without effects.
    package var isDryRun: Bool { notes != nil }

    var notes: ReplayNotes? { if case .replay(let notes, _) = mode { notes } else { nil } }

    /// The run's owner, if this process is a worker.
    package var remoteOwner: (any OwnerProxy)? {
        switch mode {
        case .local: nil
        case .worker(let owner): owner
        case .replay(_, let owner): owner
        }
    }

    /// Starts the task that runs the function.
    package func start(_ body: @escaping @Sendable () async -> Void) -> Task<Void, Never> {
        function.withLock { function in
            let task = Task(executorPreference: executor, operation: body)
            function = task
            return task
        }
    }

    // MARK: Names

    package func checkName(_ name: String) throws {
        guard !name.isEmpty, name.utf8.count <= WorkflowLimits.nameBytesMax, !name.hasPrefix("$")
        else {
            throw WorkflowError(
                .invalidName,
                "'\(name)' is not a name of 1 to \(WorkflowLimits.nameBytesMax) bytes that does not begin with '$'"
            )
        }
    }

    /// Returns the next occurrence of a name.
    package func count(_ name: String, counter: CallNames.Counter) -> StepKey {
        state.withLock { $0.names.next(name, counter) }
    }

    /// Marks a call as running, until `finish`.
    /// - Throws: if a call of this name is running, because the order of the two would depend on timing.
    func begin(_ kind: String, _ name: String, counter: CallNames.Counter) throws {
        var becomesLong = false
        defer { if becomesLong { watchers.tell() } }
        let isFirst = state.withLock { state in
            // A deploy may add checkpoints freely, which must not move the point at which a run continues as new.
            becomesLong = counter != .checkpoints && state.names.noteCall()
            if state.names.begin(kind, name) { return true }
            // Other languages name a step after its function, and their calls start in the order of their making.
            guard counter == .receives || counter == .checkpoints else { return state.foreign != nil }
            // These serve their calls in that order in every language. An older node would fail the replay.
            return semantics != .v1 && environment.context.featureLevel.agreed >= FeatureLevel.release4
        }
        guard isFirst else {
            throw WorkflowError(
                .duplicateStep,
                "two concurrent calls of \(kind) '\(name)' have the same name; give each a unique name"
                    + (kind == "step" ? ", or a key" : "")
            )
        }
    }

    func finish(_ kind: String, _ name: String) { state.withLock { $0.names.finish(kind, name) } }

    /// Describes the steps and sleeps that are running.
    package var runningNames: [String] { state.withLock { $0.names.running } }
}
