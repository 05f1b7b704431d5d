import FlotillaActors
import FlotillaRaft

/// Asks a node where the nodes that it is connected to listen.
package struct ListPeers: NodeLevelRequest {
    package struct Peer: Codable, Sendable {
        package var node: UInt64
        package var address: String
    }

    package typealias Reply = [Peer]
    package static let name = "listPeers"
    package var patience: Duration { .seconds(1) }

    package init() {}

    package func perform(on node: AnsweringNode) async throws -> Reply {
        await node.core.connectedPeers().sorted { $0.key < $1.key }.map { Peer(node: $0.rawValue, address: $1) }
    }
}
