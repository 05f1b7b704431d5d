import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Runs that have ended, and whose large values have left memory, on whole nodes.
@Suite(.timeLimit(.minutes(5))) struct EndedContentTests {
    private struct Refused: Error, Codable {}
    private static let length = WorkflowQuery<Bool, Int>("length")
    private static let text = String(repeating: "x", count: 20_000)

    /// Fails until it may go on.
    private static func workflow(_ mayGoOn: Lock<Bool>) -> Workflow<String, String> {
        Workflow("large", version: 1) { (input: String, context: WorkflowContext) async throws -> String in
            context.answer(length) { _ in input.count }
            let page = try await context.step("page") { _ in input + "p" }
            _ = try await context.step("note") { _ in 1 }
            try await context.checkpoint("draft", input + "d")
            try await context.step("send") { _ in if !mayGoOn.withLock({ $0 }) { throw Refused() } }
            return page + "!"
        }
    }

    @Sendable private static func configure(_ configuration: inout NodeConfiguration) {
        configuration.limits.endedBytesInMemory = 0
        configuration.groups.snapshotThreshold = 40
        configuration.groups.entriesKeptBehindSnapshot = 1
    }

    private func untilArchived(_ simulation: SimulatedCluster) async throws {
        try await simulation.wait(until: "nothing large is in memory", within: .seconds(30)) {
            for number in simulation.nodes {
                for group in try await simulation.node(number).running().core.hosted.all {
                    let bytes = try await group.withState { ($0 as? WorkflowStateMachine)?.state.archivableBytes ?? 0 }
                    if bytes > 0 { return false }
                }
            }
            return true
        }
    }

    private func check(_ id: String, _ workflow: Workflow<String, String>, _ node: Node) async throws {
        #expect(try await node.result(of: id, as: String.self) == Self.text + "p!")
        let description = try await node.describe(id)
        #expect(description.input.count == 20_002 && description.output?.count == 20_004)
        #expect(description.steps.map(\.name) == ["page", "note", "send"] && description.earlierSteps == 0)
        #expect(description.checkpoints.map(\.value.count) == [20_003])
        let history = try await node.wholeHistory(of: id)
        #expect(history.inputBytes == 20_002 && history.input?.count == 20_002 && history.output?.count == 20_004)
        #expect(try await node.history(of: id).outputBytes == 20_004)
        try await replay(history: history, against: workflow)
        #expect(try await node.query(id, Self.length, true) == 20_000)
    }

    @Test("every node tells all of them, over crashes, and they are tried again, forked and started again as before")
    func nodes() async throws {
        for seed in Simulation.seeds(3) {
            let mayGoOn = Lock(false)
            let workflow = Self.workflow(mayGoOn)
            try await withSimulation(seed: seed, nodes: 3, workflows: [workflow], configure: Self.configure) {
                simulation in
                let run = try await simulation.submit(workflow, id: "a", input: Self.text)
                await #expect(throws: WorkflowError.self) { try await run.result() }
                try await untilArchived(simulation)
                for number in simulation.nodes { simulation.crash(number) }
                for number in simulation.nodes { simulation.restart(number) }
                mayGoOn.withLock { $0 = true }
                try await simulation.ask { _ = try await $0.control("a", .retry) }
                #expect(try await simulation.result(of: "a", as: String.self) == Self.text + "p!", "seed \(seed)")
                try await untilArchived(simulation)
                for number in simulation.nodes { try await check("a", workflow, try simulation.node(number)) }
                let again = try await simulation.submit(workflow, id: "a", input: Self.text)
                #expect(again.started.existed)
                await #expect(throws: WorkflowError.self) {
                    _ = try await simulation.submit(workflow, id: "a", input: Self.text + "x")
                }
                let fork = try await simulation.ask { try await $0.fork("a", from: "note", id: "b").workflowID }
                #expect(try await simulation.result(of: fork, as: String.self) == Self.text + "p!")
                try await simulation.ask { _ = try await $0.prune("a") }
                try await untilArchived(simulation)
                for number in simulation.nodes { try await check("b", workflow, try simulation.node(number)) }
            }
        }
    }

    @Test("they move to another cluster as a whole")
    func moves() async throws {
        let workflow = Self.workflow(Lock(true))
        try await withSimulation(seed: 1, nodes: 4, workflows: [workflow], configure: Self.configure) { simulation in
            let run = try await simulation.submit(workflow, id: "a", input: Self.text)
            #expect(try await run.result() == Self.text + "p!")
            try await untilArchived(simulation)
            try await simulation.migrate(to: [2, 3, 4])
            try await simulation.untilFirstClusterIsSealed()
            try await check("a", workflow, try simulation.node(1))
            try await untilArchived(simulation)
            try await check("a", workflow, try simulation.node(3))
        }
    }
}
