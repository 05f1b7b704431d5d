import FlotillaIO
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs

/// Who may deliver when, in a time that the test makes.
@Suite("The gate of deliveries")
struct DeliveryGateTests {
    private static func at(_ seconds: Double) -> MonotonicTime { MonotonicTime(nanoseconds: UInt64(seconds * 1e9)) }

    private func delivery(
        _ destination: String = "https://a.example", priority: Int = 1, tenant: String = "", due: Int64 = 0
    ) -> DeliveryGate.Delivery {
        DeliveryGate.Delivery(destination: destination, priority: priority, tenant: tenant, due: due)
    }

    /// Of somebody who waits.
    private func ticket(_ gate: inout DeliveryGate, _ delivery: DeliveryGate.Delivery) throws -> DeliveryGate.Ticket {
        let ticket = gate.enter(delivery)
        return try #require(ticket)
    }

    private func limits(_ change: (inout DeliveryGate.Limits) -> Void) -> DeliveryGate.Limits {
        var limits = DeliveryGate.Limits()
        change(&limits)
        return limits
    }

    @Test("no more go than may at once, in all and to one destination")
    func limits() throws {
        var gate = DeliveryGate(limits { ($0.atOnce, $0.atOnceEach) = (3, 2) })
        let tickets = (0..<4).compactMap { _ in gate.enter(delivery()) }
        let other = try ticket(&gate, delivery("https://b.example"))
        let another = try ticket(&gate, delivery("https://c.example"))
        #expect(gate.admit(at: Self.at(0)) == [tickets[0], tickets[1], other])
        #expect(gate.admit(at: Self.at(0)).isEmpty && gate.opensAt(after: Self.at(0)) == nil)
        gate.end(tickets[0], isUp: true, at: Self.at(1))
        #expect(gate.admit(at: Self.at(1)) == [tickets[2]])
        gate.end(other, isUp: true, at: Self.at(1))
        // The first destination has its two.
        #expect(gate.admit(at: Self.at(1)) == [another])
        #expect(gate.waitingCount == 1 && gate.runningCount == 3)
    }

    @Test("a destination that is down leaves the report once no job tries it")
    func abandoned() throws {
        var gate = DeliveryGate(limits { _ in })
        for _ in 0..<100 where gate.report(at: Self.at(0)).first?.isDown != true {
            let ticket = try ticket(&gate, delivery())
            #expect(gate.admit(at: Self.at(0)) == [ticket])
            gate.end(ticket, isUp: false, at: Self.at(0))
        }
        #expect(gate.report(at: Self.at(60)).first?.isDown == true)
        #expect(gate.report(at: Self.at(3_600)).isEmpty)
    }

    @Test("a higher priority goes first, then tenants take turns, then what is due first")
    func order() {
        var gate = DeliveryGate(limits { $0.atOnce = 1 })
        var names: [DeliveryGate.Ticket: String] = [:]
        func enter(_ name: String, _ delivery: DeliveryGate.Delivery) {
            if let ticket = gate.enter(delivery) { names[ticket] = name }
        }
        for number in 1...3 { enter("a\(number)", delivery(tenant: "a", due: Int64(10 - number))) }
        enter("b1", delivery("https://b.example", tenant: "b", due: 50))
        enter("b2", delivery(tenant: "b", due: 60))
        enter("urgent", delivery("https://c.example", priority: 3, tenant: "a", due: 99))
        enter("idle", delivery(priority: 0, tenant: "c", due: 0))
        var order: [String] = []
        while let ticket = gate.admit(at: Self.at(0)).first {
            order.append(names[ticket] ?? "")
            gate.end(ticket, isUp: true, at: Self.at(0))
        }
        #expect(order == ["urgent", "b1", "a3", "b2", "a2", "a1", "idle"])
    }

    @Test("requests to one destination keep its pace, and others do not wait for that")
    func pace() throws {
        var gate = DeliveryGate(limits { $0.perSecondEach = 4 })
        let first = try ticket(&gate, delivery())
        let second = try ticket(&gate, delivery())
        let other = try ticket(&gate, delivery("https://b.example"))
        #expect(gate.admit(at: Self.at(1)) == [first, other])
        #expect(gate.opensAt(after: Self.at(1)) == Self.at(1.25))
        #expect(gate.admit(at: Self.at(1.2)).isEmpty)
        #expect(gate.admit(at: Self.at(1.25)) == [second])
    }

    @Test("a destination that is down is tried by one request at a time, and costs the others nothing")
    func breaker() throws {
        var gate = DeliveryGate(limits { $0.atOnce = 10 })
        for _ in 0..<CircuitBreaker.failuresMax {
            let ticket = try self.ticket(&gate, delivery())
            #expect(gate.admit(at: Self.at(0)) == [ticket])
            gate.end(ticket, isUp: false, at: Self.at(0))
        }
        #expect(gate.report(at: Self.at(0)).first?.isDown == true)
        let waiting = (0..<3).compactMap { _ in gate.enter(delivery()) }
        let others = (0..<10).compactMap { _ in gate.enter(delivery("https://b.example")) }
        #expect(gate.admit(at: Self.at(1)) == others)
        for ticket in others { gate.end(ticket, isUp: true, at: Self.at(1)) }
        #expect(gate.admit(at: Self.at(1)).isEmpty && gate.opensAt(after: Self.at(1)) == Self.at(5))
        #expect(gate.admit(at: Self.at(5)) == [waiting[0]])
        // While that is under way time alone changes nothing.
        #expect(gate.admit(at: Self.at(9)).isEmpty && gate.opensAt(after: Self.at(9)) == nil)
        gate.end(waiting[0], isUp: false, at: Self.at(9))
        #expect(gate.opensAt(after: Self.at(9)) == Self.at(19), "the pause is twice as long")
        #expect(gate.admit(at: Self.at(19)) == [waiting[2]])
        gate.end(waiting[2], isUp: true, at: Self.at(20))
        #expect(gate.admit(at: Self.at(20)) == [waiting[1]])
        gate.end(waiting[1], isUp: true, at: Self.at(20))
        #expect(gate.report(at: Self.at(20)).isEmpty, "what is up and idle is forgotten")
    }

    @Test(
        "a healthy job gets one of the first two probes, behind jobs that have failed or were never tried",
        arguments: [0, 1])
    func probes(failures: Int) throws {
        var gate = DeliveryGate()
        for _ in 0..<CircuitBreaker.failuresMax { _ = try ticket(&gate, delivery()) }
        for ticket in gate.admit(at: Self.at(0)) { gate.end(ticket, isUp: false, at: Self.at(0)) }
        var poison = delivery(priority: 3)
        poison.failures = failures
        for _ in 0..<200 { _ = try ticket(&gate, poison) }
        let healthy = try ticket(&gate, delivery(due: 9))
        var probes: [DeliveryGate.Ticket] = []
        for time in [100.0, 200] {
            probes += gate.admit(at: Self.at(time))
            gate.end(try #require(probes.last), isUp: false, at: Self.at(time))
        }
        #expect(probes.count == 2 && probes[1 - failures] == healthy)
    }

    @Test("whoever gives up leaves the place, also while a destination is tried")
    func givingUp() throws {
        var gate = DeliveryGate(limits { $0.atOnce = 1 })
        let (first, second) = (try ticket(&gate, delivery()), try ticket(&gate, delivery()))
        let third = try ticket(&gate, delivery())
        #expect(gate.admit(at: Self.at(0)) == [first])
        gate.end(second, isUp: nil, at: Self.at(0))
        gate.end(first, isUp: nil, at: Self.at(0))
        gate.end(first, isUp: nil, at: Self.at(0))
        #expect(gate.admit(at: Self.at(0)) == [third] && gate.runningCount == 1 && gate.waitingCount == 0)
    }

    @Test("no more wait than there is room for; one destination takes half of it, and a tenth while it is down")
    func room() throws {
        var gate = DeliveryGate(limits { ($0.atOnce, $0.waitingMax) = (1, 20) })
        #expect((0..<15).compactMap { _ in gate.enter(delivery()) }.count == 10)
        #expect((0..<30).compactMap { gate.enter(delivery("https://\($0).example")) }.count == 10)
        #expect(gate.waitingCount == 20)

        var failing = DeliveryGate(limits { ($0.atOnce, $0.waitingMax) = (1, 20) })
        for _ in 0..<CircuitBreaker.failuresMax {
            _ = try ticket(&failing, delivery())
            for ticket in failing.admit(at: Self.at(0)) { failing.end(ticket, isUp: false, at: Self.at(0)) }
        }
        #expect((0..<15).compactMap { _ in failing.enter(delivery()) }.count == 2)
    }
}
