import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Records the next value of a key. Under the run's epoch.
    package struct SetCheckpoint: Hashable, Sendable {
        package var address: RunAddress
        package var checkpoint: StepKey
        package var value: [UInt8]
        /// How many of the last values the history keeps; 0 keeps all. From `FeatureLevel.release4` on.
        package var keeping: UInt64 = 0
    }

    package static func setCheckpoint(
        _ address: RunAddress, _ checkpoint: StepKey, value: [UInt8], keeping: UInt64 = 0
    ) -> WorkflowOperation {
        .setCheckpoint(SetCheckpoint(address: address, checkpoint: checkpoint, value: value, keeping: keeping))
    }
}

extension WorkflowOperation.SetCheckpoint: ReplicatedOperation {
    static var number: OperationNumber { .setCheckpoint }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, checkpoint)
        writer.bytes(5, value)
        writer.varint(6, keeping)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var (value, keeping) = ([UInt8](), UInt64(0))
        while let field = try reader.next() {
            switch field {
            case 5: value = try reader.bytes()
            case 6: keeping = try reader.varint()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), checkpoint: fields.key, value: value, keeping: keeping)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        var owner: CheckpointRun?
        var place: Int64 = 0
        var dropped: Range<UInt64> = 0..<0
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            owner = run.checkpointRun(key, in: context.group)
            let (count, kept, first) =
                run.checkpoints[checkpoint.name].map { ($0.count, $0.dropped, $0.first) } ?? (0, 0, 0)
            guard checkpoint.occurrence >= count else { return OperationResult(wasDone: true) }
            guard checkpoint.occurrence == count else {
                throw Refused(
                    .checkpointOutOfOrder, "checkpoint \(checkpoint) of run \(run.runID) comes before number \(count)")
            }
            place = run.placeWithoutProgress(context)
            dropped = kept..<max(kept, keeping == 0 || keeping > count ? 0 : count + 1 - keeping)
            run.checkpoints.insert(
                Run.Checkpoint(
                    count: count + 1, value: value, recordedAt: place,
                    first: context.featureLevel >= FeatureLevel.release4 ? first : 0, dropped: dropped.upperBound),
                for: checkpoint.name)
            run.noteEmitter(of: value, in: checkpoint.name, at: place)
            return OperationResult()
        }
        guard !result.wasDone, let owner else { return result }
        state.changes.records.append((key, RecordKey(.checkpoint, checkpoint)))
        // A client may wait for the first value of a checkpoint.
        if checkpoint.occurrence == 0 || StreamKey.isStream(checkpoint.name) { state.changes.published.append(key) }
        let series = CheckpointKey(run: owner, name: checkpoint.name)
        state.changes.checkpoints.append(
            .append(series, CheckpointRecord(sequence: checkpoint.occurrence, value: value, recordedAt: place)))
        if !dropped.isEmpty { state.changes.checkpoints.append(.dropValues(series, dropped)) }
        return result
    }
}
