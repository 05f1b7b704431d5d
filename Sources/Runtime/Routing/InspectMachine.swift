import FlotillaActors
package import FlotillaFleet

/// How a node's machine is.
package struct InspectMachine: NodeLevelRequest {
    package typealias Reply = MachineStatus
    package static let name = "inspectMachine"
    package var patience: Duration { .seconds(2) }

    package func perform(on node: AnsweringNode) async throws -> Reply { await node.machine() }

    package init() {
    }
}
