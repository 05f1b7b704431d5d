package import FlotillaIO

/// What a node delivers jobs by: the gate, with those who wait at it, and who sends the requests.
package final class DeliveryDesk: Sendable {
    private struct State {
        var gate: DeliveryGate
        /// True for who may go.
        var waiters: [DeliveryGate.Ticket: Promise<Bool>] = [:]
        /// When the gate is looked at next without being asked; a later timer that is set already does no harm.
        var looksAt: MonotonicTime?
        var figures = DeliveryFigures()
    }

    package let node: UInt64
    package let loop: any Loop
    package let sender: any HTTPSender
    private let random: @Sendable () -> UInt64
    private let state: Lock<State>

    /// For so long a job waits in memory; then it is put off, and its run may rest.
    static let waitMax: Duration = .seconds(300)

    package init(
        node: UInt64, loop: any Loop, sender: any HTTPSender, limits: DeliveryGate.Limits = DeliveryGate.Limits(),
        random: @escaping @Sendable () -> UInt64
    ) {
        self.node = node
        self.loop = loop
        self.sender = sender
        self.random = random
        state = Lock(State(gate: DeliveryGate(limits)))
    }

    /// From 0 to 1.
    package var chance: Double { Double(random() >> 11) / Double(1 << 53) }

    package var destinations: [JobDestination] { state.withLock { $0.gate.report(at: loop.now) } }

    func isDown(_ destination: String) -> Bool { state.withLock { $0.gate.isDown(destination) } }

    /// A line for a node's status while destinations are down.
    package var warning: String? {
        let down = destinations.filter(\.isDown)
        guard !down.isEmpty else { return nil }
        let waiting = down.reduce(0) { $0 + $1.waiting }
        return "job destinations are down: \(down.count), with \(waiting) jobs waiting on this node; 'flotilla job "
            + "destinations' lists them, with that node's --http"
    }

    /// Waits for a turn, and lets `request` be sent.
    /// - Parameters:
    ///   - request: made when its turn has come, as it bears the time.
    ///   - declined: called when a request was made and not sent.
    /// - Returns: nil where there was no room, or no turn for long: the job is put off.
    /// - Throws: `CancellationError`.
    func deliver(
        _ delivery: DeliveryGate.Delivery, _ request: () async throws -> OutgoingRequest, declined: () -> Void = {}
    ) async throws -> Exchange? {
        var mayLapse = true
        while let ticket = try await turn(delivery, within: Self.waitMax) {
            var exchange: Exchange?
            defer { end(ticket, isUp: exchange?.isUp) }
            if let outgoing = try await prepare(request, mayLapse: &mayLapse) {
                exchange = try await send(outgoing)
                return exchange
            }
            declined()
        }
        return nil
    }

    /// Makes a request that has its turn. Requests that wait for a quorum would exceed the rate by leaving together, so
    /// such a turn lapses. It does so only once, because a slow group must still deliver.
    /// - Returns: nil if the request needs another turn.
    func prepare(_ request: () async throws -> OutgoingRequest, mayLapse: inout Bool) async throws -> OutgoingRequest? {
        let start = loop.now
        let outgoing = try await request()
        guard mayLapse, start.duration(to: loop.now) > .seconds(1),
            state.withLock({ $0.gate.limits.perSecondEach }) != nil
        else { return outgoing }
        mayLapse = false
        return nil
    }

    /// Sends a request that has its turn.
    func send(_ outgoing: OutgoingRequest) async throws -> Exchange {
        let (start, time) = (loop.now, loop.wallNow)
        let result: Result<OutgoingAnswer, OutgoingError>
        do throws(OutgoingError) {
            result = .success(try await sender.send(outgoing))
        } catch {
            result = .failure(error)
        }
        // Given up here, which says nothing of the destination.
        try Task.checkCancellation()
        return Exchange(result: result, node: node, time: time, duration: start.duration(to: loop.now))
    }

    /// A request, and what came of it.
    package struct Exchange: Sendable {
        package var result: Result<OutgoingAnswer, OutgoingError>
        /// The node that sent it.
        package var node: UInt64
        /// When it began.
        package var time: WallTime
        package var duration: Duration

        /// Whether the destination does its work; nil where nobody asked it.
        package var isUp: Bool? {
            switch result {
            case .success(let answer): answer.status < 500
            case .failure(let error):
                switch error.code {
                case .invalidRequest, .refusedAddress: nil
                case .connectFailed, .timedOut, .failed: false
                }
            }
        }
    }

    /// Waits for a place at the gate, which `end` gives back; nil where there is none in time.
    func turn(_ delivery: DeliveryGate.Delivery, within limit: Duration) async throws -> DeliveryGate.Ticket? {
        let turn = Promise<Bool>()
        let ticket = state.withLock { state in
            let ticket = state.gate.enter(delivery)
            if let ticket { state.waiters[ticket] = turn }
            return ticket
        }
        guard let ticket else { return nil }
        look()
        if turn.value == true { return ticket }
        let (_, cancel) = loop.promise(turn, fulfilledAt: loop.now.advanced(by: limit), with: false)
        defer { cancel() }
        do {
            if try await turn.wait() { return ticket }
        } catch {
            end(ticket, isUp: nil)
            throw error
        }
        end(ticket, isUp: nil)
        return nil
    }

    func end(_ ticket: DeliveryGate.Ticket, isUp: Bool?) {
        state.withLock { state in
            state.waiters[ticket] = nil
            state.gate.end(ticket, isUp: isUp, at: loop.now)
        }
        look()
    }

    /// Lets go who may, and comes back when time alone lets others go.
    private func look() {
        let now = loop.now
        let (turns, looksAt) = state.withLock { state in
            let turns = state.gate.admit(at: now).compactMap { ticket in
                state.waiters.removeValue(forKey: ticket).map { (ticket, $0) }
            }
            if let known = state.looksAt, known <= now { state.looksAt = nil }
            let next = state.gate.opensAt(after: now)
            guard let next, state.looksAt.map({ next < $0 }) ?? true else { return (turns, MonotonicTime?.none) }
            state.looksAt = next
            return (turns, next)
        }
        if let looksAt {
            loop.execute { [self] in _ = loop.schedule(at: looksAt) { [weak self] in self?.look() } }
        }
        // Whoever has given up meanwhile leaves the place to others.
        for (ticket, turn) in turns where !turn.fulfill(true) { end(ticket, isUp: nil) }
    }

    // MARK: Figures

    package func note(_ change: (inout DeliveryFigures) -> Void) { state.withLock { change(&$0.figures) } }

    package var figures: DeliveryFigures {
        state.withLock { state in
            var figures = state.figures
            figures.waiting = state.gate.waitingCount
            figures.running = state.gate.runningCount
            figures.destinationsDown = state.gate.report(at: loop.now).count { $0.isDown }
            figures.oldest = state.gate.oldestDue.map { .nanoseconds(max(0, loop.wallNow.nanoseconds - $0)) } ?? .zero
            return figures
        }
    }
}
