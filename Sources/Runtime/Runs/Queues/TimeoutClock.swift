import FlotillaIO

/// The clock of a group's run timeouts and grace periods: the group's time, minus the holds of the fleet.
///
/// A hold thus changes no run. A run that leaves the group takes its deadline along in the group's time.
package struct TimeoutClock: Hashable, Sendable {
    /// The group's time at the start of the current hold.
    package internal(set) var heldSince: Int64?
    /// The total length of the earlier holds.
    private(set) var lag: Int64 = 0
    /// The time of this clock during the last hold, or 0.
    private(set) var stoppedAt: Int64 = 0

    package var isHeld: Bool { heldSince != nil }

    /// How far this clock is behind the group's.
    func lag(at time: Int64) -> Int64 { lag + max(0, time - (heldSince ?? time)) }

    func deadline(after duration: Int64, _ context: ApplyContext) -> Int64 {
        max(1, context.time(after: duration) - lag(at: context.time))
    }

    mutating func setHeld(_ isHeld: Bool, at time: Int64) {
        (lag, heldSince) = (lag(at: time), isHeld ? time : nil)
        if isHeld { stoppedAt = time - lag }
    }
}

extension TimeoutClock {
    func write(to writer: inout ProtobufWriter) {
        if let heldSince { writer.varintAlways(1, UInt64(bitPattern: heldSince)) }
        writer.signed(2, lag)
        writer.signed(3, stoppedAt)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        self.init()
        while let field = try reader.next() {
            switch field {
            case 1: heldSince = Int64(bitPattern: try reader.varint())
            case 2: lag = try reader.signed()
            case 3: stoppedAt = try reader.signed()
            default: throw reader.unknownField(in: "the clock of timeouts")
            }
        }
    }
}

extension Run {
    /// Converts the deadline of a timeout or a grace period to another clock.
    mutating func shiftTimeout(by lag: Int64) {
        guard lag != 0, let known = gate, !known.isHeld, known.dueAt != 0 else { return }
        gate?.dueAt = max(1, known.dueAt &+ lag)
    }
}
