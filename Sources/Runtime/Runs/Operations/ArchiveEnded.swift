import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Has large values of runs that have ended leave the state for the history, those that ended first before others.
    package struct ArchiveEnded: Hashable, Sendable {
        /// How many bytes of such values stay.
        package var keptBytes: UInt64
    }

    package static func archiveEnded(keptBytes: UInt64) -> WorkflowOperation {
        .archiveEnded(ArchiveEnded(keptBytes: keptBytes))
    }
}

extension WorkflowOperation.ArchiveEnded: ReplicatedOperation {
    static var number: OperationNumber { .archiveEnded }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) { writer.varint(1, keptBytes) }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(keptBytes: 0)
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "archiveEnded") }
            keptBytes = try reader.varint()
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        var taken = 0
        while UInt64(state.archivableBytes) > keptBytes, taken < ArchivedContent.portionBytes,
            let (position, first) = state.archivable.first
        {
            taken += first.bytes
            state.forgetArchivable(position)
            let content = state.update(first.key) {
                $0.archiveContent(as: $0.checkpointRun(first.key, in: context.group))
            }
            state.changes.checkpoints += content ?? []
        }
        state.runs.stored.turnover += taken
        return OperationResult(hasMore: UInt64(state.archivableBytes) > keptBytes)
    }
}
