package import FlotillaAPI
import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRuns
import FlotillaValues

/// A backup that has been read and verified to its end. The states are in memory, as on the node that will run them;
/// the history is only passed through.
package struct BackupContents {
    /// Returns the next bytes of a backup, or none at its end.
    package typealias Source = () throws -> [UInt8]

    package let manifest: BackupManifest
    package let byteCount: Int
    let management: ManagementState
    let runs: MergedRuns

    package var runCount: Int { runs.state.runs.count }
    package var openRunCount: Int { runs.state.unfinishedCount }
    /// The runs whose history was already incomplete on the node that it came from.
    package var incompleteRuns: [String] { runs.incompleteRuns }

    /// Blocks.
    /// - Throws: `BackupError`, or an error of the source.
    package init(reading source: Source) throws { try self.init(reading: source) { _ in } }

    /// - Parameter history: receives the history, with the keys of the common cluster.
    init(reading source: Source, history: ([CheckpointChange]) throws -> Void) throws {
        var (reader, parts) = (BackupReader(), Parts())
        while case let bytes = try source(), !bytes.isEmpty {
            for record in try reader.read(bytes) {
                let changes = try parts.add(record)
                if !changes.isEmpty { try history(changes) }
            }
        }
        try reader.finish()
        guard let manifest = parts.manifest, let runs = parts.runs else { throw BackupError.damaged("it has no state") }
        management = try Parts.decoding {
            try ManagementStateMachine.decode(parts.management, formatVersion: manifest.managementFormat)
        }
        guard management.slots.hasHomes else { throw BackupError.damaged("it has no management state") }
        (self.manifest, self.runs, byteCount) = (manifest, runs, reader.byteCount)
    }

    private struct Parts {
        var manifest: BackupManifest?
        var management: [UInt8] = []
        var states: [GroupID: [UInt8]] = [:]
        /// Set after the last state.
        var runs: MergedRuns?

        mutating func add(_ record: BackupRecord) throws -> [CheckpointChange] {
            let bytes = try record.bytes()
            switch record.kind {
            case .manifest:
                let manifest = try Self.decoding { try JSONCoding.decode(BackupManifest.self, from: bytes) }
                guard manifest.featureLevel <= FeatureLevel.newest else {
                    throw BackupError.tooNew("feature level \(manifest.featureLevel), from version \(manifest.version)")
                }
                self.manifest = manifest
            case .management: management += bytes
            case .state: states[GroupID(record.group), default: []] += bytes
            case .history, .end:
                if runs == nil { runs = try merged() }
                return try Self.decoding {
                    var (reader, changes) = (ProtobufReader(bytes), [CheckpointChange]())
                    while try reader.next() != nil {
                        var inner = try reader.message()
                        let change = try CheckpointChange(from: &inner)
                        if let kept = runs?.adopt(change, into: .common) { changes.append(kept) }
                    }
                    return changes
                }
            }
            return []
        }

        private mutating func merged() throws -> MergedRuns {
            var groups: [GroupID: WorkflowState] = [:]
            let format = manifest?.workflowFormat ?? 0
            while let (group, bytes) = states.popFirst() {
                groups[group] = try Self.decoding { try WorkflowSnapshot.state(from: bytes, formatVersion: format) }
            }
            return MergedRuns(groups)
        }

        static func decoding<Value>(_ body: () throws -> Value) throws(BackupError) -> Value {
            do {
                return try body()
            } catch let error as ApplyError where error.code != .damagedCommand {
                throw .tooNew(error.message)
            } catch {
                throw .damaged("its checksums match, but a record cannot be decoded (\(error))")
            }
        }
    }
}
