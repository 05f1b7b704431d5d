import Glibc

/// A process and those that it has started.
enum ProcessTree {
    static func residentBytes(of pid: pid_t) -> Int {
        let own = fields("/proc/\(pid)/statm").dropFirst().first ?? 0
        return own * Int(getpagesize())
            + fields("/proc/\(pid)/task/\(pid)/children").reduce(0) { $0 + residentBytes(of: pid_t($1)) }
    }

    /// Also of those that have ended and were waited for: fields 14 to 17 of proc_pid_stat(5), in clock ticks.
    static func processorTime(of pid: pid_t) -> Duration {
        // The second field is the program's name, which may hold anything.
        let words = text("/proc/\(pid)/stat").split(separator: ")").last?.split(separator: " ") ?? []
        let ticks = words.count > 14 ? words[11...14].reduce(0) { $0 + (Int($1) ?? 0) } : 0
        return fields("/proc/\(pid)/task/\(pid)/children").reduce(.seconds(ticks) / max(1, sysconf(Int32(_SC_CLK_TCK))))
        {
            $0 + processorTime(of: pid_t($1))
        }
    }

    private static func fields(_ path: String) -> [Int] {
        text(path).split(whereSeparator: \.isWhitespace).compactMap { Int($0) }
    }

    private static func text(_ path: String) -> String {
        let file = open(path, O_RDONLY | O_CLOEXEC)
        guard file >= 0 else { return "" }
        defer { close(file) }
        var buffer = [UInt8](repeating: 0, count: 4_096)
        return String(decoding: buffer[..<max(0, read(file, &buffer, buffer.count))], as: UTF8.self)
    }
}
