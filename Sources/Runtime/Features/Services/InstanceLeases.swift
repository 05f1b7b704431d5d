import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaValues

/// This node's half of what keeps single instances single: each runs while the management leader has said so lately. The
/// leader starts another one only when so much time has passed that this node's clock, too, has ended the lease.
final class InstanceLeases: Sendable {
    private struct Lease {
        var length: Duration
        /// By both of this node's clocks; nil until the leader has granted it. The first never goes back, and the second goes on
        /// while the machine sleeps.
        var end: (time: MonotonicTime, wallTime: WallTime)?
        /// Of a body that waits to begin.
        var granted: Promise<Void>?
    }

    typealias Question = @Sendable (RenewServices, _ leader: NodeID) async throws -> RenewServices.Reply

    private struct State {
        var leases: [UInt64: Lease] = [:]
        /// Ends the pause before the next question.
        var wake = Promise<Void>()
    }

    private let core: NodeCore
    private let logger: FlotillaLogger
    private let state = Lock(State())

    /// A lease is renewed so many times while it lasts.
    private static let renewals = 4
    /// What is left of it for clocks that do not go alike, and for the end of what runs.
    private static let share = 0.8
    /// So many times while a lease lasts it is looked whether the machine has slept.
    private static let looks = 8

    init(_ core: NodeCore, logger: FlotillaLogger) {
        self.core = core
        self.logger = logger
    }

    private var loop: any Loop { core.loop }

    private func isHeld(_ lease: Lease) -> Bool {
        lease.end.map { loop.now < $0.time && loop.machineTime < $0.wallTime } ?? false
    }

    /// - Throws: `CancellationError`.
    func untilHeld(_ instance: UInt64, _ length: Duration) async throws {
        let granted = Promise<Void>()
        let wake = state.withLock { state -> Promise<Void>? in
            var lease = state.leases[instance] ?? Lease(length: length)
            if isHeld(lease) { return nil }
            (lease.end, lease.granted) = (nil, granted)
            state.leases[instance] = lease
            return state.wake
        }
        guard let wake else { return }
        wake.fulfill(())
        try await granted.wait()
    }

    /// Returns when the lease has run out, or the task is cancelled.
    func untilLost(_ instance: UInt64) async {
        while let lease = state.withLock({ $0.leases[instance] }), isHeld(lease), let end = lease.end {
            let look = loop.now.advanced(by: lease.length / Self.looks)
            do { try await loop.sleep(until: min(end.time, look)) } catch { return }
        }
    }

    /// The lease of an instance, for the guardian that enforces it while this node is suspended. Its two margins use half of
    /// the time that `share` leaves.
    func programLease(_ instance: UInt64, _ length: Duration) -> ProgramLease {
        ProgramLease(margin: length * ((1 - Self.share) / 4)) { [self] in
            guard let end = state.withLock({ $0.leases[instance]?.end }) else { return .zero - length }
            return min(
                loop.now.duration(to: end.time), .nanoseconds(end.wallTime.nanoseconds - loop.machineTime.nanoseconds))
        }
    }

    /// It has ended here.
    func drop(_ instance: UInt64) { state.withLock { $0.leases[instance] = nil } }

    /// Until the task is cancelled.
    /// - Parameter ask: asks the leader's node, which may be this one.
    func run(ask: @escaping Question) async {
        while !Task.isCancelled {
            let wake = Promise<Void>()
            let shortest = state.withLock { state in
                state.wake = wake
                return state.leases.values.map(\.length).min()
            }
            var giveUp: @Sendable () -> Void = {}
            if let shortest {
                let pause = shortest / (await renew(ask) ? Self.renewals : Self.renewals * 5)
                giveUp = loop.promise(wake, fulfilledAt: loop.now.advanced(by: pause), with: ()).cancel
            }
            do { try await wake.wait() } catch { return giveUp() }
            giveUp()
        }
    }

    /// - Returns: whether the leader has answered.
    private func renew(_ ask: Question) async -> Bool {
        // Before the question: the leader counts from when it answers.
        let (asked, wallAsked) = (loop.now, loop.machineTime)
        do {
            let group = try await core.hosted.group(ManagementState.group)
            guard let leader = try await group.membership().leader else { return false }
            var request = RenewServices(node: core.node)
            let shortest = state.withLock { $0.leases.values.map(\.length).min() } ?? .zero
            request.patience = max(request.patience, shortest / Self.renewals)
            let granted = try await ask(request, leader)
            let waiting = state.withLock { state in
                granted.instances.compactMap { number -> Promise<Void>? in
                    guard var lease = state.leases[number] else { return nil }
                    let (length, promise) = (lease.length * Self.share, lease.granted)
                    let wallEnd = WallTime(nanoseconds: wallAsked.nanoseconds + length.clampedNanoseconds)
                    (lease.end, lease.granted) = ((asked.advanced(by: length), wallEnd), nil)
                    state.leases[number] = lease
                    return promise
                }
            }
            for promise in waiting { promise.fulfill(()) }
            return true
        } catch {
            logger.debug("no lease for single services; asking again", ["error": "\(error)"])
            return false
        }
    }
}
