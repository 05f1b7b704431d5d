import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

/// Decodes a backup as its bytes arrive, and checks that it holds every cluster and run of its fleet. Not for a loop.
package struct BackupDecoder {
    /// The numbers of runs and history entries that have arrived, to show progress.
    package private(set) var counts = (runs: 0, entries: 0)
    private var reader = BackupReader()
    private var manifest: BackupManifest?
    private var management: [UInt8] = []
    private var states: ArrivingStates?
    private let spill: RunSpill
    /// Set after the last state.
    private var fleet: (management: ManagementState, runs: MergedRuns)?
    private let isRestoring: Bool
    private let merging: MergedRuns.Progress

    /// - Parameter spill: nil only verifies the backup.
    package init(spill: RunSpill? = nil, merging: @escaping MergedRuns.Progress = { _, _ in }) {
        self.merging = merging
        isRestoring = spill != nil
        self.spill = spill ?? RunSpill(cacheBytes: WorkflowLimits().runCacheBytes, write: { _ in }, store: nil)
    }

    package var byteCount: Int { reader.byteCount }
    package var isAtEnd: Bool { reader.isAtEnd }

    /// Verifies the next bytes.
    package mutating func check(_ bytes: [UInt8]) throws { _ = try read(bytes) }

    /// - Returns: the history in these bytes, with the keys of the common cluster.
    mutating func read(_ bytes: [UInt8]) throws -> [CheckpointChange] {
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

    private mutating func add(_ record: BackupRecord) throws -> [CheckpointChange] {
        let bytes = try record.bytes()
        switch record.kind {
        case .manifest:
            let manifest = try Self.decoding { try JSONCoding.decode(BackupManifest.self, from: bytes) }
            guard manifest.featureLevel <= FeatureLevel.newest else {
                throw BackupError.tooNew("feature level \(manifest.featureLevel), from version \(manifest.version)")
            }
            self.manifest = manifest
            // Older nodes may join a fleet that is restored at their level, and could not read stored runs.
            let spills = !isRestoring || manifest.featureLevel >= FeatureLevel.release4
            states = ArrivingStates(formatVersion: manifest.workflowFormat, spill: spills ? spill : nil)
        case .management: management += bytes
        case .state:
            try Self.decoding { try states?.add(bytes, to: GroupID(record.group)) }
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

    private mutating func decodeStates() throws {
        guard let manifest, var groups = states.take(), !management.isEmpty else {
            throw BackupError.incomplete("it has no management state")
        }
        let state = try Self.decoding {
            try ManagementStateMachine.decode(management, formatVersion: manifest.managementFormat)
        }
        guard state.slots.hasHomes else { throw BackupError.damaged("it has no management state") }
        try Self.decoding { try groups.finish() }
        let runCount = groups.runCount
        guard runCount == manifest.runCount else {
            throw BackupError.incomplete("it holds \(runCount) runs, but the fleet had \(manifest.runCount)")
        }
        for (id, cluster) in state.clusters.sorted() where !groups.has(cluster.group) {
            // A sealed cluster is empty.
            guard case .sealed = cluster.phase else {
                throw BackupError.incomplete("it lacks the state of cluster \(id)")
            }
        }
        fleet = (state, try groups.merged(into: .common, progress: merging))
    }

    private static func decoding<Value>(_ body: () throws -> Value) throws -> Value {
        do {
            return try body()
        } catch let error as LogError {
            throw error
        } catch let error as ApplyError where error.code != .damagedCommand {
            throw BackupError.tooNew(error.message)
        } catch {
            throw BackupError.damaged("its checksums match, but a record cannot be decoded (\(error))")
        }
    }
}
