package import FlotillaIO
package import FlotillaValues

/// Logs and counts the runs that fail on a node. Only the owner that recorded a failure reports it, so neither other
/// replicas nor a replay of the log repeat it.
package final class FailedRuns: Sendable {
    /// Further workflow types are counted together as `otherTypes`, which bounds the number of metric series.
    package static let typesMax = 100
    package static let otherTypes = "(other)"
    /// Further failures within a second are counted but not logged, because the event loop writes these lines.
    package static let linesPerSecondMax = 200
    /// The log truncates longer error texts. The run's record has the whole text.
    private static let errorBytesMax = 300

    private struct Tally {
        var total: UInt64 = 0
        /// The counts of the last minutes that had failures, oldest first.
        var minutes: [(minute: Int64, count: Int)] = []
        var latest = (id: "", second: Int64(0))
    }

    private struct State {
        var tallies: [String: Tally] = [:]
        var burst = (second: Int64(-1), count: 0)
    }

    private let now: @Sendable () -> MonotonicTime
    private let logger: FlotillaLogger
    private let state: Lock<State>

    /// - Parameter types: their counters start at zero, so that Prometheus sees the first failure as an increase.
    package init(types: Set<String>, now: @escaping @Sendable () -> MonotonicTime, logger: FlotillaLogger) {
        (self.now, self.logger) = (now, logger)
        var tallies = Dictionary(uniqueKeysWithValues: types.sorted().prefix(Self.typesMax).map { ($0, Tally()) })
        if types.count > Self.typesMax { tallies[Self.otherTypes] = Tally() }
        state = Lock(State(tallies: tallies))
    }

    private var second: Int64 { Int64(clamping: now().nanoseconds / 1_000_000_000) }

    /// Starts the counters of types that workers have brought.
    package func add(types: [String]) {
        state.withLock { state in
            for type in types where state.tallies[type] == nil && state.tallies.count < Self.typesMax {
                state.tallies[type] = Tally()
            }
        }
    }

    package func note(_ id: String, type: String, _ failure: WorkflowFailure) {
        let second = second
        let position = state.withLock { state in
            let name = state.tallies[type] == nil ? Self.otherTypes : type
            var tally = state.tallies[name] ?? Tally()
            tally.total += 1
            tally.latest = (id, second)
            if tally.minutes.last?.minute != second / 60 {
                tally.minutes = tally.minutes.suffix(RecentFailures.minutes) + [(second / 60, 0)]
            }
            tally.minutes[tally.minutes.count - 1].count += 1
            state.tallies[name] = tally
            state.burst = (second, state.burst.second == second ? state.burst.count + 1 : 1)
            return state.burst.count
        }
        if position <= Self.linesPerSecondMax {
            logger.warning(
                "run failed",
                [
                    "id": id.printable, "type": type.printable,
                    "error": failure.description.cut(Self.errorBytesMax).printable,
                ])
        } else if position == Self.linesPerSecondMax + 1 {
            logger.warning(
                "too many runs failed in this second to log them all", ["see": "flotilla workflow list --status failed"]
            )
        }
    }

    /// The failures since the node started, by workflow type.
    package var totals: [String: UInt64] { state.withLock { $0.tallies.mapValues(\.total) } }

    /// Sorted by type. The window moves in whole minutes, so a failure can stay up to a minute longer.
    package var recent: [RecentFailures] {
        let second = second
        let first = second / 60 - Int64(RecentFailures.minutes)
        return state.withLock { $0.tallies }.sorted { $0.key < $1.key }.compactMap { type, tally in
            let count = tally.minutes.reduce(0) { $0 + ($1.minute >= first ? $1.count : 0) }
            guard count > 0 else { return nil }
            return RecentFailures(
                type: type, count: count, latest: tally.latest.id, secondsAgo: Int(second - tally.latest.second))
        }
    }
}
