import Flotilla
import FlotillaIO
import FlotillaSimulation

/// Shared by the tests of what workflow code can rely on. They use the public API, as a user's tests would.
enum Semantics {
    struct Declined: Error, Codable, Equatable { var code = 51 }
    struct Before: Codable { var name = "kettle" }
    /// `Before` after a deploy that added a field.
    struct After: Codable { var name = "kettle", count = 1 }

    static let proceed = WorkflowSignal<Int>("proceed")

    /// What steps did to the outside world.
    final class World: Sendable {
        private let lines = Lock<[String]>([])
        var effects: [String] { lines.withLock { $0 } }
        func add(_ line: String) { lines.withLock { $0.append(line) } }

        /// Takes a step whose effect has its name. It fails instead the first `failures` times.
        func step(_ name: String, _ context: WorkflowContext, seconds: Int = 0, failures: Int = 0) async throws {
            try await context.step(name) { step in
                if seconds > 0 { try await step.clock.sleep(for: .seconds(seconds)) }
                guard effects.count(where: { $0 == "\(name) failed" }) >= failures else {
                    add("\(name) failed")
                    throw Declined()
                }
                add(name)
            }
        }

        /// Charges in a scope that refunds if `rest` throws.
        func book(_ name: String, _ context: WorkflowContext, _ rest: () async throws -> Void) async throws {
            try await context.compensating { scope in
                try await step("charge \(name)", context)
                scope.undo("refund") { _ in self.add("refund \(name)") }
                try await rest()
            }
        }
    }

    static func workflow(
        _ name: String = "subject", _ body: @escaping @Sendable (WorkflowContext) async throws -> Void
    ) -> Workflow<NoInput, NoOutput> {
        Workflow(name, version: 1, body: body)
    }

    /// Runs a workflow that needs nothing from outside.
    static func finalStatus(of workflow: Workflow<NoInput, NoOutput>) async throws -> WorkflowStatus? {
        let status = Lock<WorkflowStatus?>(nil)
        try await play(workflow) { simulation in
            let found = try await simulation.status()
            status.withLock { $0 = found }
        }
        return status.withLock { $0 }
    }

    /// Starts the first workflow as "run" on one node, gives it two seconds, and plays a scenario.
    static func play<Output>(
        _ first: Workflow<NoInput, Output>, besides others: [any RegisterableWorkflow] = [],
        configure: (@Sendable (inout NodeConfiguration) -> Void)? = nil,
        _ scenario: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [first] + others, configure: configure) { simulation in
            try await simulation.submit(first, id: "run", input: NoInput())
            await simulation.advance(by: .seconds(2))
            try await scenario(simulation)
        }
    }
}

extension SimulatedCluster {
    /// Kills the only node and restarts it, with other code if there is any.
    func redeploy(_ workflows: [any RegisterableWorkflow]? = nil) async throws {
        crash(1)
        restart(1, workflows: workflows)
        try await untilFormed()
        await advance(by: .seconds(2))
    }

    func status(of id: String = "run", after seconds: Int = 3) async throws -> WorkflowStatus {
        await advance(by: .seconds(seconds))
        return try await ask { try await $0.describe(id).info.status }
    }
}
