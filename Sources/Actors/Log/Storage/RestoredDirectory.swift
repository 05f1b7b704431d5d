package import FlotillaIO
import FlotillaRaft

/// A data directory that is being filled from a backup. No node starts on it until `finish` has returned.
package struct RestoredDirectory {
    /// The state that a group begins with.
    package struct Group {
        package var replica: ReplicaIdentity
        package var formatVersion: UInt32
        package var state: any SnapshotView

        package init(replica: ReplicaIdentity, formatVersion: UInt32, state: any SnapshotView) {
            (self.replica, self.formatVersion, self.state) = (replica, formatVersion, state)
        }
    }

    private static let markName = "restore-unfinished"

    private let path: String
    private let files: any FileSystem

    /// Takes a directory that is missing or empty.
    package init(_ path: String, files: any FileSystem) throws(LogError) {
        (self.path, self.files) = (path, files)
        try Self.checkIsFinished(path, files: files)
        do throws(FileError) {
            try files.createDirectory(path)
            if try files.list(path).allSatisfy(StorageMigration.volumeNames.contains) {
                try files.writeWhole([], to: Self.markName, in: path)
                return
            }
        } catch {
            throw .io(error)
        }
        throw LogError(.notEmpty, "\(path) is not empty: restore into a new or empty directory")
    }

    package static func checkIsFinished(_ path: String, files: any FileSystem) throws(LogError) {
        guard files.exists("\(path)/\(markName)") else { return }
        throw LogError(
            .damaged, "a restore into \(path) is running or was interrupted: empty the directory and restore again")
    }

    /// Writes a log in which this node is the only voter of each group.
    package func finish(
        as identity: NodeIdentity, groups: [Group], format: StorageFormat, executor: WorkerExecutor
    ) async throws {
        let snapshots = SnapshotStore(
            directory: DataDirectory.snapshotDirectory(of: path), files: files, executor: executor)
        _ = try await snapshots.open(for: RecoveredLog())
        var batch = LogBatch()
        for group in groups {
            let replica = group.replica.replica
            let configuration = Configuration(
                members: [.init(replica: replica, node: identity.node)], voters: [replica], outgoingVoters: [],
                learners: [], nextLearners: [], leavesAutomatically: false, nextReplica: ReplicaID(replica.rawValue + 1)
            )
            let metadata = SnapshotMetadata(index: LogIndex(1), term: Term(1), configuration: configuration)
            // The group's time comes from its first command, so a clock that was wrong before the backup has no effect.
            let view = GroupSnapshotView(
                formatVersion: group.formatVersion, time: 0, sessions: ClientSessions(), state: group.state)
            _ = try await snapshots.save(view.serialize(), as: SnapshotID(group.replica, metadata))
            batch.writes.append(
                LogBatch.Write(
                    group: group.replica.group, incarnation: group.replica.incarnation, created: group.replica,
                    hardState: HardState(term: metadata.term, vote: nil, commit: metadata.index), snapshot: metadata))
        }
        let store = format.store(in: path, files: files)
        _ = try store.open()
        do {
            try store.persistIdentity(identity)
            try store.write(batch)
        } catch {
            try? store.close()
            throw error
        }
        try store.close()
        try files.remove("\(path)/\(Self.markName)")
        try files.syncDirectory(path)
    }

    /// Removes what a failed restore has written. The mark stays if anything else does.
    package func abandon() {
        func remove(_ path: String) throws {
            for name in (try? files.list(path)) ?? [] { try remove("\(path)/\(name)") }
            try files.remove(path)
        }
        guard let names = try? files.list(path) else { return }
        let written = names.filter { $0 != Self.markName && !StorageMigration.volumeNames.contains($0) }
        for name in written + [Self.markName] where (try? remove("\(path)/\(name)")) == nil { return }
    }
}
