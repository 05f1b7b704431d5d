import CPlatform
import Glibc

/// Ports of this machine, for programs that are told where to listen.
package enum LocalPort {
    /// A port that nobody uses now. Whoever is told of it has to be quick: it is nobody's until then.
    /// - Throws: `NetworkError` where the system has none.
    package static func free() throws(NetworkError) -> UInt16 {
        let socket = open()
        defer { close(socket) }
        var address = Self.address(0)
        var length = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isBound = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                socket >= 0 && bind(socket, address, length) == 0 && getsockname(socket, address, &length) == 0
            }
        }
        guard isBound else {
            throw NetworkError(.addressInUse, "this machine has no free port: \(systemErrorText(errno))")
        }
        return UInt16(bigEndian: address.sin_port)
    }

    /// Whether somebody takes connections there. Blocks for `timeout` at most.
    package static func accepts(_ port: UInt16, timeout: Duration = .seconds(1)) -> Bool {
        let socket = open()
        guard socket >= 0 else { return false }
        defer { close(socket) }
        // socket(7): counts for connect as well.
        let microseconds = Int(max(timeout, .milliseconds(1)) / .microseconds(1))
        var limit = timeval(tv_sec: microseconds / 1_000_000, tv_usec: microseconds % 1_000_000)
        setsockopt(socket, SOL_SOCKET, SO_SNDTIMEO, &limit, socklen_t(MemoryLayout<timeval>.size))
        var address = Self.address(port)
        return withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) {
                connect(socket, $0, socklen_t(MemoryLayout<sockaddr_in>.size)) == 0
            }
        }
    }

    /// 1 is SOCK_STREAM. Which C module that name belongs to depends on what else is compiled.
    private static func open() -> Int32 { flotilla_socket(AF_INET, 1, 0) }

    private static func address(_ port: UInt16) -> sockaddr_in {
        var address = sockaddr_in()
        address.sin_family = sa_family_t(AF_INET)
        address.sin_port = port.bigEndian
        address.sin_addr.s_addr = UInt32(0x7F00_0001).bigEndian
        return address
    }
}
