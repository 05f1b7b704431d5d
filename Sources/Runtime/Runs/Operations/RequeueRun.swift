import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Changes the priority or the delay of a queued run. From `FeatureLevel.release4` on.
    package struct RequeueRun: Hashable, Sendable {
        package var workflowID: String
        package var priority: Int?
        /// Counts from this command.
        package var delay: Duration?
        /// Sets `RunGate.awaitsAncestor`, and keeps a delay that is longer already.
        package var awaitsAncestor = false

        package init(workflowID: String, priority: Int?, delay: Duration?) {
            (self.workflowID, self.priority, self.delay) = (workflowID, priority, delay)
        }
    }
}

extension WorkflowOperation.RequeueRun: ReplicatedOperation {
    static var number: OperationNumber { .requeueRun }
    var subject: String? { workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.string(1, workflowID)
        if let priority { writer.varintAlways(2, UInt64(truncatingIfNeeded: priority)) }
        if let delay { writer.varintAlways(3, UInt64(bitPattern: delay.clampedNanoseconds)) }
        writer.bool(4, awaitsAncestor)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(workflowID: "", priority: nil, delay: nil)
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: priority = Int(truncatingIfNeeded: try reader.varint())
            case 3: delay = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 4: awaitsAncestor = try reader.bool()
            default: throw reader.unknownField(in: "requeueRun")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, workflowID)
        guard let isQueued = state.runs.read(key, { $0.isQueued }) else { throw state.absence(of: key) }
        guard isQueued, var gate = state.gate(of: key) else {
            throw Refused(.wrongState, "workflow '\(workflowID)' is neither queued nor delayed")
        }
        if let priority {
            guard gate.hasQueue else {
                throw Refused(.wrongState, "workflow '\(workflowID)' is in no queue, so it has no priority")
            }
            gate.priority = Int16(clamping: priority)
        }
        if let delay, delay > .zero || gate.phase == .delayed {
            let earliest = awaitsAncestor && gate.phase == .delayed ? gate.dueAt : .min
            (gate.phase, gate.dueAt) = (.delayed, max(earliest, context.time(after: delay.clampedNanoseconds)))
            gate.awaitsAncestor = awaitsAncestor
        }
        state.transition(key) { $0.gate = gate }
        return OperationResult()
    }
}
