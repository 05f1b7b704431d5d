import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A branch's own error may never leave the function, for example that of a background task which handles signals. So a
// run records the type of each such error, and a replay can tell one that a deploy has added.

/// An error that a branch has thrown in a replay, and whose type is not recorded.
struct NewBranchError {
    var marker: ReplayMarker
    var text: String
    var position: Int64
    /// Whether an execution that records these types has passed that position.
    var isProven: Bool
}

extension RunExecution {
    /// A retry exempts the records after its failure, but those of other branches still show how far they got.
    private var isRetried: Bool {
        // Earlier versions, which recorded no types, left neither fingerprints nor joining sagas.
        (Int64.min + 1 ..< .max).contains(recorded.checkedUntil)
            && (recorded.steps[.joiningSagas] != nil || recorded.hasFingerprints)
    }

    /// Call this when a branch has thrown an error of its own.
    /// - Parameter error: its type, a colon and its message.
    package func noteFailedBranch(_ error: String) {
        guard semantics != .v1 else { return }
        let (text, isAccepted, mayRecord) = (
            error.cut(600), isAccepted && recorded.isBaselineOfOperator, followsRelease4
        )
        let type = BranchScope.digest(Array(text.utf8.prefix { $0 != UInt8(ascii: ":") }))
        let marker = ReplayMarker(.thrown, RecordKey(.step, StepKey(type, 0)))
        let isToBeRecorded = state.withLock { state in
            state.failures.noteOwnError(text)
            let position = state.scheduler.position.ofWaits
            if !state.unclaimed.isEmpty { state.unclaimed.noteFailedBranch(text, at: position) }
            guard recorded.steps[marker.key] == nil, state.markers.insert(marker).inserted else { return false }
            let wasPassed =
                state.unclaimed.hasRecord(after: position) || state.scheduler.hasOldCallInTurn
                || isRetried && state.unclaimed.firstExemptEffect(after: position) != nil
            // Only versions that record these types record fingerprints and idle positions.
            let isProven =
                state.idle.ofSwift.map { $0 < position } != false
                && (wasPassed && state.matcher.hasRecords || state.positionOfLaterWait != nil)
            // The fleet's upgrade may end during this execution, which then records the marker before its next call.
            guard !mayRecord || (wasPassed || isProven) && !isAccepted else { return true }
            state.newBranchErrors.append(.init(marker: marker, text: text, position: position, isProven: isProven))
            return false
        }
        if isToBeRecorded { record(marker) }
    }

    /// Call this when the replay has delivered all that it can, after the checks that give a more exact reason.
    func checkNewBranchErrors() throws {
        guard state.withLock({ !$0.newBranchErrors.isEmpty }), followsRelease4 else { return }
        for error in state.withLock({ exchange(&$0.newBranchErrors, with: []) }) {
            if let later = state.withLock({
                $0.unclaimed.next(after: error.position)
                    ?? (isRetried ? $0.unclaimed.firstExemptEffect(after: error.position) : nil)
            }) {
                throw pause(afterBranchError: error.text, before: later)
            }
            guard !error.isProven else {
                throw pause(
                    "a branch has failed during replay, where the recorded execution did not: \(error.text)",
                    accepting: "lets the error take effect")
            }
            record(error.marker)
        }
    }

    /// Pauses the run if the replay has passed a step that a failed branch did not reach.
    func checkFailedBranch() throws {
        let found = state.withLock { $0.unclaimed.stepAfterFailedBranch(until: $0.scheduler.position.ofWaits) }
        guard let (step, error) = found else { return }
        throw pause(afterBranchError: error, before: step)
    }

    func pause(afterBranchError error: String, before later: RecordKey) -> CancellationError {
        pause(
            "a branch has failed during replay, before the recorded \(later.kind) \(later.key): \(error)",
            accepting: "lets the error take effect")
    }
}
