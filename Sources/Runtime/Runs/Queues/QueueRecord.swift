import FlotillaIO
import FlotillaValues

/// The workflow type of the run that carries a queue's state.
package let queueTypeName = "$queue"

/// The replicated state of a queue. A finished internal run carries it, so it moves and is backed up like any run.
///
/// Only the group that has the record and all of its members admits runs, so the limits hold during a move.
struct QueueRecord: Hashable, Sendable {
    static let type = WorkflowType(queueTypeName, version: 1)
    /// How much unused time the rate limit saves up. It covers the ticks on which the leader looks at its clock.
    private static let burst: Duration = .milliseconds(200)

    var limits = WorkflowQueueLimits()
    /// The number of runs in the whole fleet with `RunGate.isMember`.
    var members = 0
    /// The last ticket or turn.
    private var counter: Int64 = 0
    /// When the rate limit allows the next start.
    private(set) var nextStartAt: Int64 = 0
    /// The same for the first leases of admitted runs.
    private var nextLeaseAt: Int64 = 0

    init() {}

    /// It is at least the time, so a queue that is deleted and set again keeps the order of its runs.
    mutating func nextNumber(at time: Int64) -> Int64 {
        counter = max(counter + 1, time)
        return counter
    }

    mutating func noteStart(at time: Int64) { nextStartAt = advancing(nextStartAt, at: time) }

    /// Counts a run's first lease, unless the leases are ahead of the rate by more than the jitter of dispatching.
    mutating func takeLease(at time: Int64) -> Bool {
        if limits.concurrency == 0 { return false }
        guard let rate = limits.rate else { return true }
        let jitter = max(1_000_000_000, rate.period.clampedNanoseconds / Int64(rate.count) / 2)
        guard nextLeaseAt - jitter <= time else { return false }
        nextLeaseAt = advancing(nextLeaseAt, at: time)
        return true
    }

    private func advancing(_ next: Int64, at time: Int64) -> Int64 {
        guard let rate = limits.rate else { return next }
        var limiter = RateLimiter(
            rate: rate.perSecond, burst: Self.burst, now: MonotonicTime(nanoseconds: .init(clamping: next)))
        limiter.take(1, at: MonotonicTime(nanoseconds: .init(clamping: time)))
        return Int64(clamping: limiter.next.nanoseconds)
    }

    mutating func set(_ new: WorkflowQueueLimits, at time: Int64, remembersRate: Bool = false) {
        if new.rate != limits.rate { nextLeaseAt = 0 }
        limits = new
        // A stopped queue may get its rate back.
        if remembersRate, new.concurrency == 0, new.rate == nil { return }
        // A higher rate must not wait out the interval of the old one.
        nextStartAt = new.rate.map { min(nextStartAt, time + $0.period.clampedNanoseconds / Int64($0.count) + 1) } ?? 0
    }

    func write(to writer: inout ProtobufWriter) {
        writer.message(1) { limits.write(to: &$0) }
        writer.varint(2, UInt64(members))
        writer.signed(3, counter)
        writer.signed(4, nextStartAt)
        writer.signed(5, nextLeaseAt)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        while let field = try reader.next() {
            switch field {
            case 1:
                var inner = try reader.message()
                limits = try WorkflowQueueLimits(from: &inner)
            case 2: members = Int(clamping: try reader.varint())
            case 3: counter = try reader.signed()
            case 4: nextStartAt = try reader.signed()
            case 5: nextLeaseAt = try reader.signed()
            default: throw reader.unknownField(in: "a queue")
            }
        }
    }
}
