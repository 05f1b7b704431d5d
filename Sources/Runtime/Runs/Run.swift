package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// The status of a run.
public enum WorkflowStatus: UInt8, Codable, Sendable, CaseIterable, CustomStringConvertible {
    /// A live node owns the run, or the run is queued (`WorkflowInfo.isQueued`). Can transition to: all others.
    case running = 1
    /// No live node has registered the run's workflow type and version. Can transition to: running, paused, terminated.
    case parked = 2
    /// The workflow function returned.
    case completed = 3
    /// The workflow function threw an error. Can transition to: running or parked, if the run is retried.
    case failed = 4
    /// The run was stopped without running any more of its code.
    case terminated = 5
    /// The run was asked to stop, and its function ended.
    case cancelled = 6
    /// The run is waiting to be resumed. Can transition to: running, parked, terminated.
    case paused = 7
    /// The run is an earlier execution of a workflow that called `continueAsNew`.
    case continued = 8

    public var description: String {
        switch self {
        case .running: "running"
        case .parked: "parked"
        case .completed: "completed"
        case .failed: "failed"
        case .terminated: "terminated"
        case .cancelled: "cancelled"
        case .paused: "paused"
        case .continued: "continued"
        }
    }

    /// Creates a status from its `description`.
    /// - Returns: nil if no status has that name.
    public init?(name: String) {
        guard let status = Self.allCases.first(where: { $0.description == name }) else {
            return nil
        }
        self = status
    }

    /// Whether the run has finished. A failed run counts as finished, although a retry can reopen it.
    public var isFinished: Bool {
        switch self {
        case .running, .parked, .paused: false
        case .completed, .failed, .terminated, .cancelled, .continued: true
        }
    }

    /// Whether the body has ended so by itself.
    package var isEndOfBody: Bool { self == .completed || self == .failed || self == .cancelled }
}

/// The attempts and the time that a step's value took its owner, on the owner's clock.
package struct StepEffort: Hashable, Sendable {
    /// Counts the attempts of this owner, from 1.
    package var attempt: UInt32 = 1
    /// How long the last attempt took, in nanoseconds.
    package var duration: Int64 = 0

    package init(attempt: UInt32 = 1, duration: Int64 = 0) {
        self.attempt = attempt
        self.duration = duration
    }
}

/// A workflow's execution as every replica knows it. Times are the group's, in nanoseconds since 1970.
package struct Run: Sendable {
    /// How a step ended; it is never computed again.
    package struct Step: Hashable, Sendable {
        package var value: [UInt8]
        /// Under which epoch it was recorded.
        package var epoch: UInt64
        package var recordedAt: Int64
        /// The node that recorded it.
        package var owner: NodeID
        package var effort = StepEffort()
        /// Identifies the call that made the record; 0 if unknown. See `CallMatcher`.
        package var fingerprint: UInt64 = 0

        package init(value: [UInt8], epoch: UInt64, recordedAt: Int64, owner: NodeID, effort: StepEffort = StepEffort())
        {
            self.value = value
            self.epoch = epoch
            self.recordedAt = recordedAt
            self.owner = owner
            self.effort = effort
        }
    }

    package struct Timer: Hashable, Sendable {
        package var deadline: Int64
        package var startedAt: Int64
        /// Nil until it has fired.
        package var firedAt: Int64?
        /// As in `Step`.
        package var fingerprint: UInt64 = 0

        package var hasFired: Bool { firedAt != nil }

        package init(deadline: Int64, startedAt: Int64, firedAt: Int64? = nil) {
            self.deadline = deadline
            self.startedAt = startedAt
            self.firedAt = firedAt
        }
    }

    /// The last of a key's values. Those before it are in the checkpoint store.
    package struct Checkpoint: Hashable, Sendable {
        /// How many values the key has had; the last one's sequence number is one less.
        package var count: UInt64
        package var value: [UInt8]
        package var recordedAt: Int64
        /// The first value that the store has; version 0.2.0 could drop earlier ones when the run moved.
        package var first: UInt64 = 0
        /// The records before this number have lost their values. See `CheckpointChange.dropValues`.
        package var dropped: UInt64 = 0

        package init(count: UInt64, value: [UInt8], recordedAt: Int64, first: UInt64 = 0, dropped: UInt64 = 0) {
            self.dropped = dropped
            self.count = count
            self.value = value
            self.recordedAt = recordedAt
            self.first = first
        }
    }

    /// A wish of somebody outside, with its reason.
    package struct Request: Hashable, Sendable {
        /// Empty where nobody said why.
        package var reason: String
        package var requestedAt: Int64

        package init(reason: String, requestedAt: Int64) {
            self.reason = reason
            self.requestedAt = requestedAt
        }
    }

    /// The last owner of a paused run. It may record the steps that were running until it releases the run.
    package struct PausedOwner: Hashable, Sendable {
        package var node: NodeID
        /// The node's registration at the pause. A later one is another process.
        package var registration: UInt64
    }

    /// One box for both, because most runs have neither.
    private struct CallerContext: Hashable, Sendable {
        let trace: TraceContext?
        let headers: RunHeaders?

        init?(_ trace: TraceContext?, _ headers: RunHeaders?) {
            guard trace != nil || headers != nil else { return nil }
            (self.trace, self.headers) = (trace, headers)
        }
    }

    private struct Interruption: Hashable, Sendable {
        var time: Int64 = 0
        var pausedOwner: PausedOwner?
        var formerCancellationAt: Int64 = 0
        var formerPauseAt: Int64 = 0
        var isClosedByParentsTimeout = false
        var expectsCancellation = false
    }

    /// Counts the starts of the group; lists go by it.
    package var sequence: UInt64
    package let runID: RunID
    /// Changes only for a durable object, which follows the newest version.
    package var type: WorkflowType
    package let contentType: String
    /// Canonical, so that equal inputs are equal bytes.
    package var input: [UInt8]
    package let startedAt: Int64

    /// The owner of a running run. A dormant or finished run keeps its last one.
    package var owner: NodeID?
    // These four fit into the padding behind `owner`.
    package var status: WorkflowStatus
    /// The home of the workflow id, if it is another group, may know where the run is: it hears of the run's removal.
    package var isListed = false
    package var semantics = SemanticsVersion.v1
    /// The owner's `Executor.tenure` at the assignment. A running run of an earlier tenure is an orphan.
    package var tenure: UInt32 = 0
    /// When a dormant run wakes by itself, or `Int64.max` for never. It is 0 for all other runs.
    package var wakeAt: Int64 = 0
    /// The fencing token. It rises with every assignment.
    package var epoch: UInt64 = 0
    package var steps = BucketedMap<StepKey, Step>()
    /// Steps that are in the history and not here, by name; nil where there are none.
    @Sparse package var archives: BucketedMap<ByteText, StepArchive>?
    /// Failed attempts at steps that have failed for good, or wait for another attempt.
    package var attempts = BucketedMap<StepKey, StepAttempts>()
    /// Progress of steps that have no result; few at a time.
    package var progress: [StepKey: StepProgress] = [:]
    package var timers = BucketedMap<StepKey, Timer>()
    package var checkpoints = BucketedMap<ByteText, Checkpoint>()
    /// Nil while it was told nothing, and waits for nothing from outside.
    @Sparse package var messages: RunMessages?
    package var attributes = RunAttributes()
    @Sparse private var caller: CallerContext?
    /// The run and step that this one was forked from.
    @Sparse package var fork: ForkRun.Origin?
    /// Nil while nobody who is known did something to it.
    @Sparse package var deeds: [WorkflowDeed]?
    /// Nil while it has no parent, no children and no messages to others.
    @Sparse package var relations: RunRelations?
    /// Counts the executions of the run, from 1; see `CompositionOperation.Continuation`.
    package var execution: UInt64 = 1
    /// The digest of what the first execution was started with; nil in the first one.
    @Sparse package var origin: SHA256Digest?
    /// Under which id the history of its checkpoints is kept; nil for `runID`.
    @Sparse package var checkpointID: RunID?
    package var finishedAt: Int64?
    package var output: [UInt8]?
    /// Nil while all of it is here.
    @Sparse package var content: ArchivedContent?
    @Sparse package var failure: WorkflowFailure?
    /// The body is to end; it hears of it at the next step or sleep.
    @Sparse package var cancellation: Request?
    /// The wish that terminated a terminated run, or paused a paused one.
    @Sparse package var intervention: Request?
    @Sparse var dispatch: Dispatch?
    /// The processes that its code has ended.
    @Sparse package var traps: RunTraps?
    @Sparse private var interruption: Interruption?
    /// Set while the run is failed, unless its owner was too old to compute one. A cancelled run may have one too.
    @Sparse package var retryPlan: RetryPlan?
    /// Nil for a run without start options.
    @Sparse package var gate: RunGate?
    /// Set once a signal-with-start has found the run open.
    @Sparse package var successor: Successor?
    /// Only the internal run of a queue has one.
    @Sparse var queueRecord: QueueRecord?
    /// The time that something was recorded with last; 0 while the run has the group's times. See `place(_:)`.
    package var lastPlace: Int64 = 0

    /// The trace that the start was asked for in.
    package var trace: TraceContext? {
        get { caller?.trace }
        set { caller = CallerContext(newValue, headers) }
    }

    package var headers: RunHeaders? {
        get { caller?.headers }
        set { caller = CallerContext(trace, newValue) }
    }

    /// When the run was last taken from an owner; 0 if never. A step that was reached by then may have had its effect.
    package var interruptedAt: Int64 {
        get { interruption?.time ?? 0 }
        set { changeInterruption { $0.time = newValue } }
    }

    package var pausedOwner: PausedOwner? {
        get { interruption?.pausedOwner }
        set { changeInterruption { $0.pausedOwner = newValue } }
    }

    /// The start of the last pause that was resumed, the time of a repeated pause, or 0. From `FeatureLevel.release4` on.
    var formerPauseAt: Int64 {
        get { interruption?.formerPauseAt ?? 0 }
        set { changeInterruption { $0.formerPauseAt = newValue } }
    }

    /// The time of the last cancellation of an earlier execution, or 0. From `FeatureLevel.release4` on.
    var formerCancellationAt: Int64 {
        get { interruption?.formerCancellationAt ?? 0 }
        set { changeInterruption { $0.formerCancellationAt = newValue } }
    }

    /// Whether the parent's retry continues the run, unless it has cleaned up. From `FeatureLevel.release4` on.
    var isClosedByParentsTimeout: Bool {
        get { interruption?.isClosedByParentsTimeout ?? false }
        set { changeInterruption { $0.isClosedByParentsTimeout = newValue } }
    }

    /// Whether a bulk cancellation has selected this child, so that its parent's end does not terminate it first.
    var expectsCancellation: Bool {
        get { interruption?.expectsCancellation ?? false }
        set { changeInterruption { $0.expectsCancellation = newValue } }
    }

    /// Clears what only the group needs to know about cancellations and pauses.
    package mutating func forgetCancellationNotes() {
        (formerCancellationAt, isClosedByParentsTimeout, expectsCancellation) = (0, false, false)
        formerPauseAt = 0
    }

    private mutating func changeInterruption(_ change: (inout Interruption) -> Void) {
        var next = interruption ?? Interruption()
        change(&next)
        interruption = next == Interruption() ? nil : next
    }

    /// The same text; the usual one takes no memory.
    package static func shared(contentType: String) -> String {
        let usual = "application/json"
        return contentType == usual ? usual : contentType
    }

    /// Whether the run is running and only waits. It then has no owner, so a failover does not touch it.
    package var isDormant: Bool { wakeAt != 0 }

    /// The node whose commands the run accepts.
    var recordingNode: NodeID? { owner ?? pausedOwner?.node }

    /// The reason, for an operator, why nobody runs a parked run.
    package var parkedReason: String? {
        status == .parked ? "no live node has \(type); start a node that registers it" : nil
    }

    package init(
        sequence: UInt64, runID: RunID, type: WorkflowType, contentType: String, input: [UInt8], startedAt: Int64,
        status: WorkflowStatus, owner: NodeID? = nil, epoch: UInt64 = 0,
        steps: BucketedMap<StepKey, Step> = BucketedMap<StepKey, Step>(),
        archives: BucketedMap<ByteText, StepArchive>? = nil,
        attempts: BucketedMap<StepKey, StepAttempts> = BucketedMap<StepKey, StepAttempts>(),
        progress: [StepKey: StepProgress] = [:], timers: BucketedMap<StepKey, Timer> = BucketedMap<StepKey, Timer>(),
        checkpoints: BucketedMap<ByteText, Checkpoint> = BucketedMap<ByteText, Checkpoint>(),
        messages: RunMessages? = nil, attributes: RunAttributes = RunAttributes(), trace: TraceContext? = nil,
        fork: ForkRun.Origin? = nil, deeds: [WorkflowDeed]? = nil, relations: RunRelations? = nil,
        execution: UInt64 = 1, origin: SHA256Digest? = nil,
        checkpointID: RunID? = nil, finishedAt: Int64? = nil, output: [UInt8]? = nil, content: ArchivedContent? = nil,
        failure: WorkflowFailure? = nil, cancellation: Request? = nil, intervention: Request? = nil,
        traps: RunTraps? = nil, isListed: Bool = false, lastPlace: Int64 = 0
    ) {
        self.sequence = sequence
        self.runID = runID
        self.type = type
        self.contentType = contentType
        self.input = input
        self.startedAt = startedAt
        self.status = status
        self.owner = owner
        self.epoch = epoch
        self.steps = steps
        self.archives = archives
        self.attempts = attempts
        self.progress = progress
        self.timers = timers
        self.checkpoints = checkpoints
        self.messages = messages
        self.attributes = attributes
        self.caller = CallerContext(trace, nil)
        self.fork = fork
        self.deeds = deeds
        self.relations = relations
        self.execution = execution
        self.origin = origin
        self.checkpointID = checkpointID
        self.finishedAt = finishedAt
        self.output = output
        self.content = content
        self.failure = failure
        self.cancellation = cancellation
        self.intervention = intervention
        self.traps = traps
        self.isListed = isListed
        self.lastPlace = lastPlace
    }
}

extension Run.Timer {
    /// A timeout's fingerprint is odd. A timer without one is known only by the default name of timeouts.
    package static func isTimeout(_ fingerprint: UInt64, name: ByteText) -> Bool {
        fingerprint == 0 ? name.text.hasSuffix("timeout") : fingerprint & 1 == 1
    }
}
