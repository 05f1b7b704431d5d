package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

/// The engines of the execution clusters that have a replica on this node. One that has something to do is a child task of
/// the node's run, which owns a task group of its own: when the replica leaves, all that is in it is cancelled, and the child
/// ends when nothing is left. One that has nothing to do has no task.
package final class EngineTable: Sendable {
    private struct Cluster {
        let replica: ReplicaIdentity
        /// Also of a replica that has stopped: it says so.
        let engine: WorkflowEngine

        package init(replica: ReplicaIdentity, engine: WorkflowEngine) {
            self.replica = replica
            self.engine = engine
        }
    }

    private struct State {
        /// Replicas that were taken up, and have not left.
        var clusters: [GroupID: Cluster] = [:]
        var waiters: [GroupID: [Completion<WorkflowEngine>]] = [:]
        var failure: NodeError?
    }

    private let state = Lock(State())
    private let hosted: HostedGroups
    package let context: EngineContext
    private let didChange: @Sendable ([GroupID]) -> Void

    /// - Parameters:
    ///   - boot: of the node.
    ///   - random: the source for run ids; any thread.
    ///   - newestVersion: see `EngineContext`.
    ///   - didChange: called with the groups of replicas that have come or gone.
    /// - Throws: `WorkflowError` with `duplicateWorkflow`.
    package init(
        _ core: NodeCore, workflows: [any RegisterableWorkflow], checkpoints: CheckpointJournal, boot: UInt64,
        limits: WorkflowLimits, codec: PayloadCoding = .json, gate: AdmissionGate = AdmissionGate(),
        spans: (any SpanSink)? = nil, traps: TrapNotes = TrapNotes(), logger: FlotillaLogger,
        random: @escaping @Sendable () -> UInt64,
        newestVersion: @escaping @Sendable (_ type: String) -> UInt32? = { _ in nil }, tokenOffset: UInt64 = 0,
        didChange: @escaping @Sendable ([GroupID]) -> Void
    ) throws(WorkflowError) {
        hosted = core.hosted
        self.didChange = didChange
        context = EngineContext(
            boot: boot, definitions: try WorkflowEngine.definitions(of: workflows), checkpoints: checkpoints,
            loop: core.loop, limits: limits, codec: codec, featureLevel: core.featureLevel, gate: gate, spans: spans,
            traps: traps, logger: logger, random: random, newestVersion: newestVersion, tokenOffset: tokenOffset)
    }

    /// Whether this node can run any version of a workflow.
    package func hasWorkflow(named name: String) -> Bool {
        context.route(of: name) != nil || context.definitions.keys.contains { $0.name == name }
    }

    /// Takes the workflows that workers have registered, unless this node's own code routes them elsewhere.
    package func setRoutes(_ registered: [String: WorkerRoute]) {
        let routes = registered.filter { context.allows($0.key, on: $0.value.queue) != false }
        guard context.routes.withLock({ exchange(&$0, with: routes) }) != routes else { return }
        for engine in engines { engine.updateCapabilities() }
    }

    package var payloadWarning: String? { context.payloadWarning.withLock { $0 } }

    package var missingTimeZones: [String] { context.missingTimeZones.current(at: context.loop.now) }

    /// What this node writes payloads by.
    package var codec: PayloadCoding { context.codec }

    /// How runs of this node reach others.
    package var caller: WorkflowCaller { context.caller }
    package var tools: WorkflowTools { context.tools }

    /// Runs what there is and what comes, until the task is cancelled or the node ends.
    package func run() async {
        await withDiscardingTaskGroup { tasks in
            tasks.addTask { [self] in await context.serve { group in state.withLock { $0.clusters[group]?.engine } } }
            for await _ in hosted.changes {
                let changed = hosted.takeChanged()
                follow(changed)
                didChange(changed)
            }
            tasks.cancelAll()
        }
        for cluster in state.withLock({ $0.clusters }).sorted(by: { $0.key < $1.key }) { cluster.value.engine.end() }
    }

    private var engines: [WorkflowEngine] {
        state.withLock { $0.clusters }.sorted { $0.key < $1.key }.map(\.value.engine)
    }

    /// Puts all engines on hold, including those that come later, or resumes them. One call at a time.
    package func setHeld(_ isHeld: Bool, keepsLeases: Bool) {
        context.isFleetHeld.withLock { $0 = isHeld && !keepsLeases }
        guard context.isHeld.withLock({ exchange(&$0, with: isHeld) }) != isHeld else { return }
        for engine in engines { if isHeld { engine.hold(keepsLeases: keepsLeases) } else { engine.resumeAfterHold() } }
    }

    /// Gives this node's runs away for as long as an operator drains it, or takes runs again. Hold the engines first.
    /// - Returns: whether all groups have followed. Repeat the call until then.
    package func setDrained(_ isDrained: Bool) async -> Bool {
        context.isDrained.withLock { $0 = isDrained }
        var isDone = true
        for engine in engines where await !engine.followDrain() { isDone = false }
        return isDone
    }

    /// Gives this node's runs to other nodes while its workflow code does not respond. Repeat the call meanwhile.
    package func setStalled(_ isStalled: Bool) {
        context.isStalled.withLock { $0 = isStalled }
        if isStalled { for engine in engines { engine.stepAside() } }
    }

    package var isHeld: Bool { context.isHeld.withLock { $0 } }

    /// How many workflow functions are in memory on this node.
    package var executionCount: Int { engines.reduce(0) { $0 + $1.state.withLock { $0.running.count } } }

    package var haveStoppedForHold: Bool {
        isHeld && engines.allSatisfy { !$0.owesHoldRecord && $0.state.withLock { $0.runsOnlyBulkOperations } }
            && context.interruptedRuns.withLock { $0.known }.isDisjoint(with: unresponsiveRuns)
    }

    package var unresponsiveRuns: [String] { engines.flatMap(\.unresponsiveRuns) }

    /// Gives running steps their grace period before the node stops. Everything else on the node still works meanwhile.
    /// - Parameter isKilled: ends the wait early.
    package func drain(hasPeers: Bool, unless isKilled: @Sendable () -> Bool) async {
        var busy = engines.flatMap { $0.drain(hasPeers: hasPeers) }
        guard !busy.isEmpty else { return }
        context.logger.info(
            "waiting for running steps before the node stops",
            ["runs": "\(busy.count)", "gracePeriod": "\(context.limits.stepGracePeriod)"])
        while !busy.isEmpty, !isKilled() {
            do { try await context.loop.sleep(for: .milliseconds(10)) } catch { return }
            busy.removeAll { $0.isOver }
        }
    }

    /// - Parameter changed: groups that have come or gone.
    private func follow(_ changed: [GroupID]) {
        for id in changed {
            let group = hosted[id].flatMap { $0.identity.kind == .workflow ? $0 : nil }
            let (left, engine, waiting) = state.withLock { state in
                let known = state.clusters[id]
                if let group, known?.replica == group.identity {
                    return (WorkflowEngine?.none, WorkflowEngine?.none, [Completion<WorkflowEngine>]())
                }
                let engine = group.map { WorkflowEngine(client: $0, group: id, context: context) }
                state.clusters[id] = group.flatMap { group in
                    engine.map { Cluster(replica: group.identity, engine: $0) }
                }
                return (known?.engine, engine, engine == nil ? [] : state.waiters.removeValue(forKey: id) ?? [])
            }
            left?.end()
            guard let engine else { continue }
            // It has to register this node.
            engine.ring()
            for waiter in waiting { waiter.finish(.success(engine)) }
        }
    }

    /// Waits until the cluster runs here.
    package func engine(of group: GroupID) async throws -> WorkflowEngine {
        let completion = Completion<WorkflowEngine>()
        let known: Result<WorkflowEngine, any Error>? = state.withLock { state in
            if let failure = state.failure { return .failure(failure) }
            if let engine = state.clusters[group]?.engine { return .success(engine) }
            var waiting = state.waiters[group] ?? []
            waiting.removeAll { $0.isFinished }
            state.waiters[group] = waiting + [completion]
            return nil
        }
        if let known { return try known.get() }
        return try await completion.wait()
    }

    /// The engine of a cluster that runs here; nil where none does.
    package func runningEngine(of group: GroupID) throws -> WorkflowEngine? {
        try state.withLock { state in
            if let failure = state.failure { throw failure }
            return state.clusters[group]?.engine
        }
    }

    /// Why nobody gets an engine any more; nil while the node runs.
    package var failure: NodeError? { state.withLock { $0.failure } }

    /// Nobody gets an engine any more.
    package func close(_ failure: NodeError) {
        let waiting = state.withLock { state in
            state.failure = failure
            defer { state.waiters = [:] }
            return state.waiters
        }
        for waiter in waiting.sorted(by: { $0.key < $1.key }).flatMap(\.value) { waiter.finish(.failure(failure)) }
    }
}
