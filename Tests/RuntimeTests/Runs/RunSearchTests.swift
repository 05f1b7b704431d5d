import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Indexed lists and counts", .timeLimit(.minutes(5)))
struct RunSearchTests {
    private static let rare = WorkflowType("rare", version: 1)
    private static let job = WorkflowType("$job", version: 1)

    private func filter(
        status: WorkflowStatus? = nil, type: String? = nil, customer: String? = nil, prefix: String? = nil
    ) -> WorkflowFilter {
        var filter = WorkflowFilter(status: status, type: type, attributes: customer.map { ["customer": $0] } ?? [:])
        filter.idPrefix = prefix
        return filter
    }

    private func setCustomer(_ customer: String?, of id: String, step: UInt64) -> WorkflowOperation {
        .composition(
            .setAttributes(Bench.address(id), StepKey("$attributes", step), ["customer": customer.map { ByteText($0) }])
        )
    }

    @Test("a search for ten of 5,000 runs examines only those ten")
    func selective() throws {
        var bench = Bench()
        try bench.run(Bench.register(1, [Bench.type, Self.rare]))
        for number in 0..<5_000 {
            let id = "order-\(number / 10)/\(number)"
            try bench.run(Bench.start(id, number / 10 == 321 ? Self.rare : Bench.type))
            try bench.run(setCustomer("c\(number / 10)", of: id, step: 0), epoch: 1)
        }
        let expected = (3_210..<3_220).map { "order-321/\($0)" }
        let filters = [
            filter(type: "rare"), filter(customer: "c321"), filter(prefix: "order-321/"),
            filter(status: .running, customer: "c321", prefix: "order"),
        ]
        for filter in filters {
            let before = bench.state.runs.lookups
            #expect(bench.list(filter) == expected, "\(filter)")
            #expect(RunCensus(bench.state, filter).count == [.running: 10], "\(filter)")
            #expect(bench.state.runs.lookups - before <= 30, "\(filter)")
        }
    }

    @Test("a list without internal runs, or of several rare statuses, does not examine the other runs")
    func unions() throws {
        var bench = Bench()
        try bench.run(Bench.register(1, [Bench.type, Self.rare, Self.job]))
        try bench.run(Bench.start("a", Bench.type))
        for number in 0..<3_000 { try bench.run(Bench.start("$job/\(number)", Self.job)) }
        try bench.run(Bench.start("b", Self.rare))
        try bench.run(.controlRun(workflowID: "a", .terminate, reason: ""))
        try bench.run(.controlRun(workflowID: "b", .pause, reason: ""))
        var visible = WorkflowFilter()
        visible.excludesInternal = true
        for filter in [visible, WorkflowFilter(statuses: [.paused, .terminated])] {
            let before = bench.state.runs.lookups
            #expect(bench.list(filter, order: .newest) == ["b", "a"], "\(filter)")
            #expect(RunCensus(bench.state, filter).count == [.paused: 1, .terminated: 1], "\(filter)")
            #expect(bench.state.runs.lookups - before <= 10, "\(filter)")
        }
    }

    @Test("every filter finds what a scan finds, after random changes", arguments: Simulation.seeds(3))
    func random(seed: UInt64) throws {
        var state = seed
        func below(_ bound: Int) -> Int {
            state = state &* 6_364_136_223_846_793_005 &+ 1_442_695_040_888_963_407
            return Int(state >> 33) % bound
        }
        var bench = Bench()
        try bench.run(Bench.register(1, [Bench.type, Self.rare, Self.job]))
        let prefixes = ["a", "ab", "b", "é", "e\u{301}"] + Array(repeating: "z", count: 30)
        for step in 0..<UInt64(6_000) {
            let number = below(1_500)
            let id = "\(prefixes[number % prefixes.count])\(number)"
            let epoch = bench.state.runs[RunKey("default", id)]?.epoch ?? 0
            switch below(10) {
            case 0: try bench.run(Bench.start(id, Self.job))
            case 1..<4: try bench.run(Bench.start(id, number.isMultiple(of: 20) ? Self.rare : Bench.type))
            case 4, 5: try bench.run(setCustomer([nil, "x", "y", ""][below(4)], of: id, step: step), epoch: epoch)
            case 6: try bench.run(.controlRun(workflowID: id, [.pause, .resume, .terminate][below(3)], reason: ""))
            case 7: try bench.suspend([id], until: nil)
            case 8: try bench.run(.pruneRun(workflowID: id))
            default:
                let next = CompositionOperation.Continuation(
                    run: Bench.address(id), type: Bench.type, input: [49], formerID: RunID(high: 8, low: step))
                try bench.run(.composition(.continueRun(next)), epoch: epoch)
            }
        }
        // Dormant runs of the rare type look parked from here on.
        try bench.run(Bench.register(1, boot: 2))
        #expect(bench.state.check() == nil, "seed \(seed)")
        let all = bench.state.runs.inStartOrder().compactMap { key, _ in bench.state.visibleRun(key).map { (key, $0) } }
        for _ in 0..<150 {
            var filter = filter(
                status: [nil, nil, .running, .parked, .paused, .continued][below(6)],
                type: [nil, "w", "rare"][below(3)],
                customer: [nil, nil, "x", ""][below(4)], prefix: [nil, "", "a", "ab", "é", "e", "q"][below(7)])
            if below(2) == 0 { filter.statuses = WorkflowStatus.allCases.filter { _ in below(3) == 0 } }
            filter.excludesInternal = below(2) == 0
            let found = all.filter { filter.includes($1, $0, status: $1.status) }
            let ids = found.map(\.0.workflowID.text)
            #expect(bench.list(filter) == ids, "seed \(seed): \(filter)")
            #expect(bench.list(filter, order: .newest) == ids.reversed(), "seed \(seed): \(filter)")
            let counts = Dictionary(grouping: found, by: \.1.status).mapValues(\.count)
            #expect(RunCensus(bench.state, filter).count == counts, "seed \(seed): \(filter)")
        }
    }
}
