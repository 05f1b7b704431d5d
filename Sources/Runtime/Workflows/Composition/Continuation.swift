import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
package import FlotillaValues

extension WorkflowContext {
    /// The number of this execution of the run, starting at 1. See `continueAsNew`.
    public var executionNumber: Int { Int(clamping: execution.recorded.execution) }

    /// Ends this execution, and starts a new one with the same workflow ID, a new input and an empty history.
    ///
    /// Use this method in a workflow that never ends, to keep its history from growing without bound. It does not
    /// return.
    ///
    /// ```swift
    /// let account = Workflow("account", version: 1) { (balance: Int, context: WorkflowContext) async throws -> Int in
    ///     var balance = balance
    ///     for _ in 0..<1_000 { balance += try await context.receive(deposit) }
    ///     try await context.continueAsNew(balance)
    /// }
    /// ```
    /// From this call on, no branch receives a message. Attributes, transcripts and unreceived messages carry over. An update that was
    /// received and not answered fails. Callers that wait for the result keep waiting. This execution's history is
    /// retained like that of a finished run. Its ID is the workflow ID, "~" and the execution number, such as
    /// `account-7~1`.
    ///
    /// The other branches are cancelled, and the next execution starts after their undo steps. Each child workflow is
    /// handled according to its `ParentClosePolicy`, and the next execution does not receive its result.
    /// - Parameter version: the workflow version of the next execution. Nil keeps the current version.
    /// - Throws: `CancellationError` on success. Otherwise, `WorkflowError` with `unknownWorkflow` if no node ever
    ///   registered that version, `resultTooLarge` or `unencodable`, and once with `cancelled`.
    public func continueAsNew<Input: Encodable>(_ input: Input, version: Int? = nil) async throws -> Never {
        let bytes = try encodeValue(input, "the input of the next execution")
        try await execution.announceContinuation(bytes, version: version.map { UInt32(clamping: $0) })
        execution.function.withLock { $0 }?.cancel()
        try await execution.completeContinuation()
    }
}

extension RunExecution {
    /// Records that the function will continue as new after its cleanup. It continues at once where that is not supported.
    package func announceContinuation(_ input: [UInt8], version: UInt32?) async throws {
        try checkOutsideHandler("continue as new")
        guard followsRelease4 else { try await continueAsNew(input, version: version, keeping: []) }
        try checkOutsideStep("continueAsNew")
        // The first call decides.
        guard state.withLock({ $0.lifecycle.continuation == nil }) else { return }
        let continuation = try self.continuation(input, version: version, keeping: [])
        let step = count(StepKey.continuing(0).name.text, counter: .steps)
        let record = RecordKey(.step, step)
        holdMessages(true)
        defer { if state.withLock({ $0.lifecycle.continuation == nil }) { holdMessages(false) } }
        let announce: @Sendable () -> Void = { [self] in
            do { try checkContinuation() } catch { return fail(record, error) }
            if isCancelled {
                environment.logger.log(.warning, "run \(key): \(Run.droppedCancellationWarning)", metadata)
            }
            var announcement = continuation
            (announcement.input, announcement.announcement) = ([], step.occurrence)
            submit(
                .composition(.continueRun(announcement)),
                refused: { error in
                    let error = (error as? Refused).map { WorkflowError(.unknownWorkflow, $0.message) } ?? error
                    self.submitFailure(self.failure(error, StepEffort(), nil), of: step)
                })
        }
        // It observes a cancellation even inside a shield, because the next execution would not.
        let reply = try await BranchScope.with(
            { $0.isShielded = false }, { try await schedule(record, .wait, work: announce) })
        switch reply {
        // Another deploy may have passed over the recorded announcement, and received more.
        case .outcome(.value): if recorded.steps[step] != nil { try checkDroppedMessages(isContinuing: true) }
        case .outcome(.failure(let failed)):
            let error = error(of: failed, at: step)
            noteFailure(error, of: step)
            throw error
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
        BranchScope.current.compensation?.commit()
        state.withLock { state in
            state.lifecycle.continuation = state.lifecycle.continuation ?? continuation
            state.scheduler.isContinuing = true
        }
        // No cancellation will end these, and no message either.
        for wait in state.withLock({ $0.scheduler.shieldedReceives }) {
            fail(wait, refuseWhileContinuing(wait, isCleanup: true))
        }
    }

    package var isContinuing: Bool { state.withLock { $0.lifecycle.continuation != nil } }

    /// Waits for the cleanup of the other branches, and starts the announced execution.
    package func completeContinuation() async throws -> Never {
        guard let continuation = state.withLock({ $0.lifecycle.continuation }) else { throw CancellationError() }
        var traits = PendingCall.Traits()
        (traits.listens, traits.hasGracePeriod) = (false, false)
        _ = try await schedule(RecordKey(.step, .continuation), .step, traits: traits)
        // The function's own task is cancelled by now.
        try await Task { try await self.receiptsAreRecorded() }.value
        try await propose(continuation)
    }

    /// Fails a condition of the cleanup that only a message could fulfill, and reports other cleanup that is blocked.
    func unblockContinuation() {
        let waits = state.withLock { $0.scheduler.waitsThatBlockContinuation }
        guard let wait = waits.last(where: { $0.traits.giveUp != nil }) ?? waits.first,
            !waits.contains(where: { $0.traits.mayBeOver?() == true })
        else { return }
        let error = refuseWhileContinuing(wait.key, isCleanup: true)
        wait.traits.giveUp?(error)
    }

    func refuseWhileContinuing(_ wait: RecordKey, isCleanup: Bool) -> WorkflowError {
        if isCleanup { warn(ReplayMarker(.unawaited, RecordKey(.step, StepKey(wait.key.name.text, 0)))) }
        return WorkflowError(.wrongState, "the run is continuing as new, so its next execution receives the messages")
    }

    /// Whether a refused wait with a time limit times out. Only a mailbox's first shielded one does, so that a loop of reminders ends.
    func timesOutWhileContinuing(_ box: Mailbox) -> Bool {
        BranchScope.current.isShielded && isContinuing
            && state.withLock { $0.lifecycle.closedMailboxes.insert(box.text).inserted }
    }

    private func holdMessages(_ isHolding: Bool) {
        state.withLock { $0.scheduler.isHoldingMessages = isHolding }
        if !isHolding { executor.wake() }
    }

    /// Continues without any cleanup.
    /// - Parameter kept: children that the next execution can ask for, by the keys that they were started under.
    package func continueAsNew(_ input: [UInt8], version: UInt32?, keeping kept: [StepKey]) async throws -> Never {
        try checkOutsideStep("continueAsNew")
        let record = RecordKey(.step, StepKey.continuation)
        // The input is fixed, so a message that another branch received from now on would be lost.
        holdMessages(semantics != .v1)
        defer { holdMessages(false) }
        // It hears of a cancellation even inside a shield, because the next execution would not.
        let reply = try await BranchScope.with(
            { $0.isShielded = false }, { try await schedule(record, semantics == .v2 ? .wait : .step) })
        if case .cancelled = reply { throw Self.cancelled }
        // Only reached if the run goes on as this execution.
        defer { state.withLock { _ = $0.scheduler.remove(record) } }
        // What the body has not received the next execution does.
        try await receiptsAreRecorded()
        let continuation = try self.continuation(input, version: version, keeping: kept)
        // An unknown version is refused without a record, so the history may rightly continue after such a call.
        if continuation.type == recorded.type || environment.context.definitions[continuation.type] != nil {
            try checkContinuation()
        }
        try await propose(continuation)
    }

    private func continuation(
        _ input: [UInt8], version: UInt32?, keeping kept: [StepKey]
    ) throws -> CompositionOperation.Continuation {
        let limit = environment.limits.inputBytesMax
        guard input.count <= limit else {
            throw WorkflowError(
                .resultTooLarge, "the input of the next execution takes \(input.count) bytes, the limit is \(limit)")
        }
        let formerID = RunID(
            milliseconds: environment.loop.wallNow.nanoseconds / 1_000_000,
            random: (environment.random(), environment.random()))
        var continuation = CompositionOperation.Continuation(
            run: address, type: WorkflowType(recorded.type.name, version: version ?? recorded.type.version),
            input: try environment.codec.encode(environment.recordedForm(of: input)), formerID: formerID, kept: kept)
        continuation.headers = try recorded.headers.map {
            RunHeaders(payload: try environment.codec.encode(readable($0.payload)))
        }
        return continuation
    }

    private func propose(_ continuation: CompositionOperation.Continuation) async throws -> Never {
        var continuation = continuation
        continuation.transcripts = try transcriptChanges()
        do {
            _ = try await proposeUncancellably(.composition(.continueRun(continuation)))
        } catch let refused as Refused where refused.code == .unknownWorkflow {
            throw WorkflowError(.unknownWorkflow, refused.message)
        }
        // The next execution has another owner, or this one anew.
        throw halt(.lost)
    }
}
