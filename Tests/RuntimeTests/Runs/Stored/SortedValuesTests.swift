import FlotillaActors
import FlotillaIO
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite struct SortedValuesTests {
    private static let names = ["a", "ab", "b"]
    private static let values = [
        "", "0", "-0", "1", "01", "1.0", "+1", "9", "10", "-3", "1e1", "1e999", "e", "-", "nan", "a", "ab", "abc", "b",
        "é",
        "9007199254740992", "9007199254740993", "1800000000000000001", "1800000000000000002", "2026-01-02",
        String(repeating: "a", count: 200),
    ]

    @Test(
        "prefixes and ranges find exactly the runs that match, also in thinned segments", arguments: [1, 2] as [UInt64])
    func equivalence(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        func pairs(oneIn odds: UInt64) -> [String: String] {
            Self.names.reduce(into: [:]) {
                if random.next() % odds == 0 { $0[$1] = Self.values.randomElement(using: &random) }
            }
        }
        let bench = PagedBench()
        try bench.apply(Bench.register(1))
        for number: UInt64 in 1...220 {
            var start = WorkflowOperation.StartRun(
                workflowID: "r\(number)", runID: RunID(high: 7, low: number), type: Bench.type, input: [49],
                contentType: "application/json")
            start.attributes = try RunAttributes(checking: pairs(oneIn: 1 + number % 2))
            try bench.apply(.startRun(start))
            try bench.apply(.controlRun(workflowID: "r\(number)", .terminate, reason: ""))
        }
        try bench.apply(.storeRuns(Array(1...200)))
        for number in 1...150 where random.next() % 3 > 0 { try bench.apply(.pruneRun(workflowID: "r\(number)")) }
        var matches = 0
        for round in 0..<200 {
            if round == 100 { try bench.restart(from: bench.snapshot()) }
            var (filter, expected) = (WorkflowFilter(), [UInt64]())
            filter.attributePrefixes = pairs(oneIn: 10)
            (filter.attributesFrom, filter.attributesBefore) = (pairs(oneIn: 4), pairs(oneIn: 4))
            if round % 4 == 0 { filter.idPrefix = ["q", "r", "r1", "r19", "r2", "s"].randomElement(using: &random) }
            bench.state.runs.visitOutlines { key, run in
                if filter.includes(run, key, status: run.status) { expected.append(run.sequence) }
            }
            try #require(
                try bench.list(filter, .oldest).map(\.position) == expected.sorted(), "seed \(seed): \(filter)")
            matches += expected.count
        }
        #expect(matches > 1_000)
    }
}
