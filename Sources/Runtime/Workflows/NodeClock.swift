package import FlotillaIO

/// A node's monotonic clock.
///
/// In a simulation, the clock runs on virtual time. Pass it to code that takes `some Clock<Duration>` to simulate that
/// code.
public struct NodeClock: Clock, Sendable {
    /// An instant of one node's clock. Instants from different machines are not comparable.
    public struct Instant: InstantProtocol, Sendable {
        package let time: MonotonicTime

        public func advanced(by duration: Duration) -> Instant { Instant(time: time.advanced(by: duration)) }
        public func duration(to other: Instant) -> Duration { time.duration(to: other.time) }
        public static func < (a: Instant, b: Instant) -> Bool { a.time < b.time }
    }

    package let loop: any Loop

    package init(loop: any Loop) { self.loop = loop }

    public var now: Instant { Instant(time: loop.now) }
    public var minimumResolution: Duration { .nanoseconds(1) }

    /// Suspends the task until the deadline.
    /// - Parameter tolerance: ignored. The clock wakes the task as early as it can.
    /// - Throws: `CancellationError` as soon as the task is cancelled.
    public func sleep(until deadline: Instant, tolerance: Duration?) async throws {
        try await loop.sleep(until: deadline.time)
    }
}
