import FlotillaActors
import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Reassigns a portion of the runs that recorded something while the group's time was ahead. Their replays shorten
    /// the waits that they began then. From `FeatureLevel.release3` on.
    package struct ReplayRunsAhead: Hashable, Sendable {
        /// The `sequence` of the previous result, or 0.
        package var after: UInt64

        fileprivate static let portion = 500
    }

    package static func replayRunsAhead(after sequence: UInt64) -> WorkflowOperation {
        .replayRunsAhead(ReplayRunsAhead(after: sequence))
    }
}

extension WorkflowOperation.ReplayRunsAhead: ReplicatedOperation {
    static var number: OperationNumber { .replayRunsAhead }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) { writer.varint(1, after) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        after = 0
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "replayRunsAhead") }
            after = try reader.varint()
        }
    }

    func candidates(in state: WorkflowState) -> [StartOrder.Element] {
        state.startOrder.elements(after: after, limit: Self.portion).filter {
            state.runs.outline($0.value)?.status == .running
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let runs = state.startOrder.elements(after: after, limit: Self.portion)
        for (sequence, key) in candidates(in: state)
        where state.runs.read(key, { context.isAhead($0.lastPlace) }) == true {
            state.update(key) { $0.lease = nil }
            state.reassign(sequence, at: context.time)
        }
        return OperationResult(hasMore: runs.count == Self.portion, sequence: runs.last?.key ?? after)
    }
}

extension ApplyContext {
    /// Whether something was recorded at a time that the group has not reached, because its time was set back since.
    func isAhead(_ recorded: Int64) -> Bool {
        featureLevel >= FeatureLevel.release3 && recorded > time(after: AgreedClock.tolerance)
    }
}
