import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// A small version of `flotilla-bench tenth-node`, and the same change with failures and upgrades.
@Suite("The tenth node", .timeLimit(.minutes(10)))
struct TenthNodeTests {
    private static let wake = WorkflowSignal<Int>("wake")
    private static let waiting = Workflow<Int, Int>("waiting", version: 1) { input, context in
        let first = try await context.step("first") { _ in input + 1 }
        return first + (try await context.receive(wake))
    }
    private static let quick = Workflow<Int, Int>("quick", version: 1) { input, _ in input }
    private static let workflows: [any RegisterableWorkflow] = [waiting, quick]

    /// - Returns: the run of each ID.
    @discardableResult
    private func fill(_ count: Int, _ simulation: SimulatedCluster) async throws -> [RunID] {
        var runs: [RunID] = []
        for number in 0..<count {
            let node = try simulation.node(1 + number % 9)
            runs.append(try await node.start(Self.waiting, id: "r\(number)", input: number).runID)
        }
        return runs
    }

    /// Wakes the runs of `fill`, and checks that each exists once and ends correctly.
    private func finish(_ count: Int, _ simulation: SimulatedCluster) async throws {
        let nodes = simulation.runningNodes
        let listed = try await simulation.node(nodes[0]).list(WorkflowFilter(type: "waiting"), limit: 1_000).runs
        #expect(listed.count == count)
        for number in 0..<count {
            let node = try simulation.node(nodes[number % nodes.count])
            try await node.signal("r\(number)", Self.wake, 1)
            #expect(try await node.result(of: "r\(number)", as: Int.self, timeout: .seconds(30)) == number + 2)
        }
    }

    /// Waits until there are this many clusters, every node is in one, every node has as many slots, and nothing moves.
    @discardableResult
    private func untilEven(
        clusters count: Int, _ simulation: SimulatedCluster, within limit: Duration = .seconds(120)
    ) async throws -> FleetStatus {
        let node = try simulation.node(simulation.runningNodes[0])
        try await simulation.world.wait(until: "\(count) even clusters", within: limit, every: .seconds(1)) {
            let fleet = try await node.fleet()
            let slots = fleet.clusters.map { $0.slots / $0.members.count }
            return fleet.mode == "twoTier" && fleet.clusters.count == count
                && fleet.clusters.allSatisfy { $0.leader != nil && $0.waitsFor.isEmpty && $0.voters.count == 5 }
                && fleet.clusters.allSatisfy { $0.outgoing == 0 }
                && (slots.max() ?? 0) - (slots.min() ?? 0) <= 1
                && fleet.nodes.allSatisfy { $0.clusters == ($0.isDraining ? 0 : 1) }
        }
        return try await node.fleet()
    }

    private func expectEvenLoad(_ fleet: FleetStatus) {
        let loads = fleet.nodes.filter { !$0.isDraining }.map(\.load)
        let mean = loads.reduce(0, +) / Double(loads.count)
        #expect(mean > 0 && loads.allSatisfy { abs($0 - mean) <= mean / 4 }, "\(loads)")
    }

    /// The number of entries in the logs of all clusters.
    private func entries(_ simulation: SimulatedCluster) async throws -> UInt64 {
        var count: UInt64 = 0
        for group in simulation.runningNodes.flatMap(simulation.hostedGroups) where group.identity.kind == .workflow {
            let membership = try await group.membership()
            if membership.isLeader { count += membership.lastIndex }
        }
        return count
    }

    @Test("no request fails or starts an ID twice while it joins, and then two clusters share the load")
    func join() async throws {
        try await withSimulations(seeds: 3, nodes: 9, workflows: Self.workflows) { simulation in
            let runs = try await fill(200, simulation)
            let small = try await simulation.node(1).fleet()
            #expect(small.utilisation == 0 && small.imbalance == 0)
            simulation.addNode(workflows: Self.workflows)
            let end = simulation.world.now.advanced(by: .seconds(8))
            try await withThrowingTaskGroup(of: Void.self) { callers in
                for caller in 1...9 {
                    let node = try simulation.node(caller)
                    callers.addTask {
                        var round = 0
                        while simulation.world.now < end {
                            round += 1
                            let old = (round * 9 + caller) % runs.count
                            let again = try await node.start(Self.waiting, id: "r\(old)", input: old)
                            #expect(again.started.existed && again.runID == runs[old])
                            #expect(try await node.describe("r\(old)").info.runID == runs[old])
                            let new = try await node.start(Self.quick, id: "q\(caller)-\(round)", input: round)
                            #expect(!new.started.existed)
                            #expect(try await new.result() == round)
                            try await simulation.world.sleep(for: .milliseconds(100))
                        }
                    }
                }
                try await callers.waitForAll()
            }
            let fleet = try await untilEven(clusters: 2, simulation)
            #expect(fleet.workflows == runs.count && fleet.utilisation == 0)
            expectEvenLoad(fleet)
            try await finish(runs.count, simulation)
        }
    }

    @Test("a run starts at the home of its ID, and its start and its end are one entry each")
    func oneCommit() async throws {
        try await withSimulation(seed: 1, nodes: 10, workflows: Self.workflows) { simulation in
            try await untilEven(clusters: 2, simulation)
            let before = try await entries(simulation)
            for number in 0..<30 {
                let (node, id) = (try simulation.node(1 + number % 10), "q\(number)")
                #expect(try await node.start(Self.quick, id: id, input: number).result() == number)
                let router = try await node.router
                #expect(try await router.perform(LocateRun(id: id), on: id).group == router.directory.home(of: id))
            }
            #expect(try await entries(simulation) - before == 2 * 30)
        }
    }

    @Test("the nodes that are left over for a cluster of five execute their share of the steps")
    func learnersExecute() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            for number in 1...12 {
                let naming = Workflow<Int, Int>("naming", version: 1) { _, context in
                    try await context.step("name") { [world = simulation.world] _ in
                        try await world.sleep(for: .seconds(10))
                        return number
                    }
                }
                simulation.addNode(workflows: [naming])
            }
            try await simulation.wait(until: "twelve nodes") { (try? await simulation.fleet(1).nodes.count) == 12 }
            try await untilEven(clusters: 2, simulation)
            for number in 0..<120 {
                _ = try await simulation.node(1).router.start(
                    WorkflowStart("naming", input: Array("0".utf8)), id: "n\(number)")
            }
            var steps: [Int: Int] = [:]
            for number in 0..<120 {
                steps[
                    try await simulation.node(1).result(of: "n\(number)", as: Int.self, timeout: .seconds(60)),
                    default: 0] += 1
            }
            #expect(steps.count == 12 && steps.values.allSatisfy { (7...13).contains($0) }, "\(steps)")
        }
    }

    @Test("a workflow that only three nodes have starts where they are, wherever its ID is at home")
    func rareType() async throws {
        let rare = Workflow<Int, Int>("rare", version: 1) { input, context in
            try await context.step("double") { _ in input * 2 }
        }
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            for number in 1...10 { simulation.addNode(workflows: Self.workflows + (number <= 3 ? [rare] : [])) }
            try await simulation.wait(until: "the first node is ready") {
                (try? await simulation.node(1).status().ready) == true
            }
            try await untilEven(clusters: 2, simulation)
            for number in 0..<20 {
                let run = try await simulation.node(1).start(rare, id: "rare-\(number)", input: number)
                #expect(try await run.result(timeout: .seconds(20)) == 2 * number)
            }
        }
    }

    @Test("while a new version reaches only one cluster, new IDs get it, and a repeated start finds its older run")
    func newVersion() async throws {
        let newer = Workflow<Int, Int>("quick", version: 2) { input, _ in -input }
        try await withSimulation(seed: 1, nodes: 10, workflows: Self.workflows) { simulation in
            let upgraded = try await untilEven(clusters: 2, simulation).clusters[1].members.prefix(3).map {
                Int($0.node)
            }
            func start(_ number: Int) async throws -> (info: WorkflowInfo, isNew: Bool) {
                try await simulation.node(1 + number % 10).startWorkflow(
                    WorkflowStart("quick", input: Array("7".utf8)), id: "q\(number)", namespace: "default")
            }
            for number in 0..<10 { #expect(try await start(number).isNew) }
            for node in upgraded {
                await simulation.stop(node)
                simulation.restart(node, workflows: Self.workflows + [newer])
                try await simulation.wait(until: "node \(node) is ready") {
                    (try? await simulation.node(node).status().ready) == true
                }
            }
            await simulation.advance(by: .seconds(2))
            for number in 0..<20 {
                let (info, isNew) = try await start(number)
                #expect(info.workflowID == "q\(number)" && isNew == (number >= 10) && info.version == (isNew ? 2 : 1))
                let result = try await simulation.node(1).result(of: "q\(number)", as: Int.self, timeout: .seconds(20))
                #expect(result == (isNew ? -7 : 7))
            }
        }
    }

    @Test("the change completes when the leader of a new home dies during it, and when all nodes lose power")
    func failures() async throws {
        try await withSimulations(seeds: 3, nodes: 9, workflows: Self.workflows) { simulation in
            try await fill(100, simulation)
            simulation.addNode(workflows: Self.workflows)
            try await simulation.wait(until: "slots begin to move") {
                try await simulation.fleet(1).slots.counts.count > 1
            }
            let clusters = try await simulation.node(1).clusters(withLeaders: true)
            let victim = Int(try #require(clusters.last { $0.slots > 0 }?.leader))
            simulation.crash(victim, dropUnsynced: true)
            await simulation.advance(by: .milliseconds(Int64(simulation.world.random(below: 3_000))))
            for node in simulation.runningNodes { simulation.crash(node, dropUnsynced: true) }
            for node in simulation.nodes where node != victim { simulation.restart(node) }
            try await simulation.wait(until: "the others finish the change, and replace it", within: .seconds(120)) {
                guard let fleet = try? await simulation.fleet(victim == 1 ? 2 : 1) else { return false }
                return fleet.mode == .twoTier && fleet.memberships[NodeID(UInt64(victim))] == nil
            }
            simulation.restart(victim)
            try await untilEven(clusters: 2, simulation)
            try await finish(100, simulation)
        }
    }

    @Test("slots and runs follow when more nodes join, and when nodes leave")
    func joinAndLeave() async throws {
        try await withSimulation(seed: 1, nodes: 10, workflows: Self.workflows) { simulation in
            try await untilEven(clusters: 2, simulation)
            try await fill(400, simulation)
            for (nodes, clusters) in [(13, 2), (16, 3)] {
                while simulation.nodes.count < nodes { simulation.addNode(workflows: Self.workflows) }
                await simulation.advance(by: .seconds(120))
                expectEvenLoad(try await untilEven(clusters: clusters, simulation, within: .seconds(1)))
            }

            let leaving = [2, 5, 11, 12, 16]
            for node in leaving { try await simulation.node(1).drainNode(NodeID(UInt64(node))) }
            expectEvenLoad(try await untilEven(clusters: 2, simulation))
            for node in leaving {
                try await simulation.node(1).removeNode(NodeID(UInt64(node)))
                simulation.crash(node)
                _ = simulation.takeFailure(of: node)
            }
            try await finish(400, simulation)
        }
    }

    @Test("a fleet of an earlier version keeps its limit of 20, warns after the upgrade, and follows the command")
    func upgrade() async throws {
        try await withSimulation(seed: 1, nodes: 0, workflows: []) { simulation in
            simulation.configure = {
                $0.featureLevel = $0.id.rawValue.isMultiple(of: 2) ? FeatureLevel.release3 : FeatureLevel.release2
            }
            for _ in 1...9 { simulation.addNode(workflows: Self.workflows) }
            try await simulation.untilFormed()
            simulation.addNode(workflows: Self.workflows)
            try await simulation.wait(until: "two tiers") { try await simulation.node(2).fleet().mode == "twoTier" }
            try await fill(300, simulation)
            #expect(try await simulation.node(2).clusters().count >= 15)
            let error = await #expect(throws: NodeError.self) {
                try await simulation.node(2).setPolicy(ExecutionClusterPolicy())
            }
            #expect(error?.message.contains("upgrade all nodes") == true)

            simulation.configure = nil
            for node in stride(from: 1, through: 9, by: 2) {
                await simulation.stop(node)
                simulation.restart(node)
                try await simulation.wait(until: "node \(node) is ready") {
                    (try? await simulation.node(node).status().ready) == true
                }
            }
            func warns() async throws -> Bool {
                try await simulation.node(2).status().warnings.contains { $0.hasSuffix("policy set --max-workflows 0") }
            }
            try await simulation.wait(until: "the status warns") { try await warns() }
            try await simulation.node(2).setPolicy(ExecutionClusterPolicy())
            let fleet = try await untilEven(clusters: 2, simulation)
            #expect(try await !warns() && fleet.workflows == 300)
            try await finish(300, simulation)
        }
    }
}
