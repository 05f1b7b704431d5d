import FlotillaPOSIX

/// A text file that several processes may add to, and that others may move away meanwhile.
package enum AppendedFile {
    /// Creates the file where there is none; only its owner may read it then.
    package static func append(_ text: String, to path: String) throws(FileError) {
        let descriptor = open(path, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileError(operation: "open", path: path, errno: errno) }
        defer { close(descriptor) }
        var rest = Array(text.utf8)[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { write(descriptor, $0.baseAddress, $0.count) }
            guard count >= 0 else {
                if errno == EINTR { continue }
                throw FileError(operation: "write", path: path, errno: errno)
            }
            rest = rest.dropFirst(count)
        }
    }
}
