import FlotillaIO
import Testing

@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("The log and the counts of failed runs")
struct FailedRunsTests {
    private final class Bench: Sendable {
        let now = Lock(MonotonicTime(nanoseconds: 0))
        let lines = Lock<[String]>([])

        func failedRuns(_ types: Set<String>) -> FailedRuns {
            let logger = FlotillaLogger { _, message, metadata in
                let line = message + metadata.map { " \($0)=\($1)" }.joined()
                self.lines.withLock { $0.append(line) }
            }
            return FailedRuns(types: types, now: { self.now.withLock { $0 } }, logger: logger)
        }

        func advance(seconds: Int) { now.withLock { $0 = $0.advanced(by: .seconds(seconds)) } }
    }

    private let bench = Bench()
    private let failure = WorkflowFailure(type: "Declined", message: "no")

    @Test("a line has no line breaks or escapes, whatever the ID and the error contain, and is short")
    func line() throws {
        let message = "a\nERROR forged\u{202E}" + String(repeating: "x", count: 4_000)
        bench.failedRuns(["order"]).note("id\u{1B}[2J", type: "order", WorkflowFailure(type: "E", message: message))
        let line = try #require(bench.lines.withLock { $0.first })
        #expect(line.hasPrefix("run failed id=id\u{FFFD}[2J type=order error=E: a ERROR forged\u{FFFD}xxx"))
        #expect(line.utf8.count < 400)
    }

    @Test("a flood is counted in full, and logged up to a limit each second")
    func flood() {
        let runs = bench.failedRuns(["order"])
        for number in 1...5_000 { runs.note("\(number)", type: "order", failure) }
        bench.advance(seconds: 1)
        runs.note("later", type: "order", failure)
        let lines = bench.lines.withLock { $0 }
        #expect(runs.totals == ["order": 5_001] && lines.count == FailedRuns.linesPerSecondMax + 2)
        #expect(lines[lines.count - 2].hasPrefix("too many runs failed") && lines[lines.count - 1].contains("id=later"))
    }

    @Test("failures are recent for ten minutes, and stay in the total")
    func window() {
        let runs = bench.failedRuns(["order", "refund"])
        runs.note("first", type: "order", failure)
        bench.advance(seconds: 300)
        runs.note("second", type: "order", failure)
        bench.advance(seconds: 300)
        #expect(runs.recent == [RecentFailures(type: "order", count: 2, latest: "second", secondsAgo: 300)])
        bench.advance(seconds: 60)
        #expect(runs.recent.map(\.count) == [1])
        bench.advance(seconds: 300)
        #expect(runs.recent.isEmpty && runs.totals == ["order": 2, "refund": 0])
    }

    @Test("types beyond the limit share one counter")
    func types() {
        let types = (1...250).map { "type-\($0)" }
        let runs = bench.failedRuns(Set(types))
        for type in types { runs.note("a", type: type, failure) }
        #expect(runs.totals.count == FailedRuns.typesMax + 1 && runs.totals[FailedRuns.otherTypes] == 150)
    }
}
