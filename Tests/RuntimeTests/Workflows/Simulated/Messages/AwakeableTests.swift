import FlotillaIO
import FlotillaSimulation
import Synchronization
import Testing

@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// What outside systems complete, on nodes with the usual settings: who waits for long has several lives.
@Suite("Awakeables with a time of their own") struct AwakeableTests {
    private struct CardDeclined: Error { var reason = "no money" }

    /// A run that waits for something which it has made long before.
    private func run(
        within limit: Duration?, heartbeat: Duration? = nil, pause: Duration = .seconds(30),
        _ meanwhile: @escaping @Sendable (SimulatedCluster, _ token: String) async throws -> Void
    ) async throws -> String {
        let tokens = Mutex<[String]>([])
        let workflow = Workflow("scan", version: 1) { (_: Int, context: WorkflowContext) async throws -> String in
            let scan = try await context.awakeable("scan", as: String.self, within: limit, heartbeat: heartbeat)
            try await context.step("order") { _ in tokens.withLock { $0.append(scan.token) } }
            try await context.sleep(for: pause)
            do {
                return try await scan.value()
            } catch let error as WorkflowError {
                try await context.sleep(for: .seconds(30))
                return "\(error.code) \(error.failure?.type ?? "-") \(error.failure?.message ?? "-")"
            }
        }
        return try await withSimulation(seed: 3, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run", input: 0)
            try await simulation.wait(until: "the scan is ordered") { !tokens.withLock(\.isEmpty) }
            let token = tokens.withLock { $0[0] }
            try await meanwhile(simulation, token)
            return try await run.result(timeout: .seconds(900))
        }.value
    }

    @Test("the time counts from the making, however late the body waits, and nobody completes it after that")
    func limit() async throws {
        let end = try await run(within: .seconds(60)) { simulation, token in
            await simulation.advance(by: .seconds(50))
            let before = try await simulation.node(1).describe("run")
            #expect(before.waits.contains { $0.reason == .awakeable && $0.until != nil })
            await simulation.advance(by: .seconds(15))
            let late = await #expect(throws: WorkflowError.self) { try await simulation.node(2).resolve(token, "late") }
            #expect(late?.code == .wrongState)
        }
        #expect(end == "timedOut - -")
    }

    @Test("what is completed in time is there, also for a body that waits for it when the time is over")
    func inTime() async throws {
        let end = try await run(within: .seconds(20)) { simulation, token in
            await simulation.advance(by: .seconds(5))
            try await simulation.node(2).resolve(token, "done")
        }
        #expect(end == "done")
    }

    @Test("heartbeats from outside keep it alive, and silence ends it")
    func heartbeats() async throws {
        let end = try await run(within: nil, heartbeat: .seconds(20), pause: .seconds(1)) { simulation, token in
            for beat in 1...6 {
                await simulation.advance(by: .seconds(15))
                try await simulation.node(1 + beat % 3).heartbeat(token)
            }
            #expect(try await simulation.node(1).describe("run").info.status == .running)
            await simulation.advance(by: .seconds(25))
            let late = await #expect(throws: WorkflowError.self) { try await simulation.node(1).heartbeat(token) }
            #expect(late?.code == .wrongState)
        }
        #expect(end == "timedOut - -")
    }

    @Test("a refusal has a type that the body tells from others")
    func refusal() async throws {
        let end = try await run(within: .seconds(100)) { simulation, token in
            try await simulation.node(3).reject(token, throwing: CardDeclined())
        }
        #expect(end == "rejected CardDeclined CardDeclined(reason: \"no money\")")
    }

    @Test("a time in which nobody can complete it is refused")
    func noTime() async throws {
        let workflow = Workflow("hasty", version: 1) { (_: Int, context: WorkflowContext) async throws -> String in
            do {
                _ = try await context.awakeable("a", as: Int.self, within: .zero)
                return "made"
            } catch let error as WorkflowError { return "\(error.code)" }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "h", input: 0)
            #expect(try await run.result() == "invalidInput")
        }
    }
}
