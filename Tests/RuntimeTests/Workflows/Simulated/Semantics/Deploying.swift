import Flotilla
import FlotillaSimulation

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// A suite that deploys changed code under the open run "run".
protocol Deploying {}

extension Deploying {
    func play(
        _ code: [any RegisterableWorkflow], _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: code) { simulation in
            try await simulation.submit(Semantics.workflow { _ in }, id: "run")
            await simulation.advance(by: .seconds(2))
            try await body(simulation)
        }
    }

    /// Deploys, and has the run replayed even if it is dormant.
    func deploy(_ code: [any RegisterableWorkflow], _ simulation: SimulatedCluster) async throws {
        try await simulation.control("run", .pause)
        try await simulation.redeploy(code)
        try await simulation.control("run", .resume)
        await simulation.advance(by: .seconds(2))
    }

    func accept(_ simulation: SimulatedCluster, id: String = "run") async throws {
        _ = try await simulation.ask { try await $0.resumeAccepting(id) }
        await simulation.advance(by: .seconds(2))
    }

    /// Returns the status if the run is not paused.
    func pauseReason(_ simulation: SimulatedCluster, id: String = "run") async throws -> String {
        let info = try await simulation.ask { try await $0.describe(id).info }
        return info.status == .paused ? info.reason ?? "" : "\(info.status)"
    }

    func warnings(_ simulation: SimulatedCluster) async throws -> String {
        try await simulation.ask { try await $0.describe("run").warnings ?? [] }.joined(separator: "\n")
    }

    /// Returns the verdicts of the check before a deploy.
    func check(_ code: [any RegisterableWorkflow], _ simulation: SimulatedCluster) async throws -> [DeployCheck.Verdict]
    {
        do {
            return try await simulation.node(1).checkDeploy(of: code).findings.map(\.verdict)
        } catch let found as DeployCheck {
            return found.findings.map(\.verdict)
        }
    }
}
