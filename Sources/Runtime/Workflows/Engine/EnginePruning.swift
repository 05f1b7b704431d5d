import FlotillaActors
import FlotillaRuns
public import FlotillaValues

// Removing what has ended, by hand. By itself the leader does it; see `RetentionKeeper`.

extension WorkflowEngine {
    /// Deletes a finished run and its history. Its workflow ID can then be reused, also if it was only remembered.
    /// - Throws: `WorkflowError` with `notFound`, `wrongState`, `overloaded`, `diskFull`, `unavailable` or `stopped`;
    ///   `CancellationError`.
    public func prune(_ id: String) async throws {
        _ = try await pruning(.pruneRun(workflowID: id))
    }

    /// Deletes the finished runs that `retention` does not keep, in the order in which they finished.
    ///
    /// Runs are deleted in batches of `WorkflowLimits.prunePortion`, so that other work is not blocked.
    /// - Parameter limit: the maximum number of runs to delete.
    /// - Returns: the number of deleted runs, and whether more remain to be deleted.
    /// - Throws: the errors of `prune`. Batches that were deleted before the error stay deleted.
    public func pruneFinished(
        keeping retention: WorkflowRetention, limit: Int = .max
    ) async throws -> (count: Int, hasMore: Bool) {
        var count = 0
        while count < limit {
            let portion = UInt32(min(limit - count, environment.limits.prunePortion))
            let result = try await pruning(.pruneFinished(keeping: retention, limit: portion))
            count += Int(result.prunedCount)
            guard result.hasMore else { return (count, false) }
        }
        return (count, true)
    }

    /// Removes runs that ended so long ago, but none of those that ended last.
    package func pruneFinished(
        olderThan age: Duration, keepingLast: Int, limit: Int
    ) async throws -> (count: Int, hasMore: Bool) {
        var count = 0
        while count < limit {
            let room = try await environment.withMachine { $0.state.finished.count } - keepingLast
            guard room > 0 else { return (count, false) }
            let portion = UInt32(min(limit - count, environment.limits.prunePortion, room))
            let retention = WorkflowRetention(age: age, count: nil)
            let result = try await pruning(.pruneFinished(keeping: retention, limit: portion))
            count += Int(result.prunedCount)
            guard result.hasMore, result.prunedCount > 0 else { return (count, false) }
        }
        return (count, true)
    }

    private func pruning(_ operation: WorkflowOperation) async throws -> OperationResult {
        try await namingErrors { [environment] in
            try environment.result(of: try await environment.client.propose([operation.encoded], ownerEpoch: 0))
        }
    }
}
