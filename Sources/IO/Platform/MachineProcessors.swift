import CPlatform

/// The CPU capacity of this process.
package enum MachineProcessors {
    /// Returns the thousandths of a CPU that its affinity mask and its cgroup's quota allow, or 0 if that is unknown.
    package static func available() -> Int {
        let counts = [Int(flotilla_allowed_processors()), MachineLoad.processors].map { $0 * 1_000 }
        return (counts + [ControlGroups().processors ?? 0]).filter { $0 > 0 }.min() ?? 0
    }
}
