import FlotillaIO

extension WorkflowOperation {
    /// Ends delays, times runs out and admits queued runs, a portion at a time. The leader proposes it, from
    /// `FeatureLevel.release3` on.
    package struct AdvanceQueues: Hashable, Sendable {
        package var limit: UInt32
        /// Tells the group that a hold of the fleet has begun or ended. From `FeatureLevel.release4` on.
        package var isHeld: Bool?
        /// The choice of the leader's `LoadBudget`, by sequence number. From `FeatureLevel.release4` on.
        package var chosen: [UInt64]?
    }

    package static func advanceQueues(limit: UInt32, isHeld: Bool? = nil, chosen: [UInt64]? = nil) -> WorkflowOperation
    {
        .advanceQueues(AdvanceQueues(limit: limit, isHeld: isHeld, chosen: chosen))
    }
}

extension WorkflowOperation.AdvanceQueues: ReplicatedOperation {
    static var number: OperationNumber { .advanceQueues }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, UInt64(limit))
        if let isHeld { writer.varintAlways(2, isHeld ? 1 : 0) }
        writer.bool(3, chosen != nil)
        writer.packed(4, chosen ?? [])
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(limit: 0)
        while let field = try reader.next() {
            switch field {
            case 1: limit = try reader.uint32()
            case 2: isHeld = try reader.bool()
            case 3: if try reader.bool() { chosen = chosen ?? [] }
            case 4:
                var runs = chosen ?? []
                try reader.packed(into: &runs)
                chosen = runs
            default: throw reader.unknownField(in: "advanceQueues")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        for sequence in chosen ?? state.storedFronts(limit: Int(limit), at: context.time) {
            if let key = state.startOrder[sequence] { state.makeResident(key) }
        }
        if let isHeld { state.setHeld(isHeld, at: context.time) }
        let due = state.queues.lines.compactMap { state.dueTime(of: $1) ?? .max <= context.time ? $0 : nil }
        state.queues.touched += due
        state.advanceQueues(limit: Int(limit), firingUntil: context.time, only: chosen, context)
        return OperationResult()
    }
}
