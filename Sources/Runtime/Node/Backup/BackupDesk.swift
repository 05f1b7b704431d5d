import FlotillaAPI
import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The backups that this node coordinates, between the requests for their parts.
final class BackupDesk: Sendable {
    /// How far a backup has been read.
    struct Progress: Sendable {
        /// The nodes that hold its captures, and how many reads each has answered.
        var reads: [NodeID: Int]
        /// The unread sections, in reverse order.
        var sections: [(kind: BackupRecord.Kind, node: NodeID)]
        /// Until it is written.
        var manifest: BackupManifest?
        /// The number of runs in each captured group, as its leader announced it.
        var announced: [GroupID: Int]
        /// The same, for the records that have been relayed.
        var relayed: [GroupID: Int] = [:]
        /// Why the backup is not complete although it can be restored. It is the answer after the last part.
        var fault: WorkflowError?
        var hasEnded = false
        var writer = BackupWriter()
        /// A client that has lost the answer can ask for the latest part again.
        var last: (number: Int, bytes: [UInt8]) = (-1, [])
        var usedAt: MonotonicTime
        var keptAt: MonotonicTime
    }

    private let loop: any Loop
    private let backups = Lock<[UInt64: (progress: Progress, isBusy: Bool)]>([:])

    init(loop: any Loop) { self.loop = loop }

    func add(_ progress: Progress, as id: UInt64) {
        backups.withLock { backups in
            backups = backups.filter { $0.value.progress.usedAt.duration(to: loop.now) < BackupSource.idleLimit }
            backups[id] = (progress, false)
        }
    }

    func remove(_ id: UInt64) -> Progress? { backups.withLock { $0.removeValue(forKey: id)?.progress } }

    /// Lends a backup's progress to one request at a time, and keeps its changes even if `body` throws.
    func with<Result>(_ id: UInt64, _ body: (inout Progress) async throws -> Result) async throws -> Result {
        var progress = try backups.withLock { backups in
            guard let (progress, isBusy) = backups[id] else {
                throw WorkflowError(
                    .notFound, "there is no such backup: it has ended or expired, or its node restarted")
            }
            guard !isBusy else { throw WorkflowError(.overloaded, "another part of this backup is being read") }
            backups[id]?.isBusy = true
            return progress
        }
        defer {
            progress.usedAt = loop.now
            backups.withLock { if $0[id] != nil { $0[id] = (progress, false) } }
        }
        return try await body(&progress)
    }
}
