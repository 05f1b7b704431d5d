import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Keeps the evidence that a function has waited at a position without making a call there, for example for a task that it
/// had started earlier. Without it, that position would look like one that no execution has reached.
struct IdlePositions {
    /// The latest such position in the history, and the latest one that an operator has not accepted.
    private(set) var recorded: Int64?
    private(set) var checked: Int64?
    /// The latest one of a Swift function. The engine does not see the errors of its branches.
    private(set) var ofSwift: Int64?
    /// The latest position that is recorded or submitted.
    private var covered = Int64.min
    /// The position to record, and whether a sweep has seen it.
    private var waiting: (position: Int64, isOld: Bool)?

    /// The open steps whose branches were cancelled, and where. No position is recorded meanwhile.
    var cancelledSteps: [RecordKey: Int64] = [:]

    init() {}

    init(_ run: Run) {
        run.steps.visit { key, step in
            guard let marker = ReplayMarker(key), marker.kind == .idle, let position = Int64(marker.call.key.name.text)
            else { return }
            covered = max(covered, position)
            recorded = covered
            if step.value == Array("false".utf8) { ofSwift = max(ofSwift ?? .min, position) }
            if step.recordedAt > run.replayBaseline { checked = max(checked ?? .min, position) }
        }
    }

    static func marker(_ position: Int64) -> ReplayMarker {
        ReplayMarker(.idle, RecordKey(.step, StepKey("\(position)", 0)))
    }

    /// Whether a position is about to be recorded, so that the run must stay in memory.
    var isPending: Bool { waiting != nil }

    mutating func note(_ position: Int64) {
        if position > covered, waiting?.position != position { waiting = (position, false) }
    }

    /// Returns a position once two sweeps in a row have found the function there.
    /// - Parameter isLast: no other sweep follows.
    mutating func sweep(at current: Int64?, isLast: Bool = false) -> Int64? {
        guard let (position, isOld) = waiting.take(), position == current else { return nil }
        guard isOld || isLast else {
            waiting = (position, true)
            return nil
        }
        covered = position
        return position
    }
}

extension RunExecution {
    func recordIdlePosition(_ position: Int64) {
        record(IdlePositions.marker(position), value: state.withLock { $0.foreign != nil })
    }

    /// Call this when the function is idle and nothing can be delivered.
    func watchIdlePosition() {
        guard let position = state.withLock({ $0.idlePosition }), followsRelease4 else { return }
        let isToBeWatched = state.withLock { state in
            state.idle.note(position)
            return state.idle.isPending && !exchange(&state.isWatched, with: true)
        }
        if isToBeWatched { watchForSlowSteps() }
    }

    /// Runs a step's call, and notes where its branch is cancelled.
    func watchingCancellation<Value>(of step: RecordKey, addedAt: Int64?, _ call: () async throws -> Value)
        async rethrows -> Value
    {
        defer { if Task.isCancelled { state.withLock { $0.idle.cancelledSteps[step] = nil } } }
        return try await withTaskCancellationHandler(operation: call) {
            state.withLock { state in
                state.idle.cancelledSteps[step] = state.scheduler.waitedUntil
                // An archived step looks added until its outcome is read.
                if let addedAt, !recorded.isArchived(step.key) { state.noteLoser(step, isAdded: true, at: addedAt) }
            }
        }
    }

    /// Pauses the run if this code has cancelled a step where an earlier execution went on to wait for it.
    /// - Parameter end: the position of the step's outcome.
    func checkWait(for step: RecordKey, until end: Int64) throws {
        let wasAwaited = state.withLock { state in
            guard let idleAt = state.idle.checked, let position = state.idle.cancelledSteps[step] else { return false }
            return position <= idleAt && idleAt < end
        }
        guard wasAwaited else { return }
        throw pause(
            "this code cancels step \(step.key) during replay, for example after an error, and the run had waited for it",
            accepting: "lets the cancellation take effect", stack: state.withLock { $0.lifecycle.errorStack })
    }

    /// A record which proves that an earlier execution did not fail at this position.
    var recordAfterError: RecordKey? {
        laterRecord
            ?? state.withLock { $0.positionOfLaterWait }.map { RecordKey(.step, IdlePositions.marker($0).key) }
    }

    /// The same for an undo step that other branches have overtaken in the replay.
    func record(afterUndo step: RecordKey, madeAt position: Int64) -> RecordKey? {
        state.withLock { state in
            guard state.scheduler.calls[step]?.traits.isNewUndo == true else { return nil }
            let idleAt = state.idle.checked.flatMap {
                position <= $0 && state.scheduler.position.added.isEmpty ? $0 : nil
            }
            return state.scheduler.oldCall(afterUndo: step)
                ?? idleAt.map { RecordKey(.step, IdlePositions.marker($0).key) }
        }
    }
}

extension ExecutionState {
    /// The position to record. A wait for an added call is none, because a rollback would not repeat it.
    var idlePosition: Int64? {
        scheduler.positionWithoutCalls.flatMap { idle.cancelledSteps.isEmpty && !scheduler.hasAddedCall ? $0 : nil }
    }

    var positionOfLaterWait: Int64? { idle.checked.flatMap { scheduler.waitedUntil <= $0 ? $0 : nil } }

    /// Whether an earlier execution has run the function's current turn, or a later one.
    var isInOldTurn: Bool {
        scheduler.hasOldCallInTurn || idle.recorded.map { scheduler.waitedUntil <= $0 } == true
    }
}
