import FlotillaIO
public import FlotillaValues

/// The status of a node and its groups. Times are in UTC, and node IDs are the numbers that the operator assigned.
public struct NodeStatus: Codable, Hashable, Sendable {
    /// A member of the fleet, as recorded by the management group.
    public struct Member: Codable, Hashable, Sendable {
        /// The node's ID.
        public var id: UInt64
        /// The address that peers connect to.
        public var address: String
        /// The address of the node's HTTP API, or an empty string if it has none.
        public var http: String

        /// Creates a member from its ID and addresses.
        public init(id: UInt64, address: String, http: String) {
            self.id = id
            self.address = address
            self.http = http
        }
    }

    /// This node's replica of a group.
    public struct Group: Codable, Hashable, Sendable {
        /// The group's number: 1 for management, 2 for the common cluster.
        public var group: UInt64
        /// The kind of state that the group replicates, such as "management" or "workflow".
        public var kind: String
        /// The replica's ID, which the group never reuses.
        public var replica: UInt64
        /// The Raft role: "leader", "follower", "candidate", "preCandidate" or "learner".
        public var role: String
        /// The replica's Raft term.
        public var term: UInt64
        /// The leader's node ID, or nil if no leader is known.
        public var leader: UInt64?
        /// The index of the last entry that this replica knows to be committed.
        public var commitIndex: UInt64
        /// The index of the last entry that was applied to the state.
        public var appliedIndex: UInt64
        /// The index of the last entry in the log.
        public var lastIndex: UInt64
        /// Whether the replica is quiescent: it is idle and sends no messages.
        public var quiet: Bool
        /// The IDs of the voting nodes.
        public var voters: [UInt64]
        /// The previous voters during a membership change (joint consensus), whose majority is also required. Empty
        /// otherwise.
        public var outgoingVoters: [UInt64]
        /// Nodes that receive the log and do not vote.
        public var learners: [UInt64]
        /// A hexadecimal hash of the state, which is equal on all replicas at the same applied index.
        ///
        /// It is present only if requested, because it requires a scan of the whole state.
        public var stateHash: String?

        /// Creates the status of a replica.
        public init(
            group: UInt64, kind: String, replica: UInt64, role: String, term: UInt64,
            leader: UInt64?,
            commitIndex: UInt64, appliedIndex: UInt64, lastIndex: UInt64, quiet: Bool,
            voters: [UInt64], outgoingVoters: [UInt64] = [], learners: [UInt64], stateHash: String? = nil
        ) {
            self.group = group
            self.kind = kind
            self.replica = replica
            self.role = role
            self.term = term
            self.leader = leader
            self.commitIndex = commitIndex
            self.appliedIndex = appliedIndex
            self.lastIndex = lastIndex
            self.quiet = quiet
            self.voters = voters
            self.outgoingVoters = outgoingVoters
            self.learners = learners
            self.stateHash = stateHash
        }
    }

    /// The number of runs by status, according to this node's replicas.
    public struct Workflows: Codable, Hashable, Sendable {
        /// Runs that a live node owns.
        public var running: Int
        /// Runs whose workflow type and version no live node has registered.
        public var parked: Int
        /// Runs whose function returned.
        public var completed: Int
        /// Runs whose function threw an error.
        public var failed: Int
        /// Runs that were terminated.
        public var terminated: Int
        /// Runs that ended after a cancellation.
        public var cancelled: Int
        /// Runs that are paused.
        public var paused: Int
        /// Earlier executions of workflows that called `continueAsNew`.
        public var continued: Int
        /// Running runs that this node owns.
        public var owned: Int

        /// Creates a set of counts.
        public init(
            running: Int = 0, parked: Int = 0, completed: Int = 0, failed: Int = 0, terminated: Int = 0,
            cancelled: Int = 0, paused: Int = 0, continued: Int = 0, owned: Int = 0
        ) {
            self.running = running
            self.parked = parked
            self.completed = completed
            self.failed = failed
            self.terminated = terminated
            self.cancelled = cancelled
            self.paused = paused
            self.continued = continued
            self.owned = owned
        }

        package mutating func add(_ other: Workflows) {
            running += other.running
            parked += other.parked
            completed += other.completed
            failed += other.failed
            terminated += other.terminated
            cancelled += other.cancelled
            paused += other.paused
            continued += other.continued
            owned += other.owned
        }
    }

    /// This node's ID.
    public var node: UInt64
    /// The fleet's ID, in hexadecimal. It is empty until this node belongs to a fleet.
    public var cluster: String
    /// The number of times that this node has started on its data.
    public var boot: UInt64
    /// The Flotilla version that this node runs.
    public var version: String
    /// The feature level, which determines the commands that all nodes of the fleet understand.
    public var featureLevel: UInt32
    /// Whether the node has caught up with its groups and can serve requests.
    public var ready: Bool
    /// All members of the fleet, as this node sees them.
    public var nodes: [Member]
    /// This node's replicas.
    public var groups: [Group]
    /// The number of runs in this node's groups.
    public var workflows: Workflows
    /// Warnings for the operator, such as that the node keeps no data on disk.
    public var warnings: [String]

    /// Creates the status of a node.
    public init(
        node: UInt64, cluster: String, boot: UInt64, version: String = FlotillaVersion.current,
        featureLevel: UInt32,
        ready: Bool, nodes: [Member], groups: [Group], workflows: Workflows = .init(),
        warnings: [String] = []
    ) {
        self.node = node
        self.cluster = cluster
        self.boot = boot
        self.version = version
        self.featureLevel = featureLevel
        self.ready = ready
        self.nodes = nodes
        self.groups = groups
        self.workflows = workflows
        self.warnings = warnings
    }
}
