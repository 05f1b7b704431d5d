import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// Replaces the progress of a step while nothing executes its run. Sent only from `FeatureLevel.release4` on.
package struct ReplaceProgress: RunRequest {
    /// Whether the progress was replaced.
    package typealias Reply = Bool
    package static let name = "replace-progress"
    var id: String
    var runID: RunID
    /// The progress as it was described.
    var known: WorkflowDescription.Progress
    @Base64 var value: [UInt8]

    package init(_ known: WorkflowDescription.Progress, of id: String, _ runID: RunID, by value: [UInt8]) {
        (self.id, self.runID, self.known) = (id, runID, known)
        self.value = value
    }

    package var subject: String? { id }
    package func perform(on engine: WorkflowEngine) async throws -> Bool {
        let (key, step) = (RunKey(defaultNamespace, id), StepKey(known.name, known.occurrence))
        let environment = engine.environment
        // Its error redirects the request if the run is in another group.
        _ = try await engine.recordedRun(key)
        return try await engine.namingErrors {
            let old = try await environment.withMachine { $0.state.replaceableProgress(of: step, in: key) }
            guard let old, try environment.codec.decode(old.value) == known.value else { return false }
            var operation = WorkflowOperation.RecordLastProgress(
                address: RunAddress(workflowID: id, runID: runID), step: step,
                value: try environment.codec.encode(value), attempt: old.attempt, node: old.owner)
            operation.replaced = old.value
            guard operation.value.count + old.value.count <= WorkflowLimits.payloadBytesMax else { return false }
            let encoded = WorkflowOperation.recordLastProgress(operation).encoded
            return try !environment.result(of: try await environment.client.propose([encoded], ownerEpoch: 0)).wasDone
        }
    }
}
