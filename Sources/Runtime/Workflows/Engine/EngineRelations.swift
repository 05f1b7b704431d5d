import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// Other groups tell this one about parents and children.

extension WorkflowEngine {
    package func reportEnd(to parent: RunRelations.Parent, of child: RunID, _ outcome: [UInt8]) async throws {
        try await proposing(.reportEnd(parent, child: child, outcome))
    }

    package func closeChild(
        _ id: String, of parent: RunID, _ policy: ParentClosePolicy, hasTimedOut: Bool, sparesCleanup: Bool,
        mayBeRetried: Bool, cancelsChildrenFrom: Int64
    ) async throws {
        try await proposing(
            .closeChild(
                workflowID: id, parent: parent, policy, hasTimedOut: hasTimedOut, sparesCleanup: sparesCleanup,
                mayBeRetried: mayBeRetried, cancelsChildrenFrom: cancelsChildrenFrom))
        guard sparesCleanup, policy == .terminate, let run = try? await recordedRun(RunKey(defaultNamespace, id)),
            run.relations?.parent?.runID == parent, !run.status.isFinished
        else { return }
        environment.logger.log(
            run.status == .running ? .info : .warning,
            "the cancelled run '\(id)' is \(run.status), and outlives its parent until it has cleaned up or is terminated",
            [:])
    }

    package func cancelChild(_ id: String, of parent: RunID, mayBeRetried: Bool) async throws {
        try await proposing(
            .closeChild(workflowID: id, parent: parent, .cancel, mayBeRetried: mayBeRetried, isRequested: true))
    }

    /// Cancels a run for a bulk operation, or only announces that.
    package func cancel(_ id: String, by order: BulkOrder, isAnnouncement: Bool = false) async throws {
        var control = WorkflowOperation.ControlRun(workflowID: id, action: .cancel, reason: order.reason)
        control.isAnnouncement = isAnnouncement
        // A filter by type is about the parents alone.
        if order.filter.type == nil, environment.context.featureLevel.agreed >= FeatureLevel.release4 {
            control.cancelsChildrenFrom = order.filter.createdBefore ?? 0
        }
        _ = try await apply(.controlRun(control), to: id)
    }

    /// - Throws: `WorkflowError` with `unavailable` while the child is still cleaning up after its cancellation.
    package func retryChild(_ id: String, of parent: RunRelations.Parent, isWithdrawn: Bool) async throws {
        let formerID = RunID(
            milliseconds: environment.loop.wallNow.nanoseconds / 1_000_000,
            random: (environment.random(), environment.random()))
        try await proposing(.retryChild(workflowID: id, parent: parent, formerID: formerID, isWithdrawn: isWithdrawn))
    }

    private func proposing(_ operation: RelationOperation) async throws {
        try await namingErrors { [environment] in
            _ = try environment.result(
                of: try await environment.client.propose([WorkflowOperation.relation(operation).encoded], ownerEpoch: 0)
            )
        }
    }
}
