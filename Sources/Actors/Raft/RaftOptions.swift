/// How a replica behaves. Every member of a group should use the same values.
public struct RaftOptions: Sendable {
    /// A follower that hears nothing for a random number of ticks in `electionTicks ..< 2 * electionTicks` campaigns.
    public var electionTicks = 10
    /// Ticks between two heartbeats of a leader. Less than `electionTicks`.
    public var heartbeatTicks = 1
    /// Whether a candidate first checks that it could win, without changing any term (pre-vote, thesis 9.6).
    ///
    /// If this and `checksQuorum` are both off, a voter that campaigned among former members can stay ahead of the
    /// leader's term forever, because the leader never learns of it.
    public var usesPreVote = true
    /// Whether a leader steps down that did not hear from a quorum for `electionTicks`, and whether votes are
    /// withheld while a leader is heard from (thesis 6.2, 4.2.3).
    public var checksQuorum = true
    /// The maximum size of the entries in one append, in bytes. A larger entry is sent alone.
    public var maxAppendBytes = 1 << 20
    /// The maximum number of in-flight appends per follower. At the limit, further appends wait for an acknowledgement.
    public var maxAppendsInFlight = 4
    /// The maximum number of in-flight bytes per follower. One message can exceed the limit, and the next one then
    /// waits.
    public var maxInFlightBytes = 8 << 20
    /// Bytes of this leader's payloads that are not applied yet. At the limit, proposals are refused.
    public var maxUncommittedBytes = 64 << 20
    /// Bytes of committed entries that are handed out and not applied yet; at the limit, no more are handed out.
    public var maxCommittedBytesPerEffects = 4 << 20
    /// The number of bytes of entries that stay in memory after they are applied and durable, for members that lag
    /// slightly.
    ///
    /// Older entries are read from disk. The default is one full append. A member that keeps up is rarely further
    /// behind, and 1,000 busy groups use at most 1 GiB.
    public var windowBytes = 1 << 20
    /// The number of idle ticks after which a group becomes quiescent. 0 disables quiescence.
    public var quietAfterTicks = 3
    /// The behavior of a leader after it applies a change that removes or demotes it.
    public var removedLeader = RemovedLeader.stepsDownWhenReplaceable
    /// A leader announces a pending snapshot again after this many ticks without an answer; 0 never. The
    /// announcement, or the report of its failure, may have been lost.
    public var snapshotAnnouncementTicks = 40
    /// Whether committed entries are held back until this replica's own disk has them. A state machine with a disk
    /// of its own wants that: otherwise a crash could leave it ahead of its log.
    public var appliesOnlyDurable = false
    public var reads = ReadConsistency.quorum
    /// Whether `takeEvents()` reports every decision. It has no cost if it is off.
    public var recordsEvents = false
    /// Whether to skip the heartbeat for a member that was sent an append since the last heartbeat. Lease reads need
    /// every heartbeat.
    public var skipsHeartbeatsBesideAppends = false
    /// Whether members can skip the response to an append that carries only the commit index.
    public var sparesAnswersToNotices = false
    /// Whether membership changes are checked against the present configuration when they are proposed. An
    /// unsuitable change is harmless without it as well: it does nothing when it is applied.
    public var validatesChanges = true

    public init() {}

    /// One copy of the options that many replicas share, because a process can have thousands of replicas.
    public final class Shared: Sendable {
        public let options: RaftOptions
        public init(_ options: RaftOptions) { self.options = options }
    }
}

/// The behavior of a leader that is no longer a voter.
public enum RemovedLeader: Sendable {
    /// The leader keeps leading, without counting itself, until something else ends its term.
    case stays
    /// The leader steps down as soon as it has applied the change, however far the others have replicated its log.
    case stepsDownAtOnce
    /// The leader steps down as soon as a voter has its whole log, so that this voter can succeed it immediately.
    case stepsDownWhenReplaceable
}

/// How a leader confirms that it is still the leader when it serves a read.
public enum ReadConsistency: Sendable {
    /// A quorum acknowledges a round of heartbeats. This does not depend on clocks.
    case quorum
    /// The leader holds a lease: a quorum acknowledged heartbeats that were sent within the last `electionTicks`.
    ///
    /// This depends on `checksQuorum`, and on all members having ticks of equal length. A paused process or a slow
    /// clock can make a read stale. If the lease has expired, the read uses a round of heartbeats.
    case lease
}

/// The persisted state from which a replica starts.
///
/// A new group starts with its bootstrap configuration. That is either the log's first entry, or the configuration of a
/// snapshot at index 1 or later, so that no member can get the log without it.
public struct RestoredReplica: Sendable {
    public var hardState: HardState
    public var snapshot: SnapshotMetadata?
    /// All entries that the disk holds. It may begin before the snapshot's end.
    public var outline: LogOutline
    /// The last entries of the log, which are kept in memory. The others are read on demand.
    public var entries: [Entry]
    /// Set if the log's tail was damaged and may have been acknowledged. The replica neither votes nor counts toward a
    /// quorum until a leader has brought it past this index.
    public var recoveringUntil: LogIndex?

    /// A replica whose log is on disk.
    public init(
        hardState: HardState = .init(), snapshot: SnapshotMetadata? = nil, outline: LogOutline,
        recoveringUntil: LogIndex? = nil
    ) {
        self.hardState = hardState
        self.snapshot = snapshot
        self.outline = outline
        entries = []
        self.recoveringUntil = recoveringUntil
    }

    /// Creates the state of a replica whose log is in memory.
    /// - Parameter entries: contiguous entries that start immediately after the snapshot, or at index 1. Entries that
    ///   the snapshot covers are ignored.
    public init(
        hardState: HardState = .init(), snapshot: SnapshotMetadata? = nil, entries: [Entry] = [],
        recoveringUntil: LogIndex? = nil
    ) {
        let base = snapshot.map { LogPosition(index: $0.index, term: $0.term) } ?? .zero
        let behind = entries.filter { $0.index > base.index }
        self.init(
            hardState: hardState, snapshot: snapshot, outline: LogOutline(base: base, entries: behind),
            recoveringUntil: recoveringUntil)
        self.entries = behind
    }
}

/// The outcome of a proposal.
public enum ProposalOutcome: Hashable, Sendable {
    /// The leader appended the proposal. Another leader can still overwrite it, so a waiter must also compare the term.
    case appended(first: LogIndex, last: LogIndex)
    /// The proposal was forwarded to the leader, with no guarantee of delivery.
    case forwarded(to: ReplicaID)
    case refused(ProposalRefusal)
}

/// The reason why a proposal was rejected. Nothing was appended.
public enum ProposalRefusal: Hashable, Sendable {
    /// No leader is known. Retry after an election.
    case noLeader
    /// A leadership transfer is in progress. Retry later.
    case transferring
    /// `maxUncommittedBytes` are waiting to be applied. Retry later.
    case tooManyUncommitted
    /// This leader was removed from the group.
    case notMember
    /// A membership change is not applied yet; one at a time.
    case changePending
    /// The change does not fit the present configuration; the text says why.
    case invalidChange(String)
    /// This replica's storage failed.
    case fenced
}
