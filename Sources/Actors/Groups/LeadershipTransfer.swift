package import FlotillaRaft

extension RaftGroup {
    /// Starts a leadership transfer. Does nothing unless this replica leads and `node` is a voter that has caught up
    /// and has disk space.
    package nonisolated func transferLeadership(to node: NodeID) async throws {
        try await perform { group in
            let configuration = group.core.configuration
            guard group.stopReason == nil, !configuration.isJoint, let heir = configuration.replica(on: node),
                configuration.voters.contains(heir), group.caughtUpMembers.contains(heir), !group.isShort(heir)
            else { return }
            group.transferLeadership(among: [heir])
        }
    }
}
