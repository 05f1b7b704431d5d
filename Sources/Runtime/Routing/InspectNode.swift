import FlotillaActors
package import FlotillaRaft

/// How busy a node is.
package struct InspectNode: NodeLevelRequest {
    package struct Reply: Codable, Sendable {
        /// The share of the machine's capacity that is in use, from 0 to 1.
        package var load: Double
        /// The groups that the node leads. Nil from earlier versions.
        package var led: [GroupID]?
    }
    package static let name = "inspectNode"
    package var patience: Duration { .seconds(1) }

    package func perform(on node: AnsweringNode) async throws -> Reply {
        let core = node.core
        let led = await core.onLoop {
            core.hosted.all.filter { $0.assumeIsolatedLeader?.node == core.node }.map(\.identity.group)
        }
        return Reply(load: node.load(), led: led)
    }

    package init() {
    }
}
