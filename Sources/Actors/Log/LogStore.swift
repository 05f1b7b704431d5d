public import FlotillaRaft

/// The store in which a node keeps the logs of all its groups.
///
/// Calls block. The log writer makes all writing calls, one at a time. A memory store keeps nothing beyond the process.
public protocol LogStore: AnyObject, Sendable {
    /// Opens the store, verifies its contents, and returns everything except the entries. Call it once, before any
    /// other method.
    func open() throws(LogError) -> RecoveredLog

    /// Reads a replica's entries starting at `first`: at least one, and about `bytesMax` bytes in total.
    ///
    /// Any thread can call this method, even during a write, whose fsync it does not wait for. It returns durable
    /// entries, except those that a write in progress replaces.
    /// - Returns: consecutive entries. The result is empty if the log does not hold `first`, because that entry was
    ///   compacted or has not been written.
    /// - Throws: `damaged`, with the file, offset and group, if an acknowledged entry can no longer be read.
    func read(_ group: GroupID, incarnation: UInt64, from first: LogIndex, bytesMax: Int) throws(LogError) -> [Entry]

    /// Records this node's identity. It is durable on return.
    func persistIdentity(_ identity: NodeIdentity) throws(LogError)

    /// Writes `batch` with one write and one fsync. The batch is durable only after this method returns.
    ///
    /// After `diskFull`, nothing has changed and you can retry. After any other error, nothing more may be written, and
    /// the node fences its groups.
    func write(_ batch: LogBatch) throws(LogError)

    /// Whether `write` is expected to take a fraction of a millisecond for this batch, so that the loop may call it. Any
    /// thread, and never waits for a write.
    func isQuick(_ batch: LogBatch) -> Bool

    /// The sequence number of the last durable write, across all boots, or 0 if the store does not count writes.
    ///
    /// Peers remember this number to detect an older copy of the data. Any thread can read it, and it never waits for a
    /// write.
    var lastWrite: UInt64 { get }

    /// Returns an error if the disk is nearly full, in which case only writes that free space should be made.
    ///
    /// This method blocks like `write`, and is called after each write.
    func shortage() -> LogError?

    /// Writes the clean-shutdown marker and releases the directory. Nothing may be written afterwards.
    func close() throws(LogError)
}

extension LogStore {
    public var lastWrite: UInt64 { 0 }
    public func shortage() -> LogError? { nil }
    public func isQuick(_ batch: LogBatch) -> Bool { false }
}

/// A node's identity, which lasts as long as its data.
public struct NodeIdentity: Hashable, Sendable {
    /// The cluster ID, which certificates name, or zero until the node belongs to a fleet. A restore or a rescue keeps
    /// it.
    public var cluster: UInt64
    /// Set in a fleet that was restored or rescued.
    package var generation: FleetGeneration?
    public var node: NodeID
    /// A random number that was chosen when the data was created. It distinguishes a node from a wiped node with the
    /// same ID.
    public var instance: UInt64
    public init(cluster: UInt64, node: NodeID, instance: UInt64) {
        self.cluster = cluster
        self.node = node
        self.instance = instance
    }

    /// Whether data of this identity may go on as `other`'s: the same, or the first cluster that it belongs to.
    func canBecome(_ other: NodeIdentity) -> Bool {
        node == other.node && instance == other.instance && (cluster == other.cluster || cluster == 0)
    }
}

/// Which replica a group's records belong to. A group that was deleted and created again has another incarnation.
public struct ReplicaIdentity: Hashable, Sendable {
    public var group: GroupID
    public var incarnation: UInt64
    public var kind: GroupKind
    public var replica: ReplicaID
    public init(group: GroupID, incarnation: UInt64, kind: GroupKind, replica: ReplicaID) {
        self.group = group
        self.incarnation = incarnation
        self.kind = kind
        self.replica = replica
    }
}

/// The ordered changes of all groups that one fsync makes durable.
public struct LogBatch: Sendable {
    public struct Write: Sendable {
        public var group: GroupID
        public var incarnation: UInt64
        /// The replica's identity, which is part of its first write.
        public var created: ReplicaIdentity?
        public var hardState: HardState?
        /// Entries that replace the log from the first of their indexes on.
        public var entries: [Entry]
        /// A snapshot that replaces the log up to its index.
        ///
        /// The snapshot store holds its bytes before the log refers to it. Later entries are kept if the log holds the
        /// snapshot's last entry, and are dropped otherwise.
        public var snapshot: SnapshotMetadata?
        /// The first entry to keep for lagging members, if entries are kept. It can be covered by the snapshot. Nil
        /// keeps only the entries after the snapshot.
        public var keptFrom: LogIndex?
        /// Whether the replica was removed from this node. Its ID is remembered, so that it is not hosted again.
        public var isRemoved: Bool
        public init(
            group: GroupID, incarnation: UInt64, created: ReplicaIdentity? = nil, hardState: HardState? = nil,
            entries: [Entry] = [], snapshot: SnapshotMetadata? = nil, keptFrom: LogIndex? = nil,
            isRemoved: Bool = false
        ) {
            self.group = group
            self.incarnation = incarnation
            self.created = created
            self.hardState = hardState
            self.entries = entries
            self.snapshot = snapshot
            self.keptFrom = keptFrom
            self.isRemoved = isRemoved
        }
    }
    public var writes: [Write] = []
    public init() {}
    public var isEmpty: Bool { writes.isEmpty }
}

/// The contents of a store when it was opened.
public struct RecoveredLog: Sendable {
    public struct Group: Sendable {
        public var replica: ReplicaIdentity
        public var hardState: HardState
        public var snapshot: SnapshotMetadata?
        /// Which entries the store holds; `LogStore.read` gives them. It may begin before the snapshot's end.
        public var outline: LogOutline
        /// Set if the log lacks entries that it may have acknowledged. The replica does not vote until a leader has
        /// brought it past this index.
        public var recoveringUntil: LogIndex?
        public init(
            replica: ReplicaIdentity, hardState: HardState = .init(), snapshot: SnapshotMetadata? = nil,
            outline: LogOutline = .init(), recoveringUntil: LogIndex? = nil
        ) {
            self.replica = replica
            self.hardState = hardState
            self.snapshot = snapshot
            self.outline = outline
            self.recoveringUntil = recoveringUntil
        }
    }
    public var identity: NodeIdentity?
    /// The number of times that this data was opened, including this time.
    public var bootCounter: UInt64
    public var groups: [Group]
    /// The replicas that were hosted here and then removed.
    public var removedReplicas: [ReplicaIdentity]
    /// The number of bytes that were truncated as a torn write, for logging.
    public var tornBytes: UInt64
    /// Entries that could not be read. If they are still needed and their group has other voters, the replica is
    /// recovering.
    public var damages: [LogDamage]
    /// Files with damage that were set aside; nothing reads them, and they can be deleted.
    public var keptFiles: [String]
    public init(
        identity: NodeIdentity? = nil, bootCounter: UInt64 = 1, groups: [Group] = [],
        removedReplicas: [ReplicaIdentity] = [], tornBytes: UInt64 = 0, damages: [LogDamage] = [],
        keptFiles: [String] = []
    ) {
        self.identity = identity
        self.bootCounter = bootCounter
        self.groups = groups
        self.removedReplicas = removedReplicas
        self.tornBytes = tornBytes
        self.damages = damages
        self.keptFiles = keptFiles
    }
}

/// An error from the log, with its remedy.
public struct LogError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable {
        /// There is no space for a write. Nothing has changed, and you can retry the write.
        case diskFull
        case inUse, ioFailed, damaged, unknownVersion, missing, closed, otherFormat, moved,
            notEmpty, recovering
    }
    public var code: Code
    public var message: String
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}
