package import FlotillaIO
import FlotillaValues

/// Remembers the runs whose steps or messages keep failing on a node. Their status is `running`, so nothing else shows them.
package final class RetryingRuns: Sendable {
    /// Only examples are reported, so further runs are left out.
    private static let runsMax = 1_000
    private static let reportedAfter: Duration = .seconds(60)
    /// A run that has not failed again this long after its next attempt was due has moved to another node, or has ended.
    private static let tolerance: Duration = .seconds(15)

    private struct Entry {
        var type: String
        var call: String
        var error: String
        var since: MonotonicTime
        var until: MonotonicTime
    }

    private struct State {
        var entries: [String: Entry] = [:]
        var sweptAt: MonotonicTime?
    }

    private let now: @Sendable () -> MonotonicTime
    private let state = Lock(State())

    package init(now: @escaping @Sendable () -> MonotonicTime) { self.now = now }

    /// - Parameter interval: the expected time until the next failure.
    package func note(_ id: String, type: String, call: String, error: String, interval: Duration) {
        let now = now()
        state.withLock { state in
            if state.sweptAt.map({ $0.duration(to: now) > Self.tolerance }) ?? true {
                state = State(entries: state.entries.filter { $0.value.until > now }, sweptAt: now)
            }
            let known = state.entries[id]
            guard known.map({ $0.call == call }) ?? (state.entries.count < Self.runsMax) else { return }
            state.entries[id] = Entry(
                type: type, call: call, error: error.cut(300), since: known?.since ?? now,
                until: now.advanced(by: min(max(.zero, interval), .seconds(86_400)) + Self.tolerance))
        }
    }

    /// - Parameter call: nil for any call.
    package func forget(_ id: String, call: @autoclosure () -> String? = nil) {
        guard let known = state.withLock({ $0.entries[id]?.call }), call() ?? known == known else { return }
        state.withLock { $0.entries[id] = nil }
    }

    /// Describes one run of each workflow type that has been retrying for a minute.
    package var examples: [String: String] {
        let now = now()
        let due = state.withLock { $0.entries }.filter {
            $0.value.until > now && $0.value.since.duration(to: now) >= Self.reportedAfter
        }
        let texts = due.map { ($1.type, "\($1.call) of '\($0)' fails with \($1.error)") }
        return Dictionary(texts) { min($0, $1) }
    }
}
