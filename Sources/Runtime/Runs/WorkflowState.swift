import FlotillaActors
package import FlotillaRaft
package import FlotillaValues

/// The replicated state of a workflow group: its runs, and the nodes that can run them.
///
/// Every member below "Computed" follows from the others and is rebuilt on restore.
package struct WorkflowState: Sendable {
    package internal(set) var runs = RunMap()
    package var executors = ExecutorTable()
    /// Every type that was ever registered: a start of another one is a mistake, not a run to park.
    package var knownTypes: Set<WorkflowType> = []
    /// How many runs were ever started: the last one's sequence number.
    package var startCount: UInt64 = 0
    /// Runs on their way to other groups and from there, addresses of runs that are elsewhere, and the seal.
    package var transfers = Transfers()
    /// The IDs of runs that retention has removed.
    package var rememberedIDs = RememberedIDs()
    package internal(set) var timeoutClock = TimeoutClock()

    // MARK: Computed

    /// All runs by their sequence numbers: in the order of their starts.
    package var startOrder: StartOrder { StartOrder(resident: residentOrder, stored: runs.stored) }
    private(set) var residentOrder = OrderedMap<UInt64, RunKey>()
    private(set) var idle = IdleRuns()
    /// Finds resident runs by status, type, attribute and ID prefix.
    package private(set) var index = RunIndex()
    /// The runs that have ended, the first first.
    package private(set) var finished = FinishedRuns()
    /// Ended runs with something large in the state, in the same order, and how much that is.
    package private(set) var archivable = OrderedMap<FinishPosition, (key: RunKey, bytes: Int)>()
    package private(set) var archivableBytes = 0
    /// The owned, parked and dormant runs.
    package private(set) var assignments = AssignmentIndex()
    /// The runs with start options, and the queues.
    package internal(set) var queues = QueueIndex()
    /// Paused runs whose code has ended processes.
    package private(set) var setAside: Set<UInt64> = []
    /// Runs whose outboxes are not empty.
    package private(set) var senders = OrderedMap<UInt64, RunKey>()
    /// The runs with `Run.hasUnfinishedCleanup`. They stay resident.
    private(set) var uncleaned = OrderedMap<UInt64, RunKey>()
    /// The cancelled runs that are executing.
    private(set) var cancelling = OrderedMap<UInt64, RunKey>()
    /// The number of runs by stored status. Users see `visibleCounts`.
    package private(set) var counts: [WorkflowStatus: Int] = [:]
    package private(set) var typeCounts: [WorkflowType: [WorkflowStatus: Int]] = [:]

    /// Runs that have not ended and are not in `runs`; of an excerpt alone.
    private var unfinishedBesides = 0
    private var unfinishedTypesBesides: [WorkflowType: Int] = [:]

    /// Changes since the observer was told last. Not part of the state.
    package var changes = WorkflowChanges()

    package init() {}

    /// A node that runs workflows, alive or lost.
    package struct Executor: Hashable, Sendable {
        /// Rises with each start of its process.
        package var boot: UInt64
        /// Counts the node's registrations, so that a loss that was noticed late does not hit a later one.
        package var registration: UInt64
        package var isAlive: Bool
        package var capabilities: Set<WorkflowType>
        /// Rises when the node loses its runs, which makes all of them orphans at once. It is 0 below `FeatureLevel.release3`.
        package var tenure: UInt32 = 0
        /// During a hold, the node executes no run of this tenure or a later one.
        var firstHeldTenure: UInt32?
    }
}

/// The place of a run that has ended in the order of the ends.
package struct FinishPosition: Hashable, Comparable, Sendable {
    package var finishedAt: Int64
    package var sequence: UInt64

    package static func < (a: FinishPosition, b: FinishPosition) -> Bool {
        (a.finishedAt, a.sequence) < (b.finishedAt, b.sequence)
    }
}

extension FinishPosition {
    /// Nil unless the run has ended, its outbox is empty, and no queue needs it.
    package init?(_ run: Run) {
        guard let finishedAt = run.finishedAt, !run.hasUndeliveredMessages, !run.isBoundToQueue else { return nil }
        self.init(finishedAt: finishedAt, sequence: run.sequence)
    }
}

/// Changes by commands, for those who wait for them.
package struct WorkflowChanges: Sendable {
    /// Runs that got an owner, lost one, ended, or were removed.
    package var runs: [RunKey] = []
    /// The runs in `runs` that their timers woke on time.
    package var punctual: Set<RunKey> = []
    /// The runs in `runs` that their timers woke after the deadline.
    package var late: [RunKey] = []
    /// The runs in `runs` that were ended from outside, so that no execution reports their unreceived messages.
    package var stopped: [RunKey] = []
    /// Runs that were released or lost with a step in doubt.
    package var cutOff: Set<RunKey> = []
    /// The runs in `cutOff` that were lost without a recorded start, and may only have waited for their turn.
    package var suspected: Set<RunKey> = []
    /// The runs in `runs` whose timeouts have expired.
    package var timedOut: [RunKey] = []
    /// Runs that got a message.
    package var told: [RunKey] = []
    /// Runs with a new reply or stream value, which clients may be waiting for.
    package var published: [RunKey] = []
    /// Runs that were told how a child has ended.
    package var childEnds: [(run: RunKey, child: StepKey)] = []
    /// Records that bodies may wait for, in their order.
    package var records: [(run: RunKey, record: RecordKey)] = []
    /// Steps that were archived. Many of one name that finish together can leave the state before their body is told.
    package var archived: [(run: RunKey, name: ByteText, records: [CheckpointRecord])] = []
    package var executors = false
    /// The state was replaced.
    package var everything = false
    /// Those among `runs` that have left for another group.
    package var moved: [RunKey] = []
    /// Runs that another group has taken.
    package var departures: [(run: RunID, group: GroupID)] = []
    /// The group has something to tell other groups, or less than before.
    package var deliveries = false
    /// A run has something in its outbox.
    package var outbox = false
    /// The next expiry or the number of remembered IDs may have changed.
    package var rememberedIDs = false
    /// A hold has begun or ended.
    package var hold = false
    /// Changes to the history of checkpoints, in their order.
    package var checkpoints: [CheckpointChange] = []
    /// The rows to write for stored runs.
    var rows: [StoredRow] = []

    /// Whether nobody waits for any of it.
    package var isEmpty: Bool {
        runs.isEmpty && told.isEmpty && published.isEmpty && childEnds.isEmpty && !executors && !hold && cutOff.isEmpty
            && !everything
    }
}

// MARK: Runs

extension WorkflowState {
    /// How many runs have not ended.
    package var unfinishedCount: Int {
        [WorkflowStatus.running, .parked, .paused].reduce(unfinishedBesides) { $0 + (counts[$1] ?? 0) }
    }

    /// How many runs have not ended, by type.
    package var unfinishedByType: [WorkflowType: Int] {
        typeCounts.mapValues { $0.reduce(0) { $0 + ($1.key.isFinished ? 0 : $1.value) } }
            .merging(unfinishedTypesBesides) { $0 + $1 }
    }

    /// Adds a new run, with the owner that `assign` would find for it.
    package mutating func addRun(_ start: WorkflowOperation.StartRun, key: RunKey, _ context: ApplyContext) {
        startCount += 1
        // All runs of a type share its name.
        let type = knownTypes.firstIndex(of: start.type).map { knownTypes[$0] } ?? start.type
        var run = Run(
            sequence: startCount, runID: start.runID, type: type,
            contentType: start.contentType, input: start.input, startedAt: context.time, status: .parked)
        run.semantics = SemanticsVersion(context)
        if let newer = newerType(ofObject: run, key) { run.type = newer }
        if case .reserved = start.placement { run.isListed = true }
        run.attributes = start.attributes
        (run.trace, run.headers) = (start.trace, start.headers)
        if let parent = start.parent { run.withRelations { $0.parent = parent } }
        if let options = start.options, let gate = RunGate(options, context) {
            (run.gate, run.status) = (gate, .running)
        } else if let owner = leastLoadedNode(for: run.type) {
            run.assign(to: owner)
        }
        restore(run, for: key)
        changes.runs.append(key)
    }

    /// Adds a run as it is.
    package mutating func restore(_ run: Run, for key: RunKey) {
        runs.insert(run, for: key)
        residentOrder.insert(key, for: run.sequence)
        index.insert(run, key)
        count(run, key)
        if run.hasUndeliveredMessages { noteOutbox(key) }
    }

    /// Notes that a run's outbox has changed.
    package mutating func noteOutbox(_ key: RunKey) {
        guard let run = runs[key] else { return }
        guard run.hasUndeliveredMessages else {
            senders.remove(run.sequence)
            return
        }
        if senders[run.sequence] == nil { senders.insert(key, for: run.sequence) }
        changes.outbox = true
    }

    /// Enters a resident run where its status wants it.
    private mutating func count(_ run: Run, _ key: RunKey) {
        counts[run.status, default: 0] += 1
        typeCounts[run.type, default: [:]][run.status, default: 0] += 1
        if run.gate != nil || run.queueRecord != nil { queues.insert(run, key) }
        switch run.status {
        case .running, .parked: assignments.insert(run, key)
        case .paused: if run.isPausedForTraps { setAside.insert(run.sequence) }
        case .completed, .failed, .terminated, .cancelled, .continued:
            if let position = FinishPosition(run) { finished.insert(isFailure: run.isRetainedAsFailure, at: position) }
        }
        countResident(run, key)
    }

    /// The part of `count` that a stored run leaves.
    private mutating func countResident(_ run: Run, _ key: RunKey) {
        if run.gate != nil { index.changeFlags(of: run, to: true) }
        if run.hasUnfinishedCleanup { uncleaned.insert(key, for: run.sequence) }
        if run.cancellation != nil, !run.isIdle { cancelling.insert(key, for: run.sequence) }
        idle.insert(run)
        guard let position = FinishPosition(run), case let bytes = run.archivableBytes, bytes > 0 else { return }
        archivable.insert((key, bytes), for: position)
        archivableBytes += bytes
    }

    /// Takes a run out of where its status has it.
    private mutating func discount(_ run: Run, _ key: RunKey) {
        counts[run.status, default: 0] -= 1
        typeCounts[run.type, default: [:]][run.status, default: 0] -= 1
        assignments.remove(run, key)
        if run.gate != nil || run.queueRecord != nil { queues.remove(run, key) }
        setAside.remove(run.sequence)
        if let position = FinishPosition(run) { finished.remove(isFailure: run.isRetainedAsFailure, at: position) }
        discountResident(run)
    }

    private mutating func discountResident(_ run: Run) {
        if run.gate != nil { index.changeFlags(of: run, to: false) }
        if run.status == .terminated { uncleaned.remove(run.sequence) }
        if cancelling.count > 0 { cancelling.remove(run.sequence) }
        idle.remove(run)
        if archivableBytes > 0, let position = FinishPosition(run) { forgetArchivable(position) }
    }

    package mutating func forgetArchivable(_ position: FinishPosition) {
        if let known = archivable.remove(position) { archivableBytes -= known.bytes }
    }

    /// Changes a run's status, and what belongs to it.
    package mutating func transition(_ key: RunKey, _ change: (inout Run) -> Void) {
        makeResident(key)
        let before = runs.shared(key).map { run in
            discount(run.value, key)
            return run.value.status
        }
        update(key) { run in
            let epoch = run.epoch
            change(&run)
            if run.status != .paused { run.pausedOwner = nil }
            if run.status != .running { run.wakeAt = 0 }
            run.checkLease(sinceEpoch: epoch)
            if run.gate != nil, case let status = run.status { run.gate?.follow(status) }
        }
        guard let before, let changed = runs.shared(key) else { preconditionFailure("run \(key) is gone") }
        index.changeStatus(of: changed.value.sequence, from: before, to: changed.value.status)
        count(changed.value, key)
        changes.runs.append(key)
    }

    /// Counts a message for the run cache, if it has left its run idle.
    mutating func noteMessage(bytes: Int, to key: RunKey) {
        guard let run = runs.resident(key), run.value.isIdle else { return }
        idle.grow(run.value.sequence, by: Run.recordBytes + bytes)
    }

    /// Updates the index after a run's attributes have changed.
    mutating func reindexAttributes(of key: RunKey, from old: RunAttributes) {
        guard let run = runs.shared(key) else { return }
        index.changeAttributes(of: run.value.sequence, from: old, to: run.value.attributes)
    }

    /// Changes a run in its place: a copy held meanwhile would make the change copy all its steps. Status, owner and
    /// end change only by `transition`.
    /// - Returns: nil if there is no such run.
    package mutating func update<Result, Failure: Error>(
        _ key: RunKey, _ body: (inout Run) throws(Failure) -> Result
    ) throws(Failure) -> Result? {
        if let result = try runs.update(key, body) { return result }
        makeResident(key)
        return try runs.update(key, body)
    }

    /// A small state in which commands on some runs come out as they would in this one: all that they are checked
    /// against is there.
    package func excerpt(_ keys: Set<RunKey>) -> WorkflowState {
        var excerpt = WorkflowState()
        excerpt.executors = executors
        excerpt.knownTypes = knownTypes
        excerpt.startCount = startCount
        excerpt.transfers = transfers
        excerpt.rememberedIDs = rememberedIDs
        for key in keys {
            if let run = runs[key] { excerpt.restore(run, for: key) }
        }
        excerpt.unfinishedBesides = unfinishedCount - excerpt.unfinishedCount
        excerpt.unfinishedTypesBesides = unfinishedByType.merging(excerpt.unfinishedByType) { $0 - $1 }
        return excerpt
    }

    /// Removes a run that has ended, and the history of its checkpoints.
    /// - Parameter expiry: nil frees its ID.
    /// - Returns: how many things it had recorded.
    @discardableResult
    package mutating func remove(_ key: RunKey, group: GroupID, rememberingUntil expiry: UInt32? = nil) -> Int {
        guard let run = runs.remove(key) ?? removeStored(key), run.status.isFinished, !run.hasUndeliveredMessages else {
            preconditionFailure("run \(key) is not there, or has not ended")
        }
        residentOrder.remove(run.sequence)
        index.remove(run, key)
        discount(run, key)
        if run.hasHistory {
            changes.checkpoints.append(.remove(run.checkpointRun(key, in: group)))
        }
        changes.runs.append(key)
        leaveRelease(run, key)
        if let expiry { remember(run, key, until: expiry) }
        // Nothing may be left but to seal the group.
        if runs.count == 0 { changes.deliveries = true }
        return Int(clamping: run.stepCount) + run.attempts.count + run.timers.count + run.checkpoints.count
            + (run.messages?.recordCount ?? 0)
    }

    /// Takes a run out as it is, to put it elsewhere.
    package mutating func takeOut(_ key: RunKey) -> Run {
        makeResident(key)
        guard let run = runs.remove(key) else { preconditionFailure("run \(key) is not there") }
        senders.remove(run.sequence)
        residentOrder.remove(run.sequence)
        index.remove(run, key)
        discount(run, key)
        changes.runs.append(key)
        return run
    }

    /// The resident runs, and those that are frozen on their way: the history of their checkpoints
    /// is kept here. Takes time in proportion to the state: not for a loop.
    package var recordedRuns: [(key: RunKey, run: Run)] {
        residentOrder.elements.compactMap { _, key in runs[key].map { (key, $0) } }
            + transfers.outgoing.sorted { $0.key < $1.key }.map { ($0.value.key, $0.value.run) }
    }
}

// MARK: Stored runs

extension WorkflowState {
    /// Moves those of the runs to disk that are resident and storable.
    mutating func store(_ sequences: [UInt64]) {
        var keys = Set(sequences).sorted().compactMap { residentOrder[$0] }.filter { key in
            runs.resident(key)?.value.isStorable == true && key.workflowID.text.utf8.count <= UInt16.max
        }[...]
        while !keys.isEmpty, runs.stored.hasNumbersLeft {
            let segment = keys.prefix(SegmentSlots.capacity)
            for key in segment {
                guard let run = runs.resident(key) else { continue }
                residentOrder.remove(run.value.sequence)
                index.remove(run.value, key)
                discountResident(run.value)
            }
            changes.rows += runs.store(segment)
            keys = keys.dropFirst(segment.count)
        }
    }

    /// Brings a stored run back, because it is about to change.
    mutating func makeResident(_ key: RunKey) {
        guard !runs.stored.isEmpty, runs.resident(key) == nil, let entry = runs.stored[key] else { return }
        let run = runs.whole(entry).value
        runs.stored.remove(entry)
        runs.insert(run, for: key)
        residentOrder.insert(key, for: run.sequence)
        index.insert(run, key)
        countResident(run, key)
    }

    mutating func compactStored() { changes.rows += runs.stored.compact() }

    /// - Returns: the outline.
    private mutating func removeStored(_ key: RunKey) -> Run? {
        guard let entry = runs.stored[key] else { return nil }
        runs.stored.remove(entry)
        return entry.outline
    }

    /// Adds the stored runs of a snapshot. It has the effect of `count`, but decodes few outlines. Not for a loop.
    mutating func restore(_ stored: StoredRuns) {
        runs.stored = stored
        var ends: [Bool: [FinishPosition]] = [:]
        var wakes: [AssignmentIndex.Need: [AssignmentIndex.Wake]] = [:]
        for segment in stored.segments {
            for (number, kind) in segment.summary.kinds.enumerated() {
                var heads: [SegmentSummary.Head] = []
                for slot in segment.live {
                    let entry = segment[slot]
                    guard entry.head.kind == number else { continue }
                    heads.append(entry.head)
                    if kind.hasGate, !kind.status.isFinished { queues.insert(entry.outline, entry.key) }
                    if kind.status == .parked { assignments.insert(entry.outline, entry.key) }
                }
                guard !heads.isEmpty else { continue }
                counts[kind.status, default: 0] += heads.count
                typeCounts[kind.need.type, default: [:]][kind.status, default: 0] += heads.count
                if kind.status.isFinished {
                    ends[kind.isFailure, default: []] += heads.map { .init(finishedAt: $0.time, sequence: $0.sequence) }
                } else {
                    let dormant = heads.lazy.filter { $0.time != 0 }
                    wakes[kind.need, default: []] += dormant.map { .init(time: $0.time, sequence: $0.sequence) }
                }
            }
            queues.touched = []
        }
        for (isFailure, positions) in ends { finished.insert(isFailure: isFailure, atAll: positions) }
        for (need, all) in wakes where !all.isEmpty { assignments.insert(dormant: all, need) }
    }
}
