import FlotillaAPI
package import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

extension BackupContents {
    /// Makes the data directory of node 1 of a new fleet, which is on hold. Blocks its thread.
    /// - Throws: `BackupError`, `LogError`, or an error of the source. Nothing is left in the directory then.
    package static func restore(
        from source: Source, to path: String, format: StorageFormat = .log,
        cacheBytes: Int = WorkflowLimits().runCacheBytes, in environment: NodeEnvironment,
        merging: @escaping MergedRuns.Progress = { _, _ in }
    ) async throws -> BackupContents {
        let directory = try RestoredDirectory(path, files: environment.fileSystem)
        var history: (any CheckpointStore)?
        func write(_ changes: [CheckpointChange]) throws {
            history = try history ?? NodeStore.historyStore(in: path, files: environment.fileSystem)
            try history?.apply(changes)
        }
        do {
            let spill = RunSpill(cacheBytes: cacheBytes, write: write) { history }
            let contents = try BackupContents(reading: source, spill: spill, merging: merging, history: write)
            try history?.sync()
            history.take()?.close()
            try await contents.write(to: directory, format: format, environment)
            return contents
        } catch {
            history?.close()
            directory.abandon()
            throw error
        }
    }

    private func write(to directory: RestoredDirectory, format: StorageFormat, _ environment: NodeEnvironment)
        async throws
    {
        guard let cluster = UInt64(manifest.cluster, radix: 16), cluster != 0 else {
            throw BackupError.damaged("its cluster ID is invalid")
        }
        let time = environment.loop.wallNow
        var identity = NodeIdentity(cluster: cluster, node: NodeID(1), instance: environment.random() | 1)
        identity.generation = FleetGeneration(
            after: manifest.tokenOffset, incarnation: management.highestIncarnation, time: time,
            random: environment.random())
        // The node registers its addresses and workflows when it starts.
        var node = ManagementStateMachine.Node(
            node: identity.node, instance: identity.instance, address: "", httpAddress: "",
            featureLevel: management.featureLevel, joinedAt: 0)
        node.tokenOffset = identity.tokenOffset
        let journal = CheckpointJournal(inMemoryOn: environment.bulkWorker, loop: environment.loop)
        let groups = [
            RestoredDirectory.Group(
                replica: NodeStart.managementGroup, formatVersion: ManagementStateMachine.formatVersion,
                state: try management.restored(on: node, time: time.nanoseconds)),
            RestoredDirectory.Group(
                replica: NodeStart.executionGroup, formatVersion: WorkflowSnapshot.formatVersion,
                state: WorkflowSnapshot(runs.state, journal)),
        ]
        try await directory.finish(
            as: identity, groups: groups, format: format,
            executor: WorkerExecutor(environment.bulkWorker, loop: environment.loop))
    }
}
