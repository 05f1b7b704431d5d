import Flotilla
import FlotillaFleet
import FlotillaIO
import FlotillaNode
import FlotillaSimulation

/// An operator who holds the fleet, takes backups, applies settings again and runs bulk operations, under faults.
/// Touched on the simulation's thread only.
final class QueueOperator: @unchecked Sendable {
    // Unchecked: see above.
    static let tick = Workflow<Int, Int>("tick", version: 1) { input, _ in input }
    static let parent = Workflow<Int, Int>("parent", version: 1) { input, context in
        try await context.child(tick, input: input, options: StartOptions(queue: spare)).result()
    }
    private static let spare = "spare"
    private static let pulse = "pulse"
    private static let patience: Duration = .seconds(240)

    private let nodes: WorkflowNodes
    private let oracle: QueueOracle
    private(set) var backup: [UInt8]?

    init(_ nodes: WorkflowNodes, _ oracle: QueueOracle) { (self.nodes, self.oracle) = (nodes, oracle) }

    /// - Parameter jobs: returns the runs that may be disturbed.
    func operate(until end: MonotonicTime, on jobs: () -> [QueueOracle.Job]) async throws {
        let world = nodes.world
        while world.now < end {
            try await world.sleep(for: .milliseconds(Int64(world.random(below: 3_000)) + 1))
            guard let node = nodes.anyNode() else { continue }
            let (choice, targets) = (Int(world.random(below: 9)), Array(jobs().suffix(4)))
            _ = try? await nodes.withTimeLimit(.seconds(3)) { [self] in try await act(choice, on: targets, node) }
        }
    }

    private func act(_ choice: Int, on targets: [QueueOracle.Job], _ node: Node) async throws {
        switch choice {
        case 0: try await node.holdFleet()
        case 1, 2: try await node.resumeFleet()
        case 3:
            var bytes: [UInt8] = []
            try await node.backUp { bytes += $0 }
            backup = bytes
        case 4:
            for (name, limits) in QueueOracle.limits.sorted(by: { $0.key < $1.key }) {
                try await node.setQueue(name, limits)
            }
            try await setSchedule(on: node)
        case 5: try await node.bulk.start(BulkRequest(.resume, WorkflowFilter()))
        default:
            var request = BulkRequest([.cancel, .terminate, .pause][choice - 6], WorkflowFilter())
            request.ids = targets.map(\.id)
            for job in targets { oracle.disturb(job, mayEnd: request.action != .pause) }
            try await node.bulk.start(request)
        }
    }

    /// Leaves the fleet as the faults and the operator have left it, until nothing has changed for a minute. The status must
    /// then fail if a run is open that nobody has paused, or if the schedule has not fired.
    func checkStuckWork() async throws {
        var last: (open: [String], fired: Int)?
        while oracle.failure == nil {
            let (open, fired, problems) = try await nodes.insisting("the open runs are known", within: Self.patience) {
                node in
                let page = try await node.list(
                    WorkflowFilter(statuses: [.running, .parked], type: "queued"), limit: 1_000)
                guard !page.isPartial else { throw ScenarioFailure("\(page.unavailable) do not respond") }
                let fired = try await node.schedule(Self.pulse).fired
                let problems = try await node.facts(maxAge: .zero).problems
                return (page.runs.map(\.workflowID).sorted(), fired, problems)
            }
            if let last, last.open == open {
                guard problems.isEmpty, !open.isEmpty || last.fired == fired else { return }
                throw ScenarioFailure("\(open.isEmpty ? [Self.pulse] : open) are stuck, and the status has no problem")
            }
            last = (open, fired)
            try await nodes.world.sleep(for: .seconds(60))
        }
    }

    /// Sets a schedule as a program does at each start.
    func setSchedule(on node: Node) async throws {
        let schedule = Schedule("tick", everySeconds: 15, input: 0)
        do {
            try await node.createSchedule(Self.pulse, schedule)
        } catch let error as WorkflowError where error.code == .conflict {
            try await node.changeSchedule(Self.pulse, .replace(schedule))
        }
    }

    /// Stops a run and a schedule in one of several ways. The status must say so after a minute, and not after the repair.
    func checkStatus() async throws {
        let (way, options) = (nodes.world.random(below: 3), StartOptions(queue: Self.spare))
        try await nodes.insisting("the spare queue has a run", within: Self.patience) { node in
            try await node.setQueue(Self.spare, .init(concurrency: way == 0 ? 1 : 0))
            try await node.start(Self.parent, id: "stuck", input: 1, options: options)
            var schedule = Schedule("tick", everySeconds: 20, input: 0)
            (schedule.options, schedule.overlap) = (options, .allow)
            if try await !node.schedules().contains(where: { $0.name == "ticks" }) {
                try await node.createSchedule("ticks", schedule)
            }
            if way == 2 { try await node.deleteQueue(Self.spare, force: true) }
        }
        try await expectAfterAMinute(way == 2 ? [.queueBlocked, .scheduleFailing] : [.queueBlocked])
        try await nodes.insisting("the stuck run has completed", within: Self.patience) { node in
            try await node.setQueue(Self.spare, .init())
            _ = try await node.result(of: "stuck", as: Int.self, timeout: .seconds(10))
        }
        try await expectAfterAMinute([])
    }

    private func expectAfterAMinute(_ expected: [FleetProblem.Code]) async throws {
        try await nodes.world.sleep(for: .seconds(60))
        let problems = try await nodes.insisting("the status is known", within: Self.patience) {
            try await $0.facts(maxAge: .zero).problems
        }
        guard problems.map(\.code).filter({ $0 == .queueBlocked || $0 == .scheduleFailing }) == expected else {
            throw ScenarioFailure("the status has \(problems), and not \(expected)")
        }
    }
}
