import Glibc

/// A value that changes when a file is rewritten, or when a link in its path points elsewhere.
package struct FileStamp: Hashable, Sendable {
    private var inode: UInt64
    private var seconds: Int
    private var nanoseconds: Int
    private var size: Int

    /// - Returns: nil if the file does not exist.
    package init?(_ path: String) {
        var status = stat()
        guard stat(path, &status) == 0 else { return nil }
        (inode, size) = (UInt64(status.st_ino), Int(status.st_size))
        (seconds, nanoseconds) = (status.st_mtim.tv_sec, status.st_mtim.tv_nsec)
    }
}
