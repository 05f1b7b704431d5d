import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// Asks for a `WorkflowOperation.ReviseRun`. It fails with `conflict` if the run has changed since it was described.
package struct ReviseRunRequest: RunRequest {
    package typealias Reply = Nothing
    package static let name = "revise"
    package static let isRepeatable = false
    package var id: String
    package var runID: RunID
    package var epoch: UInt64
    /// The SHA-256 hash of the decoded input that is replaced.
    @Base64 package var replaces: [UInt8]
    package var step: String
    package var mode: WorkflowOperation.ReviseRun.Mode
    @Base64 package var input: [UInt8]
    package var attributes: [String: String]
    /// The step's result, which becomes its progress.
    @Base64 package var progress: [UInt8]?

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Nothing {
        try await engine.revise(self)
        return Nothing()
    }

    package init(
        _ run: WorkflowDescription, step: String, _ mode: WorkflowOperation.ReviseRun.Mode, input: [UInt8],
        attributes: [String: String]
    ) {
        (id, runID, epoch) = (run.info.workflowID, run.info.runID, run.epoch)
        (self.step, self.mode, self.attributes) = (step, mode, attributes)
        replaces = SHA256Digest(of: run.input).bytes
        self.input = input
        progress = run.steps.first { $0.name == step }?.value
    }
}

extension WorkflowEngine {
    fileprivate func revise(_ request: ReviseRunRequest) async throws {
        guard environment.context.featureLevel.agreed >= FeatureLevel.release3 else {
            throw WorkflowError(.unavailable, "this change works once all nodes are upgraded")
        }
        let key = RunKey(defaultNamespace, request.id)
        let run = try await recordedRun(key)
        let current = try environment.codec.decode(try await withContent(run, key).input)
        guard SHA256Digest(of: current).bytes == request.replaces else {
            throw WorkflowError(.conflict, "workflow '\(request.id)' has changed since it was read")
        }
        let revision = WorkflowOperation.ReviseRun(
            address: RunAddress(workflowID: request.id, runID: request.runID), step: StepKey(request.step, 0),
            mode: request.mode, identity: run.identity, epoch: request.epoch,
            input: try payload(request.input, limit: environment.limits.inputBytesMax, "the input"),
            attributes: try RunAttributes(checking: request.attributes),
            progress: try request.progress.map { try environment.codec.encode($0) } ?? [],
            historyID: RunID(high: environment.random(), low: environment.random()))
        try await admitting(revision.input.count) { [environment] in
            _ = try environment.result(
                of: try await environment.client.propose([WorkflowOperation.reviseRun(revision).encoded], ownerEpoch: 0)
            )
        }
    }
}
