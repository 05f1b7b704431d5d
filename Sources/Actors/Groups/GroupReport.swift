import FlotillaIO
public import FlotillaRaft

/// The status of one group on one node, for operators.
public struct GroupReport: Sendable {
    public var group: GroupID
    public var incarnation: UInt64
    public var kind: GroupKind
    public var replica: ReplicaID
    public var status: Status
    /// The leader's node, if known.
    public var leader: NodeID?
    public var commitIndex: LogIndex
    public var appliedIndex: LogIndex
    public var lastIndex: LogIndex
    public var isQuiet: Bool
    public var isRecovering: Bool
    public var voters: [NodeID]
    /// The voters of the outgoing configuration. Empty unless a membership change is in progress.
    public var outgoingVoters: [NodeID]
    public var learners: [NodeID]
    /// Why the group stopped on this node; nil while it runs.
    public var stopReason: GroupError?
    /// The reason why the group currently rejects proposals on this node, or will once a majority is short of disk
    /// space. Otherwise nil.
    public var proposalRefusal: GroupError?
    /// Whether it is the latter.
    package var isOnlyShort: Bool
    /// Whether the other members continue without this replica, because its disk is full.
    package var isLeftBehind: Bool
    /// The reason why the group accepts no proposals although this node can write. See `RaftGroup.stall(now:)`.
    public var stall: GroupError?
    public var appliedEntries: UInt64
    public var pendingProposals: Int
    public var snapshotIndex: LogIndex
    public var snapshotsTaken: UInt64
    public var snapshotsInstalled: UInt64
    /// The number of snapshot chunks that this replica fetched from other members.
    public var snapshotChunksFetched: UInt64
    /// The number of entries whose replication to a quorum this replica has timed as the leader. `quorumTime` is their
    /// total time.
    public var quorumRounds: UInt64
    public var quorumTime: Duration
    /// The cost of the last snapshot that this node took.
    public var lastSnapshot: SnapshotStore.SaveReport?
}

extension RaftGroup {
    public nonisolated func report() async throws -> GroupReport {
        try await perform { $0.makeReport() }
    }

    func makeReport() -> GroupReport {
        let configuration = core.configuration
        let nodes = { (replicas: [ReplicaID]) in replicas.compactMap { configuration.node(of: $0) }.sorted() }
        return GroupReport(
            group: identity.group, incarnation: identity.incarnation, kind: identity.kind,
            replica: identity.replica, status: core.status, leader: core.status.leader.flatMap { node(of: $0) },
            commitIndex: core.commitIndex, appliedIndex: core.appliedIndex, lastIndex: core.lastIndex,
            isQuiet: core.isQuiet, isRecovering: core.isRecovering, voters: nodes(configuration.voters),
            outgoingVoters: nodes(configuration.outgoingVoters), learners: nodes(configuration.learners),
            stopReason: stopReason, proposalRefusal: spaceProblem ?? context.shortage,
            isOnlyShort: spaceProblem == nil && context.shortage != nil
                && configuration.votersDenyingMajority(among: context.shortNodes) == nil,
            isLeftBehind: isLeftBehind, stall: stall(now: loop.now),
            appliedEntries: metrics.applied,
            pendingProposals: pending.count, snapshotIndex: snapshots.newest?.index ?? .zero,
            snapshotsTaken: metrics.snapshotsTaken, snapshotsInstalled: metrics.snapshotsInstalled,
            snapshotChunksFetched: metrics.snapshotChunksFetched, quorumRounds: quorumTimer.rounds,
            quorumTime: quorumTimer.total, lastSnapshot: metrics.lastSnapshot)
    }

    /// Returns a hash of the replicated state, and the index that it corresponds to.
    ///
    /// The hash is equal on all replicas at the same index. Serialization runs on the caller's executor, not on the
    /// loop.
    public nonisolated func stateHash() async throws -> (index: LogIndex, hash: UInt64) {
        let (index, view) = try await perform { ($0.core.appliedIndex, $0.snapshotView()) }
        return (index, StableHash.hash(view.serialize()))
    }
}
