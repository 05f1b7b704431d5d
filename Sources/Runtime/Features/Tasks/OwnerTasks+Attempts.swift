import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

// One attempt at a task, from its offer to its outcome.

extension OwnerTasks {
    /// A task that so many workers were lost with may be the reason.
    private static let lossesMax = 5
    /// How long a worker needs to resend a result that was ready before the run had a new owner.
    private static let resendTime: Duration = .seconds(5)

    private enum AssignmentEnd {
        case outcome(TaskOutcome)
        case released
        case lost
        /// The owner has ended the attempt, and the worker may still be running it.
        case stopped(any Error)
    }

    /// Has a worker do a task, and another one where that is lost.
    /// - Parameter ledger: of all attempts at the step.
    /// - Returns: JSON.
    func perform(
        _ offer: TaskOffer, input: [UInt8], for workflowID: String, in step: StepContext, _ ledger: OwnerLedger
    ) async throws -> [UInt8] {
        var last = try step.lastProgress(as: TaskRecord.self)
        last?.outcome = nil
        if let last, last.attempt != step.attempt, last.isOver != true {
            // The retry policy has ended the last attempt. Its worker learns that from the record, and frees its slot.
            try await close(last, step, ledger, isResultTaken: false)
        }
        // What the attempt before came to is on record, or there would not be another one.
        ledger.settle(isRecorded: true)
        let known = last.flatMap { $0.attempt == step.attempt ? $0 : nil }
        var inherited = known?.isOver == true ? nil : known
        var (offer, losses, progress) = (offer, known?.losses ?? 0, last?.progress)
        offer.bytes = input.count
        while true {
            var record: TaskRecord
            let assignment: TaskAssignment
            let least = inherited == nil ? .zero : Self.resendTime
            if let given = inherited.take() {
                // Given out by an owner before this one: the worker is at it, unless it is lost as well.
                (record, assignment) = (given, assign(offer, given))
                offer.number = takeUp(offer)
                freeSlot(of: given.digest)
                step.heart.execution.noteDispatch(of: step.heart.step)
                if let kept = step.heart.execution.keptOutcome(of: step.heart.step) {
                    assignment.tell(.outcome(kept), now: loop.now)
                }
                ledger.add(assignment, record.digest, self)
            } else {
                (record, assignment, offer.number) = try await give(
                    offer, input, workflowID, step, ledger, losses, progress)
            }
            let (number, digest) = (offer.number, record.digest)
            defer {
                if Task.isCancelled, step.heart.execution.isDraining {
                    keepSlot(number, for: digest, of: workflowID)
                } else {
                    leave(number)
                }
            }
            switch try await follow(assignment, &record, offer, step, forAtLeast: least) {
            case .outcome(let outcome):
                guard let failure = outcome.failure else { return outcome.output ?? Array("null".utf8) }
                try await close(record, step, ledger, isResultTaken: true)
                throw failure
            case .stopped(let error):
                try await close(record, step, ledger, isResultTaken: false)
                throw error
            case .released: break
            case .lost:
                losses += 1
                offer.lostWorker = record.worker
            }
            guard losses < Self.lossesMax else {
                try await close(record, step, ledger, isResultTaken: false)
                throw TaskFailure(
                    type: "WorkerLost",
                    message: "\(losses) workers were lost while running the task, most recently \(record.workerName)",
                    isRetryable: false)
            }
            progress = record.progress
            try await close(record, losses: losses, step, ledger, isResultTaken: false)
        }
    }

    /// Records the worker's progress until the worker no longer has the task.
    private func follow(
        _ assignment: TaskAssignment, _ record: inout TaskRecord, _ offer: TaskOffer, _ step: StepContext,
        forAtLeast least: Duration
    ) async throws -> AssignmentEnd {
        let runEnd = offer.timeouts?.run.map { limit in
            let spent = record.assignedAt.map { max(0, loop.wallNow.nanoseconds - $0) } ?? 0
            return loop.now.advanced(by: max(least, limit - .nanoseconds(spent)))
        }
        let wasOverdue = least > .zero && runEnd.map { $0 <= loop.now.advanced(by: least) } == true
        while true {
            let progressEnd = offer.progressTimeout.map { loop.now.advanced(by: max(.zero, $0)) }
            let deadline = progressEnd.map { min($0, runEnd ?? $0) } ?? runEnd
            switch try await assignment.next(until: deadline, on: loop) {
            case .progress(let value):
                var next = record
                next.progress = value
                do {
                    try await step.heartbeat(next)
                } catch let error as WorkflowError where error.code == .resultTooLarge {
                    let message = "the task's progress takes \(value.count) bytes, which is too large to record"
                    return .stopped(TaskFailure(type: "ProgressTooLarge", message: message, isRetryable: false))
                }
                record = next
            case .outcome(let outcome): return .outcome(outcome)
            case .released: return .released
            case .lost: return .lost
            // Nothing has noticed the loss of a worker during a hold or a pause.
            case .timedOut where wasOverdue && offer.timeouts?.heartbeat == nil && !assignment.wasHeard: return .lost
            case .timedOut where deadline == runEnd:
                let limit = DurationText.text(offer.timeouts?.run ?? .zero)
                return .stopped(
                    TaskFailure(type: "RunTimeout", message: "\(record.workerName) did not finish within \(limit)"))
            case .timedOut:
                let limit = offer.progressTimeout ?? .zero
                return .stopped(
                    WorkflowError(.stepTimedOut, "attempt \(step.attempt) reported no progress for \(limit)"))
            }
        }
    }

    /// Records that nobody is at the task. What the worker says from now on does not count.
    /// - Parameter losses: zero if the attempt ends as well.
    private func close(
        _ record: TaskRecord, losses: Int = 0, _ step: StepContext, _ ledger: OwnerLedger, isResultTaken: Bool
    ) async throws {
        var record = record
        (record.isOver, record.losses) = (true, losses)
        try await step.record(record)
        ledger.settle(isRecorded: isResultTaken)
    }

    private func give(
        _ offer: TaskOffer, _ input: [UInt8], _ workflowID: String, _ step: StepContext, _ ledger: OwnerLedger,
        _ losses: Int, _ progress: [UInt8]?
    ) async throws -> (TaskRecord, TaskAssignment, number: UInt64) {
        let token = makeToken(for: workflowID)
        let work = TaskWork(
            token: token.text, task: offer.task, input: input, idempotencyKey: step.idempotencyKey,
            attempt: step.attempt, needs: offer.needs, progress: progress)
        let given = try await give(work, offer, for: (workflowID, step.heart.step), of: step.heart.execution) {
            worker in
            let polls = [worker.polls?.current, worker.fetch].compactMap(\.self)
            let record = TaskRecord(
                worker: worker.id, workerName: worker.name, digest: token.digest, attempt: step.attempt,
                losses: losses, progress: progress,
                assignedAt: offer.timeouts?.run == nil ? nil : loop.wallNow.nanoseconds,
                polls: polls.isEmpty ? nil : polls)
            step.heart.execution.noteDispatch(of: step.heart.step)
            try await step.record(record)
            let assignment = assign(offer, record)
            ledger.add(assignment, record.digest, self)
            return (record, assignment)
        }
        return (given.recorded.0, given.recorded.1, given.number)
    }
}
