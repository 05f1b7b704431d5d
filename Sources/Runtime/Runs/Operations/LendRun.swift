import FlotillaActors
import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Records which worker runs a run's body. Under the run's epoch.
    ///
    /// The result has `wasDone` if the run has returned to its queue instead. The worker must not begin it then.
    package struct LendRun: Hashable, Sendable {
        package var address: RunAddress
        /// The worker's name; nil where none has the body any more.
        package var worker: String?
        /// The run is assigned anew, since a worker that may still be at a step has its fencing token.
        package var reassigns: Bool
        /// From `FeatureLevel.release4` on, like `build`.
        package var lease: WorkerLease?
        /// Pins the run, unless it is pinned already.
        package var build: String?
    }

    package static func lendRun(
        _ address: RunAddress, to worker: String?, reassigns: Bool = false, lease: WorkerLease? = nil,
        build: String? = nil
    ) -> WorkflowOperation {
        .lendRun(LendRun(address: address, worker: worker, reassigns: reassigns, lease: lease, build: build))
    }

    /// Whether the body of that workflow may ask for it: nothing else that a worker sends reaches the log.
    package func isAllowed(toBodyOf workflowID: String) -> Bool {
        guard subject == workflowID else { return false }
        switch self {
        // The archive adds these numbers.
        case .recordStep(let step): return max(step.step.occurrence, step.keeping) <= UInt64(Int64.max)
        // Other names with '$' are the history's own series.
        case .setCheckpoint(let value):
            return !value.checkpoint.name.text.hasPrefix("$") || StreamKey.isStream(value.checkpoint.name)
        case .relation(.send(let send)):
            switch send.message.content {
            case .signal, .startChild: return send.message.step != nil && send.message.former == nil
            case .closeChild: return send.message.cancelsChild && send.message.former == nil
            case .reportEnd, .retryChild: return false
            }
        case .recordFailure, .recordProgress, .startTimer, .fireTimer, .finishRun, .composition, .relation(.takeEnd),
            .message(.limit), .message(.announce), .message(.take), .message(.reply), .message(.createAwakeable),
            .commitCalls:
            return true
        default: return false
        }
    }
}

extension WorkflowOperation.LendRun: ReplicatedOperation {
    static var number: OperationNumber { .lendRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address)
        if let worker { writer.stringAlways(3, worker) }
        writer.bool(4, reassigns)
        if let lease { writer.message(5) { lease.write(to: &$0) } }
        if let build { writer.stringAlways(6, build) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = RunFields()
        var (worker, reassigns, lease, build) = (String?.none, false, WorkerLease?.none, String?.none)
        while let field = try reader.next() {
            switch field {
            case 3: worker = try reader.string()
            case 4: reassigns = try reader.bool()
            case 5: lease = try WorkerLease(from: &reader)
            case 6: build = try reader.string()
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        self.init(address: try fields.address(), worker: worker, reassigns: reassigns, lease: lease, build: build)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        if reassigns, let lease, state.reassignPaused(address, lease: lease.id, context) { return OperationResult() }
        if worker != nil, try state.defersFirstLease(address, context) { return OperationResult(wasDone: true) }
        var sequence: UInt64 = 0
        // A moved run gives no lease to a worker that was chosen before the move, but its lease can be adopted.
        let isRunning = state.runs.read(RunKey(context.namespace, address.workflowID)) { $0.status == .running } == true
        let result = try state.withOwnedRun(address, context, whilePaused: isRunning && (reassigns || worker == nil)) {
            run in
            if worker == nil, reassigns { run.endLease() }
            var lease = run.lease?.id == lease?.id ? run.lease : lease
            if run.build == nil, build != nil { lease?.hasPinned = true }
            run.dispatch =
                Run.Dispatch(
                    worker: worker, lease: lease, build: run.build ?? build, isOutdated: run.hasOutdatedExecution
                ).unlessEmpty
            sequence = run.sequence
            return OperationResult()
        }
        if worker != nil { state.noteDispatch(of: RunKey(context.namespace, address.workflowID), context) }
        if reassigns, worker == nil { state.noteLostExecution(of: sequence, at: context.time) }
        if reassigns { state.reassign(sequence, at: context.time) }
        return result
    }
}
