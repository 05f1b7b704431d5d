import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues

@Suite("Plans by the default policy", .timeLimit(.minutes(10)))
struct GrowthPlanTests {
    private func expectEven(_ world: GrowthWorld, _ comment: Comment) {
        let (slots, memberships, load) = (world.slotSpread, world.memberships, world.loadDeviation)
        #expect(slots <= 1 && memberships == [1] && load <= 0.25, comment)
        let (voters, nodes) = (world.clusters.map(\.voters.count), world.fleetLoad.usable.count)
        #expect(voters == Array(repeating: 5, count: nodes / 5), comment)
    }

    private func drains(_ world: GrowthWorld) -> Int {
        world.planned.count { if case .drainCluster = $0 { true } else { false } }
    }

    /// The most voters that any cluster has in one zone.
    private func crowd(_ world: GrowthWorld) -> Int? {
        world.clusters.flatMap { cluster in
            Dictionary(grouping: cluster.voters) { world.state.nodes[$0]?.labels }.values.map(\.count)
        }.max()
    }

    @Test("from 10 to 50 nodes there is one cluster per five nodes, each node is in one, and slots and load are even")
    func growth() throws {
        var world = try GrowthWorld(nodes: 9)
        try world.settle()
        #expect(world.planned.isEmpty)
        for nodes in Array(10...21) + [34, 50] as [UInt64] {
            try world.add(nodes: UInt64(world.state.nodes.count + 1)...nodes)
            try world.settle()
            if nodes == 10 { world.start(1_000_000) }
            expectEven(world, "\(nodes) nodes")
        }
        #expect(drains(world) == 0)
        var starts: [GroupID: Int] = [:]
        for number in 0..<10_000 {
            starts[try #require(world.state.slots.home(of: RunKey("default", "order-\(number)"))).home, default: 0] += 1
        }
        #expect(starts.count == 10 && starts.values.allSatisfy { $0 <= 2 * 10_000 / 10 }, "\(starts.values.sorted())")
    }

    @Test("replacing a node drains no cluster, and a fleet that shrinks gives clusters up")
    func shrinkage() throws {
        var world = try GrowthWorld(nodes: 30)
        try world.settle()
        world.start(100_000)
        try world.add(nodes: 31...31)
        try world.settle()
        try world.apply([.drainNode(NodeID(30), isDraining: true)])
        try world.settle()
        #expect(drains(world) == 0)
        expectEven(world, "30 nodes")
        for leaving in [1...3, 4...18, 19...21] as [ClosedRange<UInt64>] {
            try world.apply(leaving.map { .drainNode(NodeID($0), isDraining: true) })
            try world.settle()
            #expect(leaving.allSatisfy { world.state.memberships[NodeID($0)] == nil })
            expectEven(world, "without \(leaving)")
        }
    }

    @Test("a lost voter is replaced by a node of another cluster, which leaves again when the lost one is back")
    func lostNode() throws {
        var world = try GrowthWorld(nodes: 10)
        try world.settle()
        let slots = world.state.slots
        world.lost = [NodeID(3)]
        try world.settle()
        #expect(world.clusters.map(\.voters.count) == [5, 5] && world.memberships == [1, 2])
        world.lost = []
        try world.settle()
        expectEven(world, "it is back")
        #expect(drains(world) == 0 && world.state.slots == slots)
    }

    @Test("after random failures, arrivals and departures the fleet comes to rest, and is even")
    func churn() throws {
        for seed in Simulation.seeds(8) {
            var random = SeededGenerator(seed: seed)
            var world = try GrowthWorld(nodes: 12)
            try world.settle()
            world.start(50_000)
            for _ in 0..<30 {
                let usable = world.fleetLoad.usable
                let node = try #require(usable.randomElement(using: &random))
                let next = UInt64(world.state.nodes.count + 1)
                switch Int.random(in: 0..<6, using: &random) {
                case 0 where usable.count > 8: world.lost.insert(node)
                case 1 where usable.count > 8: try world.apply([.drainNode(node, isDraining: true)])
                case 2: world.unreachable = [node]
                case 3: world.lost = []
                case 4: try world.add(nodes: next...next)
                default: world.start(5_000)
                }
                try world.step()
            }
            (world.lost, world.unreachable) = ([], [])
            try world.settle()
            expectEven(world, "seed \(seed)")
        }
    }

    @Test("a new cluster gets slots only once it has a leader")
    func slotsWaitForLeader() throws {
        var world = try GrowthWorld(nodes: 10)
        world.elects = false
        try world.settle()
        #expect(world.clusters.count == 3 && world.state.slots.count(of: GroupID.common) == SlotMap.count)
        world.elects = true
        try world.settle()
        expectEven(world, "with leaders")
    }

    @Test("clusters that share nodes spread their leaders, and a node that is down attracts none")
    func leaders() throws {
        var policy = ExecutionClusterPolicy.original
        policy.readyClusters = 10
        var world = try GrowthWorld(nodes: 10, policy: policy)
        world.unreachable = [NodeID(10)]
        try world.settle()
        #expect(world.leaderSpread == 1 && !world.leaders.values.contains(NodeID(10)))
        world.unreachable = []
        try world.settle()
        #expect(world.leaderSpread == 0)
    }

    @Test("nodes that join in one zone give it no majority in any cluster, and members stop moving")
    func unevenZones() throws {
        var world = try GrowthWorld(nodes: 12, zones: ["a", "b", "c"])
        try world.settle()
        try world.add(nodes: 13...20, zones: ["a"])
        try world.settle()
        #expect(crowd(world) == 2 && world.state.memberships.count == 20)
    }

    @Test("a zone that returns after its members were replaced gets members of all clusters back")
    func zoneReturns() throws {
        var world = try GrowthWorld(nodes: 12, zones: ["a", "b", "c"])
        try world.settle()
        world.lost = Set([3, 6, 9, 12].map { NodeID($0) })
        try world.settle()
        #expect(crowd(world) == 3)
        world.lost = []
        try world.settle()
        #expect(crowd(world) == 2)
    }

    @Test("a busy fleet gives new nodes a cluster and slots, and moves runs only when it is no longer busy")
    func busy() throws {
        var world = try GrowthWorld(nodes: 10)
        try world.settle()
        world.start(9_000)
        world.load = 1
        try world.add(nodes: 11...15)
        try world.settle()
        #expect(world.memberships == [1] && world.slotSpread <= 1 && world.clusters.last?.activeCount == 0)
        world.load = 0.5
        try world.settle()
        expectEven(world, "not busy")
    }

    @Test("a few runs are not moved for balance, and an idle cluster stays")
    func fewRuns() throws {
        var world = try GrowthWorld(nodes: 10)
        try world.settle()
        world.start(20)
        try world.add(nodes: 11...15)
        for _ in 0..<30 { try world.step() }
        #expect(world.clusters.map(\.activeCount) == [10, 10, 0] && drains(world) == 0)
    }

    @Test("a cluster of nodes that lack a workflow gets none of its runs")
    func otherTypes() throws {
        var world = try GrowthWorld(nodes: 10)
        try world.settle()
        world.start(10_000)
        try world.add(nodes: 11...15, types: ["other"])
        try world.settle()
        #expect(world.clusters.map(\.activeCount) == [5_000, 5_000, 0])
    }

    @Test("with a limit of runs the slots are spread too, over at most one cluster per node")
    func limitedPolicy() throws {
        var policy = ExecutionClusterPolicy(maximumWorkflowsPerCluster: 100_000)
        policy.readyClusters = 20
        var world = try GrowthWorld(nodes: 14, policy: policy)
        try world.settle()
        #expect(world.clusters.count == 20 && world.state.slots.counts.count == 14)
        #expect(world.state.slots.counts.values.allSatisfy { $0 >= SlotMap.count / 14 })
    }
}
