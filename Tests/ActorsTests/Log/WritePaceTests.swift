import FlotillaRaft
import Testing

@testable import FlotillaActors

struct WritePaceTests {
    @Test("a disk is fast once many writes have shown it, and for minutes no more after one stall")
    func pace() {
        var (pace, now) = (WritePace(), ContinuousClock.now)
        func isFast(after count: Int, of duration: Duration) -> Bool {
            for _ in 0..<count {
                pace.note(from: now, to: now + duration)
                now += duration
            }
            return pace.isFast
        }
        #expect(!isFast(after: 3, of: .microseconds(100)))
        #expect(isFast(after: 100, of: .microseconds(100)))
        #expect(!isFast(after: 20, of: .milliseconds(1)))
        #expect(isFast(after: 100, of: .microseconds(100)))
        #expect(!isFast(after: 1, of: WritePace.stall))
        #expect(!isFast(after: 1_000, of: .microseconds(100)))
        now += WritePace.distrust
        #expect(isFast(after: 1, of: .microseconds(100)))
    }

    @Test("a batch is small where it has few bytes and the file has room for them")
    func small() {
        func batch(_ bytes: Int) -> LogBatch {
            LogBatch(.of(1, create: 3, [sampleEntry(1, term: 1, String(repeating: "x", count: bytes))]))
        }
        var pace = WritePace()
        #expect(!pace.isSmall(batch(100)))
        pace.room = 1 << 20
        #expect(pace.isSmall(batch(100)) && !pace.isSmall(batch(WritePace.bytesMax)))
    }
}
