package import FlotillaIO

/// The time zones that schedules on this node are waiting for, for the fleet's list of problems.
package struct MissingTimeZones: Sendable {
    /// A waiting schedule looks for its zone this often.
    package static let retrySeconds: Int64 = 30

    private let lastMissed = Lock<[String: MonotonicTime]>([:])

    package func note(_ zone: String, at now: MonotonicTime) { lastMissed.withLock { $0[zone] = now } }

    /// A zone leaves the list soon after its schedules have continued, ended or moved to another node.
    package func current(at now: MonotonicTime) -> [String] {
        lastMissed.withLock { zones in
            zones = zones.filter { $0.value.duration(to: now) < .seconds(Self.retrySeconds * 3 / 2) }
            return zones.keys.sorted()
        }
    }
}
