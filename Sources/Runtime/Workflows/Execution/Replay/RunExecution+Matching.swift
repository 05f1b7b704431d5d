import FlotillaActors
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

// Gives each step and timer its key, and carries out the decisions of the `CallMatcher`.

extension RunExecution {
    /// Whether a workflow function of the user's runs under the rules of `FeatureLevel.release4`.
    static func followsRelease4(_ run: Run, _ key: RunKey, in environment: EngineEnvironment) -> Bool {
        run.semantics != .v1 && run.type.name.utf8.first != UInt8(ascii: "$") && !run.isObjectWithRecordedState(key)
            && environment.context.featureLevel.agreed >= FeatureLevel.release4
    }

    var followsRelease4: Bool { Self.followsRelease4(recorded, key, in: environment) }

    private var usesFingerprints: Bool {
        (followsRelease4 || state.withLock { $0.matcher.hasRecords }) && !mutated(.ignoresFingerprints)
    }

    /// Runs a workflow function from its start.
    func call(_ definition: WorkflowDefinition, input: [UInt8]) async throws -> [UInt8] {
        let isStrict = (definition.isStrict || environment.limits.isReplayStrict) && followsRelease4
        let hasRecords = state.withLock { state in
            state.matcher.isStrict = isStrict
            state.lifecycle.isFunctionHere = true
            return state.matcher.hasRecords
        }
        if let salt = recorded.steps[.fingerprintSalt] {
            let plain = try readable(salt.value)
            state.withLock { $0.matcher.salt = plain }
        }
        if hasRecords { try await loadArchivedFingerprints() }
        state.withLock { $0.lifecycle.functionHasBegun = true }
        let context = WorkflowContext(execution: self)
        guard recorded.headers != nil else { return try await definition.run(input, context) }
        return try await context.withHeaders(try texts(of: recorded.headers)) {
            try await definition.run(input, context)
        }
    }

    /// Calls are matched in the order of their making, so none of them can wait for the archive.
    private func loadArchivedFingerprints() async throws {
        for (name, archive) in recorded.archives?.sorted() ?? [] where state.withLock({ $0.matcher.knows(name) }) {
            try await visitArchivedSteps(name, archive) { key, step in
                state.withLock { $0.matcher.add(archived: step, as: key) }
            }
        }
        state.withLock { $0.matcher.index() }
    }

    /// Returns the key of a step, a child's start or a signal. Call `close` when that call returns.
    /// - Parameter arguments: describe the call; nil for a closure.
    /// - Throws: `CancellationError` if the run is paused or replayed instead.
    func stepKey(_ name: String, arguments: [UInt8]?, undo: UndoPosition? = nil, isTransactional: Bool = false) throws
        -> StepKey
    {
        let isUndo = undo != nil
        guard let arguments, usesFingerprints else {
            let stamp = isUndo && followsRelease4 ? undo?.stamp : nil
            let step = state.withLock { state in
                let step = state.names.next(name, .steps)
                state.matcher.claim(RecordKey(.step, step), stamp: stamp)
                return step
            }
            if recorded.lastPlace != 0 { try checkRecord(of: step, undo, isClosure: true) }
            try checkBranch(of: RecordKey(.step, step))
            if step.occurrence > 0, recorded.timers.count > 0 { try checkPoll(step) }
            return step
        }
        let masked = state.withLock { $0.tokens }.masking(arguments)
        var call = Fingerprint.of(name, arguments: masked, isUndo: isUndo)
        // Records from before the node encrypted have no salt.
        if let salt = try fingerprintSalt(), !state.withLock({ $0.matcher.hasUnclaimedRecord(of: call) }) {
            call = Fingerprint.of(name, arguments: masked, salt: salt, isUndo: isUndo)
        }
        let swapped = masked == arguments ? nil : swappedAwakeable(in: arguments, of: name, call)
        var isByPosition = false
        let isInErrorHandler = BranchScope.current.isInErrorHandler
        let step = try match(name, .step) { matcher, cursor, position in
            let decision = matcher.matchStep(
                call, cursor: &cursor, at: position, isTransactional: isTransactional,
                isInErrorHandler: isInErrorHandler)
            if case .take(_, _, .byPosition) = decision { isByPosition = true }
            return decision
        }
        if isUndo { try checkRecord(of: step, undo, isClosure: false) }
        guard let swapped, isByPosition else { return step }
        throw pause(
            "the call '\(name)' was recorded with the token of the awakeable \(swapped), and now has a later one's token",
            remedy: "create the awakeables in the recorded order", accepting: "lets this code get another call's answer"
        )
    }

    /// Undo steps run in reverse order, so one that is registered last shifts the records of all others of its name.
    /// - Parameter isClosure: the call has no fingerprint.
    private func checkRecord(of step: StepKey, _ undo: UndoPosition?, isClosure: Bool) throws {
        let (record, known) = (RecordKey(.step, step), recorded.fingerprint(of: step))
        if undo != nil, known == 0, followsRelease4, state.withLock({ $0.unclaimed.noteDifference(at: record) }),
            state.withLock({ state in state.unclaimed.time(of: record).map { state.hasPassedInOrder($0) } == true })
        {
            throw pause(
                "the recorded step \(step) came earlier in the run than this code's undo step of that name",
                remedy: "roll back, or give the undo step its own name", accepting: "skips that undo step")
        }
        let isShifted =
            Fingerprint.isUnknownUndo(known)
            ? known != undo?.stamp : Fingerprint.isUndo(known) && isClosure && undo?.followsKey == true
        guard isShifted, state.withLock({ $0.unclaimed.noteDifference(at: record) }) else { return }
        throw pause(
            "the run has begun the undo step \(step), and this code registers more or fewer undo steps of that name",
            accepting: "matches them by position, so one may be skipped or repeated")
    }

    /// The time of an undo step's unclaimed record, or `.max`.
    func time(ofUndo name: String, _ arguments: [UInt8]) -> Int64 {
        state.withLock { state in
            let call = Fingerprint.of(name, arguments: arguments, salt: state.matcher.salt ?? [], isUndo: true)
            guard let record = state.matcher.first(call) else { return .max }
            return state.matcher.unclaimed[record]?.time ?? .max
        }
    }

    /// Returns the awakeable with whose token a call is recorded, if the call now has another one of that name.
    private func swappedAwakeable(in arguments: [UInt8], of name: String, _ call: UInt64) -> StepKey? {
        guard state.withLock({ !$0.matcher.unclaimed.isEmpty && !$0.matcher.hasUnclaimedRecord(of: call) }), !isExempt
        else { return nil }
        let (tokens, salt) = state.withLock { ($0.tokens, $0.matcher.salt ?? []) }
        var first: StepKey?
        _ = tokens.masking(arguments) {
            first = first ?? $0
            return $0
        }
        guard let own = first else { return nil }
        // A new order gives at least one call a later token. Looking the other way would also find an edited loop.
        let near = own.occurrence - min(own.occurrence, 64)..<own.occurrence
        return near.map { StepKey(own.name.text, $0) }.first { other in
            let masked = tokens.masking(arguments) { $0 == own ? other : $0 == other ? own : $0 }
            let candidate = Fingerprint.of(name, arguments: masked, salt: salt)
            return state.withLock {
                $0.matcher.takenByPosition[candidate] != nil || $0.matcher.hasUnclaimedRecord(of: candidate)
            }
        }
    }

    /// The same for a timer.
    func timerKey(_ name: String, _ setting: WorkflowOperation.TimerSetting, isTimeout: Bool) throws -> StepKey {
        guard usesFingerprints else { return count(name, counter: .timers) }
        let fingerprint = Fingerprint.of(name, setting, isTimeout: isTimeout)
        let marker = state.withLock { state -> ReplayMarker? in
            let (key, position) = (
                RecordKey(.sleep, state.names.cursor(name, .timers)), state.scheduler.position.ofWaits
            )
            // A timer that was started after a step which the function has yet to call belongs to a later call.
            guard state.matcher.hasRecords, let time = state.matcher.doubt(fingerprint, at: key, position),
                state.unclaimed.hasEffect(after: position, rightBefore: time)
            else { return nil }
            return state.matcher.reserve(key)
        }
        if let marker { record(marker) }
        let (isInOrder, isLast, doubtful) = state.withLock { state in
            let key = RecordKey(.sleep, state.names.cursor(name, .timers))
            let time = state.matcher.unclaimed[key]?.time ?? .max
            let firedAt = state.matcher.has(.passed, key) ? .max : state.matcher.unclaimed[key]?.firedAt ?? .max
            let isLonger = recorded.timers[key.key].map { timer in
                switch setting {
                case .after(let length): Self.isClearlyLonger(length, than: timer.deadline &- timer.startedAt)
                case .at(let end): Self.isClearlyLonger(end &- timer.startedAt, than: timer.deadline &- timer.startedAt)
                }
            }
            return (
                state.hasPassedInOrder(time),
                state.matcher.hasDoubtfulTimers && !state.unclaimed.hasRecord(after: time),
                isLonger == true && state.mayFollowRemovedWait(begunAt: time, endedAt: firedAt)
                    && !state.matcher.has(.edited, key)
                    ? key : nil
            )
        }
        return try match(name, .sleep) {
            $0.matchTimer(
                fingerprint, cursor: &$1, at: $2.ofWaits, isInOrder: isInOrder, isLast: isLast, removed: doubtful)
        }
    }

    func close(_ call: RecordKey, hasOutcome: Bool = true) {
        state.withLock { $0.matcher.close(call, hasOutcome: hasOutcome) }
    }

    /// Runs a child's start or a signal, and closes it.
    func closing<Value>(_ step: StepKey, _ body: () async throws -> Value) async throws -> Value {
        var hasOutcome = true
        defer { close(RecordKey(.step, step), hasOutcome: hasOutcome) }
        do {
            let value = try await body()
            markIfInErrorHandler(RecordKey(.step, step), BranchScope.current)
            return value
        } catch {
            hasOutcome = !(error is CancellationError) && (error as? WorkflowError)?.code != .cancelled
            throw error
        }
    }

    private func match(
        _ name: String, _ kind: EventPosition.Kind,
        _ body: (inout CallMatcher, inout StepKey, HistoryPosition) -> CallMatcher.Decision
    ) throws -> StepKey {
        let counter: CallNames.Counter = kind == .sleep ? .timers : .steps
        let decision = state.withLock { state in
            var cursor = state.names.cursor(name, counter)
            if case let position = state.scheduler.position, !position.added.isEmpty {
                state.matcher.isPastHistory =
                    !state.unclaimed.isUnderBaseline && !state.unclaimed.hasRecord(after: position.ofWaits)
            }
            let decision = body(&state.matcher, &cursor, state.scheduler.position)
            state.names.move(to: cursor, counter)
            if case .take(let key, _, .ahead) = decision { state.scheduler.position.ignore(RecordKey(kind, key)) }
            return decision
        }
        switch decision {
        case .take(let key, let marker, let match):
            if match == .byPosition {
                state.withLock { $0.unclaimed.noteTaken(RecordKey(kind, key), at: $0.scheduler.position.ofRecords) }
                if kind == .step, let time = state.withLock({ $0.unclaimed.time(of: RecordKey(kind, key)) }) {
                    try checkRestoredPatches(taking: RecordKey(kind, key), recordedAt: time, "with other arguments")
                }
            }
            if let marker { record(marker) }
            return key
        case .rematch(let marker): throw rematch(with: marker)
        case .pause(let record):
            self.record(ReplayMarker(.passed, record), beforeStop: true)
            let isOfRetry = state.withLock { $0.matcher.isBetweenFailureAndRetry(record) }
            throw pause(
                "the recorded \(record.kind) \(record.key) "
                    + (kind == .sleep
                        ? "came earlier in the run than this code's timer"
                        : "had other arguments than this code's call, and came earlier in the run")
                    + (isOfRetry ? ", between a failure and its retry" : ""),
                accepting: "drops that record and makes the call"
                    + (kind == .sleep ? "" : ", which repeats any work that the two share"))
        case .differs(let record):
            let patch = state.withLock { $0.unclaimed.passedPatch(at: $0.scheduler.position.ofRecords) }
                .map { $0.name.text.dropFirst(StepKey.patchPrefix.count) }
            throw pause(
                "\(isStrict ? "in strict mode, " : "")the recorded \(record.kind) \(record.key) had "
                    + "\(kind == .sleep ? "another duration" : "another function or other arguments") than this code's call",
                remedy: patch.map { "that record may belong to the patch '\($0)', so restore the previous code" }
                    ?? "roll back, or guard the change with 'patched'",
                accepting: "gives the call that record, unless a later call matches it: this one then counts as added")
        case .mayHaveCommitted(let record):
            self.record(ReplayMarker(mayHaveCommitted: record.key), beforeStop: true)
            throw pause(
                "the SQL step \(record.key) may have committed with other arguments than this code's call has",
                remedy: "deploy code that makes the recorded call at this place, and sort any set that it loops over",
                accepting:
                    "gives this call the stored result of that one, which is right only if both are the same write")
        case .misused(let record):
            throw pause(
                "another call has taken the recorded step \(record.key), which belongs to a later call, and new steps "
                    + "may have used its result; the code loops over a set, calls were added, or arguments were changed",
                remedy: "check the effects of those steps",
                accepting: "gives each call its own record, so that the other call runs")
        case .usurped(let record):
            throw pause(
                "another call has continued the unfinished step \(record.key), and used the idempotency key of this call; "
                    + "the code loops over a set, or calls were added or reordered",
                remedy: "check the effects of both calls", accepting: "makes this call with a new key")
        }
    }

    /// Without a secret, a fingerprint would confirm a guess of an encrypted argument.
    private func fingerprintSalt() throws -> [UInt8]? {
        if let salt = state.withLock({ $0.matcher.salt }) { return salt }
        guard environment.codec.isEncrypting, !isDryRun else { return nil }
        let salt = JSONText.string((0..<2).map { _ in String(environment.random(), radix: 16) }.joined()).bytes
        submit(.recordStep(address, .fingerprintSalt, value: try environment.codec.encode(salt)))
        state.withLock { $0.matcher.salt = salt }
        return salt
    }

    // MARK: Markers

    /// - Parameter beforeStop: the execution stops next, which would drop an operation that is queued.
    func record(_ marker: ReplayMarker, value: Bool = true, beforeStop: Bool = false) {
        guard !isDryRun, !isOver else { return }
        let operation = WorkflowOperation.recordStep(address, marker.key, value: Array("\(value)".utf8))
        if beforeStop { return forward(operation) { _ in } }
        // A listener's next wait writes these, before the call that may pause the run is checked.
        if marker.kind == .bypassed || marker.kind == .stale {
            submit(aheadOfReceipts: operation)
        } else {
            submit(operation)
        }
    }

    /// After a retry, the record of such a call must not go to a branch that has outlived the failure.
    func markIfInErrorHandler(_ call: RecordKey, _ scope: BranchScope) {
        if scope.isInErrorHandler, let marker = state.withLock({ $0.matcher.markHandling(call) }) { record(marker) }
    }

    /// Stops the execution, so that the next one replays with the marker.
    private func rematch(with marker: ReplayMarker) -> CancellationError {
        guard !isOver else { return CancellationError() }
        record(marker, beforeStop: true)
        notes?.stop(for: marker)
        state.withLock { _ = $0.lifecycle.beginDrain() }
        return halt(.drained)
    }

    /// Call this before the function does something that is not in the history.
    /// - Throws: `CancellationError` if a call took the record of a patch, or the timer of a sleep that the code has dropped.
    func checkMatches() throws {
        try checkShadowedPatches()
        if let (patch, call) = state.withLock({ $0.unclaimed.replacedPatch }) {
            if call.kind == .step { record(ReplayMarker(.replaced, call), beforeStop: true) }
            try pause(passing: patch, at: call, keepsRecord: call.kind != .step)
        }
        if let marker = state.withLock({ $0.matcher.droppedTimer() }) { throw rematch(with: marker) }
        if let (call, edited) = state.withLock({ $0.matcher.surplus }) {
            throw pause(shifting: call, to: "is not recorded beside the parallel calls of its name", after: edited)
        }
        try checkFailedBranch()
        try checkOutlastedWait()
        let shifted = state.withLock { $0.unclaimed.takeShiftedValue(at: $0.scheduler.position.ofWaits, $0.names) }
        if let shifted { try noteShift(of: shifted.key) }
    }

    /// Call this before a call that is not in the history. If an added call has taken a record by position, that
    /// record's own call looks new, and so do the calls that follow from it.
    func checkShiftedCall(_ call: RecordKey, before later: RecordKey?) throws {
        guard call.kind == .step, !isStrict,
            let edited = state.withLock({ $0.matcher.editedRecord(named: call.key.name) }),
            let later = later
                ?? state.withLock({ $0.matcher.forgottenStep(overtakenBy: call, at: $0.scheduler.position.ofWaits) })
        else { return }
        throw pause(shifting: call, to: "is new before the recorded \(later.kind) \(later.key)", after: edited)
    }

    /// The same for a new at-most-once step, after an edited call of any name.
    func checkShiftedCalls(before step: RecordKey) throws {
        guard step.key.occurrence > 0, !isStrict, let later = laterRecord,
            let taken = state.withLock({ $0.matcher.takenByPosition.values.map(\.record).min() })
        else { return }
        throw pause(
            "this code starts the at-most-once step \(step.key), which is new before the recorded \(later.kind) "
                + "\(later.key), and a call with other arguments has taken the recorded step \(taken.key)",
            remedy: "roll back, or guard the added calls with 'patched'",
            accepting: "starts the step, which repeats an earlier one if that record belongs to another call")
    }

    private func pause(shifting call: RecordKey, to place: String, after edited: RecordKey) -> CancellationError {
        pause(
            "step \(call.key) \(place), and a call with other arguments has taken the recorded step \(edited.key); "
                + "calls were added, or the code loops over a set",
            remedy: "roll back, or guard the added calls with 'patched'",
            accepting: "starts the step, which repeats a recorded call if one was inserted before edited ones")
    }

    /// Call this before a step with a fingerprint runs. If a deploy drops one of parallel calls and edits the others, each
    /// later call moves up. One then gets the key of a step without a result, and the last record is left over.
    func checkDroppedCall(before step: RecordKey) throws {
        let next = state.withLock { state -> StepKey? in
            guard !state.matcher.unclaimed.isEmpty else { return nil }
            let cursor = state.names.cursor(step.key.name.text, .steps)
            return state.matcher.unclaimed[RecordKey(.step, cursor)] == nil ? nil : cursor
        }
        guard let next, let left = recorded.steps[next], left.fingerprint != 0, followsRelease4 else { return }
        let known = recorded.forgottenFingerprint(of: step.key) ?? recorded.fingerprint(of: step.key)
        guard recorded.checkedUntil > .min || left.recordedAt > recorded.replayBaseline,
            state.withLock({ $0.matcher.mayBeShifted(step, known: known, laterStart: left.startedAt) })
        else { return }
        throw pause(
            "this code has changed arguments, and has not called the recorded step \(next); step \(step.key) may be a "
                + "finished call that has moved to the place of a dropped one",
            remedy: "if this code has dropped a call, change the arguments in a separate deploy",
            accepting: "runs that step, and matches the others by position")
    }

    // MARK: Defaults

    /// Returns a value with the defaults that its first decoding drew, and records this one if there is none.
    /// - Parameter label: tells the value from the run's input, and from other messages and results.
    package func fixDefaults(_ value: [UInt8], of label: StepKey?) async throws -> [UInt8] {
        let key = StepKey.fixedValue(label)
        if let fixed = recorded.steps[key] { return try readable(fixed.value) }
        guard !isDryRun, (try? checkSize(value, "a value with its defaults")) != nil else { return value }
        // Nothing may overtake the outcome that the function is decoding, because a replay does not wait here.
        let result = try await withoutDeliveries {
            try await proposeUncancellably(
                .recordStep(address, key, value: try environment.codec.encode(value)))
        }
        return try result.recordedValue.map(readable) ?? value
    }
}
