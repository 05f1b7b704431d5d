import FlotillaIO
public import FlotillaRaft

// MARK: What tasks may ask, from anywhere

extension RaftGroup: GroupProposer {
    public nonisolated func propose(_ operations: [Operation], ownerEpoch: UInt64) async throws -> Answer {
        let completion = Completion<Answer>()
        var proposal = GroupInbox.Proposal(operations: operations, ownerEpoch: ownerEpoch, completion: completion)
        // What a run's owner records is asked for by nobody, and often.
        if ownerEpoch == 0 { proposal.principal = CommandPrincipal.current }
        try submit(.propose(proposal))
        return try await completion.wait()
    }

    package nonisolated func propose(
        _ operations: [Operation], ownerEpoch: UInt64,
        completion: @escaping @Sendable (Result<Answer, any Error>) -> Void
    ) {
        let completion = Completion(completion)
        do {
            try submit(.propose(.init(operations: operations, ownerEpoch: ownerEpoch, completion: completion)))
        } catch {
            completion.finish(.failure(error))
        }
    }

    public nonisolated func barrier() async throws {
        let completion = Completion<Void>()
        try submit(.barrier(completion))
        try await completion.wait()
    }

    public nonisolated func withState<Result: Sendable>(
        _ body: @escaping @Sendable (any StateMachine) -> Result
    ) async throws -> Result {
        try await perform { group in body(group.stateMachine) }
    }

    package nonisolated func readState<Result: Sendable>(
        _ body: @escaping @Sendable (any StateMachine) -> Result
    ) async throws -> Result {
        let answer = Completion<Result>()
        // Only the loop lets a barrier succeed.
        let barrier = Completion<Void> { outcome in
            answer.finish(outcome.map { self.assumeOnLoop { body($0.stateMachine) } })
        }
        try submit(.barrier(barrier))
        do {
            return try await answer.wait()
        } catch {
            barrier.finish(.failure(error))
            throw error
        }
    }

    package nonisolated func inspect(_ body: @escaping @Sendable (any StateMachine) -> Void) {
        // Whoever is told nothing hears of the group's end otherwise.
        try? submit(.perform { group in body(group.stateMachine) })
    }

    /// Ends the pending proposals and reads, because this node will hear no answer. Their outcome is unknown.
    package nonisolated func timeOutRequests(because reason: String) {
        let error = GroupError(.timedOut, reason)
        try? submit(
            .perform { group in
                for completion in group.pending.removeAll() { completion.finish(.failure(error)) }
                for completion in group.reads.removeAll() { completion.finish(.failure(error)) }
            })
    }

    /// Runs `body` on the loop, in the group.
    nonisolated func perform<Result: Sendable>(
        _ body: @escaping @Sendable (isolated RaftGroup) -> Result
    ) async throws -> Result {
        let completion = Completion<Result>()
        try submit(.perform { group in completion.finish(.success(body(group))) })
        return try await completion.wait()
    }
}

// MARK: On the loop

extension RaftGroup {
    /// Takes the proposals of one pass: the core gets them at once, so that they share append messages.
    func propose(_ proposals: [GroupInbox.Proposal]) {
        let (now, timestamp) = (loop.now, loop.wallNow.nanoseconds)
        var sequences: [UInt64] = []
        sequences.reserveCapacity(proposals.count)
        for proposal in proposals where !proposal.completion.isFinished {
            do throws(GroupError) {
                sequences.append(try enqueue(proposal, now: now, timestamp: timestamp))
            } catch {
                proposal.completion.finish(.failure(error))
            }
        }
        if !gather(own: sequences) { send(sequences, now: now) }
    }

    private func enqueue(
        _ proposal: GroupInbox.Proposal, now: MonotonicTime, timestamp: Int64
    ) throws(GroupError) -> UInt64 {
        if let reason = stopReason ?? withdrawal ?? context.proposalRefusal ?? fetchProblem ?? stall(now: now)
            ?? shortage(for: proposal) ?? burst(with: proposal)
        {
            throw reason
        }
        guard pending.count < settings.pendingProposalLimit else {
            throw GroupError(
                .overloaded, "\(pending.count) commands of \(identity.group) are already pending; try again later")
        }
        let (sequence, acknowledgedBelow) = pending.next
        let isForOthers = proposal.operations.contains { stateMachine.isForOthers($0) }
        var command = Command(
            kind: identity.kind, featureLevel: context.featureLevel.agreed,
            request: RequestID(client: client, sequence: sequence, acknowledgedBelow: acknowledgedBelow),
            timestamp: timestamp, ownerEpoch: proposal.ownerEpoch, principal: proposal.principal,
            operations: proposal.operations)
        command.resetsTime = proposal.resetsTime
        let payload = command.encoded()
        guard payload.count <= Command.sizeLimit else {
            throw GroupError(.tooLarge, "the command has \(payload.count) bytes; the limit is \(Command.sizeLimit)")
        }
        return pending.append(
            .init(
                completion: proposal.completion, payload: payload, timestamp: timestamp, isForOthers: isForOthers,
                deadline: now.advanced(by: settings.requestTimeLimit), retryAt: now))
    }

    /// How long a leader may commit nothing while commands wait before further ones are refused.
    private static let stallPatience: Duration = .seconds(3)

    /// Why no command is taken although there is a leader: what was proposed before waits in vain, mostly because the disks
    /// of a majority are full or slow. More would only fill the leader's as well.
    func stall(now: MonotonicTime) -> GroupError? {
        guard let standstill, standstill == Standstill(core, since: standstill.since), standstill.leader != nil,
            standstill.since.duration(to: now) > Self.stallPatience
        else { return nil }
        let hasWaited = pending.oldest.map {
            settings.requestTimeLimit - now.duration(to: $0.deadline) > Self.stallPatience
        }
        // One that gave up has left its entry, which would have to be committed first.
        guard hasWaited ?? false || standstill.hasOutlastedCommand && core.lastIndex > core.commitIndex else {
            return nil
        }
        let configuration = core.configuration
        let idle = configuration.voters.filter { replica in
            core.progress(of: replica).map { $0.isActive && $0.match <= core.commitIndex } ?? false
        }
        let nodes = idle.compactMap { configuration.node(of: $0) }.sorted().map { "\($0)" }
        let who =
            core.status.role != .leader || nodes.isEmpty
            ? "its voters" : nodes.joined(separator: " and ")
        let problem =
            "\(identity.group) has a leader, but no majority can write: \(who) respond, but have written nothing for "
            + "\(Self.stallPatience)"
        guard configuration.voters.contains(where: isShort) else {
            return GroupError(.overloaded, problem + "; try again later, and check their disks if it lasts")
        }
        return GroupError(.diskFull, problem + "; free space on their disks (flotilla status names them)")
    }

    /// In portions: the core takes a list as a whole or not at all, and passes it on in one message.
    func send(_ sequences: [UInt64], now: MonotonicTime) {
        if sequences.count == 1 { return sendPortion(sequences, now: now) }
        var portion: [UInt64] = []
        var bytes = 0
        for sequence in sequences {
            let size = pending.with(sequence) { $0.payload.count }
            if !portion.isEmpty, bytes + size > GroupScheduler.frameTarget {
                sendPortion(portion, now: now)
                portion = []
                bytes = 0
            }
            portion.append(sequence)
            bytes += size
        }
        if !portion.isEmpty { sendPortion(portion, now: now) }
    }

    private func sendPortion(_ sequences: [UInt64], now: MonotonicTime) {
        var (payloads, isUrgent) = ([[UInt8]](), false)
        payloads.reserveCapacity(sequences.count)
        for sequence in sequences {
            pending.with(sequence) { item in
                payloads.append(item.payload)
                isUrgent = isUrgent || item.isForOthers
            }
        }
        let outcome = core.propose(payloads, isUrgent: isUrgent)
        let term = core.status.term
        for sequence in sequences {
            pending.with(sequence) { item in
                switch outcome {
                case .appended: item.appendedIn = term
                case .forwarded:
                    item.appendedIn = nil
                    // A leader that cannot commit would append it each time.
                    let first = settings.proposalRetryInterval
                    item.retryAt = now.advanced(
                        by: Backoff.delay(from: first, after: Int(item.sendings), upTo: first * 16))
                    item.sendings += 1
                case .refused:
                    // Sent when a leader is known, or at the next tick.
                    item.appendedIn = nil
                    item.retryAt = now
                }
            }
        }
    }

    /// Everything that waits goes to the new leader; what the old one had replicated is recognised when it is applied.
    func leaderDidChange(term: Term) {
        let now = loop.now
        let waiting = pending.sequences.filter { pending[$0]!.appendedIn != term }
        restamp(waiting)
        send(waiting, now: now)
        askAgain(now: now) { _ in true }
    }

    func retryProposals(now: MonotonicTime) {
        guard !pending.isEmpty else { return }
        if standstill != Standstill(core, since: standstill?.since ?? now) {
            standstill = Standstill(core, since: now)
        }
        let term = core.status.term
        var due: [UInt64] = []
        for sequence in pending.next.acknowledgedBelow..<pending.next.sequence {
            guard let item = pending[sequence] else { continue }
            if item.completion.isFinished {
                _ = pending.remove(sequence)
            } else if item.deadline <= now {
                _ = pending.remove(sequence)
                standstill?.hasOutlastedCommand = true
                let message =
                    "no majority of \(identity.group) confirmed the command within \(settings.requestTimeLimit)"
                item.completion.finish(.failure(GroupError(.timedOut, message)))
            } else if item.retryAt <= now, item.appendedIn != term {
                due.append(sequence)
            }
        }
        guard !isPaused else { return }
        restamp(due)
        send(due, now: now)
    }

    /// All reads of one pass share one round.
    func read(_ completions: [Completion<Void>]) {
        if let reason = stopReason ?? withdrawal {
            for completion in completions { completion.finish(.failure(reason)) }
            return
        }
        let now = loop.now
        ask(.init(completions: completions, deadline: now.advanced(by: settings.requestTimeLimit), retryAt: now), now)
    }

    private func ask(_ round: PendingReads.Round, _ now: MonotonicTime) {
        var round = round
        round.retryAt = now.advanced(by: settings.proposalRetryInterval)
        core.readIndex(context: reads.ask(round))
    }

    func retryReads(now: MonotonicTime) {
        guard !reads.isEmpty else { return }
        askAgain(now: now) { $0.retryAt <= now }
        // A replica without disk space does not catch up, so its reads give up after a second.
        let (problem, limit) = (spaceProblem, settings.requestTimeLimit)
        let time = problem == nil ? now : now.advanced(by: limit - .seconds(1))
        for completion in reads.takeWaiting(after: core.appliedIndex, dueBy: time) {
            let message = GroupError.laggingReplica + "\(identity.group) on \(node)"
            let error = problem.map { GroupError(.diskFull, "\(message): \($0.message)") }
            completion.finish(.failure(error ?? GroupError(.timedOut, "\(message) within \(limit)")))
        }
    }

    private func askAgain(now: MonotonicTime, where isDue: (PendingReads.Round) -> Bool) {
        for context in reads.contexts {
            guard let round = reads.asked[context] else { continue }
            if round.deadline <= now {
                _ = reads.take(context)
                let message = "no leader of \(identity.group) confirmed the read within \(settings.requestTimeLimit)"
                for completion in round.completions { completion.finish(.failure(GroupError(.timedOut, message))) }
            } else if isDue(round) {
                _ = reads.take(context)
                let waiting = round.completions.filter { !$0.isFinished }
                if !waiting.isEmpty { ask(.init(completions: waiting, deadline: round.deadline, retryAt: now), now) }
            }
        }
    }
}

extension RaftGroup {
    /// On the loop: the node of the leader that this replica follows, or is, and those of the voters.
    package nonisolated var assumeIsolatedLeader: (node: NodeID, voters: [NodeID])? {
        assumeOnLoop { group in
            guard let leader = group.core.status.leader.flatMap({ group.node(of: $0) }) else { return nil }
            return (leader, group.core.configuration.voters.compactMap { group.node(of: $0) })
        }
    }

    /// If this replica is the leader, passes the state to `body` and proposes each returned operation as a command.
    ///
    /// Call this method on the loop. It does not wait for the outcome.
    /// - Parameter body: also receives the current members.
    /// - Returns: whether anything was proposed, and the other result of `body`. Nil if this replica is not the leader.
    public nonisolated func assumeIsolatedOnLeader<Result: Sendable>(
        _ body: @Sendable (any StateMachine, Configuration) -> (operations: [Operation], result: Result)
    ) -> (hasProposed: Bool, result: Result)? {
        assumeOnLoop { group in
            guard group.core.status.role == .leader else { return nil }
            let (operations, result) = body(group.stateMachine, group.core.configuration)
            group.proposeUnobserved(operations)
            return (!operations.isEmpty, result)
        }
    }

    /// Proposes the operation that `body` returns, if any. Loop only.
    /// - Returns: true if nothing is left to propose, or if this replica can no longer propose.
    public nonisolated func assumeIsolatedProposing(_ body: @Sendable (any StateMachine) -> Operation?) -> Bool {
        assumeOnLoop { group in
            guard group.stopReason == nil, group.withdrawal == nil, let operation = body(group.stateMachine) else {
                return true
            }
            if group.pending.isEmpty { group.proposeUnobserved([operation]) }
            return false
        }
    }

    /// A member's last entry, and whether it has answered lately.
    package typealias Lag = (match: LogIndex, isActive: Bool)

    /// The members that lack committed entries. Empty on a follower. Loop only.
    package nonisolated var laggingMembers: [NodeID: Lag] {
        assumeOnLoop { group in
            var lagging: [NodeID: Lag] = [:]
            for member in group.core.configuration.members where member.replica != group.identity.replica {
                guard let progress = group.core.progress(of: member.replica), progress.match < group.core.commitIndex
                else { continue }
                lagging[member.node] = (progress.match, progress.isActive)
            }
            return lagging
        }
    }

    private func proposeUnobserved(_ operations: [Operation]) {
        guard stopReason == nil, !operations.isEmpty else { return }
        propose(operations.map { .init(operations: [$0], ownerEpoch: 0, completion: Completion()) })
        wake()
    }
}

/// A time in which one leader has committed nothing. An election ends it: what waited for a leader is on its way then.
struct Standstill: Equatable {
    var since: MonotonicTime
    /// A command has waited in vain for as long as any may.
    var hasOutlastedCommand = false
    var leader: ReplicaID?
    private var term: Term
    private var commitIndex: LogIndex

    init(_ core: borrowing Raft, since: MonotonicTime) {
        self.since = since
        (leader, term, commitIndex) = (core.status.leader, core.status.term, core.commitIndex)
    }

    static func == (a: Standstill, b: Standstill) -> Bool {
        (a.since, a.leader, a.term, a.commitIndex) == (b.since, b.leader, b.term, b.commitIndex)
    }
}
