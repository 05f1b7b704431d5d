import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Small versions of a fleet with a million open runs.
@Suite("Many open runs, simulated", .timeLimit(.minutes(10)))
struct DormantRunTests {
    private static let go = WorkflowSignal<Int>("go")
    private static let quick = Workflow<Int, Int>("quick", version: 1) { number, context in
        try await context.step("only") { _ in number }
    }

    /// Counts how often functions began, and how often each run's step ran.
    private final class Tally: Sendable {
        let executions = Lock(0)
        let steps = Lock<[Int: Int]>([:])

        var nap: Workflow<Int, Int> {
            Workflow("nap", version: 1) { [self] number, context in
                executions.withLock { $0 += 1 }
                try await context.sleep(for: .seconds(86_400))
                try await context.step("after") { _ in steps.withLock { $0[number, default: 0] += 1 } }
                return number
            }
        }
    }

    private func withSleepers(
        _ count: Int, seed: UInt64 = Simulation.seeds(1)[0], restsAfter: Duration? = .seconds(1),
        _ body: @escaping @Sendable (SimulatedCluster, Tally) async throws -> Void
    ) async throws {
        let tally = Tally()
        let nap = tally.nap
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.restsAfter = restsAfter }
        try await withSimulation(seed: seed, nodes: 3, workflows: [nap, Self.quick], configure: configure) {
            simulation in
            try await withThrowingDiscardingTaskGroup { group in
                for caller in 0..<50 {
                    let node = try simulation.node(1 + caller % 3)
                    group.addTask {
                        for number in stride(from: caller, to: count, by: 50) {
                            _ = try await node.start(nap, id: "nap-\(number)", input: number)
                        }
                    }
                }
            }
            await simulation.advance(by: .seconds(3))
            #expect(tally.executions.withLock { $0 } == count)
            try await body(simulation, tally)
        }
    }

    @Test("a failover and a restart of all nodes replay no sleeping run, and each run wakes once")
    func restarts() async throws {
        try await withSleepers(1_500) { simulation, tally in
            simulation.crash(1, dropUnsynced: true)
            await simulation.advance(by: .seconds(5))
            #expect(try await simulation.owner(of: "nap-0") != 1)
            for node in [2, 3] { simulation.crash(node, dropUnsynced: true) }
            for node in 1...3 { simulation.restart(node) }
            #expect(try await simulation.submit(Self.quick, id: "quick", input: 7).result() == 7)
            await simulation.advance(by: .seconds(5))
            #expect(tally.executions.withLock { $0 } == 1_500)
            #expect(try await simulation.mostLookupsPerCommand <= 4_000)
            await simulation.skip(.seconds(86_400))
            try await simulation.runUntilComplete()
            #expect(tally.steps.withLock { $0.count == 1_500 && $0.values.allSatisfy { $0 == 1 } })
            try await simulation.untilConverged()
        }
    }

    @Test("a new workflow does not wait for a backlog of timers, and no command wakes more than a portion")
    func backlog() async throws {
        try await withSleepers(6_000) { simulation, tally in
            for node in 1...3 {
                simulation.crash(node)
                simulation.jumpWallClock(of: node, by: .seconds(86_400))
            }
            for node in 1...3 { simulation.restart(node) }
            try await simulation.wait(until: "the backlog drains") { tally.steps.withLock { !$0.isEmpty } }
            #expect(try await simulation.submit(Self.quick, id: "quick", input: 7).result() == 7)
            #expect(tally.steps.withLock { $0.count } < 3_000)
            try await simulation.runUntilComplete()
            #expect(tally.steps.withLock { $0.count } == 6_000)
            #expect(try await simulation.mostLookupsPerCommand <= 6 * WorkflowStateMachine.assignmentPortion)
        }
    }

    @Test("a backlog waits for an owner that makes no progress, so that its replica cannot fall ever further behind")
    func slowOwner() throws {
        var bench = Bench()
        try bench.run(Bench.register(1))
        let ids = (0..<2_000).map { "\($0)" }
        for id in ids { try bench.run(Bench.start(id)) }
        try bench.suspend(ids, until: 2_000)
        bench.machine.roleDidChange(isLeader: true)
        bench.time = 60_000_000_000
        try bench.run(.assignRuns(limit: 1_000, wakes: true))
        bench.machine.didApplyBatch()
        var counts: [Int] = []
        for seconds in [0, 1, 6] {
            let now = MonotonicTime(nanoseconds: 0).advanced(by: .seconds(seconds))
            counts.append(bench.machine.lateRuns.count(in: bench.state, at: now))
            try bench.run(.startTimer(Bench.address("0"), StepKey("t", 0), .at(1)), epoch: 2)
        }
        #expect(counts == [1_000, 999, 0])
    }

    @Test("runs that are in memory move in portions, and all arrive although the next leader crashes too")
    func orphans() async throws {
        try await withSleepers(4_500, restsAfter: nil) { simulation, tally in
            simulation.crash(1, dropUnsynced: true)
            try await simulation.wait(until: "runs move") { tally.executions.withLock { $0 } > 4_500 }
            simulation.restart(1)
            simulation.crash(2, dropUnsynced: true)
            try await simulation.wait(until: "the survivors own all runs") {
                let executors = try await simulation.machine(on: 3) { $0.executors }
                return executors.filter { $0.node != NodeID(2) }.map(\.ownedRuns).reduce(0, +) == 4_500
            }
            #expect(try await simulation.mostLookupsPerCommand <= 6 * WorkflowStateMachine.assignmentPortion)
            await simulation.skip(.seconds(86_400))
            try await simulation.runUntilComplete()
            #expect(tally.steps.withLock { $0.count == 4_500 && $0.values.allSatisfy { $0 == 1 } })
        }
    }

    @Test("nodes whose applies are slow do not cause a failover loop")
    func slowApplies() async throws {
        try await withSleepers(3_000) { simulation, tally in
            var seen = [Int](repeating: 0, count: 4)
            for node in 1...3 { seen[node] = try await simulation.machine(on: node) { $0.state.runs.lookups } }
            simulation.pause(3)
            await simulation.advance(by: .seconds(3))
            simulation.resume(3)
            // Each node stalls for a millisecond per run that it has looked up. One pass over a node's runs takes seconds.
            for _ in 0..<100 {
                for node in 1...3 {
                    let lookups = try await simulation.machine(on: node) { $0.state.runs.lookups }
                    simulation.pause(node)
                    await simulation.advance(by: .milliseconds(1 + lookups - seen[node]))
                    simulation.resume(node)
                    seen[node] = lookups
                }
                await simulation.advance(by: .milliseconds(100))
            }
            let executors = try await simulation.machine(on: 1) { $0.executors }
            #expect(executors.map(\.registration) == [1, 1, 2] && executors.allSatisfy(\.isAlive))
            #expect(tally.executions.withLock { $0 } == 3_000)
        }
    }

    @Test("a node that stalls again and again gets runs less and less often, and at once when no other is left")
    func flapping() async throws {
        try await withSleepers(3) { simulation, _ in
            for _ in 0..<12 {
                simulation.pause(3)
                await simulation.advance(by: .seconds(2))
                simulation.resume(3)
                await simulation.advance(by: .milliseconds(500))
            }
            let registrations = try await simulation.machine(on: 1) { $0.executors[2].registration }
            #expect(registrations <= 8)
            for node in [1, 2] { simulation.crash(node) }
            simulation.restart(1, workflows: [])
            let begin = simulation.world.now
            #expect(try await simulation.submit(Self.quick, id: "quick", input: 7).result() == 7)
            #expect(begin.duration(to: simulation.world.now) < .seconds(5))
        }
    }

    @Test("a sleeping run is parked while no node has its code, and a deploy that has it again replays nothing")
    func deploys() async throws {
        try await withSleepers(30) { simulation, tally in
            for workflows in [[Self.quick], [Self.quick, tally.nap]] {
                for node in 1...3 {
                    await simulation.stop(node)
                    simulation.restart(node, workflows: workflows)
                    try await simulation.untilFormed()
                }
                let status: WorkflowStatus = workflows.count == 1 ? .parked : .running
                let node = try simulation.node(2)
                #expect(try await node.describe("nap-7").info.status == status)
                #expect(try await node.count().byStatus == [status: 30])
                #expect(try await node.list(WorkflowFilter(status: status)).runs.count == 30)
            }
            #expect(tally.executions.withLock { $0 } == 30)
        }
    }

    @Test("a dormant run can be cancelled, terminated, paused and moved to another cluster")
    func controls() async throws {
        try await withSleepers(30) { simulation, tally in
            let expected: [(WorkflowAction, WorkflowStatus)] = [
                (.cancel, .cancelled), (.terminate, .terminated), (.pause, .paused),
            ]
            for (number, (action, status)) in expected.enumerated() {
                _ = try await simulation.control("nap-\(number)", action)
                #expect(try await simulation.status(of: "nap-\(number)") == status)
            }
            try await simulation.migrate(to: [1, 2, 3])
            try await simulation.untilFirstClusterIsSealed()
            #expect(tally.executions.withLock { $0 } == 31, "only the cancellation needs a replay")
            await simulation.skip(.seconds(86_400))
            _ = try await simulation.control("nap-2", .resume)
            try await simulation.runUntilComplete()
            #expect(tally.steps.withLock { $0.keys.sorted() } == Array(2..<30))
        }
    }

    @Test("a signal is never lost, whenever it meets the suspension of its run", arguments: Simulation.seeds(4))
    func signals(seed: UInt64) async throws {
        let inbox = Workflow<Int, Int>("inbox", version: 1) { count, context in
            var sum = 0
            for _ in 0..<count {
                sum += try await context.receive(Self.go)
                try await context.checkpoint("sum", sum)
            }
            return sum
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.restsAfter = .milliseconds(10) }
        try await withSimulation(seed: seed, nodes: 3, workflows: [inbox], configure: configure) { simulation in
            let run = try await simulation.submit(inbox, id: "a", input: 40)
            for sum in 1...40 {
                // The wait is announced after a second, and the suspension follows within 100 ms.
                await simulation.advance(by: simulation.world.random(in: .milliseconds(950) ... .milliseconds(1_200)))
                try await simulation.signal("a", Self.go, 1)
                try await simulation.wait(until: "signal \(sum) is received", within: .seconds(2)) {
                    try await simulation.node(1).describe("a").checkpoints.first?.count == UInt64(sum)
                }
            }
            #expect(try await run.result() == 40)
            #expect(try await simulation.node(1).describe("a").epoch > 1, "the run was dormant at times")
        }
    }

    @Test("a child's end and an awakeable are never lost at the suspension either", arguments: Simulation.seeds(4))
    func completions(seed: UInt64) async throws {
        let tokens = Lock<[String]>([])
        let child = Workflow<Int, Int>("child", version: 1) { milliseconds, context in
            try await context.step("work") { try await $0.clock.sleep(for: .milliseconds(milliseconds)) }
            return 1
        }
        let parent = Workflow<Int, Int>("parent", version: 1) { milliseconds, context in
            let first = try await context.child(child, name: "child", input: milliseconds).result()
            let answer = try await context.awakeable("answer", as: Int.self)
            try await context.step("token") { _ in tokens.withLock { $0.append(answer.token) } }
            return first + (try await answer.value())
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.restsAfter = .milliseconds(10) }
        try await withSimulation(seed: seed, nodes: 3, workflows: [parent, child], configure: configure) { simulation in
            for number in 0..<40 {
                let run = try await simulation.submit(parent, id: "\(number)", input: 3 * number)
                try await simulation.wait(until: "a token", within: .seconds(2)) { tokens.withLock(\.count) > number }
                await simulation.advance(by: simulation.world.random(in: .zero ... .milliseconds(1_200)))
                try await simulation.resolve(tokens.withLock { $0[number] }, 2)
                #expect(try await simulation.result(of: run.workflowID, as: Int.self, timeout: .seconds(2)) == 3)
            }
        }
    }

    @Test("timers and backoffs end on time while other runs fill the memory, also under a leader that got a snapshot")
    func punctual() async throws {
        let lateness = Lock<[Duration]>([])
        let busy = Workflow<Int, Int>("busy", version: 1) { number, context in
            try await context.step("long") { try await $0.clock.sleep(for: .seconds(3_600)) }
            return number
        }
        let timed = Workflow<Int64, Int>("timed", version: 1) { due, context in
            try await context.sleep(until: WallTime(nanoseconds: due))
            var policy = RetryPolicy(attempts: 2)
            policy.delay = .seconds(20)
            return try await context.step("twice", retry: policy) { step in
                guard step.attempt == 1 else { return step.attempt }
                let now = context.execution.environment.loop.wallNow.nanoseconds
                lateness.withLock { $0.append(.nanoseconds(now - due)) }
                throw Semantics.Declined()
            }
        }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { configuration in
            (configuration.limits.restsAfter, configuration.limits.replayedBodiesMax) = (.seconds(1), 2)
            (configuration.groups.snapshotThreshold, configuration.groups.entriesKeptBehindSnapshot) = (200, 1)
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [busy, timed], configure: configure) { simulation in
            simulation.crash(3)
            let due = try await simulation.node(1).running().core.loop.wallNow.nanoseconds + 60_000_000_000
            for number in 0..<900 { try await simulation.submit(timed, id: "timed-\(number)", input: due) }
            await simulation.advance(by: .seconds(3))
            simulation.restart(3)
            try await simulation.untilConverged()
            for number in 0..<12 { try await simulation.submit(busy, id: "busy-\(number)", input: number) }
            simulation.crash(1)
            for number in 0..<900 {
                #expect(try await simulation.result(of: "timed-\(number)", as: Int.self, timeout: .seconds(200)) == 2)
            }
            let late = lateness.withLock { $0.sorted() }
            #expect(late.count == 900 && late[0] >= .zero && late[899] < .seconds(1), "\(late[0]) to \(late[899])")
        }
    }

    @Test("runs that rested before an upgrade become dormant after it, and only then can lists use an ID prefix")
    func upgrade() async throws {
        let tally = Tally()
        let nap = tally.nap
        try await withSimulation(seed: Simulation.seeds(1)[0], nodes: 0, workflows: []) { simulation in
            let level = Lock(FeatureLevel.release2)
            simulation.configure = { configuration in
                configuration.limits.restsAfter = .seconds(1)
                configuration.featureLevel = level.withLock { $0 }
            }
            for _ in 0..<3 { simulation.addNode(workflows: [nap]) }
            try await simulation.untilFormed()
            for number in 0..<12 { try await simulation.submit(nap, id: "nap-\(number)", input: number) }
            await simulation.advance(by: .seconds(10))
            var filter = WorkflowFilter()
            filter.idPrefix = "nap-1"
            #expect(try await simulation.machine(on: 1) { $0.state.assignments.dormant.isEmpty })
            #expect((try? await simulation.node(1).list(filter)) == nil)
            level.withLock { $0 = FeatureLevel.newest }
            for node in 1...3 {
                await simulation.stop(node)
                simulation.restart(node)
                await simulation.advance(by: .seconds(5))
            }
            try await simulation.wait(until: "no run has an owner") {
                try await simulation.machine(on: 1) { $0.executors.allSatisfy { $0.ownedRuns == 0 } }
            }
            #expect(try await simulation.node(1).list(filter).runs.map(\.workflowID) == ["nap-1", "nap-10", "nap-11"])
            await simulation.skip(.seconds(86_400))
            try await simulation.runUntilComplete()
            #expect(tally.steps.withLock { $0.count } == 12)
        }
    }
}

extension SimulatedCluster {
    fileprivate func machine<Result: Sendable>(
        on number: Int, _ body: @escaping @Sendable (WorkflowStateMachine) -> Result
    ) async throws -> Result {
        try await node(number).running().engines.engine(of: GroupID.common).environment.withMachine(body)
    }

    fileprivate var mostLookupsPerCommand: Int {
        get async throws {
            var most = 0
            for number in runningNodes { most = max(most, try await machine(on: number) { $0.mostLookupsPerCommand }) }
            return most
        }
    }
}
