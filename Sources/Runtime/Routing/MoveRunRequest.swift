import FlotillaActors
package import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// Gives a run to another version or build.
package struct MoveRunRequest: RunRequest {
    package typealias Reply = WorkflowInfo
    package static let name = "move"
    package var id: String
    package var target: WorkflowTarget

    package var subject: String? { id }

    package func perform(on engine: WorkflowEngine) async throws -> WorkflowInfo {
        try await engine.move(id, to: target)
    }
}

extension WorkflowRouter {
    package func move(_ id: String, to target: WorkflowTarget) async throws -> WorkflowInfo {
        if let problem = target.problem { throw WorkflowError(.invalidInput, problem) }
        try await requireRelease4(for: "moving a run")
        return try await perform(MoveRunRequest(id: id, target: target), on: id)
    }

    package func requireRelease4(for feature: String) async throws {
        // The level is known once the node has heard of the fleet.
        try await directory.untilHeard(on: core.loop, patience: Self.patience)
        guard core.featureLevel.agreed >= FeatureLevel.release4 else {
            throw WorkflowError(.unavailable, "\(feature) works once all nodes are upgraded")
        }
    }
}
