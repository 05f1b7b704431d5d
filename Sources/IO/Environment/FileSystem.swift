/// The file operations that the log and the snapshots use, so that a simulated disk can replace the real one.
///
/// All calls block. Make them on a worker, never on an event loop.
public protocol FileSystem: Sendable {
    /// Creates the directory and its parents, and syncs each parent that got a new entry.
    func createDirectory(_ path: String) throws(FileError)
    /// The names in a directory, sorted.
    func list(_ directory: String) throws(FileError) -> [String]
    func exists(_ path: String) -> Bool
    /// Opens for reading and writing.
    func open(_ path: String, create: Bool) throws(FileError) -> any File
    /// Removes a file. The machine's own file system can also remove an empty directory.
    func remove(_ path: String) throws(FileError)
    /// Renames a file atomically. The rename is durable only after `syncDirectory`.
    func rename(_ from: String, to: String) throws(FileError)
    /// Makes the directory's entries durable.
    func syncDirectory(_ directory: String) throws(FileError)
    /// Takes an exclusive lock that ends with the process or with the returned object.
    func lock(_ path: String) throws(FileError) -> any FileLock
    /// Returns the size and free space of the disk that holds a path, or nil if there is no limit or it is unknown.
    func room(at path: String) -> DiskRoom?
}

extension FileSystem {
    public func room(at path: String) -> DiskRoom? { nil }
}

/// The size and free space of a disk, in bytes.
public struct DiskRoom: Hashable, Sendable {
    public var size: UInt64
    /// The free space that is available to the process's user.
    public var left: UInt64
    public init(size: UInt64, left: UInt64) {
        self.size = size
        self.left = left
    }

    /// The space that a node reserves for commands that free space: 64 MiB, or an eighth of a small disk.
    public var kept: UInt64 { min(64 << 20, size / 8) }

    /// The size of the run store's files. A compaction rewrites several, which should fit into the reserve.
    package var storeFileBytes: UInt64 { max(256 << 10, kept / 16) }

    /// Work that takes space before it frees any.
    package enum Use { case snapshot, fetchedRows, fetchedSnapshot, compaction }

    /// Whether work may continue inside the reserve. Each kind leaves space for the work that can undo it, and for a restart.
    package func allows(_ use: Use) -> Bool {
        switch use {
        case .snapshot: left >= kept / 2
        case .fetchedRows: left >= min(kept, 24 << 20)
        case .fetchedSnapshot: left >= kept / 4
        case .compaction: left > 3 * storeFileBytes
        }
    }
}

public protocol FileLock: AnyObject, Sendable {
    func unlock()
}

/// An open file. Closed when released.
public protocol File: AnyObject, Sendable {
    var size: UInt64 { get throws(FileError) }
    /// Reads up to `count` bytes at `offset`; fewer only at the end of the file.
    func read(at offset: UInt64, count: Int) throws(FileError) -> [UInt8]
    /// Writes all of `bytes` at `offset`.
    func write(_ bytes: [UInt8], at offset: UInt64) throws(FileError)
    func truncate(to size: UInt64) throws(FileError)
    /// Makes the data and the size durable (fdatasync).
    func sync() throws(FileError)
    /// Writes a range back to disk and waits, so that a later `sync` has little to do.
    ///
    /// This method alone guarantees no durability. It has no effect on files that are not backed by a disk.
    func writeBack(at offset: UInt64, count: Int) throws(FileError)
}

extension File {
    public func writeBack(at offset: UInt64, count: Int) throws(FileError) {}
}

/// An error from a file operation, which names that operation.
public struct FileError: Error, Hashable, Sendable, CustomStringConvertible {
    public var operation: String
    public var path: String
    /// The system's error number.
    public var errno: Int32
    public init(operation: String, path: String, errno: Int32) {
        self.operation = operation
        self.path = path
        self.errno = errno
    }
    /// The system's text for `errno`.
    package var reason: String { systemErrorText(errno) }
    public var description: String { "\(operation) \(path): \(reason)" }
}

/// A real or simulated thread for blocking calls. It runs work serially, in order.
public protocol Worker: Sendable {
    /// Runs `work` off the loop, then `completion` on `loop`. Any thread.
    func submit(
        _ work: @escaping @Sendable () -> Void, then completion: @escaping @Sendable () -> Void, on loop: any Loop)
    /// Finishes what was submitted, then ends the thread. Does not block; idempotent.
    func shutdown() async
}
