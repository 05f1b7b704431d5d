/// The ID of a node in the fleet, which its operator assigns. A node can host replicas of many groups.
public struct NodeID: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    public var description: String { "node \(rawValue)" }
    public static func < (a: NodeID, b: NodeID) -> Bool { a.rawValue < b.rawValue }
}

/// The ID of one member of one group.
///
/// Each membership change that adds a member issues a new replica ID, and IDs are never reused. A node that lost its
/// data for a group rejoins with a new ID.
public struct ReplicaID: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    public var description: String { "replica \(rawValue)" }
    public static func < (a: ReplicaID, b: ReplicaID) -> Bool { a.rawValue < b.rawValue }
}

/// The ID of a Raft group: a replicated log and the replicas that hold it.
public struct GroupID: Hashable, Comparable, Codable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    public var description: String { "group \(rawValue)" }
    public static func < (a: GroupID, b: GroupID) -> Bool { a.rawValue < b.rawValue }
}

/// A Raft term. At most one leader is elected in each term.
public struct Term: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    public static let zero = Term(0)
    public var description: String { "\(rawValue)" }
    public var next: Term { Term(rawValue + 1) }
    public static func < (a: Term, b: Term) -> Bool { a.rawValue < b.rawValue }
}

/// A position in a group's log. The first entry has index 1, and 0 means "before the first".
public struct LogIndex: Hashable, Comparable, Sendable, CustomStringConvertible {
    public let rawValue: UInt64
    public init(_ rawValue: UInt64) { self.rawValue = rawValue }
    public static let zero = LogIndex(0)
    public var description: String { "\(rawValue)" }
    public var next: LogIndex { LogIndex(rawValue + 1) }
    public var previous: LogIndex {
        precondition(rawValue > 0, "index 0 has no predecessor")
        return LogIndex(rawValue - 1)
    }
    public static func < (a: LogIndex, b: LogIndex) -> Bool { a.rawValue < b.rawValue }
    public static func + (index: LogIndex, count: Int) -> LogIndex { LogIndex(index.rawValue + UInt64(count)) }
    /// Returns the number of entries between two positions. `other` must not be the smaller one.
    public func distance(to other: LogIndex) -> Int {
        precondition(other >= self, "no distance from \(self) back to \(other)")
        return Int(other.rawValue - rawValue)
    }
}
