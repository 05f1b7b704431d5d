import CPlatform
import Glibc

/// A blocking Unix stream socket between processes that share a directory.
package final class LocalSocket: Sendable {
    private let descriptor: Int32

    private init(_ descriptor: Int32) {
        self.descriptor = descriptor
        Embedding.closeInForks(descriptor)
    }

    deinit {
        Embedding.closeInForks(descriptor, false)
        close(descriptor)
    }

    /// Listens on a socket that only this user can connect to. It replaces an earlier socket of that name.
    package static func listen(_ name: String, in directory: String) throws(FileError) -> LocalSocket {
        try withAddress(name, in: directory, "bind") { socket, address, size in
            unlink("\(directory)/\(name)")
            // Nobody can connect before `listen`, so the mode is in force for every connection.
            return bind(socket, address, size) == 0 && chmod("\(directory)/\(name)", 0o600) == 0
                && Glibc.listen(socket, 128) == 0
        }
    }

    package static func connect(to name: String, in directory: String) throws(FileError) -> LocalSocket {
        try withAddress(name, in: directory, "connect") { Glibc.connect($0, $1, $2) == 0 }
    }

    /// An address holds only 107 bytes, so it names the directory by a descriptor.
    private static func withAddress(
        _ name: String, in directory: String, _ operation: String,
        _ body: (_ socket: Int32, UnsafePointer<sockaddr>, socklen_t) -> Bool
    ) throws(FileError) -> LocalSocket {
        let folder = open(directory, O_RDONLY | O_DIRECTORY | O_CLOEXEC)
        guard folder >= 0 else { throw FileError(operation: "open", path: directory, errno: errno) }
        defer { close(folder) }
        let descriptor = flotilla_socket(AF_UNIX, Int32(SOCK_STREAM.rawValue), 0)
        guard descriptor >= 0 else { throw FileError(operation: "socket", path: directory, errno: errno) }
        let socket = LocalSocket(descriptor)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: "/proc/self/fd/\(folder)/\(name)".utf8) }
        let number = withUnsafePointer(to: address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                body(descriptor, $0, socklen_t(MemoryLayout<sockaddr_un>.size)) ? 0 : errno
            }
        }
        guard number == 0 else { throw FileError(operation: operation, path: "\(directory)/\(name)", errno: number) }
        return socket
    }

    /// - Returns: nil after `shutDown`.
    package func accept() -> LocalSocket? {
        while true {
            let accepted = flotilla_accept(descriptor)
            if accepted >= 0 { return LocalSocket(accepted) }
            if errno == EINVAL { return nil }
            // Mostly the process has no descriptor left, and the connection waits in the kernel's queue.
            if errno != EINTR { usleep(100_000) }
        }
    }

    /// - Returns: nil when the connection has ended.
    package func read() -> [UInt8]? {
        withUnsafeTemporaryAllocation(byteCount: 64 << 10, alignment: 1) { buffer in
            while true {
                let count = recv(descriptor, buffer.baseAddress, buffer.count, 0)
                if count > 0 { return Array(buffer[..<count]) }
                if count == 0 || errno != EINTR { return nil }
            }
        }
    }

    /// - Returns: false when the connection has ended.
    package func write(_ bytes: [UInt8]) -> Bool {
        var rest = bytes[...]
        while !rest.isEmpty {
            let count = rest.withUnsafeBytes { send(descriptor, $0.baseAddress, $0.count, Int32(MSG_NOSIGNAL)) }
            guard count >= 0 || errno == EINTR else { return false }
            rest = rest.dropFirst(max(0, count))
        }
        return true
    }

    /// Ends the connection or the listener, and wakes the threads that are blocked on it. Any thread.
    package func shutDown() { shutdown(descriptor, Int32(SHUT_RDWR)) }
}
