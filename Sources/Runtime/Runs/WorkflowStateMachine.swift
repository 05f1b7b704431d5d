public import FlotillaActors
package import FlotillaIO
public import FlotillaRaft
public import FlotillaValues

/// The replicated state machine that holds one group's workflows. It is confined to the group's event loop.
public final class WorkflowStateMachine: StateMachine {
    public static let formatVersion = WorkflowSnapshot.formatVersion

    package internal(set) var state = WorkflowState()

    /// Told on the loop of what changed. The engine of this node sets itself here.
    package weak var observer: (any WorkflowObserver)?
    /// The group has ended on this node.
    package private(set) var hasStopped = false

    /// Changes of runs by the entries that made them.
    package var activity = RunActivity(isWhole: true)
    /// Whether this replica leads its group.
    package private(set) var isLeader = false
    /// Told, on the leader, that something happened which others may want to know.
    private let attention: @Sendable (GroupID) -> Void
    /// Told, on the leader, that the group may have something to move or to tell; see `RunMigrator`.
    private let deliveries: @Sendable (GroupID) -> Void
    /// Told, on the leader, that runs' outboxes may not be empty; see `OutboxDispatcher`.
    private let outbox: @Sendable (GroupID) -> Void

    let group: GroupID
    package let checkpoints: CheckpointJournal
    private let types: WorkflowTypeSets
    private lazy var checkpointCompanion = CheckpointCompanion(group: group, journal: checkpoints, pins: pins)
    let pins = RowPins()
    /// The last entry that needs `RunMap.prefetched`.
    var prefetchedThrough = LogIndex.zero
    var loadingSince: MonotonicTime?

    /// - Parameters:
    ///   - types: shared by the groups of a node.
    ///   - attention: called on the loop, on the leader alone, when there may be something to report or to do.
    ///   - deliveries: the same when there may be something that other groups must hear, which is seldom.
    ///   - outbox: the same when a run has something in its outbox.
    package init(
        group: GroupID, checkpoints: CheckpointJournal, types: WorkflowTypeSets = WorkflowTypeSets(),
        attention: @escaping @Sendable (GroupID) -> Void = { _ in },
        deliveries: @escaping @Sendable (GroupID) -> Void = { _ in },
        outbox: @escaping @Sendable (GroupID) -> Void = { _ in }
    ) {
        self.group = group
        self.types = types
        self.attention = attention
        self.deliveries = deliveries
        self.outbox = outbox
        self.checkpoints = checkpoints
        retainSnapshot(at: .zero)
    }

    deinit {
        // A replica is removed on the loop, where freeing a large state would stall the other groups.
        guard state.runs.count > 10_000 || state.rememberedIDs.count > 100_000 else { return }
        let last = Lock<WorkflowState?>(state)
        state = WorkflowState()
        checkpoints.append {
            last.withLock { $0 = nil }
            return []
        }
    }

    /// How many results of steps and checkpoints were applied since this replica was made. Not part of the state.
    package private(set) var recordedCheckpoints: UInt64 = 0
    /// Those of them that were applied while this replica led: one replica counts each.
    package private(set) var ledCheckpoints: UInt64 = 0

    /// The most run lookups that one command has needed on this replica. It must not grow with the number of runs.
    package private(set) var mostLookupsPerCommand = 0
    /// When this replica proposed an `AssignRuns` that has not been applied since.
    package var assignmentProposedAt: MonotonicTime?
    /// The same for `AdvanceQueues`.
    package var queuesProposedAt: MonotonicTime?
    /// The same for `StoreRuns`.
    package var evictionProposedAt: MonotonicTime?
    package var eviction = Eviction()
    /// Each has its own, so that a backlog of sleeps stops no queue.
    package var wakeBudget = LoadBudget()
    package var gateBudget = LoadBudget()
    /// Kept only while this replica leads.
    package var lateRuns = LateRuns()

    // MARK: StateMachine

    public func isForOthers(_ operation: Operation) -> Bool { !WorkflowOperation.recordsStep(operation) }

    public func givesRoom(_ operation: Operation) -> Bool { WorkflowOperation.givesRoom(operation) }

    public func apply(_ command: Command, at index: LogIndex, time: Int64) throws(ApplyError)
        -> Answer
    {
        let decoded = try DecodedCommand(command, at: index, time: time, in: group)
        return try apply(decoded, at: index)
    }

    @inline(__always)
    func apply(_ command: consuming DecodedCommand, at index: LogIndex) throws(ApplyError) -> Answer {
        let first = command.first
        let others = command.others
        var context = command.context
        if case .transfer(.importRun(let part))? = first { context.arrived = try state.arrival(of: part) }
        let (changesBefore, departuresBefore) = (state.changes.runs.count, state.changes.departures.count)
        if case .assignRuns? = first { assignmentProposedAt = nil }
        if case .advanceQueues? = first { queuesProposedAt = nil }
        if case .storeRuns? = first { evictionProposedAt = nil }
        let lookupsBefore = state.runs.lookups
        // Restoring a snapshot touches every queue, which other replicas have not done.
        if !state.queues.touched.isEmpty { state.queues.touched = [] }
        defer {
            if !state.queues.touched.isEmpty { state.advanceTouchedQueues(context) }
            if !state.runs.stored.thinned.isEmpty { state.compactStored() }
            if index >= prefetchedThrough, !state.runs.prefetched.isEmpty { state.runs.prefetched = [:] }
            mostLookupsPerCommand = max(mostLookupsPerCommand, state.runs.lookups &- lookupsBefore)
            for key in state.changes.runs[changesBefore...] { activity.note(key, at: index) }
            for move in state.changes.departures[departuresBefore...] {
                activity.noteMove(of: move.run, to: move.group, at: index)
            }
        }
        do throws(Refused) {
            guard let first else { return WorkflowAnswer.applied([]).encoded }
            if others.isEmpty {
                let result = try state.apply(first, context)
                count(first, result)
                return WorkflowAnswer.encoded(result)
            }
            let operations = [first] + others
            let results = try applyAll(operations, context)
            for (operation, result) in zip(operations, results) { count(operation, result) }
            return WorkflowAnswer.applied(results).encoded
        } catch {
            return WorkflowAnswer.refused(error.code, error.message).encoded
        }
    }

    private func count(_ operation: WorkflowOperation, _ result: OperationResult) {
        guard operation.isCheckpoint, !result.wasDone else { return }
        recordedCheckpoints += 1
        if isLeader { ledCheckpoints += 1 }
    }

    public func didApplyBatch() {
        writeChanges()
        let (changes, hasStored) = (state.changes, !state.runs.justStored.isEmpty)
        state.changes = WorkflowChanges()
        defer { if hasStored { state.runs.justStored = [:] } }
        if changes.executors { state.shareTypes(in: types) }
        if isLeader { lateRuns.add(changes.late, in: state) }
        if isLeader, changes.deliveries { deliveries(group) }
        if isLeader, changes.outbox { outbox(group) }
        // A seal changes no run, and is to be reported all the same.
        let isSealed = changes.deliveries && state.transfers.sealEpoch != nil
        if isLeader, isSealed || hasStored || changes.rememberedIDs || !changes.isEmpty { attention(group) }
        if !changes.records.isEmpty { observer?.runsDidRecord(changes, in: self) }
        guard !changes.isEmpty else { return }
        observer?.workflowsDidChange(changes, in: self)
    }

    public func roleDidChange(isLeader: Bool) {
        self.isLeader = isLeader
        lateRuns = LateRuns()
        if isLeader { callAttention() }
    }

    private func callAttention() {
        attention(group)
        deliveries(group)
        if state.senders.count > 0 { outbox(group) }
    }

    public func beginIncarnation(_ incarnation: UInt64) { state.beginIncarnation(incarnation) }

    public func didStop() {
        hasStopped = true
        pins.stop()
        observer?.groupDidStop()
    }

    /// Returns a snapshot view, which refers to the history of all applied commands.
    public func snapshotView() -> any SnapshotView {
        writeChanges()
        return WorkflowSnapshot(state, checkpoints)
    }

    private func writeChanges() {
        if !state.changes.checkpoints.isEmpty { checkpoints.append(exchange(&state.changes.checkpoints, with: [])) }
        if !state.changes.rows.isEmpty { checkpoints.append(exchange(&state.changes.rows, with: []), of: group) }
    }

    /// Whether the disk keeps up: few writes wait for it, and no read has waited for a second.
    public var isReadyToApply: Bool {
        checkpoints.hasRoom && loadingSince.map { $0.duration(to: checkpoints.now) < .seconds(1) } ?? true
    }

    public var companion: (any StateCompanion)? { checkpointCompanion }

    /// The state that was decoded from a snapshot.
    public struct Decoded: Sendable {
        package let state: WorkflowState
    }

    public static func decode(_ bytes: [UInt8], formatVersion: UInt32) throws(ApplyError) -> Decoded {
        Decoded(state: try WorkflowSnapshot.state(from: bytes, formatVersion: formatVersion))
    }

    public func restore(_ decoded: Decoded) {
        let before = state
        state = decoded.state
        state.runs.pin = before.runs.pin
        state.shareTypes(in: types)
        activity = RunActivity(isWhole: false)
        if isLeader { callAttention() }
        guard before.runs.count > 0 || !before.transfers.outgoing.isEmpty || before.rememberedIDs.count > 0 else {
            return
        }
        // The log will not tell this node to remove what the others removed meanwhile. The journal's worker compares the
        // states, and frees the old one.
        checkpoints.append { [group, runs = state.runs, transfers = state.transfers] in
            let kept = Set(runs.histories(in: group) + transfers.histories(in: group))
            let known = before.runs.histories(in: group) + before.transfers.histories(in: group)
            return known.filter { !kept.contains($0) }.map { .remove($0) }
        }
        // A restart could not compute these removals again.
        checkpoints.flush()
    }

    /// Removes the history of all runs, before the replica is removed from this node.
    package func removeHistories() {
        guard state.runs.count > 0 else { return }
        checkpoints.append { [group, runs = state.runs] in runs.histories(in: group).map { .remove($0) } }
    }

    /// Several operations together or none of them. Each checks before it changes, but they are tried on an excerpt
    /// first, because a later one is checked against what the earlier ones made.
    private func applyAll(
        _ operations: [WorkflowOperation], _ context: ApplyContext
    ) throws(Refused) -> [OperationResult] {
        for case .transfer(let operation) in operations where operation.standsAlone {
            throw Refused(.wrongState, "an operation that stands alone in its command came with others")
        }
        let ids = operations.compactMap(\.subject)
        var excerpt = state.excerpt(Set(ids.map { RunKey(context.namespace, $0) }))
        for operation in operations { _ = try excerpt.apply(operation, context) }
        var results: [OperationResult] = []
        results.reserveCapacity(operations.count)
        do throws(Refused) {
            for operation in operations { results.append(try state.apply(operation, context)) }
        } catch {
            preconditionFailure(
                "operations \(operations) passed on an excerpt and were refused: \(error.message)")
        }
        return results
    }
}

extension RunMap {
    /// The runs that have a history, in the order of their starts. Not for a loop.
    fileprivate func histories(in group: GroupID) -> [CheckpointRun] {
        var found: [(sequence: UInt64, owner: CheckpointRun)] = []
        visitOutlines { key, run in
            if run.hasHistory { found.append((run.sequence, run.checkpointRun(key, in: group))) }
        }
        return found.sorted { $0.sequence < $1.sequence }.map(\.owner)
    }
}

extension Transfers {
    fileprivate func histories(in group: GroupID) -> [CheckpointRun] {
        outgoing.sorted { $0.key < $1.key }.filter(\.value.run.hasHistory).map {
            $0.value.run.checkpointRun($0.value.key, in: group)
        }
    }
}

extension WorkflowOperation {
    /// Whether it records a value for good.
    fileprivate var isCheckpoint: Bool {
        switch self {
        case .recordStep, .setCheckpoint: true
        default: false
        }
    }
}

/// Whoever waits for runs to change. Called on the group's loop: it must be short.
package protocol WorkflowObserver: AnyObject, Sendable {
    func workflowsDidChange(_ changes: WorkflowChanges, in machine: WorkflowStateMachine)
    /// Tells of records that the last commands made, in their order.
    func runsDidRecord(_ changes: WorkflowChanges, in machine: WorkflowStateMachine)
    /// How many assigned runs wait on this node for their turn to be replayed; nil until the node has caught up.
    var queuedRuns: (all: Int, punctual: Int)? { get }
    /// The last call.
    func groupDidStop()
}

// MARK: What the node asks

extension WorkflowStateMachine {
    /// A node that runs workflows.
    public struct Executor: Hashable, Sendable {
        /// The node's ID.
        public var node: NodeID
        /// The boot number of the node when it registered.
        public var boot: UInt64
        /// Which of the node's registrations is current; see `WorkflowOperations.loseExecutor`.
        public var registration: UInt64
        /// Whether the group considers the node alive.
        public var isAlive: Bool
        /// The workflow types that the node can run.
        public var capabilities: [WorkflowType]
        /// The number of running runs that the node owns. Dormant runs, which only wait, do not count.
        public var ownedRuns: Int
    }

    /// All nodes that have ever registered, sorted by ID. Access it only on the event loop.
    public var executors: [Executor] {
        state.executors.map { node, executor in
            Executor(
                node: node, boot: executor.boot, registration: executor.registration,
                isAlive: executor.isAlive,
                capabilities: executor.capabilities.sorted(),
                ownedRuns: state.runs(ownedBy: node).count)
        }
    }

    /// Returns the number of runs with a status. Call it only on the event loop.
    public func count(of status: WorkflowStatus) -> Int {
        state.visibleCounts.values.reduce(0) { $0 + ($1[status] ?? 0) }
    }

    /// A hash that is equal on replicas that applied the same commands. Its cost is proportional to the size of the
    /// state.
    public var stateHash: UInt64 { StableHash.hash(snapshotView().serialize()) }
}
