import FlotillaActors
import FlotillaRaft
import FlotillaValues

/// The operations of a command. Nearly every command has one, which needs no list.
struct DecodedCommand: ~Copyable {
    let first: WorkflowOperation?
    let others: [WorkflowOperation]
    let context: ApplyContext

    @inline(__always)
    init(_ command: Command, at index: LogIndex, time: Int64, in group: GroupID) throws(ApplyError) {
        guard command.kind == .workflow else {
            throw ApplyError(.unknownCommand, "a command for a \(command.kind) group at index \(index)")
        }
        let first = try command.operations.first.map { operation throws(ApplyError) in try WorkflowOperation(operation)
        }
        var others: [WorkflowOperation] = []
        for operation in command.operations.dropFirst() { others.append(try WorkflowOperation(operation)) }
        self.first = first
        self.others = others
        context = ApplyContext(
            group: group, namespace: command.namespace, ownerEpoch: command.ownerEpoch, time: time,
            featureLevel: command.featureLevel,
            principal: command.featureLevel >= FeatureLevel.release2 ? command.principal : "")
    }
}
