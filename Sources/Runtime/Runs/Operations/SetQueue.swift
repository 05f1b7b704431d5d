import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Creates a workflow queue, replaces its limits or deletes it. From `FeatureLevel.release3` on.
    package struct SetQueue: Hashable, Sendable {
        package var name: String
        /// For the record of a new queue.
        package var runID: RunID
        /// Nil deletes the queue.
        package var limits: WorkflowQueueLimits?
        /// Deletes the queue although it has open runs.
        package var isForced: Bool

        package init(name: String, runID: RunID, limits: WorkflowQueueLimits?, isForced: Bool = false) {
            (self.name, self.runID, self.limits, self.isForced) = (name, runID, limits, isForced)
        }
    }
}

extension WorkflowOperation.SetQueue: ReplicatedOperation {
    static var number: OperationNumber { .setQueue }
    var subject: String? { InternalID.queue(name) }

    func write(to writer: inout ProtobufWriter) {
        writer.write(RunAddress(workflowID: name, runID: runID))
        if let limits { writer.message(3) { limits.write(to: &$0) } }
        writer.bool(4, limits == nil)
        writer.bool(5, isForced)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var (limits, isDeleted, isForced) = (WorkflowQueueLimits(), false, false)
        while let field = try reader.next() {
            switch field {
            case 3:
                var inner = try reader.message()
                limits = try WorkflowQueueLimits(from: &inner)
            case 4: isDeleted = try reader.bool()
            case 5: isForced = try reader.bool()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        let address = try fields.address()
        self.init(name: address.workflowID, runID: address.runID, limits: isDeleted ? nil : limits, isForced: isForced)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, InternalID.queue(name))
        guard let known = state.runs.read(key, { $0.queueRecord }) else { return try create(key, in: &state, context) }
        guard var record = known else {
            throw Refused(.conflict, "a workflow has the ID '\(key.workflowID)', which the queue needs")
        }
        if let limits {
            record.set(limits, at: context.time, remembersRate: context.featureLevel >= FeatureLevel.release4)
            state.transition(key) { $0.queueRecord = record }
            return OperationResult()
        }
        guard record.members == 0 || isForced else {
            throw Refused(.wrongState, "queue '\(name)' has \(record.members) open runs; cancel them, or wait")
        }
        state.transition(key) { $0.queueRecord = nil }
        state.remove(key, group: context.group)
        return OperationResult()
    }

    private func create(
        _ key: RunKey, in state: inout WorkflowState, _ context: ApplyContext
    ) throws(Refused) -> OperationResult {
        guard let limits, state.transfers.frozen[key] == nil, state.transfers.addresses[key] == nil else {
            throw state.absence(of: key)
        }
        try state.checkSeal()
        guard state.isHome(of: key, context.group) else { throw state.notHome(key) }
        state.startCount += 1
        let null = Array("null".utf8)
        var run = Run(
            sequence: state.startCount, runID: runID, type: QueueRecord.type, contentType: "application/json",
            input: null, startedAt: context.time, status: .completed, finishedAt: context.time, output: null)
        run.queueRecord = QueueRecord()
        run.queueRecord?.set(limits, at: context.time)
        state.restore(run, for: key)
        state.changes.runs.append(key)
        return OperationResult()
    }
}
