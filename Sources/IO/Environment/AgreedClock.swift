import Synchronization

/// The wall-clock time that most nodes of a fleet have. It replaces a machine's own time if that is far off.
///
/// It is kept as an offset to the monotonic clock, so a jump of the machine's clock never shows, not even briefly.
package final class AgreedClock: Sendable {
    /// Clocks that differ by no more than this count as equal. In nanoseconds.
    package static let tolerance: Int64 = 2_000_000_000

    private let offset = Atomic(Int64.min)

    package init() {}

    /// - Parameter offset: the agreed time minus the monotonic time. Nil follows the machine's clock.
    package func set(offset: Int64?) { self.offset.store(offset ?? .min, ordering: .relaxed) }

    package func time(machine: WallTime, at now: @autoclosure () -> MonotonicTime) -> WallTime {
        let offset = offset.load(ordering: .relaxed)
        guard offset != .min else { return machine }
        let agreed = Int64(clamping: now().nanoseconds) &+ offset
        return (machine.nanoseconds &- agreed).magnitude <= Self.tolerance ? machine : WallTime(nanoseconds: agreed)
    }
}

/// A loop whose `wallNow` follows an `AgreedClock`.
package protocol NodeLoop: Loop {
    var agreedClock: AgreedClock { get }
    /// The machine's own wall clock.
    var ownWallTime: WallTime { get }
    /// How long the machine has been suspended, in nanoseconds. The monotonic clock does not count that time.
    var suspendedTime: Int64 { get }
}

extension Loop {
    /// The machine's own wall clock, whatever the fleet agrees on.
    package var machineTime: WallTime { (self as? any NodeLoop)?.ownWallTime ?? wallNow }

    /// The monotonic time plus suspensions, in nanoseconds.
    package var uptime: Int64 { Int64(clamping: now.nanoseconds) + ((self as? any NodeLoop)?.suspendedTime ?? 0) }
}
