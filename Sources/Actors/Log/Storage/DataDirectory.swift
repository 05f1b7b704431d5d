public import FlotillaIO

/// The on-disk format of a node's log.
public enum StorageFormat: String, Hashable, Sendable, CaseIterable, CustomStringConvertible {
    /// Flotilla's own log format, with one log for all groups.
    case log
    /// A RocksDB database.
    case rocksDB = "rocksdb"

    public var description: String { rawValue }

    /// Returns an unopened store of this format.
    /// - Parameters:
    ///   - files: the file system. RocksDB always uses the machine's own.
    ///   - segmentSizeLimit: the size of a log segment, in bytes.
    ///   - payloadFileLimit: the size in bytes above which the log stores a payload in a separate file. RocksDB ignores
    ///     it.
    ///   - firstBoot: the initial boot count of a new directory.
    public func store(
        in directory: String, files: any FileSystem, segmentSizeLimit: UInt64 = DiskLogStore.defaultSegmentSizeLimit,
        payloadFileLimit: Int = DiskLogStore.defaultPayloadFileLimit, firstBoot: UInt64 = 1
    ) -> any LogStore {
        switch self {
        case .log:
            DiskLogStore(
                directory: directory, fileSystem: files, segmentSizeLimit: segmentSizeLimit,
                payloadFileLimit: payloadFileLimit, firstBoot: firstBoot)
        case .rocksDB: RocksDBLogStore(directory: directory, firstBoot: firstBoot)
        }
    }

    /// What a data directory of this format contains, and one of another format does not.
    fileprivate var mark: String {
        switch self {
        case .log: DiskLog.segmentDirectoryName
        case .rocksDB: RocksDBLog.directoryName
        }
    }
}

/// The rules that data directories of all formats share.
///
/// A directory has one format and is used by one process at a time. It cannot be reused after its data was migrated.
public enum DataDirectory {
    static let lockName = "LOCK"
    /// Where the data went, written by `StorageMigration`.
    static let movedName = "moved-to"

    /// Returns the path of the snapshots, which is the same for all formats.
    public static func snapshotDirectory(of directory: String) -> String { "\(directory)/snapshots" }

    /// Returns the path of the checkpoint history, which the runtime keeps separately from the log.
    public static func historyDirectory(of directory: String) -> String { "\(directory)/checkpoints" }

    /// The format of the data in a directory; nil if there is none.
    public static func format(of directory: String, files: any FileSystem) -> StorageFormat? {
        StorageFormat.allCases.first { files.exists("\(directory)/\($0.mark)") }
    }

    /// Whether a name in a data directory says which format it has.
    static func isMark(_ name: String) -> Bool { StorageFormat.allCases.contains { $0.mark == name } }

    static func existingFormat(of directory: String, files: any FileSystem) throws(LogError) -> StorageFormat {
        guard let format = format(of: directory, files: files) else {
            throw LogError(.missing, "\(directory) contains no node data: specify a node's data directory")
        }
        return format
    }

    /// Creates the directory if need be, and locks it for a node that keeps its data in `format`.
    static func lock(
        _ directory: String, for format: StorageFormat, files: any FileSystem
    ) throws(LogError) -> any FileLock {
        do { try files.createDirectory(directory) } catch { throw .io(error) }
        let lock = try lockExisting(directory, files: files)
        do throws(LogError) {
            try checkNotMoved(directory, files: files)
            for other in StorageFormat.allCases where other != format && files.exists("\(directory)/\(other.mark)") {
                throw LogError(
                    .otherFormat,
                    "\(directory) holds data in the format \(other), not \(format): run the node with that format, or "
                        + "convert it with 'flotilla storage migrate --from \(directory) --to DIR --format \(format)'")
            }
        } catch {
            lock.unlock()
            throw error
        }
        return lock
    }

    /// Locks a directory whatever it holds.
    static func lockExisting(_ directory: String, files: any FileSystem) throws(LogError) -> any FileLock {
        do {
            return try files.lock("\(directory)/\(lockName)")
        } catch {
            guard error.isLockConflict else { throw .io(error) }
            throw LogError(
                .inUse,
                "\(directory) is in use by a running node: stop that node first, or use a different directory"
            )
        }
    }

    private static func checkNotMoved(_ directory: String, files: any FileSystem) throws(LogError) {
        guard let place = try movedTo(directory, files: files) else { return }
        throw LogError(
            .moved,
            "the data of \(directory) was moved to \(place): use that directory, and delete this one. A node that ran "
                + "on both could lose acknowledged writes")
    }

    /// Where the data went; nil if it is here.
    static func movedTo(_ directory: String, files: any FileSystem) throws(LogError) -> String? {
        let path = "\(directory)/\(movedName)"
        guard files.exists(path) else { return nil }
        return String(decoding: try SealedFile.moved.read(path, files: files), as: UTF8.self)
    }
}
