package import FlotillaRaft
import FlotillaWorkflows

/// A node's question to the management leader: which of its single instances may go on. The answer holds for four fifths of
/// their lease, from before it was asked for.
package struct RenewServices: RemoteRequest {
    package struct Reply: Codable, Sendable {
        /// By number. The others have to end at once.
        package var instances: [UInt64]

        package init(instances: [UInt64]) { self.instances = instances }
    }
    package static let name = "renewServices"
    /// Who asks.
    package var node: UInt64
    /// Short, so that another leader is asked while the lease lasts.
    package var patience: Duration = .milliseconds(250)

    private enum CodingKeys: String, CodingKey { case node }

    package init(node: NodeID) { self.node = node.rawValue }
}
