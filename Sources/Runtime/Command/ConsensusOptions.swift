import FlotillaAPI
import FlotillaActors
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// The options of `flotilla node run` for Raft's timing and snapshots.
enum ConsensusOptions {
    static let options: [CommandDescription.Option] = [
        .value(
            "election-timeout", "DURATION",
            "a follower that hears no leader campaigns after one to two times this long (default: 1s)"),
        .value(
            "heartbeat-interval", "DURATION",
            "time between heartbeats, at most a third of --election-timeout (default: 100ms)"),
        .value("snapshot-threshold", "N", "log entries that a group applies between two snapshots (default: 10000)"),
        .flag("compress-snapshots", "compress this node's snapshots with Zstandard"),
    ].under("Consensus")

    /// The heartbeats that a peer may miss before it counts as failed.
    private static let missedHeartbeats = 3
    // The upper bounds keep failure detection within the 3 s after which a silent connection is closed.
    private static let heartbeats = Duration.milliseconds(10)...Duration.milliseconds(500)
    private static let elections = Duration.milliseconds(100)...Duration.seconds(10)

    static func apply(_ options: ParsedOptions, to configuration: inout NodeConfiguration) throws(UsageError) {
        var groups = configuration.groups
        let heartbeat = try options.duration("heartbeat-interval", in: heartbeats) ?? groups.tickInterval
        let election =
            try options.duration("election-timeout", in: elections) ?? groups.tickInterval * groups.electionTicks
        func check(_ name: String, _ timeout: Duration) throws(UsageError) {
            guard timeout < heartbeat * missedHeartbeats else { return }
            throw options.fail(
                "--\(name) \(DurationText.text(timeout)) must be at least \(missedHeartbeats) times "
                    + "--heartbeat-interval \(DurationText.text(heartbeat))")
        }
        try check("election-timeout", election)
        if !options.has("executor-timeout") {
            configuration.executorFailureTimeout = max(configuration.executorFailureTimeout, election)
        } else if options.has("heartbeat-interval") {
            try check("executor-timeout", configuration.executorFailureTimeout)
        }
        groups.tickInterval = heartbeat
        groups.electionTicks = Int((election.clampedNanoseconds - 1) / heartbeat.clampedNanoseconds) + 1
        // The failure detector starts elections too, so a longer election timeout alone would prevent none.
        groups.failureTimeout = max(heartbeat * missedHeartbeats, election * 3 / 10)
        groups.snapshotThreshold =
            try options.number("snapshot-threshold", in: 1...1_000_000_000) ?? groups.snapshotThreshold
        groups.snapshotFiles.isCompressed = options.has("compress-snapshots")
        configuration.groups = groups
    }
}
