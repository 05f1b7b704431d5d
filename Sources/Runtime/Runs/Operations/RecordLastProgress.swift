import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

extension WorkflowOperation {
    /// Records how far a step had come when its run was paused or terminated. Under the epoch in which the step ran.
    /// From `FeatureLevel.release3` on.
    package struct RecordLastProgress: Hashable, Sendable {
        package var address: RunAddress
        package var step: StepKey
        package var value: [UInt8]
        package var attempt: UInt32
        package var node: NodeID
        /// From `FeatureLevel.release4` on, the progress that `value` replaces while nothing executes the run. Such an
        /// operation needs no epoch.
        package var replaced: [UInt8]?

        package init(address: RunAddress, step: StepKey, value: [UInt8], attempt: UInt32, node: NodeID) {
            (self.address, self.step, self.value, self.attempt, self.node) = (address, step, value, attempt, node)
        }
    }
}

extension WorkflowOperation.RecordLastProgress: ReplicatedOperation {
    static var number: OperationNumber { .recordLastProgress }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        writer.bytes(5, value)
        writer.varint(6, UInt64(attempt))
        writer.varint(7, node.rawValue)
        if let replaced { writer.bytesAlways(8, replaced) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var (value, attempt, node) = ([UInt8](), UInt32(0), UInt64(0))
        var replaced: [UInt8]?
        while let field = try reader.next() {
            switch field {
            case 5: value = try reader.bytes()
            case 6: attempt = try reader.uint32()
            case 7: node = try reader.varint()
            case 8: replaced = try reader.bytes()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), step: fields.key, value: value, attempt: attempt, node: NodeID(node))
        self.replaced = replaced
    }

    /// Changes nothing once the run has gone on, because a later attempt may have recorded more.
    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        if let replaced {
            guard state.runs.read(key, { $0.runID }) == address.runID,
                state.replaceableProgress(of: step, in: key)?.value == replaced
            else { return OperationResult(wasDone: true) }
            state.update(key) { run in
                run.progress[step]?.value = value
                // A lost owner that returns must not overwrite the value.
                if run.pausedOwner != nil { (run.pausedOwner, run.epoch) = (nil, run.epoch + 1) }
            }
            return OperationResult()
        }
        let isHeld = state.timeoutClock.isHeld
        let isRecorded = state.update(key) { run in
            let isStopped = run.epoch == context.ownerEpoch && (run.status == .paused || run.status == .terminated)
            // The release of a held run may have come first.
            let isCutOff = isHeld && run.status == .running && run.epoch &- context.ownerEpoch <= 1
            guard run.runID == address.runID, isStopped || isCutOff, run.steps[step] == nil, !run.isArchived(step)
            else { return false }
            let fingerprint = run.progress[step]?.fingerprint ?? 0
            run.progress[step] = StepProgress(
                value: value, attempt: attempt, recordedAt: context.time, owner: node,
                begunAt: run.progress[step]?.begunAt ?? 0)
            run.progress[step]?.fingerprint = fingerprint
            return true
        }
        return OperationResult(wasDone: isRecorded != true)
    }
}

extension WorkflowState {
    /// Returns the progress of a step's open attempt, unless an execution may have read it and would miss a change.
    package func replaceableProgress(of step: StepKey, in key: RunKey) -> StepProgress? {
        guard let run = runs[key], !run.status.isFinished, run.lease == nil,
            !mayBeExecuting(run, key)
        else { return nil }
        if let owner = run.pausedOwner, isLive(owner) {
            // A hold may have stopped the execution just before the pause, and then nothing ends the grace period.
            guard let first = executors[owner.node]?.firstHeldTenure, run.tenure >= first else { return nil }
        }
        return run.openProgress(of: step)
    }
}
