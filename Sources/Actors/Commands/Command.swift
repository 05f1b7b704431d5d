import FlotillaIO
public import FlotillaRaft

/// Identifies the state machine that a group runs.
public struct GroupKind: Hashable, Sendable, CustomStringConvertible {
    public let rawValue: UInt32
    public init(_ rawValue: UInt32) { self.rawValue = rawValue }
    public static let management = GroupKind(1)
    public static let workflow = GroupKind(2)
    public static let benchmark = GroupKind(3)
    public var description: String {
        switch self {
        case .management: "management"
        case .workflow: "workflow"
        case .benchmark: "benchmark"
        default: "kind \(rawValue)"
        }
    }
}

/// Identifies a request by its client session and sequence number. Each boot of a replica has its own session.
public struct RequestID: Hashable, Sendable {
    /// One boot of one proposing replica.
    ///
    /// A node that was wiped and added again has a new replica ID, so it is never mistaken for its predecessor.
    public struct Client: Hashable, Comparable, Sendable {
        public var replica: ReplicaID
        public var boot: UInt64
        public init(replica: ReplicaID, boot: UInt64) {
            self.replica = replica
            self.boot = boot
        }
        public static func < (a: Client, b: Client) -> Bool { (a.replica, a.boot) < (b.replica, b.boot) }
    }
    public var client: Client
    public var sequence: UInt64
    /// The client has received the answers to all requests below this number, so they can be discarded.
    public var acknowledgedBelow: UInt64
    public init(client: Client, sequence: UInt64, acknowledgedBelow: UInt64) {
        self.client = client
        self.sequence = sequence
        self.acknowledgedBelow = acknowledgedBelow
    }
}

/// One operation of a command. The state machine defines the meaning of its type and version.
public struct Operation: Hashable, Sendable {
    public var type: UInt32
    public var version: UInt32
    public var body: [UInt8]
    public init(type: UInt32, version: UInt32, body: [UInt8]) {
        self.type = type
        self.version = version
        self.body = body
    }
}

/// The envelope of all replicated data: a list of operations that are applied atomically.
public struct Command: Hashable, Sendable {
    public var kind: GroupKind
    /// The feature level that this command requires. It never exceeds the level that the fleet has agreed on.
    public var featureLevel: UInt32
    public var namespace: String
    public var request: RequestID
    /// The proposer's wall-clock time. A group's clock is the highest timestamp that it has seen.
    public var timestamp: WallTimeNanoseconds
    /// The fencing token under which an owner acts; zero for commands that no owner issues.
    public var ownerEpoch: UInt64
    public var principal: String
    /// W3C trace context (`traceparent`), or empty.
    public var traceContext: String
    public var operations: [Operation]
    /// The group's clock becomes `timestamp`, even if that is earlier. Only an operator asks for this.
    package var resetsTime = false

    public typealias WallTimeNanoseconds = Int64

    public init(
        kind: GroupKind, featureLevel: UInt32 = 1, namespace: String = "default", request: RequestID,
        timestamp: WallTimeNanoseconds, ownerEpoch: UInt64 = 0, principal: String = "", traceContext: String = "",
        operations: [Operation]
    ) {
        self.kind = kind
        self.featureLevel = featureLevel
        self.namespace = namespace
        self.request = request
        self.timestamp = timestamp
        self.ownerEpoch = ownerEpoch
        self.principal = principal
        self.traceContext = traceContext
        self.operations = operations
    }
}
