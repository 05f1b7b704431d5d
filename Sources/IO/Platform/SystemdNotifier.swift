import Glibc

/// The service manager that started this process, which learns how far it is: systemd, or whoever else reads the
/// datagrams that sd_notify(3) describes. Without one nothing is sent.
package struct SystemdNotifier: Sendable {
    private let path: String?

    /// - Parameter path: of its socket; one that begins with @ is in Linux's abstract namespace.
    package init(socket path: String? = Terminal.environment("NOTIFY_SOCKET")) { self.path = path }

    /// The process does its work from now on, also after `noteReload`.
    /// - Parameter status: the line that `systemctl status` shows. Empty clears it, and nil leaves it.
    package func noteReady(status: String? = nil) { send("READY=1" + (status.map { "\nSTATUS=\($0)" } ?? "")) }

    /// The process reads its files again.
    package func noteReload() {
        var time = timespec()
        clock_gettime(CLOCK_MONOTONIC, &time)
        send("RELOADING=1\nMONOTONIC_USEC=\(time.tv_sec * 1_000_000 + time.tv_nsec / 1_000)")
    }

    /// The process hands its work over and ends.
    package func noteStop() { send("STOPPING=1") }

    /// What fails is not reported: the manager says itself what it has not heard.
    private func send(_ state: String) {
        guard let path, path.hasPrefix("/") || path.hasPrefix("@") else { return }
        var address = sockaddr_un()
        address.sun_family = sa_family_t(AF_UNIX)
        var name = Array(path.utf8)
        guard name.count > 1, name.count < MemoryLayout.size(ofValue: address.sun_path) else { return }
        if path.hasPrefix("@") { name[0] = 0 }
        withUnsafeMutableBytes(of: &address.sun_path) { $0.copyBytes(from: name) }
        let descriptor = socket(AF_UNIX, Int32(SOCK_DGRAM.rawValue | SOCK_CLOEXEC.rawValue), 0)
        guard descriptor >= 0 else { return }
        defer { close(descriptor) }
        // An abstract name ends where the address does, so that its length counts.
        let length = MemoryLayout.offset(of: \sockaddr_un.sun_path)! + name.count
        let state = Array(state.utf8)
        withUnsafePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { address in
                var count = 0
                repeat {
                    count = sendto(descriptor, state, state.count, Int32(MSG_NOSIGNAL), address, socklen_t(length))
                } while count < 0 && errno == EINTR
            }
        }
    }
}
