import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Visits a run that a bulk operation is about to end, itself or through an ancestor. It returns the requests for the
/// children that would end with it. Sent only from `FeatureLevel.release4` on.
struct DelayDescendants: RunRequest {
    typealias Reply = [DelayDescendants]
    static let name = "delay-descendants"
    var id: String
    /// Set for a run of the selection.
    var order: BulkOrder?
    /// Set for a descendant, which is delayed if it is queued.
    var parent: RunID?
    var delay: Duration

    var subject: String? { id }
    var patience: Duration { .seconds(3) }
    func perform(on engine: WorkflowEngine) async throws -> Reply {
        let key = RunKey(defaultNamespace, id)
        let run = try await engine.recordedRun(key)
        let isDue = order.map { $0.verdict(on: run, key) == .due } ?? (run.relations?.parent?.runID == parent)
        guard isDue, !run.status.isFinished else { return [] }
        if parent != nil, run.cancellation == nil, run.isQueued {
            _ = try await RequeueRun(id: id, priority: nil, delay: delay, awaitsAncestor: true).perform(on: engine)
        }
        return (run.relations?.children.sorted() ?? []).compactMap { step, child -> DelayDescendants? in
            let link = RunRelations.Parent(workflowID: id, runID: run.runID, execution: child.execution, child: step)
            guard child.end == nil, child.policy != .abandon, !run.cleansUp(with: link) else { return nil }
            return DelayDescendants(id: child.workflowID, parent: run.runID, delay: delay)
        }
    }
}

extension WorkflowRouter {
    /// Keeps the queued children of one selected run from taking the slots that another's children free.
    /// - Returns: the number of runs that could not be reached.
    package func delayDescendants(of ids: [String], _ order: BulkOrder, by delay: Duration) async throws -> Int {
        var (left, missed) = (ids.map { DelayDescendants(id: $0, order: order, delay: delay) }, 0)
        while !left.isEmpty {
            let batch = Array(left.suffix(200))
            left.removeLast(batch.count)
            let replies = await concurrently(batch) { request -> [DelayDescendants]? in
                do {
                    let children = try await self.perform(request, on: request.id)
                    guard !children.isEmpty, request.order?.action == .cancel else { return children }
                    return try await self.cleaningAncestor(of: request.id) == nil ? children : []
                } catch {
                    return (error as? WorkflowError)?.code == .notFound ? [] : nil
                }
            }
            try Task.checkCancellation()
            for reply in replies { if let reply { left += reply } else { missed += 1 } }
        }
        return missed
    }
}
