package import FlotillaAPI
import FlotillaFleet
package import FlotillaRuns
import FlotillaValues

/// A backup that has been read and verified to its end. Its active runs and the outlines of the others are in
/// memory, as on the node that will run them.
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
    package init(reading source: Source) throws { try self.init(reading: source, merging: { _, _ in }) }

    package init(reading source: Source, merging: @escaping MergedRuns.Progress) throws {
        try self.init(reading: source, spill: nil, merging: merging) { _ in }
    }

    /// - Parameter history: receives the history, with the keys of the common cluster.
    init(
        reading source: Source, spill: RunSpill?, merging: @escaping MergedRuns.Progress,
        history: ([CheckpointChange]) throws -> Void
    ) throws {
        var decoder = BackupDecoder(spill: spill, merging: merging)
        while case let bytes = try source(), !bytes.isEmpty {
            let changes = try decoder.read(bytes)
            if !changes.isEmpty { try history(changes) }
        }
        self = try decoder.finish()
    }

    init(_ manifest: BackupManifest, byteCount: Int, _ management: ManagementState, _ runs: MergedRuns) {
        (self.manifest, self.byteCount, self.management, self.runs) = (manifest, byteCount, management, runs)
    }
}
