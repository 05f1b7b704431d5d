import FlotillaActors
public import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

extension Node {
    /// Returns the plan for recovering a cluster that has lost its quorum.
    ///
    /// This method asks the cluster's members for their log positions, and changes nothing.
    /// - Parameter id: the cluster's ID, or a unique prefix of it.
    /// - Throws: `NodeError` with `unknownCluster`. Also `refused` if no member answers, or if a majority of the voters
    ///   answers, in which case the cluster needs no recovery.
    public func recoveryPlan(ofCluster id: String) async throws -> ClusterRecoveryPlan {
        let services = try await running()
        return try await services.recoveryPlan(of: try services.cluster(named: id))
    }

    /// Recovers a cluster that has permanently lost a majority of its voters.
    ///
    /// The survivor with the most up-to-date log becomes the only voter. The other reachable members rejoin, and other
    /// nodes replace the unreachable ones. Use this method only if you know that the lost nodes will not return. If
    /// they do return, their replicas are removed.
    ///
    /// The plan describes which data can be lost, and which unconfirmed writes can appear. The management group must
    /// have a quorum. This method returns after the management group has committed the decision. The nodes then apply
    /// it automatically, even if they crash in between. If the survivor is permanently lost before it applies the
    /// decision, you can call this method again.
    /// - Parameter isForced: must be true to confirm the recovery.
    /// - Returns: the plan that was executed.
    /// - Throws: the errors of `recoveryPlan`; `NodeError` with `refused` if `isForced` is false, or if another
    ///   operator recovered the cluster first.
    @discardableResult
    public func recoverCluster(_ id: String, isForced: Bool) async throws -> ClusterRecoveryPlan {
        let services = try await running()
        let cluster = try services.cluster(named: id)
        var plan = try await services.recoveryPlan(of: cluster)
        guard isForced else {
            throw NodeError(
                .refused,
                (plan.consequences + ["Nothing was changed: the recovery must be forced."]).joined(separator: " "))
        }
        let recovery = ClusterRecovery(
            cluster: cluster.id, incarnation: plan.incarnation, survivor: NodeID(plan.survivor),
            members: plan.members.map(NodeID.init))
        try await services.manage([.recoverCluster(recovery)])
        plan.isCarriedOut = true
        return plan
    }
}

extension NodeServices {
    private func noMajority(_ reason: String) -> NodeError {
        NodeError(
            .refused,
            "recovering a cluster needs the management group, which has no majority (\(reason)): bring its voters "
                + "back first, or, if they are permanently lost, stop this node and run flotilla storage rescue on "
                + "its data")
    }

    fileprivate func recoveryPlan(of cluster: ExecutionCluster) async throws -> ClusterRecoveryPlan {
        let known = await view(directory.state, asking: [])
        let silent = known.state.voters.filter(known.isSilent)
        guard silent.count * 2 < known.state.voters.count else {
            throw noMajority(silent.map(known.whyAbsent).joined(separator: ", "))
        }
        do {
            try await managementGroup.barrier()
        } catch let error as GroupError where error.code != .stopped {
            throw noMajority(error.message)
        }
        let state = directory.state
        guard let known = state.clusters[cluster.id] else {
            throw NodeError(.unknownCluster, "\(cluster.id) no longer exists")
        }
        return try await view(state, asking: [known]).recoveryPlan(of: known)
    }
}
