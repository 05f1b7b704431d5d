import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// An ID runs once although retention removes its run, on whole nodes.
@Suite("The ID window", .timeLimit(.minutes(10)))
struct IDWindowTests {
    /// Counts the executions of its step by workflow ID.
    private final class Ledger: Sendable {
        let charges = Lock<[String: Int]>([:])

        var workflow: Workflow<Int, Int> {
            Workflow<Int, Int>("charge", version: 1) { [self] input, context in
                try await context.step("charge") { _ in
                    self.charges.withLock { $0[context.workflowID, default: 0] += 1 }
                    return input
                }
            }
        }

        var total: Int { charges.withLock { $0.values.reduce(0, +) } }
    }

    @Sendable private static func keepTwo(_ configuration: inout NodeConfiguration) {
        configuration.retention = WorkflowRetention(count: 2)
        configuration.idWindow = .hours(24)
        configuration.limits.prunePortion = 7
        configuration.groups.snapshotThreshold = 40
        configuration.groups.entriesKeptBehindSnapshot = 5
    }

    private func charge(_ numbers: Range<Int>, _ ledger: Ledger, _ simulation: SimulatedCluster) async throws {
        for number in numbers { try await simulation.submit(ledger.workflow, id: "o\(number)", input: number) }
        try await simulation.runUntilComplete()
    }

    /// Starts the IDs again, and fails if that creates a run.
    /// - Returns: how many have answered that they have already run; the others still have their runs.
    @discardableResult
    private func startAgain(_ numbers: Range<Int>, _ ledger: Ledger, _ simulation: SimulatedCluster) async throws -> Int
    {
        var remembered = 0
        for number in numbers {
            do {
                let run = try await simulation.submit(ledger.workflow, id: "o\(number)", input: number)
                #expect(run.started.existed, "o\(number) runs again")
            } catch let error as WorkflowError where error.hasAlreadyRun {
                remembered += 1
            }
        }
        return remembered
    }

    private func untilLeft(atMost count: Int, _ simulation: SimulatedCluster) async throws {
        try await simulation.wait(until: "retention has left \(count) runs") {
            try await simulation.ask { try await $0.list(limit: 1_000).runs.count } <= count
        }
    }

    /// The remembered IDs of each execution cluster, by one of its replicas.
    private func remembered(_ simulation: SimulatedCluster) async throws -> [RememberedIDs] {
        var found: [GroupID: RememberedIDs] = [:]
        for group in simulation.runningNodes.flatMap(simulation.hostedGroups) where group.identity.kind == .workflow {
            found[group.identity.group] = try await group.withState {
                ($0 as? WorkflowStateMachine)?.state.rememberedIDs
            }
        }
        return found.sorted { $0.key < $1.key }.map(\.value)
    }

    @Test("no ID runs again after retention, whichever node fails or restarts from a snapshot, until its window ends")
    func failover() async throws {
        for seed in Simulation.seeds(4) {
            let ledger = Ledger()
            try await withSimulation(seed: seed, nodes: 3, workflows: [ledger.workflow], configure: Self.keepTwo) {
                simulation in
                for victim in 1...3 {
                    // It misses so many entries that it needs a snapshot.
                    simulation.crash(victim, dropUnsynced: true)
                    try await charge((victim - 1) * 15..<victim * 15, ledger, simulation)
                    try await startAgain(0..<victim * 15, ledger, simulation)
                    simulation.restart(victim)
                }
                try await untilLeft(atMost: 2, simulation)
                let charged = ledger.total
                for node in simulation.nodes { simulation.crash(node, dropUnsynced: true) }
                for node in simulation.nodes { simulation.restart(node) }
                try await simulation.untilConverged()
                await simulation.skip(.hours(23))
                #expect(try await startAgain(0..<45, ledger, simulation) == 43 && ledger.total == charged)
                await simulation.skip(.hours(1))
                try await simulation.wait(until: "the IDs are forgotten") {
                    try await remembered(simulation)[0].count == 0
                }
                #expect(try await !simulation.submit(ledger.workflow, id: "o0", input: 0).started.existed)
                try await simulation.untilConverged()
            }
        }
    }

    @Test("remembered IDs follow their slots when the tenth node joins while nodes crash, and a prune frees one there")
    func tenthNode() async throws {
        for seed in Simulation.seeds(2) {
            let ledger = Ledger()
            try await withSimulation(seed: seed, nodes: 9, workflows: [ledger.workflow], configure: Self.keepTwo) {
                simulation in
                try await charge(0..<30, ledger, simulation)
                simulation.addNode(workflows: [ledger.workflow])
                try await simulation.wait(until: "slots begin to move") {
                    try await simulation.fleet(1).slots.counts.count > 1
                }
                let victim = 2 + Int(simulation.world.random(below: 9))
                simulation.crash(victim, dropUnsynced: true)
                try await startAgain(0..<30, ledger, simulation)
                simulation.restart(victim)
                try await charge(30..<45, ledger, simulation)
                try await simulation.wait(until: "the first cluster is gone", within: .seconds(180)) {
                    let fleet = try await simulation.fleet(1)
                    return fleet.mode == .twoTier && fleet.clusters[ExecutionCluster.common] == nil
                }
                try await untilLeft(atMost: 4, simulation)
                #expect(try await startAgain(0..<45, ledger, simulation) == 41)
                try await simulation.node(3).prune("o1")
                #expect(try await !simulation.submit(ledger.workflow, id: "o1", input: 1).started.existed)
            }
        }
    }

    @Test("IDs of runs that are placed away from home are remembered, and survive the drain of a cluster")
    func awayFromHome() async throws {
        for seed in Simulation.seeds(2) {
            let ledger = Ledger()
            try await withSimulation(seed: seed, nodes: 4, workflows: [ledger.workflow], configure: Self.keepTwo) {
                simulation in
                try await charge(0..<10, ledger, simulation)
                try await simulation.migrate(to: [2, 3, 4])
                simulation.crash(3)
                try await simulation.untilFirstClusterIsSealed()
                simulation.restart(3)
                _ = try await simulation.node(1).createCluster(on: [1, 2, 3].map { NodeID($0) })
                for number in 10..<40 {
                    try await charge(number..<number + 1, ledger, simulation)
                    // These race with the releases of the runs that are just being removed.
                    try await startAgain(number - 6..<number, ledger, simulation)
                }
                let kept = 2 * (try await simulation.node(1).clusters().count)
                try await untilLeft(atMost: kept, simulation)
                #expect(try await startAgain(0..<40, ledger, simulation) >= 40 - kept)
                for number in 10..<14 {
                    try await simulation.node(1).prune("o\(number)")
                    #expect(try await !simulation.submit(ledger.workflow, id: "o\(number)", input: 1).started.existed)
                }
            }
        }
    }

    @Test("a fleet frees IDs as released versions do until its last node is upgraded, and remembers them from then on")
    func upgrade() async throws {
        let ledger = Ledger()
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.configure = {
                Self.keepTwo(&$0)
                $0.featureLevel = FeatureLevel.release2
            }
            for _ in 1...3 { simulation.addNode(workflows: [ledger.workflow]) }
            try await simulation.untilFormed()
            simulation.configure = Self.keepTwo
            for node in 1...2 {
                await simulation.stop(node)
                simulation.restart(node)
                try await simulation.untilFormed()
            }
            try await charge(100..<110, ledger, simulation)
            try await untilLeft(atMost: 2, simulation)
            #expect(try await remembered(simulation)[0].isBlank)
            #expect(try await !simulation.submit(ledger.workflow, id: "o100", input: 100).started.existed)
            try await simulation.untilConverged()

            await simulation.stop(3)
            simulation.restart(3)
            try await simulation.wait(until: "the level rises") {
                try await simulation.fleet(1).featureLevel >= FeatureLevel.release3
            }
            try await charge(0..<10, ledger, simulation)
            try await untilLeft(atMost: 2, simulation)
            #expect(try await startAgain(0..<10, ledger, simulation) == 8)
            try await simulation.untilConverged()
        }
    }

    @Test("the leader trims the IDs to the cap, oldest first, and the state says that the window was cut short")
    func cap() async throws {
        let ledger = Ledger()
        try await withSimulation(
            seed: 1, nodes: 3, workflows: [ledger.workflow],
            configure: {
                Self.keepTwo(&$0)
                $0.rememberedIDsMax = 5
            },
            { simulation in
                for number in 0..<10 {
                    try await charge(number..<number + 1, ledger, simulation)
                    await simulation.advance(by: .seconds(2))
                }
                let (ids, now) = (try await remembered(simulation)[0], try await simulation.time(in: .zero))
                #expect(ids.count == 5 && ids.isWindowCutShort(at: now.nanoseconds))
                #expect(try await startAgain(3..<8, ledger, simulation) == 5)
                #expect(try await !simulation.submit(ledger.workflow, id: "o2", input: 2).started.existed)
            })
    }

    @Test("children and forks cannot take a remembered ID, and a parent that runs again gets new default children")
    func childrenAndForks() async throws {
        let ledger = Ledger()
        let parent = Workflow<String?, Bool>("parent", version: 1) { id, context in
            do {
                _ = try await context.child(ledger.workflow, id: id, input: 1).result()
                return false
            } catch let error as WorkflowError where error.hasAlreadyRun {
                return true
            }
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [ledger.workflow, parent], configure: Self.keepTwo) {
            simulation in
            #expect(try await !simulation.submit(parent, id: "p", input: nil).result())
            try await charge(0..<4, ledger, simulation)
            try await untilLeft(atMost: 2, simulation)
            let error = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).fork("o3", from: "charge", id: "o0")
            }
            #expect(error?.hasAlreadyRun == true)
            #expect(try await simulation.submit(parent, id: "q", input: "o0").result())
            try await simulation.node(2).prune("p")
            #expect(try await !simulation.submit(parent, id: "p", input: nil).result())
            #expect(ledger.total == 6)
        }
    }

    @Test("an object and a schedule can be created again after retention has removed them")
    func names() async throws {
        let ledger = Ledger()
        let add = ObjectMethod<Int, Int>("add")
        let counter = DurableObject("counter", version: 1, initial: 0).on(add) { (sum: inout Int, amount: Int) in
            sum += amount
            return sum
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [ledger.workflow, counter], configure: Self.keepTwo) {
            simulation in
            let (node, schedule) = (try simulation.node(1), Schedule("charge", everySeconds: 3_600, input: 1))
            #expect(try await node.call(counter, "a", add, 5) == 5)
            try await node.createSchedule("hourly", schedule)
            for id in [ObjectNames.id("counter", "a"), ScheduleWorkflow.id(of: "hourly")] {
                _ = try await simulation.control(id, .terminate)
            }
            try await charge(0..<2, ledger, simulation)
            try await untilLeft(atMost: 2, simulation)
            #expect(try await node.call(counter, "a", add, 1) == 1)
            try await node.createSchedule("hourly", schedule)
        }
    }

    @Test("a dead job outlives delivered ones, and a removed job is not sent again until it is deleted")
    func jobs() async throws {
        try await withReceivers(configure: Self.keepTwo) { simulation, receivers in
            let (jobs, job) = (try simulation.node(1).jobs, Job("https://shop.example/paid"))
            receivers.answer { _, _ in .status(404) }
            _ = try await jobs.create(job, id: "dead")
            _ = try await simulation.until("dead", is: .dead)
            receivers.answer { _, _ in .status(200) }
            for number in 0..<5 {
                _ = try await jobs.create(job, id: "j\(number)")
                _ = try await simulation.until("j\(number)", is: .delivered)
            }
            try await untilLeft(atMost: 3, simulation)
            #expect(try await jobs.describe("dead").status == .dead)
            let error = await #expect(throws: WorkflowError.self) { try await jobs.create(job, id: "j0") }
            #expect(error?.hasAlreadyRun == true && error?.message.hasPrefix("job 'j0' has already run") == true)
            try await jobs.delete("j0")
            _ = try await jobs.create(job, id: "j0")
            _ = try await simulation.until("j0", is: .delivered)
            #expect(receivers.arrivals.count == 7)
        }
    }
}
