/// The time by which retention deletes. It follows a jump of the wall clock only after the jump has lasted for a day, so
/// a clock that is wrong and then corrected deletes nothing early.
///
/// A node cannot tell downtime from a jump. After downtime, it deletes that much later for a day.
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
