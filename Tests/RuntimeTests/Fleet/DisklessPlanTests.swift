import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Plans for a large fleet with diskless nodes", .timeLimit(.minutes(10)))
struct DisklessPlanTests {
    private func voters(_ world: GrowthWorld) -> Set<[UInt64]> { Set(world.clusters.map { $0.voters.map(\.rawValue) }) }

    @Test(
        "nodes with a disk keep the majority from the first plan on, and the others execute runs",
        arguments: [(1, 1), (2, 3), (3, 3), (4, 3), (5, 5), (7, 5)] as [(UInt64, Int)])
    func migration(disks: UInt64, voters: Int) throws {
        var world = try GrowthWorld(disks: disks, diskless: 10 - disks)
        try world.settle()
        #expect(world.clusters.map(\.voters.count) == [voters, voters])
        #expect(world.disklessMajorities.isEmpty && !world.memberships.contains(0))
    }

    @Test("a diskless node replaces one lost disk of three and not a second, and the votes return")
    func lostDisks() throws {
        var world = try GrowthWorld(disks: 3, diskless: 7)
        try world.settle()
        for node: UInt64 in [3, 2] {
            world.lost.insert(NodeID(node))
            try world.settle()
            #expect(voters(world).allSatisfy { $0.count == 3 && $0.starts(with: [1, 2]) && !$0.contains(3) })
        }
        world.lost = []
        try world.settle()
        #expect(voters(world) == [[1, 2, 3]] && world.disklessMajorities.isEmpty)
    }

    @Test("the only disk keeps its votes through a drain, until another disk joins")
    func onlyDisk() throws {
        var world = try GrowthWorld(disks: 1, diskless: 10)
        try world.settle()
        try world.apply([.drainNode(NodeID(1), isDraining: true)])
        try world.settle()
        #expect(voters(world) == [[1]])
        try world.add(nodes: 12...12)
        try world.settle()
        #expect(voters(world) == [[12]])
    }

    @Test("disks that join a diskless fleet take its votes")
    func lateDisks() throws {
        var world = try GrowthWorld(disks: 0, diskless: 10)
        try world.settle()
        #expect(world.clusters.map(\.voters.count) == [5, 5])
        try world.add(nodes: 11...13)
        try world.settle()
        #expect(voters(world) == [[11, 12, 13]])
    }

    @Test("under random joins, losses and drains the plans end, and diskless voters never have a majority")
    func churn() throws {
        for seed in Simulation.seeds(60) {
            var random = SeededGenerator(seed: seed)
            let disks = UInt64.random(in: 1...6, using: &random)
            var world = try GrowthWorld(disks: disks, diskless: 9 - disks)
            for _ in 0..<25 {
                let usable = world.fleetLoad.usable
                let node = try #require(usable.randomElement(using: &random))
                let next = UInt64(world.state.nodes.count + 1)
                switch Int.random(in: 0..<7, using: &random) {
                case 0 where usable.count > 6: world.lost.insert(node)
                case 1 where usable.count > 6: try world.apply([.drainNode(node, isDraining: true)])
                case 2: world.unreachable = [node]
                case 3: world.lost = []
                case let other: try world.add(nodes: next...next, isDiskless: other != 4)
                }
                try world.step()
            }
            (world.lost, world.unreachable) = ([], [])
            try world.settle()
            #expect(world.disklessMajorities == [], "seed \(seed)")
        }
    }

    @Test("a lost disk that no node can replace does not block the drain of a diskless voter")
    func drainBesideLostDisk() throws {
        var world = try GrowthWorld(disks: 2, diskless: 9)
        try world.settle()
        let voter = try #require(world.clusters.first?.voters.last)
        world.lost = [NodeID(2)]
        try world.apply([.drainNode(voter, isDraining: true)])
        try world.settle()
        #expect(world.state.clusters(on: voter).isEmpty && world.disklessMajorities.isEmpty)
    }

    @Test("every diskless node is in a cluster, also after a disk was away", arguments: [9, 14, 45] as [UInt64])
    func fullClusters(diskless: UInt64) throws {
        var world = try GrowthWorld(disks: 5, diskless: diskless)
        for lost: Set<NodeID> in [[], [NodeID(2)], []] {
            world.lost = lost
            try world.settle()
            #expect(!world.memberships.contains(0))
        }
        #expect(voters(world) == [[1, 2, 3, 4, 5]])
    }

    @Test("a pinned cluster moves its votes to disks, and keeps the nodes that have its workflow")
    func pinned() throws {
        var world = try GrowthWorld(disks: 3, diskless: 7)
        var policy = world.state.policy
        policy.idleTimeToLive = .seconds(86_400)
        try world.settle()
        let (id, founders) = (ManagementBench.cluster(99), [8, 9, 10].map { NodeID($0) })
        try world.apply([
            .setPolicy(policy),
            .createCluster(ClusterCreation(cluster: id, founders: founders, pinnedType: ByteText("w"))),
        ])
        try world.settle()
        #expect(voters(world) == [[1, 2, 3]] && world.state.clusters[id]?.learners == founders)
    }

    @Test("three voters are in three zones")
    func zones() throws {
        var world = try GrowthWorld(disks: 0, diskless: 11)
        try world.add(nodes: 12...15, zones: ["a", "a", "b", "c"])
        try world.settle()
        #expect(voters(world).allSatisfy { $0.count == 3 && $0.suffix(2) == [14, 15] })
    }

    @Test("a recovery gives the diskless members no vote")
    func recovery() throws {
        var world = try GrowthWorld(disks: 3, diskless: 7)
        try world.settle()
        world.lost = [NodeID(2), NodeID(3)]
        for cluster in world.clusters {
            let members = cluster.learners + [NodeID(1)]
            try world.apply([
                .recoverCluster(.init(cluster: cluster.id, incarnation: 2, survivor: NodeID(1), members: members))
            ])
        }
        try world.settle()
        #expect(voters(world) == [[1]] && world.disklessMajorities.isEmpty)
    }
}
