import Glibc

/// The machine's real file system.
public struct PosixFileSystem: FileSystem {
    /// Only the node's own user and group may read what workflows recorded.
    private static let directoryMode: mode_t = 0o750
    fileprivate static let fileMode: mode_t = 0o640

    public init() {}

    public func createDirectory(_ path: String) throws(FileError) {
        var prefix = path.hasPrefix("/") ? "/" : ""
        for component in path.split(separator: "/") {
            let parent = prefix.isEmpty ? "." : prefix
            prefix += prefix.isEmpty || prefix.hasSuffix("/") ? String(component) : "/" + component
            if mkdir(prefix, Self.directoryMode) == 0 {
                try syncDirectory(parent)
                continue
            }
            let number = errno
            if number != EEXIST { throw FileError(operation: "mkdir", path: prefix, errno: number) }
            guard Self.isDirectory(prefix) else {
                throw FileError(operation: "mkdir", path: prefix, errno: ENOTDIR)
            }
        }
    }

    public func list(_ directory: String) throws(FileError) -> [String] {
        guard let stream = opendir(directory) else {
            throw FileError(operation: "opendir", path: directory, errno: errno)
        }
        defer { closedir(stream) }
        var names: [String] = []
        while true {
            errno = 0
            guard let entry = readdir(stream) else { break }
            let name = withUnsafePointer(to: &entry.pointee.d_name) { pointer in
                pointer.withMemoryRebound(to: CChar.self, capacity: 256) { String(cString: $0) }
            }
            if name != ".", name != ".." { names.append(name) }
        }
        let number = errno
        if number != 0 { throw FileError(operation: "readdir", path: directory, errno: number) }
        return names.sorted()
    }

    public func exists(_ path: String) -> Bool { access(path, F_OK) == 0 }

    public func room(at path: String) -> DiskRoom? {
        var status = statvfs()
        guard statvfs(path, &status) == 0, status.f_blocks > 0 else { return nil }
        let unit = UInt64(status.f_frsize)
        return DiskRoom(size: UInt64(status.f_blocks) * unit, left: UInt64(status.f_bavail) * unit)
    }

    public func open(_ path: String, create: Bool) throws(FileError) -> any File {
        let flags = O_RDWR | O_CLOEXEC | (create ? O_CREAT : 0)
        return PosixFile(try openDescriptor(path, flags: flags), path: path)
    }

    public func remove(_ path: String) throws(FileError) {
        guard Glibc.remove(path) == 0 else {
            throw FileError(operation: "remove", path: path, errno: errno)
        }
    }

    public func rename(_ from: String, to: String) throws(FileError) {
        guard Glibc.rename(from, to) == 0 else {
            throw FileError(operation: "rename to \(to)", path: from, errno: errno)
        }
    }

    public func syncDirectory(_ directory: String) throws(FileError) {
        let descriptor = try openDescriptor(directory, flags: O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        defer { close(descriptor) }
        let number = retryInterrupted { fsync(descriptor) }
        if number != 0 { throw FileError(operation: "fsync", path: directory, errno: number) }
    }

    public func lock(_ path: String) throws(FileError) -> any FileLock {
        let descriptor = try openDescriptor(path, flags: O_RDWR | O_CREAT | O_CLOEXEC)
        let number = retryInterrupted { flock(descriptor, LOCK_EX | LOCK_NB) }
        if number != 0 {
            close(descriptor)
            throw FileError(operation: "flock", path: path, errno: number)
        }
        return PosixFileLock(descriptor)
    }

    /// Follows symbolic links.
    package static func isRegularFile(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFREG
    }

    private static func isDirectory(_ path: String) -> Bool {
        var status = stat()
        return stat(path, &status) == 0 && status.st_mode & S_IFMT == S_IFDIR
    }

    /// Returns a file's owner if this process runs as root and that is another user.
    package func ownerOtherThanRoot(of path: String) -> UInt32? {
        var status = stat()
        return geteuid() == 0 && stat(path, &status) == 0 && status.st_uid != 0 ? status.st_uid : nil
    }
}

extension FileError {
    /// Whether `lock` has failed because somebody else has the lock.
    package var isLockHeld: Bool { errno == EWOULDBLOCK }

    /// The same error as the system's for a disk that is full.
    package static func noRoom(_ operation: String, _ path: String) -> FileError {
        FileError(operation: operation, path: path, errno: ENOSPC)
    }
    /// `FileSystem.lock` failed because another process, or another object in this one, holds the lock.
    public var isLockConflict: Bool { errno == EWOULDBLOCK }
    /// Whether the process lacks permission for the operation, or the file system is read-only.
    public var isDenied: Bool { errno == EACCES || errno == EPERM || errno == EROFS }
    /// Whether the disk is full or the quota is exhausted.
    public var isOutOfSpace: Bool { errno == ENOSPC || errno == EDQUOT }
    /// Whether the process or the system has run out of file descriptors.
    public var isOutOfDescriptors: Bool { errno == EMFILE || errno == ENFILE }
}

// A large write or read-ahead makes large folios in the page cache. Each later small write then dirties a whole one.
extension File {
    package func readIntoSmallFolios() throws(FileError) -> [UInt8] {
        if let file = self as? PosixFile { _ = posix_fadvise(file.descriptor, 0, 0, POSIX_FADV_RANDOM) }
        return try read(at: 0, count: Int(try size))
    }

    package func writeIntoSmallFolios(_ bytes: [UInt8]) throws(FileError) {
        guard self is PosixFile else { return try write(bytes, at: 0) }
        let piece = 16 << 10
        for start in stride(from: 0, to: bytes.count, by: piece) {
            try write(Array(bytes[start...].prefix(piece)), at: UInt64(start))
        }
    }
}

/// An open file descriptor. Immutable, and the calls on it are the kernel's: any thread.
private final class PosixFile: File {
    let descriptor: Int32
    private let path: String

    init(_ descriptor: Int32, path: String) {
        self.descriptor = descriptor
        self.path = path
    }

    deinit { close(descriptor) }

    var size: UInt64 {
        get throws(FileError) {
            var status = stat()
            guard fstat(descriptor, &status) == 0 else { throw failure("fstat", errno) }
            return UInt64(status.st_size)
        }
    }

    func read(at offset: UInt64, count: Int) throws(FileError) -> [UInt8] {
        // Without capacity, the initializer would write the count of the empty array that all threads share.
        guard count > 0 else { return [] }
        var failed: Int32 = 0
        let bytes = [UInt8](unsafeUninitializedCapacity: count) { buffer, filled in
            while filled < count {
                let room = buffer.baseAddress! + filled
                let result = pread(descriptor, room, count - filled, off_t(offset) + off_t(filled))
                if result == 0 { break }
                if result > 0 {
                    filled += result
                } else if errno != EINTR {
                    failed = errno
                    break
                }
            }
        }
        if failed != 0 { throw failure("pread", failed) }
        return bytes
    }

    func write(_ bytes: [UInt8], at offset: UInt64) throws(FileError) {
        let failed = bytes.withUnsafeBytes { buffer -> Int32 in
            var written = 0
            while written < buffer.count {
                let result = pwrite(
                    descriptor, buffer.baseAddress! + written, buffer.count - written,
                    off_t(offset) + off_t(written))
                if result > 0 {
                    written += result
                } else if result == 0 {
                    return ENOSPC
                } else if errno != EINTR {
                    return errno
                }
            }
            return 0
        }
        if failed != 0 { throw failure("pwrite", failed) }
    }

    func truncate(to size: UInt64) throws(FileError) {
        let number = retryInterrupted { ftruncate(descriptor, off_t(size)) }
        if number != 0 { throw failure("ftruncate", number) }
    }

    func sync() throws(FileError) {
        let number = retryInterrupted { fdatasync(descriptor) }
        if number != 0 { throw failure("fdatasync", number) }
    }

    /// A failure is thrown, because the kernel reports it once: the next fdatasync would know nothing of it.
    func writeBack(at offset: UInt64, count: Int) throws(FileError) {
        guard let syncFileRange else { return }
        let number = retryInterrupted {
            syncFileRange(descriptor, Int64(offset), Int64(count), writeAndWait)
        }
        if number != 0, number != ENOSYS { throw failure("sync_file_range", number) }
    }

    private func failure(_ operation: String, _ number: Int32) -> FileError {
        FileError(operation: operation, path: path, errno: number)
    }
}

private final class PosixFileLock: FileLock {
    /// -1 once it was given back.
    private let descriptor: Lock<Int32>

    init(_ descriptor: Int32) {
        self.descriptor = Lock(descriptor)
        Embedding.closeInForks(descriptor)
    }

    deinit { unlock() }

    func unlock() {
        descriptor.withLock { descriptor in
            guard descriptor >= 0 else { return }
            // Said, and not left to `close`: a process that is being started has a copy of the descriptor for a moment.
            _ = retryInterrupted { flock(descriptor, LOCK_UN) }
            Embedding.closeInForks(descriptor, false)
            close(descriptor)
            descriptor = -1
        }
    }
}

private func openDescriptor(_ path: String, flags: Int32) throws(FileError) -> Int32 {
    while true {
        let descriptor = open(path, flags, PosixFileSystem.fileMode)
        if descriptor >= 0 { return descriptor }
        if errno != EINTR { throw FileError(operation: "open", path: path, errno: errno) }
    }
}

/// glibc shows its own call only to GNU sources; nil where the C library has none.
private let syncFileRange = dlsym(nil, "sync_file_range").map {
    unsafeBitCast($0, to: (@convention(c) @Sendable (Int32, Int64, Int64, UInt32) -> Int32).self)
}

/// SYNC_FILE_RANGE_WRITE and SYNC_FILE_RANGE_WAIT_AFTER.
private let writeAndWait: UInt32 = 2 | 4

/// Repeats a call that a signal interrupted before it did anything.
/// - Returns: 0, or the error number.
private func retryInterrupted(_ call: () -> Int32) -> Int32 {
    while call() != 0 {
        if errno != EINTR { return errno }
    }
    return 0
}
