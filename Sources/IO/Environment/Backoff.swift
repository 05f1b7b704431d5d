/// Exponential backoff with jitter.
///
/// The delay doubles from `delayMin` up to `delayMax` or another limit. Each delay is drawn from the upper half of its
/// range, so that nodes that lost the same peer do not all retry together.
public struct Backoff: Sendable {
    public static let delayMin: Duration = .milliseconds(50)
    public static let delayMax: Duration = .seconds(1)

    private let limit: Duration
    private var delay = Backoff.delayMin

    public init() { limit = Self.delayMax }

    /// For what is no member of the fleet, and may be away for longer.
    package init(upTo limit: Duration) { self.limit = limit }

    /// The delay after `count` increases, without jitter.
    package static func delay(from first: Duration, factor: Double = 2, after count: Int, upTo limit: Duration)
        -> Duration
    {
        var (delay, left) = (first, count)
        while left > 0, delay > .zero, delay < limit, factor > 1 {
            delay = factor < limit / delay ? delay * factor : limit
            left -= 1
        }
        return min(delay, limit)
    }

    /// The next delay.
    public mutating func next(using generator: inout some RandomNumberGenerator) -> Duration {
        let whole = delay
        delay = min(delay * 2, limit)
        let jitter = Double.random(in: 0.5...1, using: &generator)
        return whole * jitter
    }
}
