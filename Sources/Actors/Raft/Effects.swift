/// The actions that the shell must perform after it gave the core an input.
///
/// The structure encodes their order. `messages` can be sent immediately. `persist.messagesWhenDurable` can be sent
/// only after `persist` is on disk. `committed` can be applied immediately, because a quorum holds it, even if this
/// replica's disk does not.
public struct Effects: Sendable {
    public var messages: [Message] = []
    public var persist: Persist?
    /// A snapshot to install in the state machine, before `committed` is applied. It is in `persist` as well.
    public var restore: SnapshotMetadata?
    public var committed: [Entry] = []
    /// Entries to read from this replica's disk. No other effect waits for them.
    public var reads: [LogRead] = []
    public var readStates: [ReadState] = []
    /// Reads that failed because there is no leader, or because leadership was lost before they were confirmed. Retry
    /// them.
    public var failedReads: [UInt64] = []
    /// Present when role, leader or term changed.
    public var statusChange: Status?

    public init() {}

    public var isEmpty: Bool {
        messages.isEmpty && persist == nil && restore == nil && committed.isEmpty && reads.isEmpty
            && readStates.isEmpty && failedReads.isEmpty && statusChange == nil
    }
}

/// A write that must be durable before `messagesWhenDurable` leave. Writes complete in the order they were given;
/// when one has, the shell calls `Raft.persisted(_:)` with its `receipt`, then sends its messages.
public struct Persist: Sendable {
    /// Term, vote and commit. Present with every write that holds entries, so that an entry that follows a
    /// configuration change is never on disk without the knowledge that the change was committed.
    public var hardState: HardState?
    /// Replaces the log from the first of these on.
    public var entries: [Entry]
    public var snapshot: SnapshotMetadata?
    public var messagesWhenDurable: [Message]
    public var receipt: Receipt

    public init(
        hardState: HardState?, entries: [Entry], snapshot: SnapshotMetadata?,
        messagesWhenDurable: [Message], receipt: Receipt
    ) {
        self.hardState = hardState
        self.entries = entries
        self.snapshot = snapshot
        self.messagesWhenDurable = messagesWhenDurable
        self.receipt = receipt
    }

    /// Identifies a write. The term guards against the completion of entries that have since been overwritten (the ABA
    /// race that etcd's asynchronous storage writes guard against).
    public struct Receipt: Hashable, Sendable {
        public var term: Term
        public var lastIndex: LogIndex
        public var lastTerm: Term
        public var snapshotIndex: LogIndex
        public init(term: Term, lastIndex: LogIndex, lastTerm: Term, snapshotIndex: LogIndex) {
            self.term = term
            self.lastIndex = lastIndex
            self.lastTerm = lastTerm
            self.snapshotIndex = snapshotIndex
        }
    }
}

/// The status of a replica, for operators and the shell.
public struct Status: Hashable, Sendable {
    public enum Role: String, Sendable {
        case follower, preCandidate, candidate, leader, learner
    }
    public var role: Role
    public var term: Term
    public var leader: ReplicaID?
    public init(role: Role, term: Term, leader: ReplicaID?) {
        self.role = role
        self.term = term
        self.leader = leader
    }
}
