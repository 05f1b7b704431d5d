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
        guard run.status == .paused, let pausedAt = run.intervention?.requestedAt else { return run.lease?.id == lease }
        // A paused run whose owner is lost has nobody else to end its grace period.
        return run.lease?.id == lease
            && .nanoseconds(environment.loop.wallNow.nanoseconds &- pausedAt) < environment.limits.stepGracePeriod
    }
}
