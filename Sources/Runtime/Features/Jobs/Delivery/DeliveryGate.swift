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
    }

    package typealias Ticket = UInt64

    private struct Waiting {
        var ticket: Ticket
        var due: Int64
    }

    /// Those of a destination that have the same priority and tenant, in the order in which they are due.
    private struct Lane: Hashable {
        var priority: Int
        var tenant: String
    }

    private struct Destination {
        var lanes: [Lane: [Waiting]] = [:]
        var waitingCount = 0
        var running = 0
        var breaker = CircuitBreaker()
        /// No request begins before.
        var pacedUntil: MonotonicTime?

        /// Nothing would be forgotten with it.
        func isForgotten(at now: MonotonicTime) -> Bool {
            waitingCount == 0 && running == 0 && breaker.failures == 0 && (pacedUntil.map { $0 <= now } ?? true)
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
        let lane = Lane(priority: delivery.priority, tenant: delivery.tenant)
        let place = Waiting(ticket: lastTicket, due: delivery.due)
        let index = Self.place(of: place, in: destinations[delivery.destination]?.lanes[lane] ?? [])
        destinations[delivery.destination, default: Destination()].lanes[lane, default: []].insert(place, at: index)
        destinations[delivery.destination]?.waitingCount += 1
        wanted.insert(delivery.destination)
        waiting[lastTicket] = delivery
        return lastTicket
    }

    private static func place(of new: Waiting, in line: [Waiting]) -> Int {
        var (low, high) = (0, line.count)
        while low < high {
            let middle = (low + high) / 2
            if (line[middle].due, line[middle].ticket) < (new.due, new.ticket) {
                low = middle + 1
            } else {
                high = middle
            }
        }
        return low
    }

    /// Who may go now; each has to `end`.
    package mutating func admit(at now: MonotonicTime) -> [Ticket] {
        var admitted: [Ticket] = []
        while running.count < limits.atOnce, let (name, lane, ticket) = next(at: now) {
            remove(ticket, lane, of: name)
            turnCount += 1
            turns[lane.tenant] = turnCount
            let isTrial = destinations[name]?.breaker.begin() ?? false
            destinations[name]?.running += 1
            if let rate = limits.perSecondEach {
                destinations[name]?.pacedUntil = now.advanced(by: .nanoseconds(Int64(1e9 / rate)))
            }
            running[ticket] = Running(destination: name, isTrial: isTrial)
            admitted.append(ticket)
        }
        if waiting.isEmpty || turns.count > limits.waitingMax { turns = [:] }
        return admitted
    }

    private func next(at now: MonotonicTime) -> (destination: String, Lane, Ticket)? {
        var best: (destination: String, lane: Lane, first: Waiting, turn: UInt64)?
        for name in wanted {
            guard let destination = destinations[name], destination.running < limits.atOnceEach,
                destination.breaker.lets(at: now), destination.pacedUntil.map({ $0 <= now }) ?? true
            else { continue }
            for (lane, line) in destination.lanes {
                guard let first = line.first else { continue }
                let turn = turns[lane.tenant] ?? 0
                if let best {
                    let order = (-lane.priority, turn, first.due, first.ticket)
                    guard order < (-best.lane.priority, best.turn, best.first.due, best.first.ticket) else { continue }
                }
                best = (name, lane, first, turn)
            }
        }
        return best.map { ($0.destination, $0.lane, $0.first.ticket) }
    }

    private mutating func remove(_ ticket: Ticket, _ lane: Lane, of name: String) {
        waiting[ticket] = nil
        var line = destinations[name]?.lanes.removeValue(forKey: lane) ?? []
        if line.first?.ticket == ticket { line.removeFirst() } else { line.removeAll { $0.ticket == ticket } }
        destinations[name]?.lanes[lane] = line.isEmpty ? nil : line
        destinations[name]?.waitingCount -= 1
        if destinations[name]?.waitingCount == 0 { wanted.remove(name) }
    }

    /// A delivery is over, or is waited for no more.
    /// - Parameter isUp: whether the destination has answered; nil where this tells nothing.
    package mutating func end(_ ticket: Ticket, isUp: Bool?, at now: MonotonicTime) {
        let name: String
        if let delivery = waiting[ticket] {
            name = delivery.destination
            remove(ticket, Lane(priority: delivery.priority, tenant: delivery.tenant), of: name)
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
            return [destination.breaker.opensAt, destination.pacedUntil].compactMap(\.self).filter { $0 > now }.max()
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
        destinations.sorted { $0.key < $1.key }.map { name, destination in
            JobDestination(
                destination: name, isDown: destination.breaker.isDown, failures: destination.breaker.failures,
                running: destination.running, waiting: destination.waitingCount,
                triesInSeconds: destination.breaker.triesAt.map { Int(max(0, now.duration(to: $0) / .seconds(1))) })
        }
    }

    /// When the first of those was due that wait; nil where nobody does.
    package var oldestDue: Int64? {
        wanted.compactMap { name in
            destinations[name]?.lanes.values.compactMap { $0.first?.due }.min()
        }.min()
    }
}
