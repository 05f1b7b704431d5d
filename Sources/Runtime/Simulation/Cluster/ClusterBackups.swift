import FlotillaActors
import FlotillaIO
import FlotillaNode
import FlotillaRaft
import FlotillaValues

extension SimulatedCluster {
    /// Restores a backup onto the empty disk of node 1, which must not have been added yet.
    package func restore(_ backup: [UInt8]) async throws {
        guard nodes.isEmpty else { throw misuse("a backup is restored before the first node is added") }
        let process = world.start(NodeID(1))
        defer { if process.isAlive { process.end(.powerLost(.dropped)) } }
        var rest = backup[...]
        _ = try await BackupContents.restore(
            from: {
                defer { rest = rest.dropFirst(1_000) }
                return Array(rest.prefix(1_000))
            }, to: "/data", cacheBytes: runCacheBytes ?? WorkflowLimits().runCacheBytes, in: environment(of: process))
    }
}
