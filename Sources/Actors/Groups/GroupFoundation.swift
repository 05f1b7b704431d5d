public import FlotillaRaft

/// The bootstrap configuration of a group.
///
/// All initial members start with this configuration as the first entry of their logs. They therefore need not discover
/// each other, and none can start with a smaller membership.
public struct GroupFoundation: Hashable, Sendable {
    public var group: GroupID
    public var incarnation: UInt64
    public var kind: GroupKind
    /// The nodes of the initial voters, without duplicates. Their replica IDs count from 1, in this order.
    public var voters: [NodeID]

    public init(group: GroupID, incarnation: UInt64, kind: GroupKind, voters: [NodeID]) {
        precondition(!voters.isEmpty && Set(voters).count == voters.count, "\(group) is founded on \(voters)")
        self.group = group
        self.incarnation = incarnation
        self.kind = kind
        self.voters = voters
    }

    /// Returns the initial replica that a node hosts, or nil if it hosts none.
    public func replica(on node: NodeID) -> ReplicaIdentity? {
        voters.firstIndex(of: node).map {
            ReplicaIdentity(
                group: group, incarnation: incarnation, kind: kind, replica: ReplicaID(UInt64($0) + 1))
        }
    }

    /// What the log of a node's replica begins with.
    var entry: Entry {
        let change = ConfigurationChange(voters.map { .addVoter($0) })
        return Entry(index: LogIndex(1), term: Term(1), kind: .configuration, payload: change.encodedPayload())
    }

    /// It is committed: all members have it, or never were.
    var hardState: HardState { HardState(term: Term(1), vote: nil, commit: LogIndex(1)) }

    /// Returns a replica's log as it is after its first write is durable.
    public func log(of replica: ReplicaIdentity) -> RecoveredLog.Group {
        RecoveredLog.Group(replica: replica, hardState: hardState, outline: LogOutline(entries: [entry]))
    }
}

extension LogBatch.Write {
    /// The first write of a replica of a new group.
    public init(founding foundation: GroupFoundation, replica: ReplicaIdentity) {
        self.init(
            group: replica.group, incarnation: replica.incarnation, created: replica,
            hardState: foundation.hardState, entries: [foundation.entry])
    }
}
