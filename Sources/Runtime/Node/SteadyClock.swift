import FlotillaActors
import FlotillaIO

/// The time by which retention deletes. It follows a jump of the wall clock only after the jump has lasted for a day, so
/// a clock that is wrong and then corrected deletes nothing early.
///
/// A node cannot tell downtime from a jump. For a day after a restart, it deletes later by its downtime.
struct SteadyClock {
    /// Smaller jumps are followed at once. In nanoseconds.
    static let tolerance: Int64 = 60_000_000_000
    static let patience: Int64 = 86_400_000_000_000

    /// This clock minus the uptime.
    private var offset: Int64
    /// The wall clock minus the uptime while that is far off, and the uptime at which that began.
    private var jump: (offset: Int64, since: Int64)?

    /// - Parameter time: the last value before the node stopped, or the wall clock on its first start.
    init(_ time: Int64, uptime: Int64) { offset = time &- uptime }

    mutating func time(wall: Int64, uptime: Int64) -> Int64 {
        let current = wall &- uptime
        if jump.map({ (current &- $0.offset).magnitude > Self.tolerance }) ?? true { jump = (current, uptime) }
        if (current &- offset).magnitude <= Self.tolerance || uptime - (jump?.since ?? uptime) >= Self.patience {
            (offset, jump) = (current, nil)
        }
        return uptime &+ offset
    }
}

/// A node's `SteadyClock`, which continues across restarts.
final class RetentionClock: Sendable {
    /// The saved time is only a lower bound, so it need not be saved often.
    private static let savingInterval: Int64 = 3_600_000_000_000

    private let lineage: LineageFile
    private let loop: any Loop
    private let clock: Lock<SteadyClock>

    init(_ lineage: LineageFile, loop: any Loop) {
        (self.lineage, self.loop) = (lineage, loop)
        let saved = lineage.steadyTime
        clock = Lock(SteadyClock(saved == 0 ? loop.wallNow.nanoseconds : saved, uptime: loop.uptime))
    }

    func now() -> WallTime {
        let (wall, uptime) = (loop.wallNow.nanoseconds, loop.uptime)
        let time = clock.withLock { $0.time(wall: wall, uptime: uptime) }
        if (time &- lineage.steadyTime).magnitude >= Self.savingInterval {
            lineage.steadyTime = time
            lineage.saveSoon(on: loop)
        }
        return WallTime(nanoseconds: min(wall, time))
    }

    /// Call it when the node stops, so that a quick restart delays nothing.
    func close() {
        lineage.steadyTime = clock.withLock { $0.time(wall: loop.wallNow.nanoseconds, uptime: loop.uptime) }
    }
}
