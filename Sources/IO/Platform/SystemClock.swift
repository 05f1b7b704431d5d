import Glibc

/// The kernel's clocks.
enum SystemClock {
    case wall
    /// Stops while the machine sleeps.
    case monotonic
    /// Keeps running while the machine sleeps.
    case continuous

    var nanoseconds: Int64 {
        let id =
            switch self {
            case .wall: CLOCK_REALTIME
            case .monotonic: CLOCK_MONOTONIC
            case .continuous: CLOCK_BOOTTIME
            }
        var time = timespec()
        clock_gettime(id, &time)
        return Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec)
    }
}
