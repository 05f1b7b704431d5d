import FlotillaRaft
import FlotillaValues

extension ManagementState {
    /// The highest incarnation of any cluster.
    package var highestIncarnation: UInt64 { clusters.members.map(\.value.incarnation).max() ?? 1 }

    /// Returns the state of a new fleet of one node, on hold, with everything that operators have set in this one.
    package func restored(on node: ManagementStateMachine.Node, time: Int64) throws(ManagementRefused) -> Self {
        var state = ManagementState()
        (state.featureLevel, state.policy, state.tokens, state.queueLimits) = (
            featureLevel, policy, tokens, queueLimits
        )
        // Generated workflow IDs name their first group, which must count as destroyed and never be issued again.
        state.nextGroup = nextGroup
        (state.services, state.payloadKeys, state.registrations) = (services, payloadKeys, registrations)
        (state.services.offers, state.services.leaderTerm) = ([:], 0)
        _ = try state.apply([.registerNode(node), .createCommonCluster, .setHold(true)], time: time)
        return state
    }
}
