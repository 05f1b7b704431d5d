import FlotillaActors
package import FlotillaRaft
package import FlotillaWorkflows

/// Asks a group's leader to hand over to another voter. The reply does not wait for the election.
package struct TransferLeadership: NodeLevelRequest {
    package typealias Reply = Nothing
    package static let name = "transferLeadership"
    package var group: GroupID
    package var heir: NodeID
    package var patience: Duration { .seconds(1) }

    package init(group: GroupID, to heir: NodeID) {
        self.group = group
        self.heir = heir
    }

    package func perform(on node: AnsweringNode) async throws -> Nothing {
        try await node.core.hosted[group]?.transferLeadership(to: heir)
        return Nothing()
    }
}
