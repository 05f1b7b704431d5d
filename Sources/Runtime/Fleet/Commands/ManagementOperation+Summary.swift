import FlotillaRaft

extension ManagementOperation {
    /// The operation in words, for log lines.
    package var summary: String {
        switch self {
        case .registerNode(let node): "register \(node.node)"
        case .removeNode(let node, _): "remove \(node)"
        case .createCommonCluster: "create the first cluster"
        case .raiseFeatureLevel(let level): "raise the feature level to \(level)"
        case .createCluster(let creation):
            "create \(creation.cluster) on nodes " + creation.founders.map { "\($0.rawValue)" }.joined(separator: ",")
        case .destroyCluster(let cluster, _, _): "destroy \(cluster)"
        case .associateNode(let cluster, let node, let role):
            "make \(node) a \(role == .voter ? "voter" : "learner") of \(cluster)"
        case .disassociateNode(let cluster, let node): "remove \(node) from \(cluster)"
        case .reportWorkflows: "report workflow counts"
        case .changeNodeRole(let node, let role):
            "make \(node) a \(role == .voter ? "voter" : "learner") of the management group"
        case .setPolicy: "set the policy"
        case .moveSlots(let move): "move \(move.slots.count) slots to \(move.home)"
        case .drainCluster(let cluster, let successor): "drain \(cluster)" + (successor.map { " into \($0)" } ?? "")
        case .resumeCluster(let cluster): "cancel the drain of \(cluster)"
        case .moveRuns(let from, let to, let count): "move \(count) runs from \(from) to \(to)"
        case .drainNode(let node, let isDraining): isDraining ? "drain \(node)" : "cancel the drain of \(node)"
        case .beginMigration: "begin the migration to execution clusters"
        case .confirmDeparture: "confirm the removal of a replica"
        case .recoverCluster(let recovery): "recover \(recovery.cluster) from \(recovery.survivor)"
        case .createToken: "create a token"
        case .revokeToken: "revoke a token"
        case .changeServices: "change services"
        case .registerWorkflow(let workflow): "register the workflow '\(workflow.name)'"
        case .unregisterWorkflow(let name, _): "unregister the workflow '\(name)'"
        case .limitQueue(let queue, _): "set the limits of queue '\(queue)'"
        case .bindPayloadKey: "register a payload key"
        case .setHold(let isHeld): isHeld ? "put the fleet on hold" : "resume the fleet"
        }
    }
}
