import Flotilla
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite(.timeLimit(.minutes(5))) struct WorkerHistoryTests {
    @Test("a run on a worker is paused if its node has lost its history")
    func lostHistory() async throws {
        let counting = Workflow<Int, Int>("counting", version: 1) { _, context in
            for value in 0..<3 { try await context.checkpoint("seen", value) }
            return try await context.receive(WorkflowSignal<Int>("go"))
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            try await SimulatedBodyWorkers().run(["v"], [counting], loss: 0, in: simulation) {
                let node = try simulation.node(1)
                await simulation.advance(by: .seconds(2))
                try await node.start(counting, id: "r", input: 0)
                await simulation.advance(by: .seconds(2))
                try await node.control("r", .pause)
                try await node.running().core.hosted[.common]?.withState {
                    ($0 as? FlotillaRuns.WorkflowStateMachine)?.removeHistories()
                }
                await simulation.advance(by: .seconds(2))
                try await node.control("r", .resume)
                await simulation.advance(by: .seconds(4))
                let run = try await node.describe("r")
                #expect(run.info.status == .paused && "\(run)".contains("history is missing"))
                #expect(try await node.status().warnings.contains { $0.contains("the history of 'seen'") })
            }
        }
    }
}
