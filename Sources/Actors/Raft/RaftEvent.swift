/// A decision of the core. Events are collected in order, and only if `RaftOptions.recordsEvents` is set.
///
/// Tests and operators read them as a trace that explains a group's behavior.
public enum RaftEvent: Sendable {
    // MARK: Roles
    case becameFollower(Term)
    case becamePreCandidate(Term)
    case becameCandidate(Term)
    case becameLeader(Term)
    /// A leader did not hear from a quorum for an election timeout.
    case lostQuorum
    case forgotLeader(ReplicaID, Term)
    /// Forgetting the leader would break the lease that its reads rest on.
    case keptLeaderForLease

    // MARK: Elections
    case startedElection(Term)
    case alreadyLeads
    case cannotCampaign
    /// A committed membership change has to be applied first.
    case campaignWaitsForChange(Term)
    case requestedVote(of: ReplicaID, isPreVote: Bool, lastIndex: LogIndex, lastTerm: Term, term: Term)
    case countedVote(of: ReplicaID, isPreVote: Bool, isGranted: Bool, term: Term, granted: Int, refused: Int)
    /// A vote was granted (or, in `refusedVote`, refused), with the request and the voter's state at that time.
    case votedFor(Message, VoterState)
    case refusedVote(Message, VoterState)
    /// A vote was withheld because a leader was heard within the minimum election timeout, which ends in `ticksLeft`
    /// ticks.
    case withheldVote(Message, VoterState, ticksLeft: Int)

    // MARK: Terms
    case receivedLaterTerm(Message, own: Term)
    case ignoredEarlierTerm(Message, own: Term)
    /// An acknowledgement was ignored because it came from a replica that is not a member of the group.
    case ignoredStranger(ReplicaID)

    // MARK: Proposals
    case proposalRefused(ProposalRefusal, transferee: ReplicaID?, Term)
    case changeRefused(ChangeRefusal, Configuration)

    // MARK: Replication
    /// An append was rejected. `ownTerm` is the receiver's term at the append's previous index, or nil if it has no
    /// entry there.
    case refusedAppend(Message.Append, from: ReplicaID, ownTerm: Term?)
    case appendWasRefused(Message.AppendResponse, by: ReplicaID)
    case movedBack(MemberProgress)
    case unreachable(MemberProgress)
    /// The leader's entries replaced the log's tail from an index on. Everything before `firstNotDurable` is on disk.
    case replacedTail(from: LogIndex, ownTerm: Term, leaderTerm: Term, firstNotDurable: LogIndex)
    case completionOfEarlierTerm(Term, own: Term)

    // MARK: Snapshots
    case sentSnapshot(
        SnapshotMetadata, firstIndex: LogIndex, commit: LogIndex, before: MemberProgress, after: MemberProgress)
    case caughtUpAfterSnapshot(MemberProgress)
    case restoring(SnapshotMetadata, RestoredLog)
    case restored(SnapshotMetadata, commit: LogIndex)
    /// The log already holds all entries that the snapshot covers.
    case fastForwarded(to: SnapshotMetadata, commit: LogIndex, lastIndex: LogIndex, lastTerm: Term)
    case snapshotNotNeeded(SnapshotMetadata, commit: LogIndex)

    // MARK: Membership
    case switchedConfiguration(Configuration)
    case leavesJointConfiguration(Configuration)

    // MARK: Transfer
    case transferStarted(to: ReplicaID, Term)
    /// The transfer target has the whole log, and was told to campaign. `isAtOnce` is true if it had the log when the
    /// transfer began.
    case toldToCampaign(ReplicaID, isAtOnce: Bool)
    case transferIgnored(to: ReplicaID, Term, TransferRefusal)
    case transferReplaced(ReplicaID, Term)
    case campaignsForTransfer(from: ReplicaID, Term)

    public struct VoterState: Sendable {
        public var lastIndex: LogIndex
        public var lastTerm: Term
        public var vote: ReplicaID?
        public var term: Term
    }

    public enum ChangeRefusal: Sendable {
        case pending(LogIndex, applied: LogIndex)
        case alreadyJoint
        case notJoint
    }

    public enum TransferRefusal: Sendable {
        case isLearner, isUnderWay, isLeader, isStranger, noLeader
    }

    /// A log as it was before a snapshot replaced it.
    public struct RestoredLog: Sendable {
        public var commit: LogIndex
        public var applied: LogIndex
        public var handedOut: LogIndex
        /// The first entry that is not durable, and the first that was not handed to the disk.
        public var firstNotDurable: LogIndex
        public var firstUnwritten: LogIndex
        public var notDurableCount: Int
    }
}

extension Raft {
    /// The decisions since this was called last; empty unless `RaftOptions.recordsEvents` is set.
    public mutating func takeEvents() -> [RaftEvent] {
        defer { events.removeAll() }
        return events
    }

    /// The event is not even made where nobody asked for it.
    @inline(__always)
    mutating func note(_ event: (borrowing Raft) -> RaftEvent) {
        if options.recordsEvents { events.append(event(self)) }
    }

    var voterState: RaftEvent.VoterState {
        .init(lastIndex: log.lastIndex, lastTerm: log.lastTerm, vote: vote, term: term)
    }

    var restoredLog: RaftEvent.RestoredLog {
        let durable = max(log.durable, log.offset)
        return .init(
            commit: log.commit, applied: log.applied,
            handedOut: log.installing == nil ? log.handedOut : log.applied, firstNotDurable: durable.next,
            firstUnwritten: max(log.written, log.offset).next, notDurableCount: durable.distance(to: log.lastIndex))
    }
}
