import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// Decodes a backup as its bytes arrive, and checks that it holds every cluster and run of its fleet. Not for a loop.
package struct BackupDecoder {
    /// The numbers of runs and history entries that have arrived, to show progress.
    package private(set) var counts = (runs: 0, entries: 0)
    private var reader = BackupReader()
    private var manifest: BackupManifest?
    private var management: [UInt8] = []
    private var states: [GroupID: [UInt8]] = [:]
    /// Set after the last state.
    private var fleet: (management: ManagementState, runs: MergedRuns)?

    package init() {}

    package var byteCount: Int { reader.byteCount }
    package var isAtEnd: Bool { reader.isAtEnd }

    /// Verifies the next bytes.
    package mutating func check(_ bytes: [UInt8]) throws(BackupError) { _ = try read(bytes) }

    /// - Returns: the history in these bytes, with the keys of the common cluster.
    mutating func read(_ bytes: [UInt8]) throws(BackupError) -> [CheckpointChange] {
        var changes: [CheckpointChange] = []
        for record in try reader.read(bytes) { changes += try add(record) }
        return changes
    }

    /// Call it after the last byte.
    package func finish() throws(BackupError) -> BackupContents {
        try reader.finish()
        guard let manifest, let fleet else { throw .damaged("it has no state") }
        return BackupContents(manifest, byteCount: byteCount, fleet.management, fleet.runs)
    }

    private mutating func add(_ record: BackupRecord) throws(BackupError) -> [CheckpointChange] {
        let bytes = try record.bytes()
        switch record.kind {
        case .manifest:
            let manifest = try Self.decoding { try JSONCoding.decode(BackupManifest.self, from: bytes) }
            guard manifest.featureLevel <= FeatureLevel.newest else {
                throw .tooNew("feature level \(manifest.featureLevel), from version \(manifest.version)")
            }
            self.manifest = manifest
        case .management: management += bytes
        case .state:
            states[GroupID(record.group), default: []] += bytes
            counts.runs += Int(record.count)
        case .history, .end:
            if fleet == nil { try decodeStates() }
            counts.entries += Int(record.count)
            return try Self.decoding {
                var (reader, changes) = (ProtobufReader(bytes), [CheckpointChange]())
                while try reader.next() != nil {
                    var inner = try reader.message()
                    let change = try CheckpointChange(from: &inner)
                    if let kept = fleet?.runs.adopt(change, into: .common) { changes.append(kept) }
                }
                return changes
            }
        }
        return []
    }

    private mutating func decodeStates() throws(BackupError) {
        guard let manifest, !management.isEmpty else { throw .incomplete("it has no management state") }
        let state = try Self.decoding {
            try ManagementStateMachine.decode(management, formatVersion: manifest.managementFormat)
        }
        guard state.slots.hasHomes else { throw .damaged("it has no management state") }
        var groups: [GroupID: WorkflowState] = [:]
        while let (group, bytes) = states.popFirst() {
            groups[group] = try Self.decoding {
                try WorkflowSnapshot.state(from: bytes, formatVersion: manifest.workflowFormat)
            }
        }
        let runCount = groups.values.reduce(0) { $0 + $1.runs.count }
        guard runCount == manifest.runCount else {
            throw .incomplete("it holds \(runCount) runs, but the fleet had \(manifest.runCount)")
        }
        for (id, cluster) in state.clusters.sorted() where groups[cluster.group] == nil {
            // A sealed cluster is empty.
            guard case .sealed = cluster.phase else { throw .incomplete("it lacks the state of cluster \(id)") }
        }
        fleet = (state, MergedRuns(groups))
    }

    private static func decoding<Value>(_ body: () throws -> Value) throws(BackupError) -> Value {
        do {
            return try body()
        } catch let error as ApplyError where error.code != .damagedCommand {
            throw .tooNew(error.message)
        } catch {
            throw .damaged("its checksums match, but a record cannot be decoded (\(error))")
        }
    }
}
