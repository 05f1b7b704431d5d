import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite struct WorkflowFilterTests {
    @Test("runs are found by finish time, parent, and prefixes and ranges of attributes", arguments: [false, true])
    func details(isStored: Bool) throws {
        let bench = PagedBench()
        try bench.apply(Bench.register(1))
        let values = ["9", "10", "10.5", "-3", "nan", "2026-01-05", "9007199254740993"]
        for (number, value) in values.enumerated() {
            bench.time = Int64(number + 1) * 1_000
            var start = WorkflowOperation.StartRun(
                workflowID: value, runID: RunID(high: 7, low: UInt64(number)), type: Bench.type, input: [49],
                contentType: "application/json")
            start.attributes = try RunAttributes(checking: [
                "a": String(repeating: "x", count: number * 40), "v": value,
            ])
            if number == 6 {
                start.parent = .init(workflowID: "p", runID: start.runID, execution: 1, child: StepKey("c", 0))
            }
            try bench.apply(.startRun(start))
            if number < 3 { try bench.apply(.controlRun(workflowID: value, .terminate, reason: "")) }
            if let run = bench.machine.run(value) { try bench.apply(.suspendRuns([.init(run, wakeAt: 2_000)])) }
        }
        if isStored { try bench.apply(.storeRuns(Array(1...7))) }
        #expect(bench.state.runs.storedCount == (isStored ? 7 : 0))
        func found(_ change: (inout WorkflowFilter) -> Void) throws -> [String] {
            var filter = WorkflowFilter()
            change(&filter)
            let ids = try bench.list(filter, .oldest).map(\.info.workflowID)
            #expect(RunCensus(bench.state, filter).count(asOf: 0).total == ids.count)
            return ids
        }
        #expect(try found { $0.finishedFrom = 2_000 } == ["10", "10.5"])
        #expect(try found { $0.finishedBefore = 3_000 } == ["9", "10"])
        #expect(try found { $0.parent = "p" } == [values[6]])
        #expect(try found { $0.attributePrefixes = ["v": "10"] } == ["10", "10.5"])
        #expect(try found { $0.attributesBefore = ["v": "10"] } == ["9", "-3"])
        #expect(try found { ($0.attributesFrom, $0.attributesBefore) = (["v": "10"], ["v": "1e2"]) } == ["10", "10.5"])
        #expect(try found { $0.attributesFrom = ["v": "9007199254740994"] } == [])
        #expect(
            try found { ($0.attributesFrom, $0.attributesBefore) = (["v": "2026-01"], ["v": "2026-02"]) } == [values[5]]
        )
        #expect(try found { $0.attributesBefore = ["a": "x"] } == ["9"])
        #expect(try found { $0.attributesBefore = ["missing": "z"] } == [])
    }
}
