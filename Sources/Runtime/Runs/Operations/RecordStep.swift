package import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Records the result of a step, which is then never computed again. Under the run's epoch.
    package struct RecordStep: Hashable, Sendable {
        package var address: RunAddress
        package var step: StepKey
        package var value: [UInt8]
        package var effort: StepEffort
        /// How many occurrences of the step's name stay in the state, up to this one; 0: all.
        package var keeping: UInt64
        /// From `FeatureLevel.release4` on. See `Run.Step`.
        package var fingerprint: UInt64 = 0
        /// From `FeatureLevel.release4` on. See `Run.place(_:earlier:)`.
        package var time: Int64?
    }

    package static func recordStep(
        _ address: RunAddress, _ step: StepKey, value: [UInt8], _ effort: StepEffort = StepEffort(),
        keeping: UInt64 = 0,
        at time: Int64? = nil
    ) -> WorkflowOperation {
        .recordStep(
            RecordStep(address: address, step: step, value: value, effort: effort, keeping: keeping, time: time))
    }

    /// Whether it is the result of a step, which nobody but the run's owner waits for.
    package static func recordsStep(_ operation: Operation) -> Bool {
        operation.type == OperationNumber.recordStep.rawValue
    }
}

extension WorkflowOperation.RecordStep: ReplicatedOperation {
    static var number: OperationNumber { .recordStep }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        writer.bytes(5, value)
        writer.varint(6, UInt64(effort.attempt))
        writer.signed(7, effort.duration)
        writer.varint(8, keeping)
        writer.fixed64(9, fingerprint)
        writer.signed(10, time ?? 0)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var value: [UInt8] = []
        var effort = StepEffort(attempt: 0, duration: 0)
        var (keeping, fingerprint, time) = (UInt64(0), UInt64(0), Int64?.none)
        while let field = try reader.next() {
            switch field {
            case 5: value = try reader.bytes()
            case 6: effort.attempt = try reader.uint32()
            case 7: effort.duration = try reader.signed()
            case 8: keeping = try reader.varint()
            case 9: fingerprint = try reader.fixed64()
            case 10: time = try reader.signed()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), step: fields.key, value: value, effort: effort, keeping: keeping)
        (self.fingerprint, self.time) = (fingerprint, time)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        var archived: (owner: CheckpointRun, records: [CheckpointRecord])?
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            if let recorded = run.steps[step] {
                return OperationResult(wasDone: true, recordedValue: recorded.value)
            }
            // The owner that says it again has the value.
            if run.isArchived(step) { return OperationResult(wasDone: true) }
            guard let owner = run.recordingNode else { preconditionFailure("running run \(run.runID) has no owner") }
            // A cancellation is backdated only if a message would overtake it.
            let time = step == .endRequest && !run.hasMessage(after: self.time) ? nil : self.time
            let isInner = run.traps != nil && time == nil && InnerKey.isInner(step)
            let place = isInner ? run.placeWithoutProgress(context) : try run.place(context, earlier: time)
            var record = Run.Step(
                value: value, epoch: context.ownerEpoch, recordedAt: place, owner: owner, effort: effort)
            record.fingerprint = fingerprint
            run.steps.insert(record, for: step)
            run.attempts.remove(step)
            run.progress[step] = nil
            run.forgetEmitters(of: step)
            let records = run.archive(before: step, keeping: keeping)
            if !records.isEmpty { archived = (run.checkpointRun(key, in: context.group), records) }
            return OperationResult()
        }
        if !result.wasDone { state.changes.records.append((key, RecordKey(.step, step))) }
        guard let archived else { return result }
        state.changes.archived.append((key, step.name, archived.records))
        let series = CheckpointKey(run: archived.owner, name: StepArchive.series(of: step.name))
        for record in archived.records { state.changes.checkpoints.append(.append(series, record)) }
        return result
    }
}

extension Run {
    fileprivate func hasMessage(after time: Int64?) -> Bool {
        guard let time else { return false }
        var found = false
        messages?.messages.visit { found = found || $1.sentAt > time }
        return found
    }
}
