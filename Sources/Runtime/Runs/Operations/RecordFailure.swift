import FlotillaIO
package import FlotillaValues

/// How an attempt at a step failed.
package struct StepFailure: Hashable, Sendable {
    package var failure: WorkflowFailure
    package var effort: StepEffort
    /// How long to wait for the next attempt, in nanoseconds; nil where there is none.
    package var delay: Int64?
    /// How far the attempt was, where that is not on record yet.
    package var progress: [UInt8]?
    /// As in `StepAttempts`.
    package var thrown: [UInt8]?

    package init(
        failure: WorkflowFailure, effort: StepEffort, delay: Int64? = nil, progress: [UInt8]? = nil,
        thrown: [UInt8]? = nil
    ) {
        self.failure = failure
        self.effort = effort
        self.delay = delay
        self.progress = progress
        self.thrown = thrown
    }
}

extension WorkflowOperation {
    /// Records that an attempt at a step failed, and when the next one may begin. Under the run's epoch.
    package struct RecordFailure: Hashable, Sendable {
        package var address: RunAddress
        package var step: StepKey
        package var failed: StepFailure
        /// From `FeatureLevel.release4` on. See `Run.Step`.
        package var fingerprint: UInt64 = 0
    }

    package static func recordFailure(
        _ address: RunAddress, _ step: StepKey, _ failed: StepFailure
    ) -> WorkflowOperation {
        .recordFailure(RecordFailure(address: address, step: step, failed: failed))
    }
}

extension WorkflowOperation.RecordFailure: ReplicatedOperation {
    static var number: OperationNumber { .recordFailure }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        writer.message(5) { failed.failure.write(to: &$0) }
        writer.varint(6, UInt64(failed.effort.attempt))
        writer.signed(7, failed.effort.duration)
        if let delay = failed.delay { writer.varintAlways(8, UInt64(bitPattern: delay)) }
        if let progress = failed.progress { writer.bytesAlways(9, progress) }
        if let thrown = failed.thrown { writer.bytesAlways(10, thrown) }
        writer.fixed64(11, fingerprint)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var failure: WorkflowFailure?
        var effort = StepEffort(attempt: 0, duration: 0)
        var delay: Int64?
        var fingerprint: UInt64 = 0
        var (progress, thrown): ([UInt8]?, [UInt8]?) = (nil, nil)
        while let field = try reader.next() {
            switch field {
            case 5:
                var inner = try reader.message()
                failure = try WorkflowFailure(from: &inner)
            case 6: effort.attempt = try reader.uint32()
            case 7: effort.duration = try reader.signed()
            case 8: delay = Int64(bitPattern: try reader.varint())
            case 9: progress = try reader.bytes()
            case 10: thrown = try reader.bytes()
            case 11: fingerprint = try reader.fixed64()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        let address = try fields.address()
        guard let failure else { throw WireError(.invalidValue, "a failed attempt without its failure") }
        self.init(
            address: address, step: fields.key,
            failed: StepFailure(failure: failure, effort: effort, delay: delay, progress: progress, thrown: thrown),
            fingerprint: fingerprint)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            if let recorded = run.steps[step] {
                return OperationResult(wasDone: true, recordedValue: recorded.value)
            }
            if run.isArchived(step) { return OperationResult(wasDone: true) }
            let known = run.attempts[step]
            if let known, known.nextAt == nil || known.effort.attempt >= failed.effort.attempt {
                return OperationResult(wasDone: true, deadline: known.nextAt ?? 0)
            }
            guard let owner = run.recordingNode else { preconditionFailure("running run \(run.runID) has no owner") }
            let nextAt = failed.delay.map(context.time(after:))
            let began = context.time.subtractingReportingOverflow(max(0, failed.effort.duration))
            let begunAt = run.begunAt(of: step) ?? (began.overflow ? context.time : began.partialValue)
            run.attempts.insert(
                StepAttempts(
                    startedAt: begunAt, failedAt: run.place(context), nextAt: nextAt, failure: failed.failure,
                    thrown: failed.thrown, owner: owner, epoch: context.ownerEpoch, effort: failed.effort), for: step)
            if fingerprint != 0 { run.attempts.update(step) { $0.fingerprint = fingerprint } }
            if let progress = failed.progress {
                run.note(progress, of: step, attempt: failed.effort.attempt, context)
                run.progress[step]?.fingerprint = fingerprint
            }
            return OperationResult(deadline: nextAt ?? 0)
        }
        if !result.wasDone, failed.delay == nil { state.note(.step, step, of: address, context) }
        return result
    }
}
