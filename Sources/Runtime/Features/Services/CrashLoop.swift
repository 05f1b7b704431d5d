import FlotillaFleet
import FlotillaRaft
import FlotillaValues

/// Reports an instance that keeps crashing even while it is up, because each gap in a problem resets its alert.
enum CrashLoop {
    /// The reasons for a restart that are not the instance's fault. Nodes of all versions report them in these words.
    static let nodeRestarted = "its node was restarted"
    static let leaseLost = "this node has lost contact with the management group"

    /// In multiples of `FleetServices.provenAfter`. It is below the ten minutes of the alert, so a rare crash fires none.
    private static let probationMax = 5

    static func problem(of instance: ServiceInstance, now: Int64) -> String? {
        guard instance.isLiving else { return nil }
        let restarts = ["", nodeRestarted, leaseLost].contains(instance.trouble) ? 0 : max(0, instance.starts - 1)
        guard restarts > 1 || !instance.failures.isEmpty else { return nil }
        let probation = FleetServices.provenAfter * min(max(1, restarts - 1), probationMax)
        guard instance.phase == .starting || now - instance.since < probation.clampedNanoseconds else { return nil }
        let cause =
            restarts > 0 ? "was started \(instance.starts) times: \(instance.trouble)" : "replaces one that failed"
        return "it has crashed repeatedly; instance \(instance.number) on \(instance.node) \(cause)"
    }
}
