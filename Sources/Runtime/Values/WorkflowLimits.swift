import FlotillaActors

/// The size and time limits of the workflow engine.
public struct WorkflowLimits: Hashable, Sendable {
    /// The maximum size of a step result, a checkpoint or an output, in bytes of JSON.
    ///
    /// A larger value is rejected with `resultTooLarge`. The limit can be at most `payloadBytesMax`.
    public var resultBytesMax = 4 << 20
    /// The maximum size of an input, in bytes of JSON.
    ///
    /// A larger input is rejected with `inputTooLarge`. The limit can be at most `payloadBytesMax`.
    public var inputBytesMax = 4 << 20
    /// How long a running step may take to finish and be recorded when its node stops or its run is paused. The step is
    /// then cancelled. If it ignores the cancellation for the same time again, it is logged and abandoned.
    public var stepGracePeriod: Duration = .seconds(10)

    /// Whether all workflows are replayed strictly, as after `RegisterableWorkflow.strict()`.
    public var isReplayStrict = false

    /// The idle time after which a run is evicted from memory. Nil keeps all runs in memory.
    ///
    /// A run is evicted if it has only waited for this long, and is not due to wake within the same time. For a run
    /// with a long history, the threshold is at least one millisecond per recorded event. The workflow function is
    /// stopped as in a failover, and is replayed when the run wakes up.
    ///
    /// Work that one branch does outside steps while another branch waits is restarted by that replay.
    public var restsAfter: Duration? = .seconds(10)

    /// The number of workflow functions in memory, per cluster on this node, above which replays after a failover are
    /// throttled.
    ///
    /// The remaining runs are replayed as others finish or become idle. Idle runs are then evicted after a moment,
    /// instead of after `restsAfter`. If no run makes room, 100 more are replayed each second. A function in memory
    /// takes about 20 KiB.
    public var replayedBodiesMax = 10_000

    /// The number of most recent results of each step name that a run keeps in memory. It must be at least 1.
    ///
    /// A run can hold up to 25% more. Older results are on disk with the checkpoint history, and a replay reads them
    /// back. A run that repeats the same steps in a loop therefore uses constant memory.
    public var stepsInMemory = 256

    /// The number of last values that each checkpoint key and stream keeps, unless its workflow says otherwise. Nil keeps
    /// all of them, and so does a number below 1.
    public var keptValues: Int?
    /// The memory, in bytes, for runs that are finished or only wait. The others of those runs are on disk.
    ///
    /// A node's clusters share it equally. In each cluster, the leader's setting applies.
    public var runCacheBytes = 16 << 20

    /// The maximum size, in bytes, of the large values of finished runs that a cluster keeps in memory.
    ///
    /// Above the limit, the values of the runs that finished first move to disk with the checkpoint history. They are
    /// read back on demand.
    public var endedBytesInMemory = 32 << 20

    /// The minimum interval between two recordings of a step's progress. See `StepContext.heartbeat(_:)`.
    public var progressInterval: Duration = .seconds(1)

    /// Runs that one command removes. With ten ticks a second a leader removes ten times as many, which keeps up with
    /// whatever a group can run, and holds up its loop for a few milliseconds each.
    package var prunePortion = 1_000

    /// Creates the default limits.
    public init() {}

    /// The upper bound of `resultBytesMax` and `inputBytesMax`, so that a value fits in an 8 MiB command.
    ///
    /// Put larger values in an external store, and return a reference to them.
    public static let payloadBytesMax = Command.sizeLimit - (64 << 10)
    /// The maximum length of a workflow, step or checkpoint name, in bytes. Longer and empty names are rejected with
    /// `invalidName`.
    public static let nameBytesMax = 256
    /// The maximum length of a workflow ID, in bytes. Longer and empty IDs are rejected with `invalidName`.
    public static let workflowIDBytesMax = 512
    /// The maximum length of the reason for an action on a run, in bytes. A longer reason is rejected with
    /// `invalidInput`.
    public static let reasonBytesMax = 4 << 10
    /// The length in bytes to which a failure's message is truncated.
    public static let failureMessageBytesMax = 64 << 10
    /// The maximum size of a signal, an update, an update's reply or an awakeable's value, in bytes of JSON.
    public static let messageBytesMax = 1 << 20
    /// The maximum size of a step's progress, in bytes of JSON.
    public static let progressBytesMax = 64 << 10
    /// The maximum number of pending messages per run. Further messages are rejected with `mailboxFull` until the run
    /// receives some.
    public static let waitingMessagesMax = 10_000
    /// The maximum total size of a run's pending messages, in bytes. Further messages are rejected with `mailboxFull`.
    public static let waitingMessageBytesMax = 16 << 20
    /// The maximum page size of a list.
    public static let listLimitMax = 1_000
    /// How many changed assignments wait for the supervisor; above, it reads all of this node's from the state.
    package static let assignmentInboxMax = 4_096
    /// A wait for something from outside that lasts longer is recorded, for `WorkflowDescription.waits`.
    package static let waitAnnouncedAfter: Duration = .seconds(1)
    /// The maximum number of undelivered outgoing messages per run. Further messages are rejected with `outboxFull`.
    public static let postsMax = 10_000
    /// The maximum total size of a run's undelivered outgoing messages, in bytes. Further messages are rejected with
    /// `outboxFull`.
    public static let postBytesMax = 16 << 20
    /// The maximum number of a run's children that are open or whose result it has not awaited. Further children are
    /// rejected with `outboxFull`.
    public static let childrenMax = 10_000
    /// The maximum number of attributes per run. More attributes, and names or values that are too long, are rejected
    /// with `invalidAttribute`.
    public static let attributesMax = 32
    /// The maximum length of an attribute's name, in bytes.
    public static let attributeNameBytesMax = 64
    /// The maximum length of an attribute's value, in bytes.
    public static let attributeValueBytesMax = 256
    /// A sleep looks at the wall clock at least this often, in case it was set forward.
    package var wallClockCheckInterval: Duration = .seconds(600)
}

extension WorkflowLimits {
    /// - Throws: `WorkflowError` with `invalidName` for an id that nobody may start a workflow with.
    package static func checkID(_ id: String) throws {
        guard !id.isEmpty, id.utf8.count <= workflowIDBytesMax else {
            throw WorkflowError(
                .invalidName, "a workflow ID must have 1 to \(workflowIDBytesMax) bytes, got \(id.utf8.count)")
        }
        guard id != ".", id != ".." else {
            throw WorkflowError(
                .invalidName, "'\(id)' cannot be part of a URL; choose another ID")
        }
        guard !ExecutionID.isFormer(id) else {
            throw WorkflowError(
                .invalidName,
                "'\(id)' ends in '~' and a number, which is reserved for earlier executions; choose another ID")
        }
    }
}
