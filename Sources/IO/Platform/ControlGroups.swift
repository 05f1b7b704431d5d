import Glibc

/// The limits of this process's cgroup and its ancestors, in either version of the interface (cgroups(7)).
struct ControlGroups {
    var read: (_ path: String) -> String? = readKernelFile

    /// The lowest memory limit in bytes. Version 1 reports a huge number for none.
    var memory: Int? {
        lowest(of: "memory") { folder in
            (numbers(folder + "/memory.max") + numbers(folder + "/memory.limit_in_bytes")).first
        }
    }

    /// The lowest CPU quota, in thousandths of a CPU.
    var processors: Int? {
        lowest(of: "cpu") { folder in
            // The quota and its period. Without a quota, the first is "max" or -1.
            let pair = ["max", "cfs_quota_us", "cfs_period_us"].flatMap { numbers("\(folder)/cpu.\($0)") }
            return pair.count == 2 ? max(1, min(pair[0], .max / 1_000) * 1_000 / pair[1]) : nil
        }
    }

    private func numbers(_ path: String) -> [Int] {
        (read(path) ?? "").split(whereSeparator: \.isWhitespace).compactMap { Int($0) }.filter { $0 > 0 }
    }

    private func lowest(of controller: Substring, _ limit: (_ folder: String) -> Int?) -> Int? {
        // A line is "0::/system.slice/flotilla.service" in version 2, and "4:cpu,cpuacct:/docker/1f" in version 1.
        (read("/proc/self/cgroup") ?? "").split(separator: "\n").flatMap { line -> [Int] in
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3, parts[1].isEmpty || parts[1].split(separator: ",").contains(controller) else {
                return []
            }
            let root = parts[1].isEmpty ? "/sys/fs/cgroup" : "/sys/fs/cgroup/\(controller)"
            let names = parts[2].split(separator: "/")
            return (0...names.count).compactMap { depth in limit(names.prefix(depth).reduce(root) { "\($0)/\($1)" }) }
        }.min()
    }
}

/// Returns the first page of a file in /proc or /sys.
func readKernelFile(_ path: String) -> String? {
    guard let file = fopen(path, "re") else { return nil }
    defer { fclose(file) }
    return withUnsafeTemporaryAllocation(byteCount: 4_096, alignment: 1) { buffer in
        let count = fread(buffer.baseAddress, 1, buffer.count, file)
        return count > 0 ? String(decoding: buffer[..<count], as: UTF8.self) : nil
    }
}
