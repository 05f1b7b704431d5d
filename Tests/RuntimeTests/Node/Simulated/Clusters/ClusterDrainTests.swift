import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Clusters that are drained on running nodes", .timeLimit(.minutes(5)))
struct ClusterDrainTests {
    private static let waiting = Workflow<Int, Int>("waiting", version: 1) { input, context in
        let first = try await context.step("first") { _ in input + 1 }
        for number in 0..<3 { try await context.checkpoint("progress", number) }
        try await context.sleep(for: .seconds(20))
        return try await context.step("second") { _ in first * 2 }
    }

    @Test("a run with many checkpoint keys and a long stream takes all of it along, and replays where it arrives")
    func wholeHistory() async throws {
        let items = Workflow<Int, Int>("items", version: 1) { count, context in
            for number in 0..<count {
                try await context.checkpoint("item-\(number)", "done")
                try await context.emit(String(repeating: "x", count: 2_000))
            }
            try await context.sleep(for: .seconds(20))
            return count
        }
        try await withSimulation(seed: 1, nodes: 4, workflows: [items]) { simulation in
            _ = try await simulation.node(1).start(items, id: "a", input: 200)
            await simulation.advance(by: .seconds(10))
            try await simulation.migrate(to: [2, 3, 4])
            try await simulation.untilFirstClusterIsSealed()
            #expect(try await simulation.node(2).result(of: "a", as: Int.self, timeout: .seconds(60)) == 200)
        }
    }

    @Test("a node says so while runs cannot move because it has lost their history")
    func lostHistory() async throws {
        try await withSimulation(seed: 1, nodes: 4, workflows: [Self.waiting]) { simulation in
            _ = try await simulation.node(1).start(Self.waiting, id: "a", input: 1).result()
            await simulation.advance(by: .seconds(1))
            for number in 1...4 { try await simulation.node(number).loseHistory() }
            try await simulation.migrate(to: [2, 3, 4])
            try await simulation.wait(until: "the problem is reported") {
                try await simulation.node(1).facts(maxAge: .zero).problems.contains {
                    $0.message.contains("are frozen and cannot move")
                }
            }
        }
    }

    @Test(
        "the first cluster gives runs and ids to another one while workflows run, and is sealed, whoever leads")
    func migration() async throws {
        for seed in Simulation.seeds(2) {
            try await withSimulation(seed: seed, nodes: 4, workflows: [Self.waiting]) { simulation in
                for number in 0..<10 {
                    _ = try await simulation.node(1 + number % 4).start(Self.waiting, id: "w\(number)", input: number)
                }
                try await simulation.migrate(to: [2, 3, 4])
                // The leader of either group may be among them.
                simulation.crash(3)
                try await simulation.untilFirstClusterIsSealed()
                simulation.restart(3)
                for number in 0..<10 {
                    let output = try await simulation.node(1).result(
                        of: "w\(number)", as: Int.self, timeout: .seconds(60))
                    #expect(output == (number + 1) * 2, "seed \(seed)")
                    let again = try await simulation.node(2).start(Self.waiting, id: "w\(number)", input: number)
                    #expect(again.started.existed, "seed \(seed): the id belongs to the run that has moved")
                }
                let page = try await simulation.node(4).checkpoints("progress", of: "w5")
                #expect(page.checkpoints.map(\.number) == [0, 1, 2], "seed \(seed): history comes along")
                #expect(try await simulation.node(1).list().runs.count == 10)
            }
        }
    }
}

extension Node {
    /// Removes the history of the first cluster's runs from this node's store.
    fileprivate func loseHistory() async throws {
        let services = try await running()
        guard let group = services.core.hosted[GroupID.common] else { return }
        let owners = try await group.withState { machine in
            (machine as? WorkflowStateMachine)?.state.recordedRuns.map { $0.run.checkpointRun($0.key, in: .common) }
        }
        try services.machines.checkpoints.withStore { store throws(LogError) in
            try store.apply((owners ?? []).map { .remove($0) })
        }
    }
}
