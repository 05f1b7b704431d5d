import FlotillaPOSIX

/// A file or a standard stream that a command reads or writes once, from start to end. Calls block.
package final class ByteStream {
    private let descriptor: Int32
    private let name: String

    /// - Parameter path: "-" for standard input.
    package init(reading path: String) throws(FileError) {
        // Opening /dev/stdin would rewind a file, and fail for a socket or another user's pipe.
        let isStandard = path == "-" || path == "/dev/stdin"
        (descriptor, name) =
            isStandard ? (dup(STDIN_FILENO), "standard input") : (open(path, O_RDONLY | O_CLOEXEC), path)
        guard descriptor >= 0 else { throw FileError(operation: "open", path: name, errno: errno) }
    }

    /// Creates a new file that only its owner can read.
    /// - Parameter path: "-" for standard output.
    package init(creating path: String) throws(FileError) {
        name = path == "-" ? "standard output" : path
        descriptor = path == "-" ? dup(STDOUT_FILENO) : open(path, O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0o600)
        guard descriptor >= 0 else { throw FileError(operation: "create", path: name, errno: errno) }
    }

    deinit { if descriptor >= 0 { close(descriptor) } }

    /// - Returns: no bytes at the end.
    package func read(upTo count: Int) throws(FileError) -> [UInt8] {
        var bytes = [UInt8](repeating: 0, count: count)
        let read = try call("read", until: POLLIN) { FlotillaPOSIX.read(descriptor, &bytes, count) }
        bytes.removeLast(count - read)
        return bytes
    }

    package func write(_ bytes: [UInt8]) throws(FileError) {
        var rest = bytes[...]
        while !rest.isEmpty {
            let written = try call("write", until: POLLOUT) {
                rest.withUnsafeBytes { FlotillaPOSIX.write(descriptor, $0.baseAddress, $0.count) }
            }
            rest = rest.dropFirst(written)
        }
    }

    /// Makes a file durable. It does nothing for a pipe or a device.
    package func sync() throws(FileError) {
        _ = try call("sync", until: POLLOUT) { fsync(descriptor) == 0 || errno == EINVAL ? 0 : -1 }
    }

    private func call(_ operation: String, until event: Int32, _ body: () -> Int) throws(FileError) -> Int {
        let result = blockingCall(on: descriptor, until: event, body)
        guard result >= 0 else { throw FileError(operation: operation, path: name, errno: errno) }
        return result
    }
}
