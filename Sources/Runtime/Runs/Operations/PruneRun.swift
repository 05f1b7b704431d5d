import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Removes a run that has ended, with everything that it recorded, or frees an ID that is only remembered.
    package struct PruneRun: Hashable, Sendable {
        package var workflowID: String
    }

    package static func pruneRun(workflowID: String) -> WorkflowOperation {
        .pruneRun(PruneRun(workflowID: workflowID))
    }
}

extension WorkflowOperation.PruneRun: ReplicatedOperation {
    static var number: OperationNumber { .pruneRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) { writer.string(1, workflowID) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(workflowID: "")
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "pruneRun") }
            workflowID = try reader.string()
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let run = state.runs[key] else {
            try state.freeRememberedID(key, context)
            return OperationResult(prunedCount: 1)
        }
        guard run.status.isFinished else {
            throw Refused(.wrongState, "workflow '\(workflowID)' is \(run.status); only what has ended is removed")
        }
        guard !run.hasUndeliveredMessages else {
            throw Refused(
                .wrongState, "workflow '\(workflowID)' still has to tell others of its end; remove it in a moment")
        }
        state.transfers.departed.forget(at: context.time)
        state.remove(key, group: context.group)
        return OperationResult(prunedCount: 1)
    }
}
