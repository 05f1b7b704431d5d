import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Records the next value of a key, of which the history keeps all. Under the run's epoch.
    package struct SetCheckpoint: Hashable, Sendable {
        package var address: RunAddress
        package var checkpoint: StepKey
        package var value: [UInt8]
    }

    package static func setCheckpoint(
        _ address: RunAddress, _ checkpoint: StepKey, value: [UInt8]
    ) -> WorkflowOperation {
        .setCheckpoint(SetCheckpoint(address: address, checkpoint: checkpoint, value: value))
    }
}

extension WorkflowOperation.SetCheckpoint: ReplicatedOperation {
    static var number: OperationNumber { .setCheckpoint }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, checkpoint)
        writer.bytes(5, value)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var value: [UInt8] = []
        while let field = try reader.next() {
            switch field {
            case 5: value = try reader.bytes()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), checkpoint: fields.key, value: value)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        var owner: CheckpointRun?
        var place: Int64 = 0
        let result = try state.withOwnedRun(address, context) { run throws(Refused) in
            owner = run.checkpointRun(key, in: context.group)
            let count = run.checkpoints[checkpoint.name]?.count ?? 0
            guard checkpoint.occurrence >= count else { return OperationResult(wasDone: true) }
            guard checkpoint.occurrence == count else {
                throw Refused(
                    .checkpointOutOfOrder, "checkpoint \(checkpoint) of run \(run.runID) comes before number \(count)")
            }
            place = run.placeWithoutProgress(context)
            run.checkpoints.insert(
                Run.Checkpoint(count: count + 1, value: value, recordedAt: place), for: checkpoint.name)
            return OperationResult()
        }
        guard !result.wasDone, let owner else { return result }
        state.changes.records.append((key, RecordKey(.checkpoint, checkpoint)))
        if StreamKey.isStream(checkpoint.name) { state.changes.published.append(key) }
        state.changes.checkpoints.append(
            .append(
                CheckpointKey(run: owner, name: checkpoint.name),
                CheckpointRecord(sequence: checkpoint.occurrence, value: value, recordedAt: place)))
        return result
    }
}
