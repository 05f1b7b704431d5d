import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Whether a run was cancelled, and at which position of the history the function observes that. The position is
/// recorded before it is delivered, so every replay observes it at the same point.
struct CancellationState {
    /// A cancellation was requested, and its position is not being recorded yet.
    private(set) var isRequested = false
    private(set) var isBeingRecorded = false
    /// The recorded position, until it is delivered.
    private(set) var position: EventPosition?
    /// The steps that were running at the position, which finish first. Nil until it is being recorded.
    private(set) var runningSteps: Set<StepKey>?
    private(set) var isDelivered = false
    /// The call that observes the cancellation under `SemanticsVersion.v1`.
    var version1 = Version1Cancellation()

    private var wasThrown = false
    /// The checks for a pending cancellation since the function was last idle.
    private var checks: (count: Int, since: MonotonicTime)?

    /// This many checks in a row, or two that are a second apart, are taken for a loop.
    private static let checksOfLoop = 64

    /// Whether a cancellation has yet to be delivered.
    var isPending: Bool { isRequested || isBeingRecorded || position != nil }
    var isRecorded: Bool { isDelivered || position != nil }
    /// Whether any branch of the function has observed the cancellation.
    var isObserved: Bool { isDelivered || wasThrown }

    mutating func request() {
        if !isRecorded, !isBeingRecorded { isRequested = true }
    }

    mutating func beginRecording(runningSteps steps: [StepKey]?) {
        (isRequested, isBeingRecorded, runningSteps) = (false, true, steps.map(Set.init))
    }

    /// - Parameter json: the running steps, or a call's name under `v1`. Nil if it cannot be read.
    mutating func record(_ json: [UInt8]?, at time: Int64) {
        guard !isRecorded else { return }
        (isRequested, isBeingRecorded) = (false, false)
        version1.record(json)
        runningSteps = json.flatMap { try? JSONCoding.decode(Set<StepKey>.self, from: $0) }
        position = EventPosition(time: time, kind: .step, key: .endRequest)
    }

    mutating func deliver() { (isDelivered, position) = (true, nil) }
    mutating func noteThrown() { wasThrown = true }
    mutating func noteIdle() { checks = nil }

    /// Counts a check for the cancellation, and returns whether the function seems to be checking in a loop.
    mutating func isCheckedInLoop(at now: MonotonicTime) -> Bool {
        let (count, since) = checks ?? (0, now)
        checks = (count + 1, since)
        return count >= Self.checksOfLoop || since.duration(to: now) >= .seconds(1)
    }
}

extension StepKey {
    /// The pending call of `continueAsNew`, which records nothing.
    static let continuation = StepKey("$continue", 0)

    var isContinuing: Bool { name == Self.continuing(0).name }
    /// The prefix of recorded checks for the run's cancellation.
    static let cancellationCheckPrefix = "$look/"
}
