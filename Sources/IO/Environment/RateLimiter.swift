/// Spaces units of work evenly (the generic cell rate algorithm). One call may take more than is available, so that
/// a large piece passes too. The next one waits until that is paid back.
package struct RateLimiter: Sendable {
    /// Units per second.
    package let rate: Double
    private let burst: Duration
    /// When the next unit is available.
    package private(set) var next: MonotonicTime

    /// - Parameter burst: how much unused time is saved up, such as that of a late timer.
    package init(rate: Double, burst: Duration = .zero, now: MonotonicTime) {
        precondition(rate > 0, "a rate of \(rate)")
        (self.rate, self.burst, next) = (rate, burst, now)
    }

    package func available(at now: MonotonicTime) -> Int {
        next <= now ? 1 + Int(rate * (min(burst, next.duration(to: now)) / .seconds(1))) : 0
    }

    package mutating func take(_ count: Int, at now: MonotonicTime) {
        if next.duration(to: now) > burst { next = now.advanced(by: .zero - burst) }
        next = next.advanced(by: .seconds(Double(count) / rate))
    }
}
