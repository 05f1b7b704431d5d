import FlotillaActors
import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

extension WorkflowOperation {
    /// Gives a node runs of the types that it can run.
    package struct RegisterExecutor: Hashable, Sendable {
        package var node: NodeID
        /// Rises with each start of the node's process.
        package var boot: UInt64
        package var capabilities: [WorkflowType]
        /// From `FeatureLevel.release4` on: only changes the types of a registered node, which keeps its runs.
        package var isUpdate = false
    }

    package static func updateExecutor(node: NodeID, boot: UInt64, capabilities: [WorkflowType]) -> WorkflowOperation {
        .registerExecutor(RegisterExecutor(node: node, boot: boot, capabilities: capabilities, isUpdate: true))
    }

    package static func registerExecutor(
        node: NodeID, boot: UInt64, capabilities: [WorkflowType]
    ) -> WorkflowOperation {
        .registerExecutor(RegisterExecutor(node: node, boot: boot, capabilities: capabilities))
    }
}

extension WorkflowOperation.RegisterExecutor: ReplicatedOperation {
    static var number: OperationNumber { .registerExecutor }
    var subject: String? { nil }

    func write(to writer: inout ProtobufWriter) {
        writer.varint(1, node.rawValue)
        writer.varint(2, boot)
        for capability in capabilities { writer.message(3) { capability.write(to: &$0) } }
        writer.bool(4, isUpdate)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init(node: NodeID(0), boot: 0, capabilities: [])
        while let field = try reader.next() {
            switch field {
            case 1: node = NodeID(try reader.varint())
            case 2: boot = try reader.varint()
            case 3:
                var inner = try reader.message()
                capabilities.append(try WorkflowType(from: &inner))
            case 4: isUpdate = try reader.bool()
            default: throw reader.unknownField(in: "registerExecutor")
            }
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let capabilities = Set(capabilities)
        if isUpdate { return update(&state, to: capabilities, context) }
        let known = state.executors[node]
        if let known {
            // A wiped node resets its boot count. Client sessions already drop the commands of earlier processes.
            guard boot >= known.boot || context.featureLevel >= FeatureLevel.release4 else {
                throw Refused(
                    .staleExecutor, "\(node) has registered with boot \(known.boot), after boot \(boot)")
            }
            if known.isAlive && known.boot == boot && known.capabilities == capabilities {
                return OperationResult(wasDone: true, registration: known.registration)
            }
        }
        let registration = (known?.registration ?? 0) + 1
        state.executors[node] = WorkflowState.Executor(
            boot: boot, registration: registration, isAlive: true, capabilities: capabilities,
            tenure: known?.tenure ?? 0)
        // The node applies the hold before it gets the runs of its new tenure.
        if state.timeoutClock.isHeld {
            state.executors[node]?.firstHeldTenure = known?.firstHeldTenure ?? (known?.tenure ?? 0) &+ 1
        }
        state.knownTypes.formUnion(capabilities)
        state.changes.executors = true
        // A later life of a process knows nothing of the runs that the earlier one had.
        state.endTenure(of: node, registering: capabilities, context)
        return OperationResult(registration: registration)
    }

    private func update(_ state: inout WorkflowState, to types: Set<WorkflowType>, _ context: ApplyContext)
        -> OperationResult
    {
        // A node without types is stopping.
        guard let known = state.executors[node], known.isAlive, known.boot == boot, !known.capabilities.isEmpty,
            known.capabilities != types
        else { return OperationResult(wasDone: true) }
        state.executors[node]?.capabilities = types
        state.knownTypes.formUnion(types)
        let open = state.unfinishedByType
        for type in known.capabilities.subtracting(types)
        where !state.executors.contains(where: { $0.value.canRun(type) }) {
            // The objects of a version that was rolled back must still be able to continue as new.
            let isRolledBack =
                type.name.utf8.starts(with: ObjectNames.typePrefix.utf8)
                && types.contains { ByteText($0.name) == ByteText(type.name) }
            if !isRolledBack || open[type] ?? 0 == 0 { state.knownTypes.remove(type) }
        }
        state.changes.executors = true
        state.assignWaiting(limit: WorkflowState.inlineAssignmentsMax, wakingUntil: nil, at: context.time)
        return OperationResult(registration: known.registration)
    }
}
