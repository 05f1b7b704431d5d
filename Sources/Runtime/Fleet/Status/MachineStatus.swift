package import FlotillaValues

/// How a node's machine is, and what the node has counted since it started. A fleet's counts are the sums of its nodes'.
package struct MachineStatus: Codable, Hashable, Sendable {
    package var node: UInt64
    /// The share of the machine's capacity that is in use, from 0 to 1.
    package var load: Double
    /// The size of the data disk, in bytes; nil for a node without one.
    package var diskSize: UInt64?
    package var diskLeft: UInt64?
    /// For how long the node's certificate is still good; nil without one.
    package var certificateSeconds: Int64?
    /// Results of steps and checkpoints, of clusters that it led then.
    package var checkpoints: UInt64
    /// Entries that it followed as a leader until a majority had them, and what that took in all.
    package var quorumRounds: UInt64
    package var quorumSeconds: Double
    /// `NodeStatus.warnings`
    package var warnings: [String]
    /// Both are nil from earlier versions.
    package var isReady: Bool?
    package var recentFailures: [RecentFailures]?
    /// A call that has been failing for a minute, by workflow type.
    package var retryingRuns: [String: String]?
    /// How far its clock is ahead of the majority's; negative if it is behind.
    package var clockSkewSeconds: Double?
    /// How far the time of any of its groups is ahead of the majority's clocks.
    package var timeAheadSeconds: Double?
    /// How many IDs one of its groups remembers, if the cap has freed others early.
    package var cappedIDs: Int?
    /// The zones that its schedules wait for. Nil from earlier versions.
    package var missingTimeZones: [String]?

    /// How the warning about an expiring certificate begins, in earlier versions too.
    package static let certificateWarningPrefix = "the node's certificate ("

    package init(
        node: UInt64, load: Double, diskSize: UInt64? = nil, diskLeft: UInt64? = nil, certificateSeconds: Int64? = nil,
        checkpoints: UInt64 = 0, quorumRounds: UInt64 = 0, quorumSeconds: Double = 0, warnings: [String] = []
    ) {
        self.node = node
        self.load = load
        self.diskSize = diskSize
        self.diskLeft = diskLeft
        self.certificateSeconds = certificateSeconds
        self.checkpoints = checkpoints
        self.quorumRounds = quorumRounds
        self.quorumSeconds = quorumSeconds
        self.warnings = warnings
    }
}
