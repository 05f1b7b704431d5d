import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Adds a selection to a node's `PendingStops`. Sent only from `FeatureLevel.release4` on.
struct AnnounceStop: NodeLevelRequest {
    typealias Reply = Nothing
    static let name = "announce-stop"
    var order: BulkOrder
    var ids: [String]?
    var patience: Duration { .milliseconds(500) }

    func perform(on node: AnsweringNode) async throws -> Nothing {
        node.engines.context.pendingStops.add(order, ids: ids, at: node.core.loop.now)
        return Nothing()
    }
}

extension WorkflowRouter {
    /// Keeps the selected runs from taking free slots for a few seconds. Call it before each batch.
    package func announceStop(_ order: BulkOrder, ids: [String]? = nil) async {
        let stops = engines.context.pendingStops
        guard order.endsRuns || order.action == .pause, core.featureLevel.agreed >= FeatureLevel.release4,
            stops.needsRenewal(order, at: core.loop.now)
        else { return }
        stops.add(order, ids: ids, at: core.loop.now)
        let others = directory.read { $0.nodes.keys.sorted() }.filter { $0 != core.node }
        // A node that does not respond must not hold up the operation.
        _ = await concurrently(others) { try? await self.perform(AnnounceStop(order: order, ids: ids), on: $0) }
    }
}
