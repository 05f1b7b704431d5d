public import FlotillaRuns
import FlotillaValues

/// A bulk operation and its progress. Times are in nanoseconds since 1970.
public struct BulkOperation: Hashable, Codable, Sendable {
    /// A run that refused the action.
    public struct Failure: Hashable, Codable, Sendable {
        /// The run's workflow ID.
        public var id: String
        /// Why the run refused.
        public var message: String
    }

    /// The operation's ID.
    public var id: String
    /// The action on each run. It is `resume` for a move, which has a `target`.
    public var action: BulkAction
    /// The target of a move; nil for other operations.
    public var target: WorkflowTarget?
    /// What it acts on: "workflows" or "jobs".
    public var subject: String
    /// The filter as text, shortened to 256 bytes.
    public var selection: String
    /// The status of the operation's own run.
    public var status: WorkflowStatus
    /// The time when it began.
    public var startedAt: Int64
    /// The time when it ended, or nil if it has not.
    public var finishedAt: Int64?
    /// The number of runs that matched when it began.
    public var total: Int
    /// The number of runs that it has changed.
    public var done: Int
    /// The number of runs that no longer matched, or needed no change, when their turn came.
    public var skipped: Int
    /// The number of runs that refused the action.
    public var failed: Int
    /// The first 20 of those runs. Lists leave them out.
    public var failures: [Failure] = []
    /// Why it makes no progress, or why it failed. Lists leave it out.
    public var problem: String?
    /// The authenticated caller who started it.
    public var principal: String?

    /// The numbers are attributes of the operation's run, so that one list shows the progress of all operations.
    package init(_ info: WorkflowInfo) {
        func count(_ name: String) -> Int { info.attributes["bulk.\(name)"].flatMap { Int($0) } ?? 0 }
        id = String(info.workflowID.trimmingPrefix(InternalID.bulkPrefix))
        action = info.attributes["bulk.action"].flatMap(BulkAction.init(rawValue:)) ?? .cancel
        let (version, build) = (info.attributes["bulk.version"].flatMap { UInt32($0) }, info.attributes["bulk.build"])
        target = version == nil && build == nil ? nil : WorkflowTarget(version: version, build: build)
        subject = info.attributes["bulk.subject"] ?? ""
        selection = info.attributes["bulk.selection"] ?? ""
        principal = info.attributes["bulk.principal"]
        (status, finishedAt) = (info.status, info.finishedAt)
        startedAt = info.attributes["bulk.began"].flatMap { Int64($0) } ?? info.startedAt
        (total, done, skipped, failed) = (count("total"), count("done"), count("skipped"), count("failed"))
        // A run can be listed twice, or begin to match later.
        skipped = min(skipped, max(0, total &- done &- failed))
    }

    init(_ run: WorkflowDescription) {
        self.init(run.info)
        let recorded = run.checkpoints.first { $0.key == BulkWorkflow.failuresKey }
        failures = recorded.flatMap { try? JSONCoding.decode([Failure].self, from: $0.value) } ?? []
        problem = (status.isFinished ? run.failure : run.failedSteps.first { $0.nextAt != nil }?.failure)?.message
        if status == .parked {
            problem =
                "all of its nodes are drained or down; run 'flotilla fleet hold' before you bring one back, "
                + "so that the selected runs do not continue first"
        }
    }
}

/// A page of bulk operations, newest first.
public struct BulkPage: Hashable, Codable, Sendable {
    /// The operations of this page.
    public var operations: [BulkOperation]
    /// The cursor of the next page, or nil on the last page.
    public var next: String?
    /// The execution clusters that did not respond. Their operations are missing.
    public var unavailable: [String]
}
