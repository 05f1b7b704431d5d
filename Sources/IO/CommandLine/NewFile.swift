import FlotillaPOSIX

/// A file that gets its name only when it is complete and durable, and that never replaces another file.
package final class NewFile {
    package let stream: ByteStream
    /// The file's path until `publish`.
    package let partialPath: String

    /// Creates an empty file beside `path`, which only its owner can read.
    package init(for path: String) throws(FileError) {
        partialPath = "\(path).\(String(UInt32.random(in: .min ... .max), radix: 16)).partial"
        stream = try ByteStream(creating: partialPath)
    }

    deinit { unlink(partialPath) }

    /// - Parameter path: in the same folder.
    /// - Returns: false if the name is taken. The other file stays as it is.
    package func publish(as path: String) throws(FileError) -> Bool {
        try stream.sync()
        let files = PosixFileSystem()
        if link(partialPath, path) == 0 {
            unlink(partialPath)
        } else {
            // Some file systems have no hard links. Another program can only win the name between these two calls there.
            guard errno != EEXIST, !files.exists(path) else { return false }
            try files.rename(partialPath, to: path)
        }
        do {
            try files.syncDirectory(path.lastIndex(of: "/").map { String(path[...$0]) } ?? ".")
        } catch {
            // A drop folder cannot be opened, and some network file systems cannot sync a folder.
            guard [EACCES, EINVAL].contains(error.errno) else { throw error }
            sync()
        }
        return true
    }
}
