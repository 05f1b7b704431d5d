import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Removes runs that have ended and are not to be kept, the first ended first. Their IDs are free afterwards.
    package struct PruneFinished: Hashable, Sendable {
        package var retention: WorkflowRetention
        /// How many runs it removes at most.
        package var limit: UInt32
    }

    package static func pruneFinished(keeping retention: WorkflowRetention, limit: UInt32) -> WorkflowOperation {
        .pruneFinished(PruneFinished(retention: retention, limit: limit))
    }
}

extension WorkflowOperation.PruneFinished: ReplicatedOperation {
    static var number: OperationNumber { .pruneFinished }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.write(retention, age: 1, count: 2)
        writer.varint(3, UInt64(limit))
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(retention: .forever, limit: 0)
        while let field = try reader.next() {
            switch field {
            case 1: retention.age = .nanoseconds(Int64(bitPattern: try reader.varint()))
            case 2: retention.count = Int(clamping: try reader.varint())
            case 3: limit = try reader.uint32()
            default: throw reader.unknownField(in: "pruneFinished")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        state.removeDue(limit: limit, rememberingUntil: nil, context) { $0.next(by: retention) }
    }
}

extension ProtobufWriter {
    mutating func write(_ retention: WorkflowRetention, age ageField: Int, count countField: Int) {
        if let age = retention.age { varintAlways(ageField, UInt64(bitPattern: age.clampedNanoseconds)) }
        if let count = retention.count { varintAlways(countField, UInt64(count)) }
    }
}
