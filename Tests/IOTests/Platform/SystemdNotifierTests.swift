import Glibc
import Testing

@testable import FlotillaIO

/// What systemd would hear, on a socket of the test's own.
private final class Manager {
    let path: String
    private let descriptor: Int32

    /// - Parameter isAbstract: without a file.
    init(isAbstract: Bool) throws {
        let name = "flotilla-notify-\(getpid())-\(UInt64.random(in: 0 ... .max))"
        path = isAbstract ? "@" + name : "/tmp/" + name
        descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue), 0)
        try #require(descriptor >= 0)
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        var bytes = Array(path.utf8)
        if isAbstract { bytes[0] = 0 }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: bytes) }
        let length = socklen_t(MemoryLayout<sa_family_t>.size + bytes.count)
        let outcome = withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { bind(descriptor, $0, length) }
        }
        try #require(outcome == 0)
    }

    deinit {
        close(descriptor)
        if path.hasPrefix("/") { unlink(path) }
    }

    /// What has been sent, in its order; nil where there is nothing.
    func next() -> String? {
        var buffer = [UInt8](repeating: 0, count: 512)
        let count = recv(descriptor, &buffer, buffer.count, Int32(MSG_DONTWAIT))
        return count < 0 ? nil : String(decoding: buffer[..<count], as: UTF8.self)
    }
}

@Suite("SystemdNotifier")
struct SystemdNotifierTests {
    @Test("the manager hears each state, on a socket with a file and on an abstract one", arguments: [false, true])
    func states(isAbstract: Bool) throws {
        let manager = try Manager(isAbstract: isAbstract)
        let sender = SystemdNotifier(socket: manager.path)
        sender.noteReady()
        sender.noteReload()
        sender.noteStop()
        #expect(manager.next() == "READY=1")
        let reload = try #require(manager.next()).split(separator: "\n")
        #expect(reload.first == "RELOADING=1")
        #expect(reload.last?.hasPrefix("MONOTONIC_USEC=") == true)
        #expect(manager.next() == "STOPPING=1")
        #expect(manager.next() == nil)
    }

    @Test("a status is sent with READY, and an empty one clears it")
    func status() throws {
        let manager = try Manager(isAbstract: true)
        for status in ["not ready", ""] {
            SystemdNotifier(socket: manager.path).noteReady(status: status)
            #expect(manager.next() == "READY=1\nSTATUS=\(status)")
        }
    }

    @Test(
        "nothing happens without a manager, or where nobody listens",
        arguments: [nil, "", "@", "/", "vsock:2:1", "/tmp/nobody-listens-here", String(repeating: "/long", count: 50)])
    func nobody(path: String?) { SystemdNotifier(socket: path).noteReady() }
}
