package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// What all engines of a node have in common, once for all of them.
package final class EngineContext: Sendable {
    /// One life of this process; higher in each, as in `RequestID.Client`.
    package let boot: UInt64
    /// What this node can run.
    package let definitions: [WorkflowType: WorkflowDefinition]
    /// The workflows of workers, by name.
    package let routes = Lock<[String: WorkerRoute]>([:])
    /// The same that the groups' state machines write to.
    package let checkpoints: CheckpointJournal
    /// The groups' own.
    package let loop: any Loop
    package let limits: WorkflowLimits
    /// What payloads are written and read by.
    package let codec: PayloadCoding
    /// What all members of the fleet understand.
    package let featureLevel: FeatureLevel
    /// Where steps run.
    package let pool: PoolExecutor
    /// What clients bring comes through it.
    package let gate: AdmissionGate
    package let spans: (any SpanSink)?
    package let caller = WorkflowCaller()
    package let tools = WorkflowTools()
    package let logger: FlotillaLogger
    /// The source for run ids, `context.random` and `context.uuid`; any thread.
    package let random: @Sendable () -> UInt64
    /// The highest version of a type that the fleet has beyond the group; nil where the group knows best.
    package let newestVersion: @Sendable (_ type: String) -> UInt32?
    /// The groups whose engines have something to do and no task; see `WorkflowEngine.work()`.
    package let calls = PendingGroups()
    package let registrations = RegistrationPace()
    package let traps: TrapNotes
    let slowSteps: SlowSteps
    package let pendingStops = PendingStops()
    /// When this node last began a successful barrier in `confirmReplica`, by group.
    let confirmedAt = Lock<[GroupID: MonotonicTime]>([:])
    package let missingTimeZones = MissingTimeZones()
    /// Set once a run has stopped at a payload that this node cannot read. Keys change only at a restart.
    package let payloadWarning = Lock<String?>(nil)
    /// See `FleetGeneration.tokenOffset`.
    package let tokenOffset: UInt64
    /// Set while the fleet or this node is on hold: no workflow function runs.
    package let isHeld = Lock(false)
    package let isFleetHeld = Lock(false)
    /// See `HoldStatus.interruptedRuns`.
    package let interruptedRuns = Lock(InterruptedRuns())
    package let abandonedSteps: AbandonedSteps
    /// Whether an operator has drained this node. It is then also held.
    package let isDrained = Lock(false)
    /// Set while this node's workflow code does not respond: the node takes no runs that other nodes can execute.
    package let isStalled = Lock(false)
    package let backlog = Lock<HostBacklog?>(nil)
    /// What the tasks of runs that rest have left: some 20 KiB each.
    package let freed = FreedMemory(few: 100, many: 4_096)

    package init(
        boot: UInt64, definitions: [WorkflowType: WorkflowDefinition], checkpoints: CheckpointJournal, loop: any Loop,
        limits: WorkflowLimits = WorkflowLimits(), codec: PayloadCoding = .json,
        featureLevel: FeatureLevel = FeatureLevel(agreed: FeatureLevel.newest), gate: AdmissionGate = AdmissionGate(),
        spans: (any SpanSink)? = nil, traps: TrapNotes = TrapNotes(), logger: FlotillaLogger = .silent,
        random: @escaping @Sendable () -> UInt64 = { .random(in: .min ... .max) },
        newestVersion: @escaping @Sendable (_ type: String) -> UInt32? = { _ in nil }, tokenOffset: UInt64 = 0,
        abandonedSteps: AbandonedSteps = AbandonedSteps()
    ) {
        self.abandonedSteps = abandonedSteps
        self.tokenOffset = tokenOffset
        self.boot = boot
        self.definitions = definitions
        self.checkpoints = checkpoints
        self.loop = loop
        self.limits = limits
        self.codec = codec
        self.featureLevel = featureLevel
        pool = PoolExecutor(loop)
        slowSteps = SlowSteps(loop)
        self.gate = gate
        self.spans = spans
        self.traps = traps
        self.logger = logger
        self.random = random
        self.newestVersion = newestVersion
    }
}

extension EngineContext {
    /// Gives a task to each engine that is called, until the task is cancelled.
    /// - Parameter engine: of a group, where there is one.
    package func serve(_ engine: @Sendable (GroupID) -> WorkflowEngine?) async {
        await withDiscardingTaskGroup { tasks in
            for await _ in calls.bell.rings {
                for group in calls.take() {
                    guard let engine = engine(group) else { continue }
                    tasks.addTask { await engine.work() }
                }
            }
        }
    }
}
