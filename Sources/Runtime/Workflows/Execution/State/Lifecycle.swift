import FlotillaRuns
import FlotillaValues

/// How far an execution is from stopping, and why it stopped.
struct Lifecycle {
    typealias StopHandler = @Sendable () -> Void

    /// The execution records nothing more.
    private(set) var isOver = false
    private(set) var isTerminated = false
    /// The owner releases the run when the execution has stopped.
    var isDraining: Bool { !drainReasons.isEmpty }
    private var drainReasons: Set<DrainReason> = []
    /// Counts the drains that were taken back, so that their timers do nothing.
    private(set) var undoneDrains = 0
    /// The user's function has been called. Before that, its executor only looks idle.
    var functionHasBegun = false
    /// The function has returned, and its result is being recorded.
    var isFinishing = false
    var functionHasEnded = false
    /// A payload that this process cannot decrypt or decompress.
    var unreadable: WorkflowError?
    /// Why the run has to be paused.
    private(set) var mismatch: String?

    /// The first line of each likely bug that an operator has accepted.
    var acceptedSuspicions: Set<String> = []
    /// Whether this process runs the function, and so knows its steps.
    var isFunctionHere = false
    /// Whether the execution stopped with no step running, so that it leaves none in doubt.
    var hasStoppedInOrder = false
    /// Whether the execution counts in `AbandonedSteps`.
    var hasAbandonedSteps = false
    /// On the owner, the tasks and requests that have left the node and have no recorded outcome.
    var dispatchedSteps: Set<StepKey> = []
    /// No step has started that was reached or due after this time, unless a drain has been undone since.
    var freeze: (time: Int64, undoneDrains: Int)?
    /// The function has called `continueAsNew`, and only cleans up.
    var continuation: CompositionOperation.Continuation?
    /// The mailboxes whose waits have timed out because of that.
    var closedMailboxes: Set<ByteText> = []

    /// The stack of the latest error that a function in another language has thrown during replay.
    var errorStack: String?

    private var lateCalls = 0
    private var stopHandlers: [UInt64: StopHandler] = [:]
    private var lastStopHandler: UInt64 = 0

    /// - Returns: the handlers to call, in the order of their registration.
    mutating func end(isTerminated: Bool) -> [StopHandler] {
        isOver = true
        self.isTerminated = self.isTerminated || isTerminated
        guard !stopHandlers.isEmpty else { return [] }
        return exchange(&stopHandlers, with: [:]).sorted { $0.key < $1.key }.map(\.value)
    }

    /// Stops the recording at once. The stop handlers run at `end`.
    mutating func evict() { isOver = true }

    /// - Returns: false if the execution was draining already.
    mutating func beginDrain(_ reason: DrainReason = .handover) -> Bool {
        defer { drainReasons.insert(reason) }
        return !isDraining
    }

    /// - Returns: whether that was the last reason.
    mutating func endDrain(_ reason: DrainReason) -> Bool {
        guard !isOver, mismatch == nil, drainReasons.remove(reason) != nil, !isDraining else { return false }
        undoneDrains += 1
        return true
    }

    /// Keeps the first reason, because later ones follow from it.
    mutating func note(mismatch: String) { self.mismatch = self.mismatch ?? mismatch }

    /// Counts a call that the function made after the execution stopped.
    mutating func countLateCall() -> Int {
        lateCalls += 1
        return lateCalls
    }

    /// - Returns: nil if the execution has stopped.
    mutating func add(_ handler: @escaping StopHandler) -> UInt64? {
        guard !isOver else { return nil }
        lastStopHandler += 1
        stopHandlers[lastStopHandler] = handler
        return lastStopHandler
    }

    mutating func removeHandler(_ number: UInt64) -> Bool { stopHandlers.removeValue(forKey: number) != nil }
}

/// Why an execution only finishes its running steps. An operator can take back a pause and a hold.
package enum DrainReason: Sendable {
    case pause, hold, handover
}
