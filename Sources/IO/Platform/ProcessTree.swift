import CPlatform
import Glibc

/// The processes below a guardian at one moment, and the resources that they use.
struct ProcessTree {
    /// The guardian comes first.
    private let processes: [pid_t]

    init(guardian: pid_t) {
        var list: UnsafeMutablePointer<Int32>?
        let count = flotilla_process_tree(guardian, &list)
        processes = Array(UnsafeBufferPointer(start: list, count: Int(count)))
        free(list)
    }

    /// Includes processes that have exited: fields 14 to 17 of proc_pid_stat(5), in clock ticks.
    var processorTime: Duration {
        let ticks = processes.reduce(0) { sum, pid in
            // The second field is the program's name, which may contain anything.
            let words = text(pid, "stat").split(separator: ")").last?.split(separator: " ") ?? []
            return words.count > 14 ? words[11...14].reduce(sum) { $0 + (Int($1) ?? 0) } : sum
        }
        return .seconds(ticks) / max(1, sysconf(Int32(_SC_CLK_TCK)))
    }

    /// Whether the processes use more than `bytes` of memory, with shared pages counted once.
    func exceeds(memory bytes: Int) -> Bool {
        // The resident size is a cheap upper bound, whereas Pss walks the page tables. Pss is read twice, because the
        // sum is too high if processes fork or exit while it is taken.
        [residentBytes, proportionalBytes, proportionalBytes].allSatisfy { measure in
            processes.dropFirst().reduce(0) { $0 + measure($1) } > bytes
        }
    }

    /// Whether a process reads a pipe that has no writers left, as the filter of `exec > >(sort)` does after the exit.
    /// - Parameter input: the inode of the program's own input, which any background process may have inherited.
    func hasFilter(besides input: ino_t) -> Bool {
        processes.dropFirst().contains { pid in
            let path = "/proc/\(pid)/fd/0"
            var info = stat()
            guard stat(path, &info) == 0, info.st_mode & S_IFMT == S_IFIFO, info.st_ino != input else { return false }
            // A shell has a job that it starts with `&` ignore SIGQUIT. Such a job may be a daemon with a here-document.
            let ignored = text(pid, "status").split(whereSeparator: \.isWhitespace).drop { $0 != "SigIgn:" }.dropFirst()
                .first
            guard let mask = ignored.flatMap({ UInt64($0, radix: 16) }), mask >> (SIGQUIT - 1) & 1 == 0 else {
                return false
            }
            var end = pollfd(fd: open(path, O_RDONLY | O_NONBLOCK | O_CLOEXEC), events: 0, revents: 0)
            guard end.fd >= 0 else { return false }
            defer { close(end.fd) }
            return poll(&end, 1, 0) > 0
        }
    }

    private func residentBytes(_ pid: pid_t) -> Int {
        (text(pid, "statm").split(separator: " ").dropFirst().first.flatMap { Int($0) } ?? 0) * Int(getpagesize())
    }

    /// The resident size for a process whose Pss cannot be read, such as one that is not dumpable.
    private func proportionalBytes(_ pid: pid_t) -> Int {
        let words = text(pid, "smaps_rollup").split(whereSeparator: \.isWhitespace)
        return words.drop { $0 != "Pss:" }.dropFirst().first.flatMap { Int($0) }.map { $0 << 10 } ?? residentBytes(pid)
    }

    private func text(_ pid: pid_t, _ name: String) -> String {
        let file = open("/proc/\(pid)/\(name)", O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return "" }
        defer { close(file) }
        var buffer = [UInt8](repeating: 0, count: 4_096)
        return String(decoding: buffer[..<max(0, read(file, &buffer, buffer.count))], as: UTF8.self)
    }
}
