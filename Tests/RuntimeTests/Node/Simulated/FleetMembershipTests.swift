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

@Suite("Membership without an operator", .timeLimit(.minutes(5)))
struct FleetMembershipTests {
    private static let quick = Workflow<Int, Int>("quick", version: 1) { number, context in
        try await context.step("step") { _ in number }
    }

    private func withFleet(
        of nodes: Int, configure: @escaping @Sendable (inout NodeConfiguration) -> Void = { _ in },
        _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        for seed in Simulation.seeds(3) {
            try await withSimulation(seed: seed, nodes: nodes, workflows: [Self.quick], configure: configure) {
                try await $0.setPolicy(on: 1) { $0.memberFailureTimeout = .seconds(6) }
                try await body($0)
            }
        }
    }

    @Test("three nodes are replaced one by one, and the dead members do not keep a wiped node from rejoining")
    func rollingReplacement() async throws {
        try await withFleet(of: 3) { simulation in
            for old in 1...3 {
                simulation.configure = { $0.join = ["sim-\(old + 2):7000"] }
                try await simulation.untilReady(simulation.addNode(workflows: [Self.quick]))
                simulation.crash(old)
                try await simulation.untilAllGroups(haveVoters: [old + 1, old + 2, old + 3])
            }
            simulation.crash(6)
            try simulation.disk(6).wipe()
            simulation.restart(6)
            try await simulation.untilReady(6)
            try await simulation.untilAllGroups(haveVoters: [4, 5, 6])
        }
    }

    @Test("a lost voter keeps its vote without a replacement, and two new nodes do not raise the quorum")
    func joinBesideLostVoter() async throws {
        try await withFleet(of: 3) { simulation in
            simulation.crash(3)
            await simulation.advance(by: .seconds(10))
            try await simulation.untilAllGroups(haveVoters: [1, 2, 3])
            for _ in 1...2 {
                simulation.addNode(workflows: [Self.quick])
                await simulation.advance(by: .seconds(3))
            }
            try await simulation.untilAllGroups(haveVoters: [1, 2, 4])
        }
    }

    @Test("nodes without a disk and learners give their votes to nodes with a disk", arguments: [true, false])
    func reluctantVoters(isDiskless: Bool) async throws {
        try await withFleet(of: 3) {
            guard $0.id.rawValue <= 3 else { return }
            if isDiskless { $0.data = .memory } else { $0.managementRole = .learner }
        } _: { simulation in
            for _ in 1...3 { try await simulation.untilReady(simulation.addNode(workflows: [Self.quick])) }
            try await simulation.untilAllGroups(haveVoters: [4, 5, 6])
        }
    }

    @Test("nodes without a disk never take the majority from nodes with one", arguments: [1, 3])
    func disklessMinority(disks: Int) async throws {
        try await withFleet(of: disks + 2) {
            if $0.id.rawValue > disks { $0.data = .memory }
        } _: { simulation in
            await simulation.advance(by: .seconds(3))
            try await simulation.untilAllGroups(haveVoters: Array(1...disks))
        }
    }

    @Test("a removal beside a lost node leaves the only vote on a disk")
    func removalBesideLostNode() async throws {
        try await withFleet(of: 4) {
            if $0.id == NodeID(1) { $0.data = .memory }
        } _: { simulation in
            try await simulation.untilAllGroups(haveVoters: [2, 3, 4])
            simulation.crash(4)
            try await simulation.untilAllGroups(haveVoters: [1, 2, 3])
            try await simulation.node(2).removeNode(NodeID(3))
            try await simulation.untilAllGroups(haveVoters: [2])
            let warnings = try await simulation.node(2).status().warnings
            #expect(warnings.contains { $0.contains("only node 2 votes") })
        }
    }

    @Test("removing one of two disks does not give diskless nodes the majority", arguments: [false, true])
    func removalBesideDisklessNodes(isDead: Bool) async throws {
        try await withFleet(of: 4) {
            if $0.id.rawValue > 2 { $0.data = .memory }
        } _: { simulation in
            await simulation.advance(by: .seconds(5))
            if isDead { simulation.crash(2) }
            await simulation.advance(by: .seconds(10))
            try await simulation.node(1).removeNode(NodeID(2))
            await simulation.advance(by: .seconds(10))
            try await simulation.untilAllGroups(haveVoters: [1])
        }
    }

    @Test("the voter of two nodes can be stopped as soon as its removal returns", arguments: [1, 2])
    func stopAfterRemoval(asked: Int) async throws {
        try await withFleet(of: 2) { simulation in
            try await simulation.node(asked).removeNode(NodeID(1))
            simulation.crash(1)
            #expect(try await simulation.node(2).start(Self.quick, id: "after", input: 2).result() == 2)
        }
    }

    @Test("a draining node takes the votes of a removed one if the third node is lost")
    func drainingHeir() async throws {
        try await withFleet(of: 3) { simulation in
            try await simulation.node(1).drainNode(NodeID(3))
            await simulation.advance(by: .seconds(3))
            simulation.crash(2)
            await simulation.advance(by: .seconds(3))
            try await simulation.node(3).removeNode(NodeID(1))
            await simulation.advance(by: .seconds(15))
            let groups = try await simulation.node(3).status().groups
            #expect(groups.map(\.voters) == [[3], [3]])
        }
    }

    @Test("a learner that has just died gets no vote from a drain or a removal", arguments: [false, true])
    func freshlyDeadLearner(removes: Bool) async throws {
        try await withFleet(of: 2) { simulation in
            let node = try simulation.node(1)
            simulation.crash(2)
            if removes {
                await #expect(throws: NodeError.self) { try await node.removeNode(NodeID(1)) }
            } else {
                try await node.drainNode(NodeID(1))
            }
            await simulation.advance(by: .seconds(5))
            let groups = try await node.status().groups
            #expect(groups.map(\.voters) == [[1], [1]])
        }
    }

    @Test("the only reachable disk cannot be removed", arguments: [2, 3])
    func onlyReachableDisk(nodes: Int) async throws {
        try await withFleet(of: nodes) {
            if $0.id == NodeID(3) { $0.data = .memory }
        } _: { simulation in
            await simulation.advance(by: .seconds(3))
            simulation.crash(2)
            await simulation.advance(by: .seconds(5))
            let error = await #expect(throws: NodeError.self) { try await simulation.node(1).removeNode(NodeID(1)) }
            #expect(error?.code == .refused)
        }
    }

    @Test("the only disk cannot be removed beside diskless nodes")
    func onlyDisk() async throws {
        try await withFleet(of: 3) {
            if $0.id != NodeID(1) { $0.data = .memory }
        } _: { simulation in
            let error = await #expect(throws: NodeError.self) { try await simulation.node(2).removeNode(NodeID(1)) }
            #expect(error?.message.contains("no other node has a disk") == true)
        }
    }

    @Test("a large fleet keeps its runs when all diskless nodes are lost at once", arguments: [1, 2])
    func disklessNodesLost(disks: Int) async throws {
        try await withFleet(of: 6) {
            if $0.id.rawValue > disks { $0.data = .memory }
        } _: { simulation in
            let run = try await simulation.node(1).start(Self.quick, id: "before", input: 1)
            try await simulation.setPolicy(on: 1) { $0.singleClusterBelow = 6 }
            try await simulation.wait(until: "the fleet is large") { try await simulation.fleet(1).mode == .twoTier }
            for node in disks + 1...6 { simulation.crash(node) }
            #expect(try await simulation.node(1).start(Self.quick, id: "after", input: 2).result() == 2)
            #expect(try await run.result() == 1)
        }
    }

    @Test("no zone keeps the majority of a small fleet's groups")
    func zones() async throws {
        try await withFleet(of: 3) {
            $0.labels = ["zone": ["a", "a", "a", "b", "c", "c"][Int($0.id.rawValue) - 1]]
        } _: { simulation in
            for _ in 1...3 { try await simulation.untilReady(simulation.addNode(workflows: [Self.quick])) }
            try await simulation.wait(until: "zone a has a minority", within: .seconds(15)) {
                try await simulation.node(4).status().groups.allSatisfy { group in
                    group.voters.count { $0 <= 3 } * 2 < group.voters.count && group.outgoingVoters.isEmpty
                }
            }
        }
    }

    @Test("the status warns if learners leave the management group one voter")
    func singleVoter() async throws {
        try await withFleet(of: 3) {
            if $0.id == NodeID(3) { $0.managementRole = .learner }
        } _: { simulation in
            let warnings = try await simulation.node(3).status().warnings
            #expect(warnings.contains { $0.contains("only node 1 votes") })
        }
    }

    @Test("removing the dead majority of one cluster leaves the other cluster as it is")
    func removalWithoutQuorum() async throws {
        try await withFleet(of: 10) { simulation in
            try await simulation.wait(until: "the fleet is large") { try await simulation.fleet(1).mode == .twoTier }
            await simulation.advance(by: .seconds(35))
            for node in 6...8 { simulation.crash(node) }
            for node: UInt64 in 6...8 {
                await simulation.advance(by: .seconds(4))
                try await simulation.node(1).removeNode(NodeID(node))
            }
            await simulation.advance(by: .seconds(65))
            #expect(try await simulation.fleet(1).clusters.members.map(\.value.isActive) == [true, true])
            for node in 1...5 { #expect(try await simulation.node(node).status().ready) }
        }
    }

    @Test("of three disks that leave at once beside diskless nodes, two stay and do not drain")
    func disksLeave() async throws {
        try await withFleet(of: 5) {
            if $0.id.rawValue > 3 { $0.data = .memory }
        } _: { simulation in
            await withDiscardingTaskGroup { group in
                for number in 1...3 { group.addTask { try? await simulation.node(number).leave() } }
            }
            let disks = try await simulation.fleet(4).nodes.values.filter { !$0.isDiskless }
            #expect(disks.map(\.isDraining) == [false, false])
        }
    }

    @Test("the status warns while diskless nodes have the majority")
    func disklessMajority() async throws {
        try await withFleet(of: 3) {
            if $0.id.rawValue <= 3 { $0.data = .memory }
        } _: { simulation in
            try await simulation.untilReady(simulation.addNode(workflows: [Self.quick]))
            await simulation.advance(by: .seconds(3))
            let warnings = try await simulation.node(1).status().warnings
            #expect(warnings.contains { $0.contains("without a disk have the majority") })
        }
    }

    @Test("a wiped node is ready only when it votes again")
    func readyAfterPromotion() async throws {
        try await withFleet(of: 3) { simulation in
            try await simulation.untilAllGroups(haveVoters: [1, 2, 3])
            simulation.crash(3)
            try simulation.disk(3).wipe()
            simulation.restart(3)
            try await simulation.untilReady(3)
            let groups = try await simulation.node(3).status().groups
            #expect(groups.allSatisfy { $0.voters.count == 3 && $0.outgoingVoters.isEmpty })
        }
    }

    @Test("in a large fleet, nodes without a disk vote in no cluster")
    func disklessInClusters() async throws {
        try await withFleet(of: 7) {
            if $0.id.rawValue > 5 { $0.data = .memory }
        } _: { simulation in
            _ = try await simulation.createCluster(1, on: [3, 4, 5, 6, 7])
            try await simulation.setPolicy(on: 1) { $0.singleClusterBelow = 7 }
            try await simulation.wait(until: "only nodes with a disk vote") {
                try await simulation.fleet(1).clusters.members.allSatisfy { $0.value.voters.last == NodeID(5) }
            }
        }
    }

    @Test("a wiped node that had been restarted executes runs again")
    func wipedAfterRestart() async throws {
        try await withFleet(of: 3) { simulation in
            for isWiped in [false, true] {
                simulation.crash(3)
                if isWiped { try simulation.disk(3).wipe() }
                simulation.restart(3)
                try await simulation.untilFormed(within: .seconds(20))
            }
        }
    }

    @Test("a wiped node does not execute its predecessor's runs while it replays the log")
    func wipedNodeReplays() async throws {
        let starts = Lock(0)
        // Large results spread the log over many messages.
        let bulky = Workflow<Int, Int>("bulky", version: 1) { number, context in
            for _ in 1...8 {
                _ = try await context.step("step") { _ in
                    starts.withLock { $0 += 1 }
                    return String(repeating: "x", count: 100_000)
                }
            }
            return number
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [bulky]) { simulation in
            for number in 1...6 { _ = try await simulation.submit(bulky, id: "\(number)", input: number) }
            try await simulation.runUntilComplete()
            simulation.crash(3)
            try simulation.disk(3).wipe()
            simulation.restart(3)
            try await simulation.untilFormed()
        }
        #expect(starts.withLock { $0 } == 48)
    }

    @Test("a removed node fails with the reason when it restarts", arguments: [true, false])
    func removedNodeRestarts(wasRunning: Bool) async throws {
        try await withFleet(of: 3) { simulation in
            if !wasRunning { simulation.crash(3) }
            try await simulation.node(1).removeNode(NodeID(3))
            await simulation.advance(by: .seconds(5))
            if wasRunning { simulation.crash(3) }
            simulation.restart(3)
            try await simulation.wait(until: "it exits", within: .seconds(10)) { simulation.runningNodes == [1, 2] }
            #expect((simulation.takeFailure(of: 3) as? NodeError)?.message.contains("node 3 was removed") == true)
        }
    }

    @Test("a node without a disk keeps its votes until the last node is upgraded")
    func upgrade() async throws {
        try await withFleet(of: 3) {
            if $0.founds { $0.featureLevel = FeatureLevel.release3 }
            if $0.id == NodeID(3) { $0.data = .memory }
        } _: { simulation in
            simulation.addNode(workflows: [Self.quick])
            await simulation.advance(by: .seconds(5))
            try await simulation.untilAllGroups(haveVoters: [1, 2, 3])
            simulation.configure = nil
            await simulation.stop(1)
            simulation.restart(1)
            try await simulation.untilAllGroups(haveVoters: [1, 2, 4])
        }
    }

    @Test("the last live node gets the votes of two that are removed at once while two others are down")
    func removalsBesideDeadNodes() async throws {
        try await withFleet(of: 5) { simulation in
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(5))
            let voters = try await simulation.fleet(1).voters.map { Int($0.rawValue) }
            for node in 1...5 where !voters.contains(node) { simulation.crash(node) }
            await simulation.advance(by: .seconds(1))
            async let first: Void = simulation.node(voters[2]).removeNode(NodeID(UInt64(voters[0])))
            try await simulation.node(voters[2]).removeNode(NodeID(UInt64(voters[1])))
            try await first
            try await simulation.untilAllGroups(haveVoters: [voters[2]], within: .seconds(40))
        }
    }

    @Test("the fleet records a node's advertised address")
    func advertise() async throws {
        try await withFleet(of: 1) {
            $0.advertise = "outside:7000"
        } _: { simulation in
            let node = try await simulation.fleet(1).nodes[NodeID(1)]
            #expect(node?.address == "outside:7000")
        }
    }
}

extension SimulatedCluster {
    func untilReady(_ number: Int) async throws {
        try await wait(until: "node \(number) is ready") { try await node(number).status().ready }
    }

    /// Asks the first of the voters.
    func untilAllGroups(haveVoters voters: [Int], within limit: Duration = .seconds(15)) async throws {
        try await wait(until: "the voters are \(voters)", within: limit) {
            try await node(voters[0]).status().groups.allSatisfy {
                $0.voters.sorted() == voters.map(UInt64.init) && $0.outgoingVoters.isEmpty
            }
        }
    }
}
