import FlotillaIO
import FlotillaRuns
import FlotillaValues
package import FlotillaWorkflows

/// Asks whether a worker's lease on a run is still valid.
package struct CheckLease: RunRequest {
    package typealias Reply = Bool
    package static let name = "checkLease"
    package var id: String
    package var lease: UInt64

    package init(id: String, lease: UInt64) { (self.id, self.lease) = (id, lease) }

    package var subject: String? { id }

    package func perform(on engine: WorkflowEngine) async throws -> Bool {
        let (run, environment) = (try await engine.recordedRun(RunKey(defaultNamespace, id)), engine.environment)
        guard run.lease?.id == lease else { return false }
        guard let owner = run.pausedOwner, let pausedAt = run.intervention?.requestedAt else { return true }
        let age = Duration.nanoseconds(environment.loop.wallNow.nanoseconds &- pausedAt)
        guard age < environment.limits.stepGracePeriod + .seconds(60) else { return false }
        // No index lists paused runs, so this question finds those whose steps nobody records any more.
        if try await environment.withMachine({ !$0.state.isLive(owner) }) {
            let address = RunAddress(workflowID: id, runID: run.runID)
            environment.submit(
                .lendRun(address, to: run.worker, reassigns: true, lease: run.lease), ownerEpoch: run.epoch
            ) { _ in }
        }
        return true
    }
}
