import FlotillaActors
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// A start whose reply also describes the new run. It saves a node outside the run's cluster a second request, and the
/// cluster a read. Nodes know it from `FeatureLevel.release3` on.
package struct StartWithInfo: RunRequest {
    package static let name = "startWithInfo"
    package var start: StartRunRequest

    package struct Reply: Codable, Sendable {
        package var started: StartedRun
        /// Nil if the run is older than this start, or if the info was not asked for.
        package var info: WorkflowInfo?
    }

    package var subject: String? { start.subject }

    package func perform(on engine: WorkflowEngine) async throws -> Reply {
        let started = try await start.perform(on: engine)
        return Reply(started: started, info: await engine.info(of: started))
    }
}

extension WorkflowEngine {
    /// A run as this replica has it. That needs no read from the leader if the start has just created the run.
    /// - Returns: nil if the run is older than its start, or is not known here.
    func info(of started: StartedRun) async -> WorkflowInfo? {
        guard !started.existed else { return nil }
        let key = RunKey(defaultNamespace, started.workflowID)
        let info = try? await environment.withMachine { machine -> WorkflowInfo? in
            let info = machine.state.runs.read(key) { WorkflowInfo($0, key: key) }
            // Only the whole state knows why a run is queued, and when it times out.
            return info?.isQueued == true || info?.timeoutAt != nil
                ? machine.state.visibleRun(key).map { WorkflowInfo($0, key: key) } : info
        }
        return info?.runID == started.runID ? info : nil
    }
}
