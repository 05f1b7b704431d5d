import FlotillaIO
import FlotillaRaft

extension RaftGroup {
    /// How long a group applies before sockets, timers and others on its loop have their turn: one that comes back may have
    /// seconds of it.
    private static let applyingTime: Duration = .milliseconds(5)

    /// Applies what is committed, wakes who waited for it.
    func applyCommitted() {
        var answers: [(Completion<Answer>, Answer)] = []
        var entries: [Entry] = []
        if stateMachine.isReadyToApply, !appliesLater { swap(&entries, &unapplied) }
        // Also when the group stops on the way: what was applied before is answered.
        defer { for (completion, answer) in answers { completion.finish(.success(answer)) } }
        let begin = loop.now
        var isLoaded = true
        for (number, entry) in entries.enumerated() {
            if number > 0, number.isMultiple(of: 16), begin.duration(to: loop.now) > Self.applyingTime {
                unapplied = Array(entries[number...])
                entries.removeSubrange(number...)
                applyLater()
                break
            }
            do throws(ApplyError) {
                switch entry.kind {
                case .empty: break
                case .command: isLoaded = try applyCommand(entry, &answers)
                case .configuration: try applyConfiguration(entry)
                }
            } catch {
                // To skip it would let this replica diverge from those that know it.
                let message = "entry \(entry.index) of \(identity.group) cannot be applied by this version: \(error)"
                logger.error("the group stops on this node", ["reason": message])
                return stop(GroupError(.stopped, message))
            }
            guard isLoaded else {
                unapplied = Array(entries[number...])
                entries.removeSubrange(number...)
                break
            }
            snapshots.appliedBytes += UInt64(entry.payload.count)
            if isSnapshotDue(behind: entry.index) { takeSnapshot(behind: entry.index, entry.term) }
        }
        if let last = entries.last {
            metrics.applied += UInt64(entries.count)
            appliedTerm = last.term
            core.applied(through: last.index)
            campaignIfDue()
            stateMachine.didApplyBatch()
        }
        for completion in reads.takeReady(at: core.appliedIndex) { completion.finish(.success(())) }
        if !isLoaded { loadForUnapplied() }
    }

    /// One load serves up to so many entries.
    private static let readAhead = 256

    private func loadForUnapplied() {
        var (commands, time) = ([(command: Command, index: LogIndex, time: Int64)](), time)
        for entry in unapplied.prefix(Self.readAhead) where entry.kind == .command {
            guard let command = try? Command(decoding: entry.payload) else { break }
            time = command.time(after: time)
            commands.append((command, entry.index, time))
        }
        appliesLater = true
        paged?.load(for: commands) { [weak self] outcome in self?.assumeOnLoop { $0.didLoad(outcome) } }
    }

    private func didLoad(_ outcome: Result<PagedStateMachine.Change, LogError>) {
        appliesLater = false
        guard stopReason == nil else { return }
        switch outcome {
        case .success(let change): change(stateMachine)
        case .failure(let error):
            let message = "\(identity.group) cannot read its state from disk: \(error)"
            logger.error("the group stops on this node", ["reason": message])
            stop(GroupError(.stopped, message))
        }
        wake()
    }

    /// By a timer, which the loop looks at when it has looked at its sockets: a pass may follow another one before that.
    private func applyLater() {
        appliesLater = true
        _ = loop.schedule(at: loop.now) { [weak self] in
            self?.assumeOnLoop { group in
                group.appliesLater = false
                group.wake()
            }
        }
    }

    /// The only voter need not wait for a leader that cannot be, nor need the first member of a new group.
    func campaignIfDue() {
        guard core.status.role == .follower, core.status.leader == nil, withdrawal == nil else { return }
        let configuration = core.configuration
        let isAlone = configuration.voters == [identity.replica] && !configuration.isJoint
        if isAlone || isFirstOfNewGroup { core.campaign() }
    }

    /// With every tick, for as long as an election timeout: the others may begin a little later than the first member
    /// of a new group, which would have to wait for that timeout.
    func campaignAgain() {
        guard isFirstOfNewGroup, repeatedCampaigns < settings.electionTicks, core.status.leader == nil,
            core.status.role == .follower || core.status.role == .preCandidate
        else { return }
        repeatedCampaigns += 1
        core.campaign()
    }

    private var isFirstOfNewGroup: Bool {
        identity.replica == ReplicaID(1) && core.appliedIndex == LogIndex(1)
    }

    /// - Returns: false if the state machine has to read from disk first.
    private func applyCommand(
        _ entry: Entry, _ answers: inout [(Completion<Answer>, Answer)]
    ) throws(ApplyError) -> Bool {
        let command: Command
        do {
            command = try Command(decoding: entry.payload)
        } catch {
            throw ApplyError(error.code == .unknownField ? .unknownField : .damagedCommand, error.description)
        }
        guard command.kind == identity.kind else {
            throw ApplyError(.unknownCommand, "a command for a \(command.kind) group in a \(identity.kind) group")
        }
        guard command.featureLevel <= context.featureLevel.supported else {
            throw ApplyError(
                .featureLevelTooHigh,
                "feature level \(command.featureLevel); this binary supports \(context.featureLevel.supported): upgrade it"
            )
        }
        let answer: Answer
        switch sessions.lookUp(command.request, in: core.configuration) {
        case .fresh:
            let next = command.time(after: time)
            if let paged {
                guard let known = try paged.applyIfLoaded(command, at: entry.index, time: next) else { return false }
                answer = known
            } else {
                answer = try stateMachine.apply(command, at: entry.index, time: next)
            }
            time = next
            sessions.record(answer, for: command.request)
        case .applied(let known): answer = known
        case .stale: return true
        }
        if command.request.client == client, let item = pending.remove(command.request.sequence) {
            answers.append((item.completion, answer))
            if item.payload.count <= GroupInbox.Spent.commandBytesMax { spent.completions.append(item.completion) }
        }
        return true
    }

    private func applyConfiguration(_ entry: Entry) throws(ApplyError) {
        let change: ConfigurationChange
        do {
            change = try ConfigurationChange(decodingPayload: entry.payload)
        } catch {
            throw ApplyError(error.code == .unknownField ? .unknownField : .damagedCommand, error.description)
        }
        let former = core.configuration
        let configuration = core.applyConfiguration(change)
        membersDidChange(from: former)
        sessions.retain(membersOf: configuration)
        func nodes(_ replicas: [ReplicaID]) -> String {
            replicas.compactMap(configuration.node(of:)).map { "\($0.rawValue)" }.joined(separator: ",")
        }
        logger.info(
            "\(identity.group) has a new configuration",
            [
                "index": entry.index.description,
                "voters": nodes(configuration.voters),
                "outgoing": nodes(configuration.outgoingVoters),
                "learners": nodes(configuration.learners),
            ])
    }
}

extension Command {
    /// The group's time once the command is applied.
    fileprivate func time(after previous: Int64) -> Int64 { resetsTime ? timestamp : max(previous, timestamp) }
}

/// The level of features that the cluster agreed on through its management group. Nobody proposes above it.
public final class FeatureLevel: Sendable {
    /// The highest level that this binary understands.
    public let supported: UInt32
    private let level: Lock<UInt32>

    /// What this version of the library understands.
    public static let newest: UInt32 = 10

    public init(supported: UInt32 = FeatureLevel.newest, agreed: UInt32 = 1) {
        precondition(agreed <= supported, "level \(agreed) is agreed on, this binary supports \(supported)")
        self.supported = supported
        level = Lock(agreed)
    }

    public var agreed: UInt32 { level.withLock { $0 } }

    /// The management group raised it. Never falls; never above what is supported, since a node that does not support
    /// it has stopped its groups.
    public func raise(to agreed: UInt32) {
        level.withLock { $0 = max($0, min(agreed, supported)) }
    }
}

/// Counters of one group on one node.
struct GroupMetrics {
    var applied: UInt64 = 0
    var snapshotsTaken: UInt64 = 0
    var snapshotsInstalled: UInt64 = 0
    var snapshotChunksFetched: UInt64 = 0
    var lastSnapshot: SnapshotStore.SaveReport?
}
