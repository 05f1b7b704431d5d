import FlotillaActors
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Asks for a filter that finds the later runs of a debounced run's key. Sent only from `FeatureLevel.release4` on.
struct CheckDebounce: RunRequest {
    static let name = "check-debounce"
    var id: String
    var order: BulkOrder

    struct Reply: Codable, Sendable {
        /// Nil unless the run is debounced, and the order would retry it.
        var later: WorkflowFilter?
    }

    var subject: String? { id }
    func perform(on engine: WorkflowEngine) async throws -> Reply {
        let key = RunKey(defaultNamespace, id)
        let run = try await engine.recordedRun(key)
        guard let gate = run.gate, gate.isDebounced else { return Reply() }
        // The retry of a cancelled run's cleanup does not use its input again.
        let cleansUp = run.hasUnfinishedCleanup || run.status == .failed && run.cancellation != nil
        if cleansUp || order.verdict(on: run, key) != .due { return Reply() }
        var filter = WorkflowFilter(statuses: [.running, .parked, .paused, .completed, .failed], type: run.type.name)
        filter.attributes[QueueAttribute.queue.text] = gate.queue.text
        // A later execution has only the millisecond of the first start, in its run ID.
        let next = run.execution > 1 ? (run.runID.milliseconds &+ 1) &* 1_000_000 : run.startedAt &+ 1
        (filter.queueKey, filter.startedFrom, filter.createdFrom) = (gate.key.text, next, next)
        return Reply(later: filter)
    }
}

extension WorkflowRouter {
    /// Returns a later run whose work the retry of a debounced run would overwrite with an older input.
    package func supersedingRun(of id: String, _ order: BulkOrder) async throws -> String? {
        guard core.featureLevel.agreed >= FeatureLevel.release4,
            let filter = try await perform(CheckDebounce(id: id, order: order), on: id).later
        else { return nil }
        var timedOut = filter
        (timedOut.statuses, timedOut.attributes[QueueAttribute.timedOut.text]) = (nil, QueueAttribute.yes.text)
        for filter in [filter, timedOut] {
            let page = try await list(filter, after: nil, limit: 1)
            if let later = page.runs.first { return later.workflowID }
            guard !page.isPartial else {
                throw WorkflowError(.unavailable, "a cluster that may have a later run than '\(id)' does not respond")
            }
        }
        return nil
    }
}
