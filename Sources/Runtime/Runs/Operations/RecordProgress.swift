import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Records how far a step is that has no result yet. Under the run's epoch.
    package struct RecordProgress: Hashable, Sendable {
        package var address: RunAddress
        package var step: StepKey
        /// From `FeatureLevel.release4` on, 0 takes back the start of an attempt that never ran.
        package var attempt: UInt32
        /// Empty where the attempt only begins.
        package var value: [UInt8]
        /// From `FeatureLevel.release4` on. See `Run.Step`.
        package var fingerprint: UInt64 = 0
    }

    package static func recordProgress(
        _ address: RunAddress, _ step: StepKey, attempt: UInt32, value: [UInt8]
    ) -> WorkflowOperation {
        .recordProgress(RecordProgress(address: address, step: step, attempt: attempt, value: value))
    }
}

extension WorkflowOperation.RecordProgress: ReplicatedOperation {
    static var number: OperationNumber { .recordProgress }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        writer.bytes(5, value)
        writer.varint(6, UInt64(attempt))
        writer.fixed64(7, fingerprint)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var (value, attempt, fingerprint) = ([UInt8](), UInt32(0), UInt64(0))
        while let field = try reader.next() {
            switch field {
            case 5: value = try reader.bytes()
            case 6: attempt = try reader.uint32()
            case 7: fingerprint = try reader.fixed64()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(
            address: try fields.address(), step: fields.key, attempt: attempt, value: value, fingerprint: fingerprint)
    }

    /// Progress that comes behind the end of its attempt changes nothing.
    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        try state.withOwnedRun(address, context) { run in
            let failed = run.attempts[step]?.effort.attempt ?? 0
            if attempt == 0, context.featureLevel >= FeatureLevel.release4 {
                run.progress[step]?.attempt = failed
                return OperationResult()
            }
            guard run.steps[step] == nil, !run.isArchived(step), failed < attempt || mutated(.takesLateProgress) else {
                return OperationResult(wasDone: true)
            }
            run.note(value, of: step, attempt: attempt, context)
            run.progress[step]?.fingerprint = fingerprint
            return OperationResult()
        }
    }
}
