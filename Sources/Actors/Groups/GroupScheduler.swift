import FlotillaIO
public import FlotillaRaft

/// Drives the groups of one event loop.
///
/// Each pass has five phases. It takes in requests and messages, steps every dirty group, sends one frame per peer,
/// makes one write for all groups, and then applies committed entries and resumes their waiters.
///
/// An idle group is skipped: it has no timer of its own and sends nothing.
public actor GroupScheduler: LoopConfined {
    nonisolated let context: GroupContext
    public nonisolated let unownedExecutor: UnownedSerialExecutor
    var serving: SnapshotQueue

    var groups: [GroupID: RaftGroup] = [:]
    /// Groups that see the ticks.
    var active: [GroupID: RaftGroup] = [:]
    var dirty: [RaftGroup] = []
    private var isPassScheduled = false
    private var isInPass = false
    /// Lists of the pass, which keep their room from one to the next.
    private var stepping: [RaftGroup] = []
    private var output = GroupOutput()
    var outbox = PeerOutbox()
    var logWriter: LogWriter
    private var logReader: LogReader
    private(set) var transport: Transport?
    /// Groups that a peer said it does not host, and until when nothing is sent to it for them.
    var backoffs: [UnknownGroupKey: UnknownGroupBackoff] = [:]
    var isFenced = false
    /// Set when the node ends: nothing is taken any more.
    private(set) var stopReason: GroupError?
    /// Why no proposals are taken: the log's disk is full.
    private var diskFull: GroupError? { didSet { context.setProposalRefusal(diskFull) } }
    /// See `lookForRoom`.
    var seeksRoomUntil: MonotonicTime?
    /// When the free space is next measured. Nil during a measurement.
    var measuresRoomAt: MonotonicTime? = MonotonicTime(nanoseconds: 0)
    var desired: [GroupID: DesiredMembers] = [:]
    var groupsByNode = GroupsByNode()
    /// Quiet groups that are to look at their leaders again, because a node may have been silent without knowing it. They wake
    /// at once for a message, a command, or the death of their leader's node.
    var wakes = GroupQueue()
    private var worked: UInt64 = 0
    /// How often the next tick was put off, and may be: then ticks are a small part of what an overloaded node does.
    private var delayedTicks = 0
    private static let delayedTicksMax = 9
    /// What groups that became quiet leave behind, of the time when they were busy.
    private let freed = FreedMemory(few: 100, many: 4_096)
    /// New groups whose beginning is on its way to the disk, and who waits for them.
    var founding: [GroupID: [WriteCompletion]] = [:]
    var records = PendingRecords()
    /// Called with every tick, on the loop.
    var onTick: (() -> Void)?
    private var hasTickedEarly = false
    var metrics = SchedulerMetrics()
    /// Makes a replica for a group that a leader speaks of; nil where that is not to be hosted.
    var makeReplica: ((RoutedMessage) -> RaftGroup?)?

    /// What must not happen twice in a row without the loop looking at its sockets.
    static let roundsPerPass = 8
    /// So many groups are stepped and applied before the next ones are, while their memory is in the processor's cache.
    static let portion = 64
    /// A frame is sent before it grows beyond this; with the largest message it stays below the network's limit.
    static let frameTarget = 1 << 20

    init(_ context: GroupContext, store: any LogStore, logWorker: any Worker, readWorker: any Worker) {
        self.context = context
        unownedExecutor = context.executor
        logWriter = LogWriter(
            store: store, worker: logWorker, loop: context.loop, writesOnLoop: context.settings.writesOnLoop)
        logReader = LogReader(store: store, worker: readWorker, loop: context.loop)
        serving = SnapshotQueue(bytesPerSecond: context.settings.snapshotBytesPerSecond, now: context.loop.now)
    }

    public nonisolated var node: NodeID { context.node }
    nonisolated var loop: any Loop { context.loop }
    nonisolated var settings: GroupSettings { context.settings }
    nonisolated var logger: FlotillaLogger { context.logger }
    nonisolated var snapshotStore: SnapshotStore { context.snapshotStore }

    // MARK: Life

    func start(transport: Transport) { self.transport = transport }

    func add(_ group: RaftGroup) {
        let id = group.identity.group
        precondition(groups[id] == nil, "\(id) is hosted already")
        groups[id] = group
        let epoch = livenessEpoch
        let desired = desired[id]
        group.assumeOnLoop { group in
            group.desiredMembers = desired
            group.core.setLivenessEpoch(epoch)
        }
        membersDidChange(of: group)
        markDirty(group)
    }

    func group(_ id: GroupID) -> RaftGroup? { groups[id] }

    var livenessEpoch: UInt64 { transport?.assumeOnLoop { $0.livenessEpoch } ?? 0 }

    var groupsInOrder: [RaftGroup] { groups.sorted { $0.key < $1.key }.map(\.value) }

    /// Ends every group and all timers. What the disk has taken is finished by its worker.
    func stop(_ reason: GroupError) {
        stopReason = stopReason ?? reason
        stopServing()
        logReader.stop()
        for group in groupsInOrder { group.assumeOnLoop { $0.end(reason) } }
        failRecords(reason)
        active = [:]
        dirty = []
        makeReplica = nil
        onTick = nil
        transport = nil
    }

    // MARK: Input

    /// Puts a group into the next pass. Loop only.
    func markDirty(_ group: RaftGroup) {
        let isNew = group.assumeOnLoop { group in
            defer { group.isDirty = true }
            return !group.isDirty
        }
        if isNew { dirty.append(group) }
        schedulePass()
    }

    /// One message of a frame from `node`. The pass that answers it comes once, after everything that has arrived.
    func receive(_ routed: RoutedMessage, from node: NodeID) {
        guard let group = host(routed, from: node) else { return }
        let message = routed.message
        if case .quiesce(let quiesce) = message.body,
            transport?.assumeOnLoop({ $0.livenessEpoch(of: node) }) != quiesce.livenessEpoch,
            !mutated(.ignoresLivenessEpoch)
        {
            return
        }
        metrics.messagesIn += 1
        showLife()
        endBackoff(routed.group, node)
        let needsPass = group.assumeOnLoop { group in
            if case .snapshot(let metadata) = message.body, let offer = routed.snapshot {
                group.receiveSnapshot(message, metadata, offer, from: node)
            } else {
                group.receive(message, from: node)
            }
            return group.needsPass
        }
        guard needsPass else { return }
        markDirty(group)
        // Their messages and writes wait for the pass all the same.
        if dirty.count >= Self.portion, !isInPass { stepDirty(isLast: false) }
    }

    // MARK: Ticks

    /// The transport calls this before its heartbeats, so that both take one wake-up.
    ///
    /// However late it comes, it counts as one tick: time in which this loop stood still is not the leader's silence.
    ///
    /// One that is late is put off, since more than a turn of the loop can do has arrived, and may be what the groups wait
    /// for: where thousands begin at once, ticks that come between would make elections of it, and more to do.
    func tick(due: MonotonicTime) {
        guard stopReason == nil else { return }
        if due.advanced(by: settings.tickInterval) < loop.now, delayedTicks < Self.delayedTicksMax {
            delayedTicks += 1
            return
        }
        delayedTicks = 0
        wakes.refill()
        wakeNext()
        retryUnknownGroups()
        let epoch = livenessEpoch
        for (_, group) in active.sorted(by: { $0.key < $1.key }) {
            let needsPass = group.assumeOnLoop { group in
                group.core.setLivenessEpoch(epoch)
                group.tick()
                return group.needsPass
            }
            if needsPass { markDirty(group) }
            showLife()
        }
        hasTickedEarly = false
        onTick?()
        lookForRoom()
        if diskFull != nil {
            logWriter.endStall()
            startWriting()
        }
    }

    /// A group is led here in place of a dead node, whose runs need not wait for the next tick; once between two ticks.
    func didTakeOver() {
        guard !hasTickedEarly else { return }
        hasTickedEarly = true
        loop.execute { [weak self] in self?.assumeOnLoop { $0.onTick?() } }
    }

    /// Called for everything that is done to a group. Time is only looked at now and then.
    private func showLife() {
        worked &+= 1
        if worked.isMultiple(of: 32) { transport?.assumeOnLoop { $0.showLife() } }
    }

    // MARK: The pass

    private func schedulePass() {
        guard !isPassScheduled, !isInPass else { return }
        isPassScheduled = true
        loop.execute { [weak self] in self?.assumeOnLoop { $0.pass() } }
    }

    private func pass() {
        isPassScheduled = false
        metrics.passes += 1
        var rounds = 0
        repeat {
            rounds += 1
            stepDirty(isLast: true)
        } while !dirty.isEmpty && rounds < Self.roundsPerPass
        if !dirty.isEmpty { schedulePass() }
    }

    /// - Parameter isLast: whether frames and writes leave, which they do before the last portion is applied.
    private func stepDirty(isLast: Bool) {
        isInPass = true
        defer { isInPass = false }
        var groups = exchange(&dirty, with: exchange(&stepping, with: []))
        var first = 0
        repeat {
            let portion = first..<min(first + Self.portion, groups.count)
            first = portion.upperBound
            for place in portion { step(groups[place]) }
            if isLast, first == groups.count {
                flushOutbox()
                startWriting()
                startReading()
            }
            for place in portion { apply(groups[place]) }
            for place in portion { watchTicks(of: groups[place]) }
        } while first < groups.count
        groups.removeAll(keepingCapacity: groups.count <= Self.portion)
        stepping = groups
    }

    private func step(_ group: RaftGroup) {
        var output = exchange(&self.output, with: GroupOutput())
        let hasNewMembers = group.assumeOnLoop { group in
            group.isDirty = false
            group.drainInbox()
            group.collect(into: &output)
            return group.hasNewMembers
        }
        if hasNewMembers { membersDidChange(of: group) }
        for send in output.messages { post(send, of: group) }
        for (node, item) in output.bulkItems { _ = sendBulk(item, to: node) }
        logWriter.add(output.writes)
        if !output.reads.isEmpty { logReader.add(output.reads, of: group.identity) }
        if mutated(.sendsPromisesWithTheWrite) {
            for send in output.writes.flatMap(\.messagesWhenDurable) { post(send, of: group) }
        }
        output.removeAll()
        self.output = output
        showLife()
    }

    /// Whoever only looked at a quiet group has not woken it.
    private func watchTicks(of group: RaftGroup) {
        let (needsTicks, seesTicks) = group.assumeOnLoop { ($0.needsTicks, $0.seesTicks) }
        let id = group.identity.group
        guard needsTicks != seesTicks, groups[id] === group else { return }
        group.assumeOnLoop { $0.seesTicks = needsTicks }
        if needsTicks {
            active[id] = group
        } else if active.removeValue(forKey: id) != nil {
            group.assumeOnLoop { $0.shrink() }
            // Thousands may have been busy at once.
            if active.isEmpty { active = [:] }
            freed.note(isLast: active.isEmpty)
        }
    }

    private func apply(_ group: RaftGroup) {
        guard group.assumeOnLoop({ $0.hasCommitted }) else { return }
        let (hasMore, hasNewMembers) = group.assumeOnLoop { group in
            group.applyCommitted()
            return (group.core.hasEffects, group.hasNewMembers)
        }
        if hasNewMembers { membersDidChange(of: group) }
        if hasMore { markDirty(group) }
        showLife()
    }

    func startWriting() {
        guard !isFenced else { return }
        logWriter.startIfIdle { [weak self] writes, failure in
            self?.assumeOnLoop { $0.writeDidComplete(writes, failure) }
        }
    }

    private func writeDidComplete(_ writes: [GroupOutput.Write], _ failure: LogError?) {
        // A node that ends may close its log before the loop has made its last write, which nobody waits for.
        if stopReason != nil, failure?.code == .closed { return }
        noteShortage()
        if let failure, failure.code == .diskFull {
            logWriter.didStall(writes)
            return diskDidFill(failure)
        }
        logWriter.didComplete(writes)
        if let failure, !mutated(.ignoresFailedWrites) {
            return fence(failure)
        }
        if diskFull != nil { diskHasRoom() }
        for write in writes {
            if let number = write.recordNumber { finishRecord(number) }
            guard let group = groups[write.record.group] else { continue }
            let (sends, needsPass) = group.assumeOnLoop { ($0.writeDidComplete(write), $0.needsPass) }
            for send in sends { post(send, of: group) }
            if needsPass { markDirty(group) }
        }
        // Acknowledgements share their frame with what tasks have asked for during the write.
        schedulePass()
    }

    private func startReading() {
        logReader.start { [weak self] request, outcome in
            self?.assumeOnLoop { $0.readDidComplete(request, outcome) }
        }
    }

    private func readDidComplete(_ request: LogReader.Request, _ outcome: Result<[Entry], LogError>) {
        logReader.didComplete()
        guard let group = groups[request.replica.group], group.identity == request.replica else {
            return startReading()
        }
        metrics.logReads += 1
        group.assumeOnLoop { $0.readDidComplete(request.read, outcome) }
        markDirty(group)
        startReading()
    }

    /// What waits for the disk goes on waiting, and is tried again with every tick; reads and heartbeats need no disk.
    private func diskDidFill(_ failure: LogError) {
        guard diskFull == nil else { return }
        logger.error("the log's disk is full; writes are rejected until space is freed", ["reason": failure.message])
        diskFull = GroupError(.diskFull, failure.message)
    }

    private func diskHasRoom() {
        logger.info("the log's disk has free space again; writes are accepted")
        diskFull = nil
    }

    /// A failed write is never tried again: nobody knows what the disk holds now. The node takes no further part
    /// until a restart has verified its log.
    private func fence(_ failure: LogError) {
        isFenced = true
        logger.error("the log could not be written; all groups of this node stop", ["reason": failure.description])
        let reason = GroupError(.stopped, "the log could not be written (\(failure)); restart the node to verify it")
        for group in groupsInOrder { group.assumeOnLoop { $0.stop(reason) } }
        // Peers must take it for dead: while it goes on sending heartbeats, quiet groups trust a leader that is none,
        // and its workflows stay with it.
        transport?.assumeOnLoop { $0.stop() }
        failRecords(reason)
    }

    func countUnknownGroupAnswer() { metrics.unknownGroupAnswers += 1 }

    func counters() -> SchedulerMetrics {
        var metrics = metrics
        metrics.logBatches = logWriter.batches
        metrics.logEntries = logWriter.entries
        return metrics
    }
}
