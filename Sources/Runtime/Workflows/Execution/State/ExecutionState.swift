import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The mutable state of a `RunExecution`. Each part guards its own rules; they share a lock because events change several
/// of them at once.
struct ExecutionState {
    var scheduler: ReplayScheduler
    var claims: RecordClaims
    var unclaimed: UnclaimedRecords
    var matcher: CallMatcher
    var eviction: EvictionState
    var lifecycle = Lifecycle()
    var names = CallNames()
    var checkpoints = CheckpointState()
    var archive = ArchivePages()
    var receipts = OpenReceipts()
    var failures = FailureTrail()
    var writeBehind = WriteBehind()
    var alarm = Alarm()
    /// Set if the function is written in another language.
    var foreign: ForeignLink?

    var queries: [ByteText: QueryAnswer] = [:]
    var handlers = HandlerState()
    var transcripts: [ByteText: TranscriptState] = [:]
    /// Nil until an attempt fails. See `keepError`.
    var errorNoteCount: Int?
    /// The answers of `patched`, which has one answer per ID.
    var patches: [ByteText: PatchAnswer] = [:]
    /// How children ended, because the function may ask again.
    var childEnds: [StepKey: [UInt8]] = [:]
    /// A child may have ended since the history was read.
    var mayHaveNewChildEnd = false
    /// The waits for children that began up to this position are on record.
    var awaitedChildAt = Int64.min
    /// The value of `StepKey.joiningSagas`, if this execution has recorded it.
    var joiningSince: Int64?
    /// A wait that the history has as open has got its message.
    var hasEndedLastWait = false
    /// See `releaseReceipts`.
    var heldReceipts: [NewReceipt] = []
    var hasReplayed = false
    /// An expired wait whose record went to a call with a longer limit, and the next recorded wait of its name.
    var outlastedWait: (wait: RecordKey, next: RecordKey)?
    /// By name, the conditions that a record has ended although their predicates were false.
    var unmetConditions: [ByteText: StepKey] = [:]
    var lostRace: LostRace?
    var newBranchErrors: [NewBranchError] = []
    var batches = MessageBatches()
    var idle = IdlePositions()
    var movedBranches = MovedBranches()
    var branchOrder = BranchOrder()
    /// The false patches that are not recorded yet, with the unclaimed ones that the run took in their place.
    var shadowedPatches: [(asked: StepKey, taken: [StepKey])] = []
    /// The false patches of an SDK that are not recorded yet.
    var oldSDKPatches: [StepKey] = []
    /// The steps that the run's cancellation has kept from starting.
    var preemptedSteps: [(key: StepKey, followsError: Bool)] = []
    var tokens = TokenMask()
    /// The markers that this execution has recorded, of those that a run gets only once.
    var markers: Set<ReplayMarker> = []
    /// The attributes that this execution has set.
    var attributeNames: Set<ByteText> = []
    /// Whether `SlowSteps` is watching the execution.
    var isWatched = false

    var isOver: Bool { lifecycle.isOver }

    mutating func nextAction() -> ReplayScheduler.Action {
        guard !isOver, lifecycle.functionHasBegun || scheduler.isFrozen else { return .none }
        // A run that is paused or held must not act. A frozen one that is not draining waits for its owner's restart.
        let isHeld = lifecycle.mismatch != nil || lifecycle.isDraining && !scheduler.isShuttingDown
        return scheduler.next(deliversTimers: !isHeld)
    }

    /// The loop timer of the earliest deadline.
    struct Alarm {
        var token: TimerToken?
        /// If no deadline was ever set, the end of the execution need not wake the loop.
        var wasSet = false
        /// A deadline has passed, and a call that has yet to start may have an earlier one.
        var isHeld = false
    }
}

/// The receipts of messages that are not committed yet, and the callers that wait for them.
struct OpenReceipts {
    private var count = 0
    private var waiters: [Promise<Void>] = []

    var isEmpty: Bool { count == 0 }

    mutating func open() { count += 1 }

    /// - Returns: the callers to wake.
    mutating func close() -> [Promise<Void>] {
        count -= 1
        return count == 0 ? exchange(&waiters, with: []) : []
    }

    /// - Returns: false if there is nothing to wait for.
    mutating func add(_ waiter: Promise<Void>) -> Bool {
        if count > 0 { waiters.append(waiter) }
        return count > 0
    }
}
