import FlotillaIO
import Testing

@Suite struct RateLimiterTests {
    @Test("over any time no more is taken than the rate, one burst and one piece allow", arguments: [1, 100, 5_000])
    func rate(_ piece: Int) {
        let start = MonotonicTime(nanoseconds: 5)
        var (limiter, now, taken) = (RateLimiter(rate: 1_000, burst: .milliseconds(200), now: start), start, 0)
        while start.duration(to: now) < .seconds(60) {
            now = max(now, limiter.next)
            #expect(limiter.available(at: now) > 0, "the wait is long enough")
            limiter.take(piece, at: now)
            taken += piece
            #expect(Double(taken) <= start.duration(to: now) / .seconds(1) * 1_000 + 201 + Double(piece))
        }
        #expect(taken >= 60_000 - piece, "and it is not much less")
    }

    @Test("units become available evenly, and an idle time saves up only the burst")
    func pace() {
        var now = MonotonicTime(nanoseconds: 0)
        var (limiter, taken) = (RateLimiter(rate: 4, burst: .milliseconds(10), now: now), 0)
        while now.nanoseconds < 10_000_000_000 {
            let available = limiter.available(at: now)
            #expect(available <= 1)
            limiter.take(available, at: now)
            taken += available
            now = now.advanced(by: .milliseconds(7))
        }
        #expect((38...41).contains(taken), "\(taken)")
        now = now.advanced(by: .seconds(60))
        #expect(limiter.available(at: now) == 1)
        limiter.take(1, at: now)
        #expect(limiter.available(at: now) == 0)
    }
}
