import FlotillaIO

extension WorkflowOperation {
    /// Gives owners to a portion of the runs that need one. The leader proposes it, from `FeatureLevel.release3` on.
    package struct AssignRuns: Hashable, Sendable {
        package var limit: UInt32
        /// Whether dormant runs that are due count, after orphans and parked runs.
        package var wakes: Bool
        /// The choice of the leader's `LoadBudget`, by sequence number. From `FeatureLevel.release4` on.
        package var chosen: [UInt64]?
    }

    package static func assignRuns(limit: UInt32, wakes: Bool, chosen: [UInt64]? = nil) -> WorkflowOperation {
        .assignRuns(AssignRuns(limit: limit, wakes: wakes, chosen: chosen))
    }
}

extension WorkflowOperation.AssignRuns: ReplicatedOperation {
    static var number: OperationNumber { .assignRuns }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, UInt64(limit))
        writer.bool(2, wakes)
        writer.bool(3, chosen != nil)
        writer.packed(4, chosen ?? [])
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(limit: 0, wakes: false)
        while let field = try reader.next() {
            switch field {
            case 1: limit = try reader.uint32()
            case 2: wakes = try reader.bool()
            case 3: if try reader.bool() { chosen = chosen ?? [] }
            case 4:
                var runs = chosen ?? []
                try reader.packed(into: &runs)
                chosen = runs
            default: throw reader.unknownField(in: "assignRuns")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        if let chosen {
            state.assign(chosen, afterOrphans: Int(limit), at: context.time)
        } else {
            state.assignWaiting(limit: Int(limit), wakingUntil: wakes ? context.time : nil, at: context.time)
        }
        return OperationResult()
    }
}
