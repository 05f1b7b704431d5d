public import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// The workflow ID of the run that started this one as its child, or nil.
    public var parentID: String? { starterID.flatMap { InternalID.isInternal($0) ? nil : $0 } }

    /// The time at which this execution's start was recorded, before any delay or queue.
    public var startedAt: WallTime {
        // An exported history has microseconds.
        WallTime(nanoseconds: execution.recorded.startedAt / 1_000 * 1_000)
    }

    /// The time at which the run was due if a schedule started it, or nil. A late or backfilled run has its nominal time.
    public var scheduledAt: WallTime? {
        guard starterID?.utf8.starts(with: InternalID.schedulePrefix.utf8) == true else { return nil }
        return workflowID.split(separator: "@").last.flatMap { WallTime(rfc3339: String($0)) }
    }

    /// The authenticated caller that started or forked the run, as in `WorkflowDeed.principal`, or nil.
    public var startedBy: String? {
        execution.recorded.deeds?.first.flatMap { $0.kind == .start || $0.kind == .fork ? $0.principal : nil }
    }

    /// Whether this execution has made 2,000 steps, waits or children, so that its replay is getting slow.
    ///
    /// A replay sees it change at the same point. A condition can wait for it.
    public var shouldContinueAsNew: Bool { execution.state.withLock { $0.names.isLong } }

    private var starterID: String? { execution.recorded.relations?.parent?.workflowID }
}
