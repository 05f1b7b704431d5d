import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Assignment in portions, and dormant runs", .timeLimit(.minutes(5)))
struct AssignmentTests {
    private static let key = RunKey("default", "0")

    /// Node 1 owns `count` runs, and node 2 owns none.
    private func group(count: Int) throws -> Bench {
        var bench = Bench()
        try bench.run(Bench.register(1))
        for number in 0..<count { try bench.run(Bench.start("\(number)")) }
        try bench.run(Bench.register(2))
        return bench
    }

    private static func signal(_ number: UInt64 = 1) -> WorkflowOperation {
        .message(.send(.init(workflowID: "0", box: Mailbox(.signal, "go"), value: [49], sender: "s", number: number)))
    }

    @Test("the work of losing a node does not grow with its runs, and each of them moves once")
    func portions() throws {
        var most: [Int] = []
        for count in [1_000, 4_000] {
            var bench = try group(count: count)
            try bench.run(.loseExecutor(node: NodeID(1), registration: 1))
            try bench.run(Bench.register(1, boot: 2))
            #expect(bench.state.check() == nil)
            while !bench.state.unassigned(limit: 1).orphans.isEmpty {
                try bench.run(.assignRuns(limit: 100, wakes: true))
            }
            #expect(bench.state.runs.inStartOrder().allSatisfy { $0.run.epoch == 2 && $0.run.interruptedAt != 0 })
            #expect(bench.machine.executors.map(\.ownedRuns).reduce(0, +) == count)
            most.append(bench.machine.mostLookupsPerCommand)
        }
        #expect(most[0] == most[1] && most[0] > 0)
    }

    @Test("a command from before the upgrade moves all runs at once, as older nodes do")
    func olderLevel() throws {
        var bench = try group(count: 1_000)
        try bench.apply([.loseExecutor(node: NodeID(1), registration: 1)], level: FeatureLevel.release2)
        #expect(bench.machine.executors.map(\.ownedRuns) == [0, 1_000])
    }

    @Test("parked runs get a returning node in portions")
    func parked() throws {
        var bench = Bench()
        try bench.run(Bench.register(1))
        try bench.run(.loseExecutor(node: NodeID(1), registration: 1))
        for number in 0..<600 { try bench.run(Bench.start("\(number)")) }
        try bench.run(Bench.register(1, boot: 2))
        #expect(bench.machine.count(of: .running) == WorkflowState.inlineAssignmentsMax)
        try bench.run(.assignRuns(limit: 1_000, wakes: false))
        #expect(bench.machine.count(of: .running) == 600 && bench.state.check() == nil)
    }

    @Test("a restarted node does not own an orphan, which a signal assigns at once and a pause does not return to it")
    func orphans() throws {
        var bench = try group(count: 300)
        try bench.run(Bench.register(1, boot: 2))
        let (signalled, paused) = (RunKey("default", "298"), RunKey("default", "299"))
        #expect(!bench.state.isOwned(try #require(bench.state.runs[paused]), by: NodeID(1)))
        try bench.run(
            .message(.send(.init(workflowID: "298", box: Mailbox(.signal, "go"), value: [49], sender: "s", number: 1))))
        try bench.run(.controlRun(workflowID: "299", .pause, reason: ""))
        try bench.run(.controlRun(workflowID: "299", .resume, reason: ""))
        #expect(bench.state.runs[signalled]?.epoch == 2 && bench.state.runs[paused]?.epoch == 2)
        #expect(bench.state.check() == nil)
    }

    @Test("a replica restored from a snapshot assigns orphans and dormant runs as the others do")
    func snapshot() throws {
        var bench = try group(count: 700)
        try bench.suspend((0..<100).map { "\($0)" }, until: 5_000)
        try bench.run(.loseExecutor(node: NodeID(1), registration: 1))
        var restored = Bench()
        restored.machine.restore(
            try WorkflowStateMachine.decode(
                bench.machine.snapshotView().serialize(), formatVersion: WorkflowStateMachine.formatVersion))
        (bench.time, restored.time) = (5_000, 5_000)
        try bench.run(.assignRuns(limit: 400, wakes: true))
        try restored.run(.assignRuns(limit: 400, wakes: true))
        #expect(bench.machine.stateHash == restored.machine.stateHash)
        #expect(restored.machine.executors.map(\.ownedRuns) == [0, 656] && restored.state.check() == nil)
    }

    @Test("a failover does not touch a dormant run, which shows its next owner, or parked if there is none")
    func dormant() throws {
        var bench = try group(count: 1)
        try bench.suspend(["0"], until: nil)
        #expect(bench.state.visibleRun(Self.key)?.owner == NodeID(1))
        #expect(
            try bench.run(.startTimer(Bench.address("0"), StepKey("t", 0), .at(1)), epoch: 1).refusal == .staleOwner)
        try bench.run(.loseExecutor(node: NodeID(1), registration: 1))
        #expect(bench.state.visibleRun(Self.key)?.owner == NodeID(2) && bench.machine.count(of: .running) == 1)
        try bench.run(.loseExecutor(node: NodeID(2), registration: 1))
        #expect(bench.state.visibleRun(Self.key)?.status == .parked && bench.machine.count(of: .parked) == 1)
        #expect(
            bench.list(WorkflowFilter(status: .parked)) == ["0"] && bench.list(WorkflowFilter(status: .running)) == [])
        try bench.run(Bench.register(2, boot: 2))
        #expect(bench.state.runs[Self.key]?.epoch == 1 && bench.machine.count(of: .running) == 1)
        try bench.run(Self.signal())
        let woken = try #require(bench.state.runs[Self.key])
        #expect(bench.state.isOwned(woken, by: NodeID(2)) && woken.epoch == 2 && woken.interruptedAt == 0)
    }

    @Test(
        "an event that overtakes the suspension keeps the run awake, and one after it wakes the run",
        arguments: [signal(), .controlRun(workflowID: "0", .cancel, reason: "")], [true, false])
    func race(event: WorkflowOperation, overtakes: Bool) throws {
        var bench = try group(count: 1)
        let suspension = WorkflowOperation.suspendRuns([.init(try #require(bench.state.runs[Self.key]), wakeAt: nil)])
        // The last one is a retried proposal.
        for operation in overtakes ? [event, suspension] : [suspension, event, suspension] { try bench.run(operation) }
        #expect(bench.state.isOwned(try #require(bench.state.runs[Self.key]), by: NodeID(1)))
    }

    @Test("dormant runs wake in the order of their times, and none early")
    func order() throws {
        var bench = try group(count: 3)
        for (id, time) in [("0", 3_000), ("1", 2_000), ("2", 9_000)] { try bench.suspend([id], until: Int64(time)) }
        bench.time = 3_000
        var dormant: [[Bool]] = []
        for _ in 0..<3 {
            try bench.run(.assignRuns(limit: 1, wakes: true))
            dormant.append(bench.state.runs.inStartOrder().map(\.run.isDormant))
        }
        #expect(dormant == [[true, false, true], [false, false, true], [false, false, true]])
    }

    @Test("an operator's pause of a suspect is not reported as a crash")
    func pausedSuspect() throws {
        var bench = try group(count: 1)
        try bench.run(.trap(TrapReport(run: Bench.address("0"), epoch: 1, node: NodeID(1), part: "s")))
        try bench.run(.controlRun(workflowID: "0", .pause, reason: ""))
        #expect(bench.state.runs[Self.key]?.traps != nil && bench.state.trapped(limit: 10).isEmpty)
    }
}
