import FlotillaActors
import FlotillaIO
package import FlotillaRuns
import FlotillaValues

// What a run has recorded, by the owner of its epoch. What comes of it the body is told from the record.

extension RunExecution {
    /// Proposes as this run's owner, and does not wait. What says that it is not the owner any more stops the run
    /// here.
    /// - Parameters:
    ///   - refused: gets what concerns the body, or a `CancellationError` where the run stops here. On the loop, or by
    ///     the caller.
    ///   - done: on the loop.
    package func submit(
        _ operation: WorkflowOperation, refused: (@Sendable (any Error) -> Void)? = nil,
        done: (@Sendable (OperationResult) -> Void)? = nil
    ) {
        releaseReceipts()
        submit(aheadOfReceipts: operation, refused: refused, done: done)
    }

    /// The same for an operation that depends on no message.
    func submit(
        aheadOfReceipts operation: WorkflowOperation, refused: (@Sendable (any Error) -> Void)? = nil,
        done: (@Sendable (OperationResult) -> Void)? = nil
    ) {
        var stamped = operation
        let isBehindWrites = state.withLock { state -> Bool? in
            guard !state.isOver else { return nil }
            if state.matcher.hasOpenCalls { stamped.addFingerprint { state.matcher.fingerprint(of: $0) } }
            state.eviction.countRecord()
            state.eviction.openCommand()
            return state.writeBehind.isPending
        }
        guard let isBehindWrites else { return }
        let operation = stamped
        guard isBehindWrites else { return send(operation, refused, done) }
        afterWrites { [self] areCommitted in
            if areCommitted { send(operation, refused, done) } else { refused?(CancellationError()) }
        }
    }

    private func send(
        _ operation: WorkflowOperation, _ refused: (@Sendable (any Error) -> Void)?,
        _ done: (@Sendable (OperationResult) -> Void)?
    ) {
        forward(operation) { [self] result in
            let hasDispatched = state.withLock { state in
                state.eviction.closeCommand()
                return !state.lifecycle.dispatchedSteps.isEmpty
            }
            switch result {
            case .success(let result):
                switch operation {
                case .finishRun(let finish) where !result.hasMore: reportEnd(finish.result, result.unreceivedCount)
                case .recordStep(let record) where hasDispatched || record.effort.attempt > 1:
                    noteAttempt(at: record.step, nil)
                case .recordFailure(let record): noteAttempt(at: record.step, record.failed)
                default: break
                }
                done?(result)
            case .failure(let error): refused?(stopping(error))
            }
        }
    }

    private func noteAttempt(at step: StepKey, _ failed: StepFailure?) {
        state.withLock { state in
            guard state.lifecycle.dispatchedSteps.remove(step) != nil, failed?.delay != nil else { return }
            state.scheduler.endGracePeriod(of: RecordKey(.step, step))
        }
        let id = key.workflowID.text
        guard let runs = environment.context.tools.get(RetryingRuns.self) else {
            return
        }
        guard let failed, let delay = failed.delay else { return runs.forget(id, call: "step \(step)") }
        guard failed.effort.attempt >= 3 else { return }
        runs.note(
            id, type: recorded.type.name, call: "step \(step)", error: "\(failed.failure)",
            interval: .nanoseconds(delay) + .nanoseconds(failed.effort.duration) * 2)
    }

    private func reportEnd(_ result: RunResult, _ unreceivedCount: UInt64) {
        let (id, type, tools) = (key.workflowID.text, recorded.type.name, environment.context.tools)
        if case .failure(let failure) = result { tools.get(FailedRuns.self)?.note(id, type: type, failure) }
        if case .success = result {} else { tools.get(RetryingRuns.self)?.forget(id) }
        if unreceivedCount > 0 { tools.get(UnreceivedMessages.self)?.note(unreceivedCount, id, type: type) }
    }

    /// Proposes under the run's epoch, through the owner if this is a worker. It also works after the execution stops.
    func forward(
        _ operation: WorkflowOperation, completion: @escaping @Sendable (Result<OperationResult, any Error>) -> Void
    ) {
        guard let remoteOwner else { return environment.submit(operation, ownerEpoch: epoch, completion: completion) }
        remoteOwner.propose(operation.encoded) { [environment] answer in
            completion(Result { try environment.result(of: answer.get()) })
        }
    }

    /// Like `submit`, for a caller that waits. To the body a stop looks like the cancellation that follows.
    package func propose(_ operation: WorkflowOperation) async throws -> OperationResult {
        let result = Promise<Result<OperationResult, any Error>>()
        submit(operation, refused: { result.fulfill(.failure($0)) }, done: { result.fulfill(.success($0)) })
        // Where the run had stopped here nobody answers.
        guard !isOver else { throw CancellationError() }
        return try await result.wait().get()
    }

    /// The same, but a cancelled task keeps waiting. An error that came from the timing of a cancellation would not be
    /// in the record, so a replay could not repeat it.
    package func proposeUncancellably(_ operation: WorkflowOperation) async throws -> OperationResult {
        if mutated(.cancelsUnrecorded) { return try await propose(operation) }
        return try await withUnsafeThrowingContinuation { waiter in
            guard let handler = onStop({ waiter.resume(throwing: CancellationError()) }) else { return }
            submit(
                operation, refused: { if self.removeStopHandler(handler) { waiter.resume(throwing: $0) } },
                done: { if self.removeStopHandler(handler) { waiter.resume(returning: $0) } })
        }
    }

    /// - Returns: what the body gets; `CancellationError` where the run has stopped here.
    func stopping(_ error: any Error) -> any Error {
        switch error {
        case let refused as Refused where refused.concernsBody: return refused
        case let refused as Refused:
            environment.logger.log(.info, "run \(key) stops on this node: \(refused.message)", metadata)
            return halt(refused.code == .runEnded ? .terminated : .lost)
        case let error as GroupError where error.code == .tooLarge:
            return WorkflowError(.resultTooLarge, "the group rejected it: \(error.message)")
        case is GroupError: return halt(.shutdown)
        default: return error
        }
    }
}
