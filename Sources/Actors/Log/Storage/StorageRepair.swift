public import FlotillaIO
import FlotillaRaft

/// Repairs a stopped node's log as far as is possible without its peers.
///
/// It makes the repairs that a node makes at startup. With the operator's consent, it also makes those that a startup
/// refuses.
public enum StorageRepair {
    /// Runs the repair. This call blocks.
    /// - Parameter acceptsLoss: whether groups without other voters drop damaged entries and all later ones.
    /// - Returns: the contents of the repaired log.
    /// - Throws: `missing` if the directory holds no node's data, `inUse`, `otherFormat` for RocksDB, and the errors of
    ///   a node's startup: `damaged`, `missing`, `unknownVersion`, `ioFailed` and `diskFull`.
    public static func run(
        on directory: String, files: any FileSystem, acceptsLoss: Bool
    ) throws(LogError) -> RecoveredLog {
        let format = try DataDirectory.existingFormat(of: directory, files: files)
        guard format == .log else {
            throw LogError(
                .otherFormat,
                "\(directory) holds data in the format \(format), which cannot be repaired because it does not record "
                    + "whose entries are damaged: remove this node from the fleet (flotilla node remove ID), empty "
                    + "the directory and start it with --join")
        }
        let store = DiskLogStore(directory: directory, fileSystem: files, acceptsLoss: acceptsLoss)
        let recovered = try store.open()
        try store.close()
        return recovered
    }
}
