public import FlotillaRaft

/// One replica's view of its group's membership.
public struct GroupMembership: Codable, Hashable, Sendable {
    public var incarnation: UInt64
    /// The leader's node, if known.
    public var leader: NodeID?
    /// Whether this is the leader's view. Any other view can be stale.
    public var isLeader: Bool
    /// The term of the last entry in this replica's log.
    public var lastTerm: UInt64
    public var lastIndex: UInt64
    /// The highest index that this replica knows to be committed.
    public var commitIndex: UInt64
    public var appliedIndex: UInt64
    /// Whether the log lacks entries that the replica may have acknowledged. If so, the replica does not vote.
    public var isRecovering: Bool
    /// The replicas of the current configuration, with their nodes.
    public var members: [UInt64: NodeID]
    public var voters: [NodeID]
    /// The voters of the outgoing configuration. Empty unless a membership change is in progress.
    public var outgoingVoters: [NodeID]
    public var learners: [NodeID]
    /// Whether a change of voters (joint consensus) is in progress.
    public var isJoint: Bool
    /// On the leader, the members that have caught up enough to become voters.
    public var caughtUp: [NodeID]
    /// The next replica ID. All lower IDs have been issued.
    public var nextReplica: UInt64

    public init(
        incarnation: UInt64, leader: NodeID?, isLeader: Bool, lastTerm: UInt64, lastIndex: UInt64,
        commitIndex: UInt64, appliedIndex: UInt64, isRecovering: Bool = false, members: [UInt64: NodeID],
        voters: [NodeID], outgoingVoters: [NodeID] = [], learners: [NodeID], isJoint: Bool, caughtUp: [NodeID],
        nextReplica: UInt64
    ) {
        self.incarnation = incarnation
        self.leader = leader
        self.isLeader = isLeader
        self.lastTerm = lastTerm
        self.lastIndex = lastIndex
        self.commitIndex = commitIndex
        self.appliedIndex = appliedIndex
        self.isRecovering = isRecovering
        self.members = members
        self.voters = voters
        self.outgoingVoters = outgoingVoters
        self.learners = learners
        self.isJoint = isJoint
        self.caughtUp = caughtUp
        self.nextReplica = nextReplica
    }

    /// Returns whether the `usable` voters form a majority of both the current and the outgoing voters.
    public func hasQuorum(where usable: (NodeID) -> Bool) -> Bool {
        func isMajority(of voters: [NodeID]) -> Bool { voters.count(where: usable) * 2 > voters.count }
        return isMajority(of: voters) && (outgoingVoters.isEmpty || isMajority(of: outgoingVoters))
    }

    /// Returns whether a replica ID was issued and is no longer a member. A true result is final, even from a stale
    /// view.
    public func excludes(_ replica: ReplicaID) -> Bool {
        replica.rawValue < nextReplica && members[replica.rawValue] == nil
    }
}

extension RaftGroup {
    /// Runs `body` on the group's loop with the state and its applied index, if this replica is the leader. The closure
    /// must be short.
    /// - Returns: nil if this replica is not the leader.
    public nonisolated func asLeader<Result: Sendable>(
        _ body: @escaping @Sendable (any StateMachine, LogIndex) -> Result
    ) async throws -> Result? {
        try await perform { group in
            guard group.stopReason == nil, group.core.status.role == .leader else { return nil }
            return body(group.stateMachine, group.core.appliedIndex)
        }
    }

    public nonisolated func membership() async throws -> GroupMembership {
        try await perform { group in
            let configuration = group.core.configuration
            let status = group.core.status
            let nodes = { (replicas: [ReplicaID]) in replicas.compactMap { configuration.node(of: $0) }.sorted() }
            return GroupMembership(
                incarnation: group.identity.incarnation, leader: status.leader.flatMap { group.node(of: $0) },
                isLeader: status.role == .leader, lastTerm: group.core.lastTerm.rawValue,
                lastIndex: group.core.lastIndex.rawValue, commitIndex: group.core.commitIndex.rawValue,
                appliedIndex: group.core.appliedIndex.rawValue, isRecovering: group.core.isRecovering,
                members: Dictionary(
                    configuration.members.map { ($0.replica.rawValue, $0.node) },
                    uniquingKeysWith: { first, _ in first }),
                voters: nodes(configuration.voters), outgoingVoters: nodes(configuration.outgoingVoters),
                learners: nodes(configuration.learners),
                isJoint: configuration.isJoint,
                caughtUp: status.role == .leader ? nodes(group.caughtUpMembers.sorted()) : [],
                nextReplica: configuration.nextReplica.rawValue)
        }
    }
}
