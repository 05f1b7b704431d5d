import FlotillaIO

extension WorkflowOperation {
    /// Moves idle runs from memory to disk, and skips those that are no longer idle. The leader proposes it, from
    /// `FeatureLevel.release4` on.
    package struct StoreRuns: Hashable, Sendable {
        package var sequences: [UInt64]
    }

    package static func storeRuns(_ sequences: [UInt64]) -> WorkflowOperation {
        .storeRuns(StoreRuns(sequences: sequences))
    }
}

extension WorkflowOperation.StoreRuns: ReplicatedOperation {
    static var number: OperationNumber { .storeRuns }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) { writer.packed(1, sequences) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        sequences = []
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "storeRuns") }
            try reader.packed(into: &sequences)
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        state.store(sequences)
        return OperationResult()
    }
}
