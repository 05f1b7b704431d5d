import Glibc

/// The memory use and the memory limit of this process.
public enum MachineMemory {
    /// Returns the process's resident memory in bytes, excluding file-backed pages, or 0 if it is unavailable.
    public static func used() -> Int {
        // Resident and shared are the second and third of these numbers, in pages.
        guard let text = read("/proc/self/statm") else { return 0 }
        let numbers = text.split(separator: " ").compactMap { Int($0) }
        guard numbers.count > 2 else { return 0 }
        return max(0, numbers[1] - numbers[2]) * Int(getpagesize())
    }

    /// Returns the machine's memory or the process's cgroup limit, in bytes, or nil if it is unavailable.
    public static func available() -> Int? {
        let machine = Int(sysconf(Int32(_SC_PHYS_PAGES))) * Int(getpagesize())
        let limits = limitFiles(of: read("/proc/self/cgroup") ?? "").compactMap { path in
            // Without a limit it says "max", or a number that no machine has.
            read(path).flatMap { Int($0.prefix { $0.isNumber }) }
        }
        return (limits + [machine]).filter { $0 > 0 }.min()
    }

    /// Where the memory of a process may be limited: in its control group, and in each that this one is in, of either
    /// version of the kernel's interface (cgroups(7)). That of a service of systemd is some way below the root.
    /// - Parameter groups: as /proc/self/cgroup names them: "0::/system.slice/flotilla.service", or with controllers.
    static func limitFiles(of groups: String) -> [String] {
        groups.split(separator: "\n").flatMap { line -> [String] in
            let parts = line.split(separator: ":", maxSplits: 2, omittingEmptySubsequences: false)
            guard parts.count == 3 else { return [] }
            let isFirstVersion = parts[1].split(separator: ",").contains("memory")
            guard isFirstVersion || parts[1].isEmpty else { return [] }
            let root = isFirstVersion ? "/sys/fs/cgroup/memory" : "/sys/fs/cgroup"
            let file = isFirstVersion ? "memory.limit_in_bytes" : "memory.max"
            var folders = parts[2].split(separator: "/")
            var files = ["\(root)/\(file)"]
            while !folders.isEmpty {
                files.append("\(root)/\(folders.joined(separator: "/"))/\(file)")
                folders.removeLast()
            }
            return files
        }
    }

    private static func read(_ path: String) -> String? {
        guard let file = fopen(path, "r") else { return nil }
        defer { fclose(file) }
        return withUnsafeTemporaryAllocation(byteCount: 4_096, alignment: 1) { buffer in
            let count = fread(buffer.baseAddress, 1, buffer.count, file)
            return count > 0 ? String(decoding: buffer[..<count], as: UTF8.self) : nil
        }
    }
}
