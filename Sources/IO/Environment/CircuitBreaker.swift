/// Whether a destination is worth a request: after some failures one after the other it is down, and asked by one request at
/// a time until it answers again.
package struct CircuitBreaker: Hashable, Sendable {
    /// So many failures without an answer between them mean that it is down.
    package static let failuresMax = 5
    /// Between two requests that try whether it is back; the second pause is twice as long, and so on up to the longest.
    private static let pauseMin: Duration = .seconds(5)
    private static let pauseMax: Duration = .seconds(60)

    /// One after the other.
    package private(set) var failures = 0
    /// When the next request may try it; nil while it is up.
    package private(set) var triesAt: MonotonicTime?
    private var pause = pauseMin
    private var isTrying = false

    package init() {}

    package var isDown: Bool { triesAt != nil }

    package func lets(at now: MonotonicTime) -> Bool { triesAt.map { now >= $0 && !isTrying } ?? true }

    /// When time alone lets a request through; nil where something else has to happen first, or nothing.
    package var opensAt: MonotonicTime? { isTrying ? nil : triesAt }

    /// A request begins.
    /// - Returns: whether it tries a destination that is down.
    package mutating func begin() -> Bool {
        guard isDown else { return false }
        isTrying = true
        return true
    }

    /// - Parameters:
    ///   - isUp: nil where the request tells nothing, because it was given up here.
    ///   - wasTrial: what `begin` has returned.
    package mutating func end(isUp: Bool?, wasTrial: Bool, at now: MonotonicTime) {
        if wasTrial { isTrying = false }
        switch isUp {
        case true?: self = CircuitBreaker()
        case false?:
            failures += 1
            if isDown {
                // Those that had begun before tell nothing new.
                guard wasTrial else { return }
                pause = Backoff.delay(from: pause, after: 1, upTo: Self.pauseMax)
            } else if failures < Self.failuresMax {
                return
            }
            triesAt = now.advanced(by: pause)
        case nil: break
        }
    }
}
