import FlotillaIO

extension WorkflowOperation {
    /// Ends delays, times runs out and admits queued runs, a portion at a time. The leader proposes it, from
    /// `FeatureLevel.release3` on.
    package struct AdvanceQueues: Hashable, Sendable {
        package var limit: UInt32
    }

    package static func advanceQueues(limit: UInt32) -> WorkflowOperation {
        .advanceQueues(AdvanceQueues(limit: limit))
    }
}

extension WorkflowOperation.AdvanceQueues: ReplicatedOperation {
    static var number: OperationNumber { .advanceQueues }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) { writer.varint(1, UInt64(limit)) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(limit: 0)
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "advanceQueues") }
            limit = try reader.uint32()
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let due = state.queues.lines.compactMap { state.dueTime(of: $1) ?? .max <= context.time ? $0 : nil }
        state.queues.touched += due
        state.advanceQueues(limit: Int(limit), firingUntil: context.time, context)
        return OperationResult()
    }
}
