import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Nodes whose binaries understand more or fewer features than others.
@Suite("Feature levels", .timeLimit(.minutes(5)))
struct FeatureLevelTests {
    @Test("a fleet begins at the level of its founder, which counts from the founder's first command on")
    func founding() async throws {
        try await withSimulations(seeds: 3, nodes: 0, workflows: []) { simulation in
            simulation.configure = { $0.featureLevel = 6 }
            simulation.addNode(workflows: [])
            let founder = try await simulation.node(1).running()
            #expect(founder.machines.level.agreed == 6, "before any command is applied")
            simulation.addNode(workflows: [])
            simulation.addNode(workflows: [])
            try await simulation.untilFormed()
            for node in simulation.nodes { #expect(try await simulation.node(node).status().featureLevel == 6) }
        }
    }

    @Test("the level rises by itself when the last node is upgraded, and a restarted node knows it from its start")
    func rollingUpgrade() async throws {
        try await withSimulations(seeds: 3, nodes: 0, workflows: []) { simulation in
            simulation.configure = { $0.featureLevel = 1 }
            for _ in 1...3 { simulation.addNode(workflows: []) }
            try await simulation.untilFormed()
            simulation.configure = { $0.featureLevel = 6 }
            for node in simulation.nodes {
                #expect(try await simulation.fleet(node).featureLevel == 1, "node \(node) has the older binary")
                await simulation.stop(node)
                simulation.restart(node)
                try await simulation.untilFormed()
            }
            try await simulation.wait(until: "all use the new level", within: .seconds(10)) {
                for node in simulation.nodes where try await simulation.node(node).status().featureLevel != 6 {
                    return false
                }
                return true
            }
            await simulation.advance(by: .seconds(5))
            simulation.crash(2)
            simulation.restart(2)
            #expect(try await simulation.node(2).running().machines.level.agreed == 6, "before its first command")
        }
    }

    @Test("a new node that does not support the fleet's level is refused, and both levels are named")
    func joining() async throws {
        try await withSimulations(seeds: 2, nodes: 0, workflows: []) { simulation in
            simulation.configure = { $0.featureLevel = 9 }
            simulation.addNode(workflows: [])
            try await simulation.untilFormed()
            simulation.configure = { $0.featureLevel = 6 }
            simulation.addNode(workflows: [])
            try await expectRefusal(of: 2, levels: (9, 6), simulation)
            simulation.configure = nil
        }
    }

    @Test("a member that is started with a binary that does not support the fleet's level ends, and names both levels")
    func downgrade() async throws {
        try await withSimulations(seeds: 3, nodes: 0, workflows: []) { simulation in
            simulation.configure = { $0.featureLevel = $0.id == NodeID(3) ? 6 : 1 }
            for _ in 1...3 { simulation.addNode(workflows: []) }
            try await simulation.untilFormed()
            // Its own disk says that the level is 1: it hears of the other one from the rest.
            await simulation.stop(3)
            simulation.configure = { $0.featureLevel = 6 }
            for node in 1...2 {
                await simulation.stop(node)
                simulation.restart(node)
            }
            try await simulation.wait(until: "the level rises") {
                for node in 1...2 where try await simulation.fleet(node).featureLevel != 6 { return false }
                return true
            }
            simulation.configure = { $0.featureLevel = 1 }
            simulation.restart(3)
            try await expectRefusal(of: 3, levels: (6, 1), simulation)
            // Now its disk says it.
            simulation.configure = { $0.featureLevel = 6 }
            simulation.restart(3)
            try await simulation.untilFormed()
            await simulation.stop(3)
            simulation.configure = { $0.featureLevel = 1 }
            simulation.restart(3)
            try await expectRefusal(of: 3, levels: (6, 1), simulation)
        }
    }

    private func expectRefusal(
        of node: Int, levels: (fleet: Int, binary: Int), _ simulation: SimulatedCluster
    ) async throws {
        var failure: (any Error)?
        try await simulation.wait(until: "node \(node) ends", within: .seconds(20)) {
            failure = failure ?? simulation.takeFailure(of: node)
            return failure != nil
        }
        let error = failure as? NodeError
        #expect(error?.code == .joinRefused, "\(String(describing: failure))")
        #expect(error?.message.contains("feature level \(levels.fleet)") == true, "\(String(describing: failure))")
        #expect(error?.message.contains("supports \(levels.binary)") == true, "\(String(describing: failure))")
    }
}
