public import FlotillaActors
import FlotillaIO
public import FlotillaRaft

extension WorkflowOperation {
    /// Takes all runs away from a node that is dead or cut off and gives them to others.
    package struct LoseExecutor: Hashable, Sendable {
        package var node: NodeID
        package var registration: UInt64
        /// Sequence numbers of the runs whose steps a stopping node is finishing. If there are any, the node keeps these
        /// runs and stays alive, but gets no others.
        package var draining: [UInt64] = []
    }

    package static func loseExecutor(node: NodeID, registration: UInt64, draining: [UInt64] = []) -> WorkflowOperation {
        .loseExecutor(LoseExecutor(node: node, registration: registration, draining: draining))
    }
}

/// The operations that components other than the engine propose.
public enum WorkflowOperations {
    /// Returns an operation that reassigns all runs of a failed or partitioned node to other nodes.
    /// - Parameter registration: the node's registration at the time when it was declared lost, as in
    ///   `WorkflowStateMachine.executors`. If the node has registered again since, the operation has no effect.
    public static func loseExecutor(_ node: NodeID, registration: UInt64) -> Operation {
        WorkflowOperation.loseExecutor(node: node, registration: registration).encoded
    }
}

extension WorkflowOperation.LoseExecutor: ReplicatedOperation {
    static var number: OperationNumber { .loseExecutor }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, node.rawValue)
        writer.varint(2, registration)
        if !draining.isEmpty { writer.packed(3, draining) }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(node: NodeID(0), registration: 0)
        while let field = try reader.next() {
            switch field {
            case 1: node = NodeID(try reader.varint())
            case 2: registration = try reader.varint()
            case 3: try reader.packed(into: &draining)
            default: throw reader.unknownField(in: "loseExecutor")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        guard let known = state.executors[node], known.isAlive, known.registration == registration else {
            return OperationResult(wasDone: true)
        }
        if draining.isEmpty { state.executors[node]?.isAlive = false } else { state.executors[node]?.capabilities = [] }
        state.changes.executors = true
        state.endTenure(of: node, keeping: draining, context)
        return OperationResult(registration: registration)
    }
}
