import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// A record without an outside effect need not hold up the function. If it is lost, the next owner makes it again, and nobody
// has seen the difference: steps, other commands and queries wait for it first.

extension RunExecution {
    /// Whether the function may continue before a new record is committed.
    ///
    /// Only if nothing races with it: no other branch is running or waiting, and no cancellation is pending. A replay then
    /// reaches the same result at whatever position the record gets.
    func mayWriteBehind(_ record: RecordKey) -> Bool {
        guard semantics == .v2, case .local = mode, !isRecorded(record), executor.isLastJob else {
            return false
        }
        return state.withLock {
            !$0.isOver && $0.scheduler.isEmpty && $0.writeBehind.hasRoom && !$0.matcher.hasDoubtfulTimers
                && $0.foreign?.function.allowsShortcut != false
        }
    }

    func isRecorded(_ record: RecordKey) -> Bool {
        let key = record.key
        guard record.kind != .checkpoint else { return key.occurrence < recorded.checkpoints[key.name]?.count ?? 0 }
        return recorded.outcome(of: record) != nil || recorded.archives?[key.name]?.holds(key.occurrence) == true
    }

    /// Queues an operation that the state machine has no reason to refuse. Only after `mayWriteBehind`.
    func writeBehind(_ operation: WorkflowOperation) {
        releaseReceipts()
        let (encoded, now) = (operation.encoded, environment.loop.now)
        let isFirst = state.withLock { state in
            guard !state.isOver else { return false }
            state.eviction.touch(at: now)
            state.eviction.countRecord()
            state.scheduler.noteDelivery(after: recorded.interruptedAt)
            guard state.writeBehind.add(encoded) else { return false }
            state.eviction.openCommand()
            return true
        }
        if isFirst { send([encoded]) }
    }

    private func send(_ operations: [Operation]) {
        environment.submit(operations, ownerEpoch: epoch) { [self] result in
            if case .failure(let error) = result { stop(afterLostRecords: error) }
            let (areCommitted, followers, next) = state.withLock { state in
                let (followers, next) =
                    state.isOver ? (state.writeBehind.abandon(), []) : state.writeBehind.advance()
                if next.isEmpty { state.eviction.closeCommand() }
                return (!state.isOver, followers, next)
            }
            // Followers first, so that records which the function made after them also come after them.
            for follower in followers { follower(areCommitted) }
            if !next.isEmpty { send(next) }
        }
    }

    /// The function has used the records already, so it cannot be told of the error. It has to be replayed.
    func stop(afterLostRecords error: any Error) {
        _ = stopping(error)
        guard !isOver else { return }
        environment.logger.log(.error, "run \(key) is replayed, because its records were refused: \(error)", metadata)
        state.withLock { _ = $0.lifecycle.beginDrain() }
        _ = halt(.drained)
    }

    /// Calls `follower` when the records that the function has not waited for are committed, or lost.
    func afterWrites(_ follower: @escaping WriteBehind.Follower) {
        let isAlive = state.withLock { state -> Bool? in
            guard state.writeBehind.isPending, !state.isOver else { return !state.isOver }
            state.writeBehind.hold(follower)
            return nil
        }
        if let isAlive { follower(isAlive) }
    }

    /// Waits for the same. A task's cancellation does not end the wait, because a replay could not repeat that.
    /// - Throws: `CancellationError` if the execution stops first.
    func untilWritten() async throws {
        guard state.withLock({ $0.writeBehind.isPending }) else { return }
        try await withUnsafeThrowingContinuation { (waiter: UnsafeContinuation<Void, any Error>) in
            guard let handler = onStop({ waiter.resume(throwing: CancellationError()) }) else { return }
            afterWrites { areCommitted in
                guard self.removeStopHandler(handler) else { return }
                if areCommitted { waiter.resume() } else { waiter.resume(throwing: CancellationError()) }
            }
        }
    }
}
