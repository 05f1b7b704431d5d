public import FlotillaRaft

/// The timeouts and size limits of Raft groups. The defaults are meant for production.
public struct GroupSettings: Sendable {
    /// The duration of one tick. The leader of an active group sends a heartbeat at every tick.
    public var tickInterval: Duration = .milliseconds(100)
    /// A follower campaigns after a random number of ticks in [electionTicks, 2 * electionTicks): 1 to 2 s.
    public var electionTicks = 10
    /// How long a node can be unreachable before its peers consider it dead.
    public var failureTimeout: Duration = .milliseconds(300)
    /// The number of idle ticks after which a group becomes quiescent. 0 disables quiescence.
    public var quietAfterTicks = 3
    /// The usual number of entries that a group applies between two snapshots. A large log can trigger one earlier.
    ///
    /// For a state above 1 MiB, the interval grows to about one entry per 64 bytes of state, by doubling this value.
    /// All members of a group take snapshots at the same entries, and different groups at different entries.
    public var snapshotThreshold = 10_000
    /// The size of a message's entries, in bytes, above which it uses the bulk connection. This keeps it from delaying
    /// heartbeats and the messages of other groups.
    public var consensusMessageLimit = 1 << 20
    /// The size in bytes below which a snapshot is embedded in the message that announces it. Larger snapshots are
    /// fetched.
    public var snapshotEmbedLimit = 1 << 20
    /// The rate limit for all snapshots that this node sends, in bytes per second, or nil for no limit.
    ///
    /// The limit protects commit latency. At twice the default, p99 commit latency rose by 25% with six nodes that
    /// shared two cores and a disk.
    public var snapshotBytesPerSecond: Int? = 8 << 20
    /// The chunking and compression of snapshot files.
    public var snapshotFiles = SnapshotStore.Options()
    /// The number of entries before a snapshot that stay in the log, for followers that lag slightly.
    public var entriesKeptBehindSnapshot = 1_000
    /// The number of bytes of each group's log that stay in memory after they are applied and durable.
    ///
    /// Older entries are read from disk. The default is the size of one message, so a follower that keeps up causes no
    /// reads.
    public var logWindowBytes = 1 << 20
    /// The interval after which a proposal with an unknown outcome is resent. It is also resent after each change of
    /// leader.
    public var proposalRetryInterval: Duration = .seconds(1)
    /// How long a proposal or a read can wait for a leader and a quorum before it fails with `timedOut`.
    public var requestTimeLimit: Duration = .seconds(30)
    /// The maximum number of pending commands per group on one node. Further commands are rejected with `overloaded`.
    public var pendingProposalLimit = 16_384
    /// How leaders serve linearizable reads.
    ///
    /// A lease saves a round of heartbeats, but assumes that the members' clocks run at the same rate. All members of a
    /// group should have the same setting.
    public var readConsistency = ReadConsistency.quorum
    /// Whether the event loop makes small log writes itself while the disk is fast.
    ///
    /// The first stall of such a disk then delays the node's heartbeats. If the stall exceeds `failureTimeout`, the
    /// node loses leadership of its groups.
    public var writesOnLoop = true

    public init() {}

    /// Settings for a fleet on one fast network: an election timeout of 150 to 300 ms, and a heartbeat every 50 ms.
    ///
    /// On slower networks, these timeouts make healthy leaders lose their leadership.
    public static var fastElections: GroupSettings {
        var settings = GroupSettings()
        settings.tickInterval = .milliseconds(50)
        settings.electionTicks = 3
        settings.failureTimeout = .milliseconds(150)
        return settings
    }

    var raftOptions: RaftOptions {
        var options = RaftOptions()
        options.electionTicks = electionTicks
        options.quietAfterTicks = quietAfterTicks
        options.windowBytes = logWindowBytes
        options.reads = readConsistency
        options.skipsHeartbeatsBesideAppends = true
        options.sparesAnswersToNotices = true
        return options
    }
}
