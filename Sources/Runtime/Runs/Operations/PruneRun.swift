import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Removes a run that has ended, with everything that it recorded, or frees an ID that is only remembered.
    package struct PruneRun: Hashable, Sendable {
        package var workflowID: String
        /// Spares any other run that has the ID by now. From `FeatureLevel.release3` on.
        package var runID: RunID?
    }

    package static func pruneRun(workflowID: String, runID: RunID? = nil) -> WorkflowOperation {
        .pruneRun(PruneRun(workflowID: workflowID, runID: runID))
    }
}

extension WorkflowOperation.PruneRun: ReplicatedOperation {
    static var number: OperationNumber { .pruneRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        if let runID { writer.write(2, runID) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(workflowID: "")
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            default: throw reader.unknownField(in: "pruneRun")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let run = state.runs.outline(key) else {
            try state.freeRememberedID(key, context)
            return OperationResult(prunedCount: 1)
        }
        guard runID ?? run.runID == run.runID else { return OperationResult(wasDone: true) }
        guard run.queueRecord == nil else {
            throw Refused(.wrongState, "'\(workflowID)' is a queue; use flotilla queue delete")
        }
        guard run.status.isFinished else {
            throw Refused(.wrongState, "workflow '\(workflowID)' is \(run.status); only what has ended is removed")
        }
        guard !run.hasUndeliveredMessages, !run.isBoundToQueue else {
            throw Refused(
                .wrongState, "workflow '\(workflowID)' still has to tell others of its end; remove it in a moment")
        }
        state.transfers.departed.forget(at: context.time)
        state.remove(key, group: context.group)
        return OperationResult(prunedCount: 1)
    }
}
