import FlotillaIO
import FlotillaValues

extension WorkflowOperation {
    /// Makes runs dormant that only wait and have left their owner's memory. From `FeatureLevel.release3` on.
    package struct SuspendRuns: Hashable, Sendable {
        package struct Entry: Hashable, Sendable {
            var sequence: UInt64
            var epoch: UInt64
            /// `Run.eventVersion` when the function had nothing to do. A later event keeps the run awake.
            var eventVersion: Int64
            var wakeAt: Int64
        }

        package var entries: [Entry]
    }

    package static func suspendRuns(_ entries: [SuspendRuns.Entry]) -> WorkflowOperation {
        .suspendRuns(SuspendRuns(entries: entries))
    }
}

extension WorkflowOperation.SuspendRuns.Entry {
    /// - Parameter wakeAt: nil if only an event wakes the run.
    package init(_ run: Run, wakeAt: Int64?) {
        self.init(sequence: run.sequence, epoch: run.epoch, eventVersion: run.eventVersion, wakeAt: wakeAt ?? .max)
    }
}

extension Run {
    /// Rises with every event that a waiting function reacts to: a record, a message, a cancellation or a child's end.
    fileprivate var eventVersion: Int64 {
        var version = lastPlace &+ (cancellation == nil ? 0 : 1)
        relations?.children.visit { _, child in if child.end != nil { version &+= 1 } }
        return version
    }
}

extension WorkflowOperation.SuspendRuns: ReplicatedOperation {
    static var number: OperationNumber { .suspendRuns }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        for entry in entries {
            writer.message(1) { writer in
                writer.varint(1, entry.sequence)
                writer.varint(2, entry.epoch)
                writer.signed(3, entry.eventVersion)
                writer.signed(4, entry.wakeAt)
            }
        }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        entries = []
        while let field = try reader.next() {
            guard field == 1 else { throw reader.unknownField(in: "suspendRuns") }
            var inner = try reader.message()
            var entry = Entry(sequence: 0, epoch: 0, eventVersion: 0, wakeAt: 0)
            while let field = try inner.next() {
                switch field {
                case 1: entry.sequence = try inner.varint()
                case 2: entry.epoch = try inner.varint()
                case 3: entry.eventVersion = try inner.signed()
                case 4: entry.wakeAt = try inner.signed()
                default: throw inner.unknownField(in: "a run of suspendRuns")
                }
            }
            entries.append(entry)
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        for entry in entries {
            guard let key = state.residentOrder[entry.sequence] else { continue }
            let isUnchanged = state.runs.read(key) { run in
                (run.owner.map { state.isOwned(run, by: $0) } ?? false) && run.epoch == entry.epoch
                    && run.eventVersion == entry.eventVersion
            }
            guard isUnchanged == true else { continue }
            state.transition(key) { ($0.wakeAt, $0.worker) = (max(1, entry.wakeAt), nil) }
        }
        return OperationResult()
    }
}
