import FlotillaIO
public import FlotillaRaft

/// The leader of a group, as seen by one node.
public struct LeaderChange: Hashable, Sendable {
    public var term: Term
    /// The leader's node, or nil if no leader is known.
    public var leader: NodeID?
    /// Whether the reporting node is the leader.
    public var isLocal: Bool
}

/// Those who follow a group's leadership. Lives on the group's loop.
struct LeaderWatchers {
    /// Changes that wait for a slow reader; it misses the oldest, and never the newest.
    static let bufferLimit = 16

    private var latest: LeaderChange?
    private var watchers: [UInt64: AsyncStream<LeaderChange>.Continuation] = [:]
    private var lastNumber: UInt64 = 0

    /// - Returns: the watcher's number, to take it out by.
    mutating func add(_ watcher: AsyncStream<LeaderChange>.Continuation) -> UInt64 {
        lastNumber += 1
        watchers[lastNumber] = watcher
        if let latest { watcher.yield(latest) }
        return lastNumber
    }

    mutating func remove(_ number: UInt64) { watchers[number] = nil }

    mutating func tell(_ change: LeaderChange) {
        guard change != latest else { return }
        latest = change
        for (_, watcher) in watchers.sorted(by: { $0.key < $1.key }) { watcher.yield(change) }
    }

    mutating func finish() {
        for (_, watcher) in watchers.sorted(by: { $0.key < $1.key }) { watcher.finish() }
        watchers = [:]
    }
}

extension RaftGroup {
    /// Returns a stream of the group's leader as this node sees it: first the current leader, then every change.
    ///
    /// The stream ends when the group stops on this node, or immediately if it has already stopped. A slow reader can
    /// miss older changes, but never the latest.
    /// - Throws: `GroupError` if the node has stopped; `CancellationError`.
    public nonisolated func leaderChanges() async throws -> AsyncStream<LeaderChange> {
        try await perform { group in
            let (changes, watcher) = AsyncStream<LeaderChange>.makeStream(
                bufferingPolicy: .bufferingNewest(LeaderWatchers.bufferLimit))
            guard group.stopReason == nil else {
                watcher.finish()
                return changes
            }
            let number = group.leaderWatchers.add(watcher)
            watcher.onTermination = { [weak group] _ in
                guard let group else { return }
                group.loop.execute { group.assumeOnLoop { $0.leaderWatchers.remove(number) } }
            }
            return changes
        }
    }
}
