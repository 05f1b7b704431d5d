import FlotillaActors
package import FlotillaIO
import FlotillaRaft
import FlotillaValues

extension ManagementState {
    /// The execution clusters that may have runs, and of which a stopped node has no replica. This call blocks.
    ///
    /// Uncommitted entries count, because a rescue commits them.
    package static func clusters(missingFrom directory: String, files: any FileSystem) throws -> [ExecutionCluster] {
        var state: ManagementState?
        let report = try StorageVerification.run(on: directory, files: files) { (report, stored) throws(LogError) in
            state = try replay(report, stored, files: files)
        }
        if state == nil, let problem = report.problems.first { throw problem }
        let held = Set(report.groups.map(\.replica.group))
        return (state?.clusters.sorted() ?? []).map(\.value).filter { cluster in
            if case .sealed = cluster.phase { false } else { !held.contains(cluster.group) }
        }
    }

    private static func replay(
        _ report: StorageReport, _ stored: StoredEntries, files: any FileSystem
    ) throws(LogError) -> ManagementState? {
        guard let log = report.groups.first(where: { $0.replica.group == group }) else { return nil }
        do {
            let snapshot = try report.state(of: log, files: files)
            var state =
                try snapshot.map { try ManagementStateMachine.decode($0.bytes, formatVersion: $0.formatVersion) }
                ?? ManagementState()
            var page = try stored(log.replica, (log.snapshot?.index ?? .zero).next)
            while let last = page.last {
                for entry in page where entry.kind == .command {
                    let command = try Command(decoding: entry.payload)
                    let operations = try command.operations.map { try ManagementOperation($0) }
                    // A refused command changes nothing.
                    _ = try? state.apply(operations, time: command.timestamp)
                }
                page = try stored(log.replica, last.index.next)
            }
            return state
        } catch {
            throw error as? LogError ?? LogError(.unknownVersion, "the management state cannot be read: \(error)")
        }
    }
}
