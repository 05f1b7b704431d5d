import FlotillaIO
import FlotillaValues

/// Limits how many runs of a failover or a timer backlog compete with new work at a time.
///
/// A run leaves the window with its first commit, so the backlog drains as fast as the group commits, and no faster.
struct ReplayWindow {
    private static let size = 256
    /// A run that computes for longer stops counting, so that it cannot block the queue.
    private static let patience: Duration = .seconds(1)

    /// Each run with the time at which `removeSettled` first saw it.
    private var runs: [RunKey: MonotonicTime?] = [:]

    var room: Int { Self.size - runs.count }

    mutating func insert(_ key: RunKey) { runs[key] = .some(nil) }

    mutating func remove(_ key: RunKey) {
        if !runs.isEmpty { runs[key] = nil }
    }

    mutating func removeSettled(at now: MonotonicTime, isCatchingUp: (RunKey) -> Bool) {
        for (key, since) in runs {
            let since = since ?? now
            runs[key] = isCatchingUp(key) && since.duration(to: now) < Self.patience ? .some(since) : .none
        }
    }
}
