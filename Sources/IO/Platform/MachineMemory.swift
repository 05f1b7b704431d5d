import Glibc

/// The memory use and the memory limit of this process.
public enum MachineMemory {
    /// Returns the process's resident memory in bytes, excluding file-backed pages, or 0 if it is unavailable.
    public static func used() -> Int {
        // Resident and shared are the second and third of these numbers, in pages.
        guard let text = readKernelFile("/proc/self/statm") else { return 0 }
        let numbers = text.split(separator: " ").compactMap { Int($0) }
        guard numbers.count > 2 else { return 0 }
        return max(0, numbers[1] - numbers[2]) * Int(getpagesize())
    }

    /// Returns the machine's memory or the process's cgroup limit, in bytes, or nil if it is unavailable.
    public static func available() -> Int? {
        let machine = Int(sysconf(Int32(_SC_PHYS_PAGES))) * Int(getpagesize())
        return [ControlGroups().memory ?? 0, machine].filter { $0 > 0 }.min()
    }
}
