import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Clusters of a large fleet that lose members", .timeLimit(.minutes(5)))
struct ClusterRepairAfterDrainTests {
    private static func large(from nodes: Int, size: Int) -> @Sendable (inout NodeConfiguration) -> Void {
        {
            var policy = ExecutionClusterPolicy()
            (policy.singleClusterBelow, policy.targetClusterSize, policy.rebalancePeriod) = (nodes, size, .seconds(2))
            if $0.founds { $0.executionClusterPolicy = policy }
        }
    }

    @Test("a node of another cluster takes the runs that a drain has left without their code")
    func parkedRuns() async throws {
        let order = Workflow<Int, Int>("order", version: 1) { number, context in
            try await context.sleep(for: .seconds(5))
            return number
        }
        try await withSimulation(seed: 1, nodes: 0, workflows: [], configure: Self.large(from: 6, size: 3)) {
            simulation in
            for number in 1...6 { simulation.addNode(workflows: number.isMultiple(of: 3) ? [order] : []) }
            await simulation.advance(by: .seconds(20))
            for number in 1...8 { _ = try await simulation.node(6).start(order, id: "\(number)", input: number) }
            simulation.addNode(workflows: [])
            await simulation.advance(by: .seconds(3))
            try await simulation.node(1).drainNode(NodeID(3))
            for number in 1...8 {
                #expect(
                    try await simulation.node(6).result(of: "\(number)", as: Int.self, timeout: .seconds(30)) == number)
            }
        }
    }

    @Test("a cluster that works is repaired although half of its wanted voters are lost")
    func halfLost() async throws {
        try await withSimulation(seed: 1, nodes: 5, workflows: [], configure: Self.large(from: 5, size: 5)) {
            simulation in
            await simulation.advance(by: .seconds(20))
            for number in 4...5 { simulation.crash(number) }
            await simulation.advance(by: .seconds(3))
            try await simulation.node(1).removeNode(NodeID(3))
            await simulation.advance(by: .seconds(35))
            for _ in 6...7 { simulation.addNode(workflows: []) }
            try await simulation.wait(until: "the new nodes are members", within: .seconds(30)) {
                try await simulation.node(1).fleet().nodes.count { $0.id >= 6 && $0.clusters > 0 } == 2
            }
        }
    }

    @Test("a drain right after a crash does not leave the cluster to the dead node")
    func drainBesideDeadNode() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [], configure: Self.large(from: 3, size: 3)) {
            simulation in
            await simulation.advance(by: .seconds(20))
            simulation.crash(3)
            await simulation.advance(by: .seconds(2))
            try await simulation.node(1).drainNode(NodeID(2))
            await simulation.advance(by: .seconds(10))
            #expect(try await simulation.node(1).fleet().nodes.map(\.clusters) == [1, 1, 1])
        }
    }

    @Test("a cluster beside a dead member outlives the quick removal of all its other members")
    func quickRemovals() async throws {
        try await withSimulation(seed: 1, nodes: 10, workflows: []) { simulation in
            await simulation.advance(by: .seconds(30))
            let clusters = try await simulation.node(1).fleet().clusters
            let cluster = try #require(clusters.first { $0.voters.count == 5 && !$0.voters.contains(1) })
            simulation.crash(Int(cluster.voters[4]))
            await simulation.advance(by: .seconds(3))
            for node in cluster.voters.prefix(4) { try await simulation.node(1).removeNode(NodeID(node)) }
            await simulation.advance(by: .seconds(5))
            for node in cluster.voters.prefix(4) { simulation.crash(Int(node)) }
            await simulation.advance(by: .seconds(10))
            #expect(try await simulation.node(1).fleet().clusters.compactMap(\.problem) == [])
        }
    }

    @Test("a new third node is not ready before it votes")
    func readyAfterVote() async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: [], configure: Self.large(from: 3, size: 3)) {
            simulation in
            await simulation.advance(by: .seconds(20))
            simulation.crash(3)
            await simulation.advance(by: .seconds(6))
            try await simulation.node(1).removeNode(NodeID(3))
            await simulation.advance(by: .seconds(10))
            simulation.addNode(workflows: [])
            try await simulation.node(4).untilReady()
            #expect(try await simulation.node(4).status().groups.map(\.voters.count) == [3, 3])
        }
    }
}
