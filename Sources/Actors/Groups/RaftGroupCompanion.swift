import FlotillaIO
import FlotillaRaft

/// A snapshot that is here, while what its state machine keeps beside the state is still asked for.
struct SnapshotCompletion {
    let id: SnapshotID
    let metadata: SnapshotMetadata
    let bytes: [UInt8]
    /// What announced it, the newest time; the core is given this in the end.
    private(set) var message: Message
    /// Whom to ask, the next first.
    private var sources: [NodeID]
    /// The sources that have said that they cannot answer.
    var lacking: Set<NodeID> = []
    /// Until when a source that has not answered is not asked in place of the first.
    private var excusedUntil: [NodeID: MonotonicTime] = [:]
    private var asked: NodeID?
    /// What is being asked for.
    private(set) var request: CompanionRequest?
    private(set) var askedAt: MonotonicTime
    private(set) var lastProgress: MonotonicTime

    /// A source that does not answer for this long is passed over.
    static let sourceTimeout: Duration = .seconds(2)

    init(
        id: SnapshotID, metadata: SnapshotMetadata, bytes: [UInt8], message: Message, sources: [NodeID],
        now: MonotonicTime
    ) {
        self.id = id
        self.metadata = metadata
        self.bytes = bytes
        self.message = message
        self.sources = sources
        askedAt = now
        lastProgress = now
    }

    mutating func announcedAgain(_ message: Message, by node: NodeID) {
        self.message = message
        guard !lacking.contains(node) else { return }
        sources.removeAll { $0 == node }
        sources.insert(node, at: 0)
    }

    /// - Returns: whom to ask.
    mutating func ask(_ request: CompanionRequest, skipping skipped: Int, now: MonotonicTime) -> NodeID {
        let others = sources.dropFirst().filter { excusedUntil[$0] ?? now <= now }
        let node = others.prefix(max(0, skipped)).last ?? sources[0]
        // Each announcement repeats the request, and must not postpone its timeout.
        if self.request == nil || node != asked { askedAt = now }
        (self.request, asked) = (request, node)
        return node
    }

    /// The first source has no answer.
    mutating func passOver(_ node: NodeID) {
        guard sources.first == node, sources.count > 1 else { return }
        sources.append(sources.removeFirst())
    }

    mutating func noteTimeout(now: MonotonicTime) {
        guard let node = asked.take() else { return }
        passOver(node)
        excusedUntil[node] = now.advanced(by: Self.sourceTimeout * 15)
    }

    mutating func noteAnswer(from node: NodeID, isGone: Bool, now: MonotonicTime) {
        excusedUntil[node] = isGone ? now.advanced(by: Self.sourceTimeout) : nil
    }

    /// - Returns: whether this is the answer that is waited for.
    mutating func receive(_ answer: CompanionAnswer, now: MonotonicTime) -> Bool {
        guard answer.id == id, let request, answer.number == request.number else { return false }
        self.request = nil
        lastProgress = now
        return true
    }
}

extension RaftGroup {
    // MARK: Asking, on a follower

    /// A snapshot's bytes are on disk here; the core hears of them once nothing is missing beside them.
    func complete(_ completion: SnapshotCompletion) {
        transfers.completion = completion
        guard stateMachine.companion != nil else { return install(completion) }
        askForCompanion()
    }

    /// The state is decoded off the loop, which then only puts it in the place of the old one.
    private func install(_ completion: SnapshotCompletion) {
        let (id, bytes) = (completion.id, completion.bytes)
        snapshotStore.perform(on: loop) {
            [machine = type(of: stateMachine), decoder = paged?.decoder] _ throws(LogError) in
            Result { () throws(ApplyError) in try Self.decodeState(bytes, for: machine, by: decoder) }
        } then: { outcome in
            self.assumeOnLoop { $0.stateIsDecoded(id, outcome) }
        }
    }

    private func stateIsDecoded(
        _ id: SnapshotID, _ outcome: Result<Result<GroupRestoration, ApplyError>, LogError>
    ) {
        guard stopReason == nil, let completion = transfers.completion, completion.id == id,
            case .success(let decoded) = outcome
        else { return }
        transfers.completion = nil
        switch decoded {
        case .failure(let error):
            stop(GroupError(.stopped, "the snapshot at \(completion.metadata.index) cannot be restored: \(error)"))
        case .success(let state):
            transfers.installing = (completion.metadata, state)
            core.step(completion.message)
            wake()
        }
    }

    private func askForCompanion() {
        guard let completion = transfers.completion, let companion = stateMachine.companion else { return }
        let (id, bytes) = (completion.id, completion.bytes)
        snapshotStore.perform(on: loop) { _ throws(LogError) in
            let snapshot: GroupSnapshot
            do {
                snapshot = try GroupSnapshot(bytes)
            } catch {
                throw LogError(.damaged, "snapshot \(id) cannot be decoded (\(error))")
            }
            return try companion.question(for: snapshot.state, formatVersion: snapshot.formatVersion)
        } then: { outcome in
            self.assumeOnLoop { $0.questionIsReady(id, outcome) }
        }
    }

    private func questionIsReady(_ id: SnapshotID, _ outcome: Result<[UInt8]?, LogError>) {
        guard stopReason == nil, let completion = transfers.completion, completion.id == id else { return }
        switch outcome {
        case .failure(let error): companionFailed(error)
        case .success(nil): install(completion)
        case .success(let question?):
            // One member's repeated answer must not count as that of the next.
            let number = CRC32C.checksum(question) &+ UInt32(clamping: stateMachine.companion?.membersToSkip ?? 0)
            send(CompanionRequest(id: id, number: number, question: question))
        }
    }

    private func send(_ request: CompanionRequest) {
        let skipped = stateMachine.companion?.membersToSkip ?? 0
        guard let node = transfers.completion?.ask(request, skipping: skipped, now: loop.now) else { return }
        bulkItems.append((node, .companionRequest(request)))
        wake()
    }

    func receiveCompanion(_ answer: CompanionAnswer, from node: NodeID) {
        guard stopReason == nil, let companion = stateMachine.companion else { return }
        transfers.completion?.noteAnswer(from: node, isGone: answer.isGone, now: loop.now)
        guard !answer.isGone else {
            transfers.completion?.passOver(node)
            // After each has said so once, the next is asked when the time is over: none may be able to answer just now.
            if transfers.completion?.lacking.insert(node).inserted == true, let request = transfers.completion?.request
            {
                send(request)
            }
            return
        }
        guard transfers.completion?.receive(answer, now: loop.now) == true else { return }
        let id = answer.id
        snapshotStore.perform(on: loop) { store throws(LogError) in
            try store.leaveRoom(forFetched: answer.body.count)
            try companion.take(answer.body)
        } then: { outcome in
            self.assumeOnLoop { group in
                guard group.stopReason == nil, group.transfers.completion?.id == id else { return }
                switch outcome {
                case .success: group.askForCompanion()
                case .failure(let error) where error.code == .missing: group.askAnother(than: node, after: error)
                case .failure(let error): group.companionFailed(error)
                }
            }
        }
    }

    /// A peer's damage must not stop this replica too.
    private func askAnother(than node: NodeID, after error: LogError) {
        logger.warning("\(identity.group): \(node) has sent corrupt data", ["reason": error.message])
        transfers.completion?.passOver(node)
        if transfers.completion?.lacking.insert(node).inserted == true { return askForCompanion() }
        // The leader offers the snapshot again.
        transfers.completion = nil
    }

    /// It was announced again: perhaps nothing of what was asked arrived.
    func announcedAgain(_ message: Message, by node: NodeID) {
        transfers.completion?.announcedAgain(message, by: node)
        if let request = transfers.completion?.request { send(request) }
    }

    func expireCompletion(now: MonotonicTime) {
        guard let completion = transfers.completion, let request = completion.request else { return }
        if completion.lastProgress.advanced(by: SnapshotState.transferTimeout) <= now {
            // What has arrived stays for the next attempt.
            transfers.completion = nil
            return logger.warning(
                "\(identity.group): no peer serves the snapshot's checkpoint history",
                ["index": "\(completion.id.index)"])
        }
        guard completion.askedAt.advanced(by: SnapshotCompletion.sourceTimeout) <= now else { return }
        transfers.completion?.noteTimeout(now: now)
        send(request)
    }

    private func companionFailed(_ error: LogError) {
        transfers.completion = nil
        // The leader offers the snapshot again, and what has arrived stays for that.
        guard error.code != .diskFull else {
            snapshots.refused = (core.commitIndex, GroupError(.diskFull, error.message))
            return logger.warning("\(identity.group) cannot store a snapshot's checkpoint history yet: \(error)", [:])
        }
        stop(GroupError(.stopped, "cannot store the checkpoint history of a snapshot of \(identity.group): \(error)"))
    }

    // MARK: Answering, on any member

    /// - Parameter reply: called on the loop.
    func answer(_ request: CompanionRequest, _ reply: @escaping @Sendable (CompanionAnswer) -> Void) {
        let gone = CompanionAnswer(id: request.id, number: request.number, body: [], isGone: true)
        guard stopReason == nil, let companion = stateMachine.companion, transfers.completion == nil,
            identity.incarnation == request.id.incarnation, core.appliedIndex >= request.id.index
        else { return reply(gone) }
        snapshots.servedAt = loop.now
        snapshotStore.perform(on: loop) { _ throws(LogError) in
            try companion.answer(to: request.question)
        } then: { [logger] outcome in
            switch outcome {
            case .success(let body):
                reply(CompanionAnswer(id: request.id, number: request.number, body: body, isGone: false))
            case .failure(let error) where error.code == .missing: reply(gone)
            case .failure(let error):
                logger.error("cannot read a snapshot's checkpoint history", ["reason": error.description])
                reply(gone)
            }
        }
    }
}

extension GroupScheduler {
    func receive(_ request: CompanionRequest, from node: NodeID) {
        guard let group = group(request.id.group) else { return }
        group.assumeOnLoop { group in
            group.didServe(node)
            group.answer(request) { [weak self] answer in
                self?.assumeOnLoop { _ = $0.sendBulk(.companionAnswer(answer), to: node) }
            }
        }
    }

    func receive(_ answer: CompanionAnswer, from node: NodeID) {
        guard let group = group(answer.id.group) else { return }
        group.assumeOnLoop { $0.receiveCompanion(answer, from: node) }
        markDirty(group)
    }
}
