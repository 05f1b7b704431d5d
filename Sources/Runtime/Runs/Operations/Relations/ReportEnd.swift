import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension RelationOperation {
    /// Tells a parent how a child ended. One that has ended itself, or gone on without the child, does not hear of it.
    package struct ReportEnd: Hashable, Sendable {
        package var parent: RunRelations.Parent
        /// The id that the child ran under.
        package var child: RunID
        /// Says in JSON how it ended.
        package var value: [UInt8]
    }

    package static func reportEnd(_ parent: RunRelations.Parent, child: RunID, _ value: [UInt8]) -> RelationOperation {
        .reportEnd(ReportEnd(parent: parent, child: child, value: value))
    }
}

extension RelationOperation.ReportEnd: ReplicatedOperation {
    static var number: OperationNumber { .reportEnd }
    var subject: String? { parent.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.bytes(2, child.bytes)
        writer.bytesAlways(6, value)
        writer.message(10) { parent.write(to: &$0) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        let fields = try RelationFields(of: Self.number, from: &reader)
        guard let parent = fields.parent else {
            throw WireError(.invalidValue, "the end of a child without its parent")
        }
        self.init(parent: parent, child: fields.address.runID, value: fields.value ?? [])
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, parent.workflowID)
        guard let run = state.runs[key] else { throw state.absence(of: key) }
        guard run.runID == parent.runID, let known = run.relations?.children[parent.child],
            known.execution == parent.execution, known.retry == parent.retry,
            known.end == nil || mutated(.takesRepeatedEnds)
        else { return OperationResult(wasDone: true) }
        state.update(key) { run in
            run.withRelations { $0.children.update(parent.child) { $0.end = value } }
        }
        state.wake(key, at: context.time)
        state.changes.childEnds.append((key, parent.child))
        return OperationResult()
    }
}
