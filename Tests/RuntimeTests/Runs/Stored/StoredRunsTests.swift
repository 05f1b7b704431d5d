import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite struct StoredRunsTests {
    private static let types = [Bench.type, WorkflowType("other", version: 2)]

    private static var filters: [WorkflowFilter] {
        var (prefix, late) = (WorkflowFilter(), WorkflowFilter())
        (prefix.idPrefix, late.startedFrom) = ("r1", 300_000_000_000)
        let attributes = [["shop": "1"], ["$timedOut": "true"], ["$queued": "true"], ["$queued": "false"]]
        return [WorkflowFilter(), WorkflowFilter(type: "other"), prefix, late]
            + attributes.map { WorkflowFilter(attributes: $0) }
            + WorkflowStatus.allCases.map { WorkflowFilter(status: $0) }
    }

    private func operation(
        on state: WorkflowState, number: UInt64, at time: Int64, _ random: inout SeededGenerator
    ) throws -> (WorkflowOperation, epoch: UInt64) {
        func below(_ end: UInt64) -> UInt64 { random.next() % end }
        let id = "r\(below(60))"
        guard let run = state.runs[RunKey("default", id)], below(20) > 0 else {
            var start = WorkflowOperation.StartRun(
                workflowID: id, runID: RunID(high: 7, low: number), type: Self.types[Int(below(2))], input: [49],
                contentType: "application/json")
            start.attributes = try RunAttributes(checking: ["shop": "\(below(3))"])
            start.options =
                [nil, nil, StartOptions(delay: .seconds(40)), StartOptions(timeout: .seconds(90))][Int(below(4))]
            return (.startRun(start), 0)
        }
        let (address, node) = (RunAddress(workflowID: id, runID: run.runID), NodeID(1 + below(2)))
        let actions: [WorkflowAction] = [.pause, .resume, .resume, .cancel, .terminate, .retry]
        switch below(18) {
        case 0: return (Bench.register(node.rawValue, boot: number, Array(Self.types.prefix(1 + Int(below(2))))), 0)
        case 1: return (.loseExecutor(node: node, registration: state.executors[node]?.registration ?? 0), 0)
        case 2: return (.assignRuns(limit: 3, wakes: true), 0)
        case 3: return (.advanceQueues(limit: 3, isHeld: below(5) == 0), 0)
        case 4: return (.pruneFinished(keeping: WorkflowRetention(age: nil, count: 10), limit: 3), 0)
        case 5: return (.pruneRun(workflowID: id), 0)
        case 6: return (.finishRun(address, .success([50])), run.epoch)
        case 7: return (.finishRun(address, .failure(WorkflowFailure(type: "E", message: "no"))), run.epoch)
        case 8: return (.recordStep(address, StepKey(StepKey.patchPrefix + "p", 0), value: [49]), run.epoch)
        case 9: return (.setCheckpoint(address, StepKey("c", 0), value: [49]), run.epoch)
        case 10, 11: return (.controlRun(workflowID: id, actions[Int(below(6))], reason: "why"), 0)
        case 12: return (.replayRunsAhead(after: 0), 0)
        default: return (.suspendRuns([.init(run, wakeAt: below(2) == 0 ? nil : time + 50_000_000_000)]), 0)
        }
    }

    @Test(
        "a state that stores runs answers, lists and counts like one that stores none",
        arguments: 1...6 as ClosedRange<UInt64>)
    func equivalence(seed: UInt64) throws {
        var random = SeededGenerator(seed: seed)
        let (plain, paged) = (PagedBench(), PagedBench())
        for bench in [plain, paged] { try bench.apply(Bench.register(1, Self.types)) }
        for number: UInt64 in 2..<1_500 {
            let (operation, epoch) = try operation(on: plain.state, number: number, at: plain.time, &random)
            for bench in [plain, paged] { bench.time += 500_000_000 }
            try #require(
                try paged.apply(operation, epoch: epoch) == plain.apply(operation, epoch: epoch),
                "seed \(seed): \(operation)")
            if random.next() % 8 == 0 { try paged.apply(.storeRuns(paged.state.residentOrder.elements.map(\.key))) }
            if number == 1_000 { for bench in [plain, paged] { bench.machine.beginIncarnation(2) } }
            guard number % 75 == 0 else { continue }
            if random.next() % 2 == 0 { try paged.restart(from: paged.snapshot()) }
            try #require(try paged.backup() == plain.backup(), "seed \(seed)")
            for filter in Self.filters {
                for order in ListOrder.allCases {
                    try #require(try paged.list(filter, order) == plain.list(filter, order), "seed \(seed): \(filter)")
                }
                try #require(
                    RunCensus(paged.state, filter).count(asOf: 0) == RunCensus(plain.state, filter).count(asOf: 0))
            }
            let patches = [plain, paged].map { $0.state.codeUsage { _ in true }.mapValues(\.taken) }
            #expect(patches[0] == patches[1], "seed \(seed)")
        }
        #expect(paged.loads > 50 && plain.loads == 0)
        paged.snapshot()
        #expect(try paged.rowCount() == paged.state.runs.storedCount + paged.state.runs.stored.manifest.segments.count)
    }

    @Test("a snapshot has a few bytes for each segment, and retention reads no row")
    func small() throws {
        let bench = PagedBench()
        try bench.fill(1...300, input: String(repeating: "1", count: 1_000))
        #expect(bench.snapshot().count < 200 && bench.state.idle.bytes == 0)
        try bench.apply(.pruneFinished(keeping: WorkflowRetention(age: nil, count: 10), limit: 1_000))
        #expect(bench.loads == 0 && bench.state.runs.count == 10)
        #expect(bench.state.runs.stored.segments.map(\.summary.count) == [10])
        #expect(try bench.store.scan(.underTest).next(bytesMax: .max).count == 20)
    }

    @Test("rows stay while the last snapshot or a copy of the state needs them")
    func pins() throws {
        let bench = PagedBench()
        try bench.fill(1...10)
        let (snapshot, backup) = (bench.snapshot(), try bench.backup())
        let removeAll = WorkflowOperation.pruneFinished(keeping: WorkflowRetention(age: nil, count: 0), limit: 1_000)
        try bench.apply(removeAll)
        try bench.restart(from: snapshot)
        #expect(try bench.backup() == backup)
        let copy = Lock<WorkflowState?>(bench.state)
        try bench.apply(removeAll)
        bench.snapshot()
        #expect(try bench.rowCount() == 11)
        copy.withLock { $0 = nil }
        bench.snapshot()
        #expect(try bench.rowCount() == 0)
    }

    @Test("a sweep that still waits keeps no rows from the sweep of the next snapshot")
    func waitingSweep() throws {
        final class BusyWorker: Worker {
            let waiting = Lock<[@Sendable () -> Void]>([])
            func submit(_ work: @escaping @Sendable () -> Void, then _: @escaping @Sendable () -> Void, on _: any Loop)
            {
                waiting.withLock { $0.append(work) }
            }
            func shutdown() async {}
        }
        let worker = BusyWorker()
        let bench = PagedBench(worker: worker)
        try bench.fill(1...10)
        for count in [5, 0] {
            try bench.apply(.pruneFinished(keeping: WorkflowRetention(age: nil, count: count), limit: 1_000))
            bench.snapshot()
        }
        for work in worker.waiting.withLock({ exchange(&$0, with: []) }) { work() }
        #expect(try bench.rowCount() == 0)
    }

    @Test("a row that has changed is an error and never a missing run, until its run is pruned")
    func damage() throws {
        let bench = PagedBench()
        try bench.fill(1...2)
        let snapshot = bench.snapshot()
        let other = try #require(try bench.store.row(1, of: .underTest))
        try bench.store.apply([.putRows(.underTest, [StoredRow(number: 0, bytes: other)])])
        #expect(throws: LogError.self) { try bench.apply(Bench.start("r1")) }
        #expect(throws: LogError.self) { try bench.backup() }
        #expect(throws: ApplyError.self) { try PagedBench().restart(from: snapshot) }
        try bench.apply(.pruneRun(workflowID: "r1"))
        #expect(bench.state.runs.count == 1)
        _ = try bench.backup()
    }

    @Test("a lagging member gets many tiny values of a long ID in small answers")
    func fetchOfTinyValues() throws {
        let (source, target, id) = (PagedBench(), PagedBench(), String(repeating: "r", count: 500))
        try source.apply(Bench.register(1))
        try source.apply(Bench.start(id))
        for count: UInt64 in 0..<5_000 {
            try source.apply(.setCheckpoint(Bench.address(id), StepKey("c", count), value: [49]), epoch: 1)
        }
        let (asking, answering) = (try #require(target.machine.companion), try #require(source.machine.companion))
        let snapshot = source.snapshot()
        while let question = try asking.question(for: snapshot, formatVersion: WorkflowSnapshot.formatVersion) {
            let answer = try answering.answer(to: question)
            #expect(answer.count < 2 << 20)
            try asking.take(answer)
        }
        #expect(try target.store.scan(.underTest).next(bytesMax: .max).count == 5_000)
    }

    @Test("a lagging member fetches rows and their history in pieces, and keeps them for a newer snapshot")
    func fetch() throws {
        let (source, target) = (PagedBench(), PagedBench())
        try source.fill(1...1, input: String(repeating: "1", count: 2_500_000))
        for number: UInt64 in 2...40 { try source.fill(number...number) }
        let (asking, answering) = (try #require(target.machine.companion), try #require(source.machine.companion))
        var sizes: [Int] = []
        func fetch(_ snapshot: [UInt8], answers: Int) throws {
            while sizes.count < answers,
                let question = try asking.question(for: snapshot, formatVersion: WorkflowSnapshot.formatVersion)
            {
                let answer = try answering.answer(to: question)
                try asking.take(answer)
                sizes.append(answer.count)
            }
        }
        try fetch(source.snapshot(), answers: 7)
        try source.apply(.pruneRun(workflowID: "r40"))
        try source.fill(41...45)
        let snapshot = source.snapshot()
        try fetch(snapshot, answers: 100)
        try target.restart(from: snapshot)
        #expect(try target.backup() == source.backup() && target.machine.stateHash == source.machine.stateHash)
        #expect(try target.store.scan(.underTest).next(bytesMax: .max).count == 88)
        #expect(sizes.allSatisfy { $0 < 1_100_000 } && sizes.reduce(0, +) < 2_600_000)
    }

    @Test(
        "a fetch deletes the pruned rows of an earlier one, keeps the member's own, and can return to an older snapshot"
    )
    func abandonedFetch() throws {
        let (source, target) = (PagedBench(), PagedBench())
        for bench in [source, target] { try bench.fill(1...2) }
        for number: UInt64 in 3...40 { try source.fill(number...number) }
        let (asking, answering) = (try #require(target.machine.companion), try #require(source.machine.companion))
        func fetch(_ snapshot: [UInt8], answers: Int) throws {
            for _ in 0..<answers {
                guard let question = try asking.question(for: snapshot, formatVersion: WorkflowSnapshot.formatVersion)
                else { return }
                try asking.take(answering.answer(to: question))
            }
        }
        let (older, all, own) = (source.snapshot(), try source.backup(), try target.backup())
        let row = RowManifest.row(5, slot: 0)
        try fetch(older, answers: 5)
        #expect(try target.store.row(row, of: .underTest) != nil)
        try source.apply(.pruneFinished(keeping: WorkflowRetention(age: nil, count: 1), limit: 1_000))
        try fetch(source.machine.snapshotView().serialize(), answers: 1)
        #expect(try target.store.row(row, of: .underTest) == nil && target.backup() == own)
        try fetch(older, answers: 100)
        try target.restart(from: older)
        #expect(try target.backup() == all)
    }

    @Test("old runs are stored although new ones keep coming")
    func handWraps() throws {
        let bench = PagedBench()
        var eviction = Eviction()
        try bench.apply(Bench.register(1))
        for number: UInt64 in 1...3 { try bench.apply(Bench.start("r\(number)", run: number)) }
        for ids in [["r2"], ["r1", "r3"]] {
            for id in ids { try bench.apply(.controlRun(workflowID: id, .terminate, reason: "")) }
            try bench.apply(
                .storeRuns(eviction.choose(in: bench.state, cacheBytes: 0, retention: .forever, at: 0) ?? []))
        }
        #expect(bench.state.runs.storedCount == 3)
    }

    @Test("the leader spares finished runs that retention is about to remove")
    func briefLife() throws {
        let bench = PagedBench()
        try bench.apply(Bench.register(1))
        for number: UInt64 in 1...100 {
            try bench.apply(Bench.start("r\(number)", run: number))
            try bench.apply(.finishRun(Bench.address("r\(number)", run: number), .success([50])), epoch: 1)
        }
        func chosen(cache: Int = 40_000, keeping count: Int?, after seconds: Int64) -> Int? {
            var eviction = Eviction()
            return eviction.choose(
                in: bench.state, cacheBytes: cache, retention: WorkflowRetention(age: nil, count: count),
                at: bench.time + seconds * 1_000_000_000)?.count
        }
        #expect(chosen(cache: 100_000, keeping: nil, after: 1) == nil)
        #expect(chosen(keeping: 200, after: 1) == 0)
        #expect(
            [chosen(keeping: 200, after: 31), chosen(keeping: 1_000, after: 1), chosen(keeping: nil, after: 1)] == [
                63, 63, 63,
            ])
    }
}
