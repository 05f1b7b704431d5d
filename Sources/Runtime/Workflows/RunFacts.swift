public import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// The workflow ID of the run that started this one as its child, or nil.
    public var parentID: String? { facts.parentID }

    /// The time at which this execution's start was recorded, before any delay or queue.
    public var startedAt: WallTime { WallTime(nanoseconds: facts.startedAt) }

    /// The time at which the run was due if a schedule started it, or nil. A late or backfilled run has its nominal time.
    public var scheduledAt: WallTime? { facts.scheduledAt.map { WallTime(nanoseconds: $0) } }

    /// The authenticated caller that started the run, as in `WorkflowDeed.principal`, or nil.
    public var startedBy: String? { facts.startedBy }

    /// Whether this execution has made 2,000 steps, waits or children, so that its replay is getting slow.
    ///
    /// A replay sees it change at the same point. A condition can wait for it.
    public var shouldContinueAsNew: Bool { execution.state.withLock { $0.names.isLong } }

    private var facts: StartFacts { StartFacts(of: execution.recorded, id: workflowID) }
}
