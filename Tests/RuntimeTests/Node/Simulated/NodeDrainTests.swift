import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Nodes that drain and leave", .timeLimit(.minutes(5)))
struct NodeDrainTests {
    /// Runs `body` while every node is in the middle of a slow step, and expects that no step starts twice.
    private func withBusyFleet(
        of nodes: Int, configure: @escaping @Sendable (inout NodeConfiguration) -> Void = { _ in },
        _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, nodes: 0, workflows: [], configure: configure) { simulation in
                let starts = Lock(0)
                let slow = Workflow<Int, Int>("slow", version: 1) { number, context in
                    for _ in 1...3 {
                        _ = try await context.step("step") { _ in
                            starts.withLock { $0 += 1 }
                            try await simulation.world.sleep(for: .seconds(6))
                            return 0
                        }
                    }
                    return number
                }
                for _ in 1...nodes { simulation.addNode(workflows: [slow]) }
                await simulation.advance(by: .seconds(15))
                try await simulation.untilFormed()
                for number in 1...nodes { _ = try await simulation.node(1).start(slow, id: "\(number)", input: number) }
                await simulation.advance(by: .seconds(1))
                try await body(simulation)
                let node = try simulation.node(try #require(simulation.runningNodes.last))
                for number in 1...nodes {
                    #expect(try await node.result(of: "\(number)", as: Int.self, timeout: .seconds(60)) == number)
                }
                #expect(starts.withLock { $0 } == 3 * nodes)
            }
        }
    }

    /// - Returns: what the status says once the node is drained.
    @discardableResult
    private static func drain(_ number: Int, _ simulation: SimulatedCluster) async throws -> String {
        try await simulation.node(2).drainNode(NodeID(UInt64(number)))
        var text = ""
        try await simulation.wait(until: "node \(number) is drained", within: .seconds(15)) {
            text = try await simulation.node(2).fleet().nodes[number - 1].waitsFor.joined()
            return text.contains("drained")
        }
        return text
    }

    @Test("a drained node has finished its steps and given away its votes")
    func drained() async throws {
        try await withBusyFleet(of: 4) { simulation in
            #expect(try await !Self.drain(1, simulation).contains("vote"))
            simulation.crash(1)
            try await simulation.untilAllGroups(haveVoters: [2, 3, 4], within: .zero)
        }
    }

    @Test("a node of a large fleet stays in its cluster until its steps have finished")
    func largeFleet() async throws {
        try await withBusyFleet(of: 6) {
            var policy = ExecutionClusterPolicy()
            policy.singleClusterBelow = 6
            if $0.founds { $0.executionClusterPolicy = policy }
        } _: { simulation in
            try await Self.drain(1, simulation)
            simulation.crash(1)
        }
    }

    @Test("nodes leave one by one, and the last one stays a member", arguments: [true, false])
    func leaving(onStop: Bool) async throws {
        try await withBusyFleet(of: 4) {
            $0.leavesOnStop = onStop
            if $0.founds { $0.join = ["sim-2:7000"] }
        } _: { simulation in
            for number in 1...3 {
                if onStop {
                    await simulation.stop(number)
                } else {
                    try await simulation.node(number).leave()
                    simulation.crash(number)
                }
            }
            try await simulation.node(4).leave()
            #expect(try await simulation.node(4).fleet().nodes.map(\.id) == [4])
        }
    }

    @Test("if all nodes leave at once, one keeps the data", arguments: [3, 10])
    func allLeave(nodes: Int) async throws {
        try await withBusyFleet(of: nodes) {
            $0.leavesOnStop = true
            if $0.founds { $0.join = ["sim-2:7000"] }
        } _: { simulation in
            await withDiscardingTaskGroup { group in
                for number in 1...nodes { group.addTask { await simulation.stop(number) } }
            }
            #expect(simulation.takeFailure(of: 1) == nil)
            simulation.restart(1)
        }
    }

    @Test("a node cannot leave without a quorum, or with the fleet's only disk", arguments: [true, false])
    func cannotLeave(hasQuorum: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { if hasQuorum, !$0.founds { $0.data = .memory } }
        try await withSimulation(seed: 1, nodes: 3, workflows: [], configure: configure) { simulation in
            if !hasQuorum { for number in 2...3 { simulation.crash(number) } }
            let error = await #expect(throws: NodeError.self) { try await simulation.node(1).leave() }
            #expect(error?.code == .refused)
            let node = try await simulation.fleet(1).nodes[NodeID(1)]
            #expect(node?.isDraining == false)
        }
    }

    @Test("a drain names the votes that remain, outlasts a restart, and can be cancelled")
    func remainingVotes() async throws {
        try await withBusyFleet(of: 3) { simulation in
            let text = try await Self.drain(3, simulation)
            #expect(text.contains("votes in the management group and the execution cluster"))
            simulation.crash(3)
            simulation.restart(3)
            try await simulation.untilReady(3)
            for number in 1...2 { try await Self.drain(number, simulation) }
            #expect(try await simulation.node(3).status().workflows.owned == 0)
            try await simulation.node(1).drainNode(NodeID(3), isDraining: false)
        }
    }

    private static let patient: @Sendable (inout NodeConfiguration) -> Void = {
        var policy = ExecutionClusterPolicy()
        policy.memberFailureTimeout = .seconds(300)
        if $0.founds { $0.executionClusterPolicy = policy }
    }

    @Test("two nodes leave beside two dead ones, although the member timeout is long")
    func besideDeadNodes() async throws {
        try await withSimulation(seed: 1, nodes: 5, workflows: [], configure: Self.patient) { simulation in
            await simulation.advance(by: .seconds(20))
            for number in 4...5 { simulation.crash(number) }
            await simulation.advance(by: .seconds(3))
            for number in 1...2 {
                try await simulation.node(number).leave()
                simulation.crash(number)
            }
            try await simulation.untilAllGroups(haveVoters: [3], within: .seconds(5))
        }
    }

    @Test("the status counts the votes of removed nodes that still run")
    func removedVoters() async throws {
        try await withSimulation(seed: 1, nodes: 5, workflows: [], configure: Self.patient) { simulation in
            await simulation.advance(by: .seconds(20))
            for number in 4...5 { simulation.crash(number) }
            await simulation.advance(by: .seconds(3))
            for node in [NodeID(1), NodeID(2)] { try await simulation.node(3).removeNode(node) }
            await simulation.advance(by: .seconds(3))
            #expect(try await simulation.node(3).fleet().clusters.compactMap(\.problem) == [])
        }
    }

    @Test("the survivor of a cluster without a quorum cannot be removed")
    func survivor() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            var policy = ExecutionClusterPolicy()
            policy.singleClusterBelow = 6
            if $0.founds { $0.executionClusterPolicy = policy }
        }
        try await withSimulation(seed: 1, nodes: 6, workflows: [], configure: configure) { simulation in
            await simulation.advance(by: .seconds(15))
            try await simulation.node(1).createCluster(on: [4, 5, 6].map(NodeID.init), pinnedType: "order")
            await simulation.advance(by: .seconds(2))
            for number in 5...6 { simulation.crash(number) }
            await simulation.advance(by: .seconds(3))
            let error = await #expect(throws: NodeError.self) { try await simulation.node(1).removeNode(NodeID(4)) }
            #expect(error?.message.contains("cluster recover") == true)
        }
    }
}
