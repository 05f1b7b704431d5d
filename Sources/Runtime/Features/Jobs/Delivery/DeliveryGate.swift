import FlotillaFeatures
package import FlotillaIO

/// Which deliveries may go, and when: so many at a time, so many to each destination, at its pace, and none but one to a
/// destination that is down. Those of a higher priority go first, then tenants take turns, then what is due first.
///
/// A pure value: whoever has it says what time it is. Choosing takes time in proportion to the destinations that somebody
/// waits for.
package struct DeliveryGate: Sendable {
    package struct Limits: Hashable, Sendable {
        /// In all.
        package var atOnce = 100
        /// To one destination.
        package var atOnceEach = 20
        /// Requests in a second to one destination; nil for no limit.
        package var perSecondEach: Double?
        /// What is above it is put off, and needs no memory meanwhile. One destination takes no more than it leaves free,
        /// so that others always find room.
        package var waitingMax = 10_000
        /// The room that a destination has in any case, and all that it has while it is down.
        package var waitingMaxEach: Int { max(1, waitingMax / 10) }

        package init() {}
    }

    package struct Delivery: Hashable, Codable, Sendable {
        /// Scheme, host and port.
        package var destination: String
        /// From 0 to 3, which goes first.
        package var priority: Int
        package var tenant: String
        /// In nanoseconds since 1970.
        package var due: Int64
        /// How many of the job's requests have failed; nil from nodes of released versions.
        package var failures: Int?

        fileprivate func place(_ ticket: Ticket) -> FairPlace {
            FairPlace(priority: priority, due: due, number: ticket)
        }
    }

    package typealias Ticket = UInt64

    private struct Destination {
        var line = FairQueue<Ticket>(.priorityFirst)
        var tickets: Set<Ticket> = []
        var waitingCount: Int { tickets.count }
        /// How many probes it has been sent.
        var probes = 0
        var running = 0
        var breaker = CircuitBreaker()
        var pace: RateLimiter?

        /// Nothing would be forgotten with it.
        func isForgotten(at now: MonotonicTime) -> Bool {
            waitingCount == 0 && running == 0 && breaker.failures == 0 && (pace.map { $0.next <= now } ?? true)
        }
    }

    private struct Running {
        var destination: String
        var isTrial: Bool
    }

    package let limits: Limits
    private var destinations: [String: Destination] = [:]
    /// Those that somebody waits for.
    private var wanted: Set<String> = []
    private var waiting: [Ticket: Delivery] = [:]
    private var running: [Ticket: Running] = [:]
    private var lastTicket: Ticket = 0
    /// When each tenant had its turn, by counting them.
    private var turns: [String: UInt64] = [:]
    private var turnCount: UInt64 = 0

    /// Destinations that failed last and that nobody asks for; the first of them by name are forgotten above it.
    private static let idleMax = 1_000

    package init(_ limits: Limits = Limits()) { self.limits = limits }

    package var waitingCount: Int { waiting.count }
    package var runningCount: Int { running.count }

    func isDown(_ destination: String) -> Bool { destinations[destination]?.breaker.isDown == true }

    /// - Returns: nil where too many wait already.
    package mutating func enter(_ delivery: Delivery) -> Ticket? {
        let (free, taken) = (limits.waitingMax - waiting.count, destinations[delivery.destination]?.waitingCount ?? 0)
        let isUp = !isDown(delivery.destination)
        guard free > 0, taken < limits.waitingMaxEach || isUp && taken < free else { return nil }
        lastTicket += 1
        destinations[delivery.destination, default: Destination()].line.insert(
            lastTicket, at: delivery.place(lastTicket), of: delivery.tenant, last: turns[delivery.tenant] ?? 0)
        destinations[delivery.destination]?.tickets.insert(lastTicket)
        wanted.insert(delivery.destination)
        waiting[lastTicket] = delivery
        return lastTicket
    }

    /// Who may go now; each has to `end`.
    package mutating func admit(at now: MonotonicTime) -> [Ticket] {
        var admitted: [Ticket] = []
        while running.count < limits.atOnce, let ticket = next(at: now), let delivery = remove(ticket) {
            let name = delivery.destination
            turnCount += 1
            turns[delivery.tenant] = turnCount
            for other in wanted { destinations[other]?.line.note(turnCount, of: delivery.tenant) }
            let isTrial = destinations[name]?.breaker.begin() ?? false
            if isTrial { destinations[name]?.probes += 1 }
            destinations[name]?.running += 1
            if let rate = limits.perSecondEach {
                var pace = destinations[name]?.pace ?? RateLimiter(rate: rate, now: now)
                pace.take(1, at: now)
                destinations[name]?.pace = pace
            }
            running[ticket] = Running(destination: name, isTrial: isTrial)
            admitted.append(ticket)
        }
        if waiting.isEmpty || turns.count > limits.waitingMax { turns = [:] }
        return admitted
    }

    private func next(at now: MonotonicTime) -> Ticket? {
        var best: (turn: FairQueue<Ticket>.Turn, element: Ticket)?
        for name in wanted {
            guard let destination = destinations[name], destination.running < limits.atOnceEach,
                destination.breaker.lets(at: now), destination.pace?.available(at: now) != 0,
                let first = destination.line.first, best.map({ first.turn < $0.turn }) ?? true
            else { continue }
            best = first
        }
        guard let ticket = best?.element, let name = waiting[ticket]?.destination, let destination = destinations[name],
            destination.breaker.isDown
        else { return best?.element }
        return probe(of: destination)
    }

    /// Chooses the request that tries a destination that is down.
    ///
    /// The destination may fail only for some jobs, and those are at the head of the line. So a probe is one of the jobs
    /// that have failed least often, and tenants take turns. Every second probe is the newest of these jobs, and the others
    /// are spread over all of them.
    private func probe(of destination: Destination) -> Ticket? {
        func rank(_ ticket: Ticket) -> (Int, UInt64) {
            waiting[ticket].map { ($0.failures ?? 0, turns[$0.tenant] ?? 0) } ?? (.max, .max)
        }
        guard let least = destination.tickets.lazy.map(rank).min(by: <) else { return nil }
        let candidates = destination.tickets.filter { rank($0) == least }.sorted()
        guard destination.probes.isMultiple(of: 2) else { return candidates.last }
        // Multiples of the golden ratio are spread evenly.
        return candidates[destination.probes / 2 * 618 % 1_000 * candidates.count / 1_000]
    }

    /// - Returns: nil if it does not wait.
    private mutating func remove(_ ticket: Ticket) -> Delivery? {
        guard let delivery = waiting.removeValue(forKey: ticket) else { return nil }
        let name = delivery.destination
        destinations[name]?.line.remove(delivery.place(ticket), of: delivery.tenant)
        destinations[name]?.tickets.remove(ticket)
        if destinations[name]?.waitingCount == 0 { wanted.remove(name) }
        return delivery
    }

    /// A delivery is over, or is waited for no more.
    /// - Parameter isUp: whether the destination has answered; nil where this tells nothing.
    package mutating func end(_ ticket: Ticket, isUp: Bool?, at now: MonotonicTime) {
        let name: String
        if let delivery = remove(ticket) {
            name = delivery.destination
        } else if let ended = running.removeValue(forKey: ticket) {
            name = ended.destination
            destinations[name]?.running -= 1
            destinations[name]?.breaker.end(isUp: isUp, wasTrial: ended.isTrial, at: now)
        } else {
            return
        }
        if destinations[name]?.isForgotten(at: now) == true { destinations[name] = nil }
        forgetSome()
    }

    private mutating func forgetSome() {
        guard destinations.count > wanted.count + running.count + Self.idleMax else { return }
        let idle = destinations.filter { $0.value.waitingCount == 0 && $0.value.running == 0 }.keys.sorted()
        for name in idle.prefix(max(0, idle.count - Self.idleMax / 2)) { destinations[name] = nil }
    }

    /// When time alone lets somebody go who waits; nil where something has to end first.
    package func opensAt(after now: MonotonicTime) -> MonotonicTime? {
        guard running.count < limits.atOnce else { return nil }
        return wanted.compactMap { name -> MonotonicTime? in
            guard let destination = destinations[name], destination.running < limits.atOnceEach else { return nil }
            let isTried = destination.breaker.isDown && destination.breaker.opensAt == nil
            guard !isTried else { return nil }
            return [destination.breaker.opensAt, destination.pace?.next].compactMap(\.self).filter { $0 > now }.max()
        }.min()
    }
}

/// The state of a job destination and its circuit breaker, as one node sees it.
public struct JobDestination: Hashable, Codable, Sendable {
    /// The scheme, host and port, such as https://shop.example.
    public var destination: String
    /// Whether the circuit breaker is open. The node then sends only one probe request at a time.
    public var isDown: Bool
    /// The number of consecutive failed requests.
    public var failures: Int
    /// The number of requests in flight.
    public var running: Int
    /// The number of jobs that are queued in this node's memory.
    public var waiting: Int
    /// The number of seconds until the next probe request, or nil if the destination is up.
    public var triesInSeconds: Int?
}

extension DeliveryGate {
    /// By name: those that somebody waits for or asks, and those that failed last.
    package func report(at now: MonotonicTime) -> [JobDestination] {
        // Only a request closes a breaker, and the jobs of a destination may all have been cancelled.
        let current = destinations.filter { _, known in
            known.waitingCount + known.running > 0
                || known.breaker.triesAt?.duration(to: now) ?? .zero < .seconds(1_800)
        }
        return current.sorted { $0.key < $1.key }.map { name, destination in
            JobDestination(
                destination: name, isDown: destination.breaker.isDown, failures: destination.breaker.failures,
                running: destination.running, waiting: destination.waitingCount,
                triesInSeconds: destination.breaker.triesAt.map { Int(max(0, now.duration(to: $0) / .seconds(1))) })
        }
    }

    /// When the first of those was due that wait; nil where nobody does.
    package var oldestDue: Int64? { waiting.values.lazy.map(\.due).min() }
}
