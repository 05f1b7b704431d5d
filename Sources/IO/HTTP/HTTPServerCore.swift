/// What of an HTTP server lives on the loop: the listener and the connections.
///
/// `@unchecked Sendable`: every method is called on the loop, but `work`, which is Sendable itself.
final class HTTPServerCore: LoopResource, @unchecked Sendable {
    struct Work: Sendable {
        var request: HTTPRequest
        var connection: HTTPConnection
    }

    /// Clients beyond the limit that are still heard; any more are cut off.
    static let beyondMax = 64

    let loop: EventLoop
    let limits: HTTPServerLimits
    let bodies: HTTPBodyBudget
    /// Parsed requests on their way to `HTTPServer.run()`. A connection has at most one, so the
    /// bound is reached only by clients that left; then 503.
    let work: AsyncStream<Work>
    let allClosed = Latch()
    private let inbox: AsyncStream<Work>.Continuation
    private var listener: TCPListener?
    private var connections: [ObjectIdentifier: HTTPConnection] = [:]
    /// Of clients beyond the limit.
    private var beyond: [ObjectIdentifier: HTTPConnection] = [:]
    /// Those that made room for others; their sockets still have to close.
    private var leaving: [ObjectIdentifier: HTTPConnection] = [:]
    private var isStopping = false
    private(set) var isDraining = false
    private var drained: Latch?
    private var drainTimer: DeadlineTimer?

    init(loop: EventLoop, limits: HTTPServerLimits) {
        self.loop = loop
        self.limits = limits
        bodies = HTTPBodyBudget(limits.allBodiesBytesMax)
        (work, inbox) = AsyncStream.makeStream(
            bufferingPolicy: .bufferingOldest(limits.connectionsMax + Self.beyondMax))
    }

    /// - Returns: the address in force.
    func listen(on address: String, tls: TLSSettings?) throws(NetworkError) -> String {
        let listener = try TCPListener(on: address, loop: loop, tls: tls) { [weak self] stream in
            if let self { self.accept(stream) } else { stream.close() }
        }
        listener.didClose = { [weak self] in
            self?.listener = nil
            self?.checkClosed()
        }
        self.listener = listener
        loop.register(self)
        return listener.address
    }

    /// Closes the listener and every connection, and takes no more requests. Idempotent.
    func stop() {
        loop.preconditionOnLoop()
        guard !isStopping else { return }
        isStopping = true
        drained?.open()
        inbox.finish()
        listener?.close()
        for connection in Array(connections.values) { connection.close() }
        for connection in Array(beyond.values) + Array(leaving.values) { connection.close() }
        checkClosed()
    }

    /// See `HTTPServer.drain(within:)`.
    /// - Returns: what opens when it is over, or its time is.
    func drain(within limit: Duration) -> Latch {
        loop.preconditionOnLoop()
        guard !isStopping else { return Latch(opened: true) }
        let drained = Latch()
        self.drained = drained
        let timer = DeadlineTimer(loop: loop) { drained.open() }
        timer.set(after: limit)
        drainTimer?.clear()
        drainTimer = timer
        guard !isDraining else {
            checkClosed()
            return drained
        }
        isDraining = true
        listener?.close()
        for connection in Array(connections.values) + Array(beyond.values) { connection.closeAfterAnswer() }
        checkClosed()
        return drained
    }

    func loopWillStop() { stop() }

    func handle(_ request: HTTPRequest, of connection: HTTPConnection) {
        switch inbox.yield(Work(request: request, connection: connection)) {
        case .enqueued: break
        case .dropped: connection.refuse(request, HTTPProblem(503, "too many pending requests; try again later"))
        case .terminated: connection.close()
        @unknown default: connection.close()
        }
    }

    func didClose(_ connection: HTTPConnection) {
        let id = ObjectIdentifier(connection)
        connections[id] = nil
        beyond[id] = nil
        leaving[id] = nil
        checkClosed()
    }

    private func accept(_ stream: TCPStream) {
        if connections.count >= limits.connectionsMax { closeLongestIdle() }
        if connections.count < limits.connectionsMax {
            let connection = HTTPConnection(stream, limits: limits, server: self)
            connections[ObjectIdentifier(connection)] = connection
        } else if beyond.count < Self.beyondMax {
            let connection = HTTPConnection(stream, limits: limits, server: self, isBeyondLimit: true)
            beyond[ObjectIdentifier(connection)] = connection
        } else {
            stream.close()
        }
    }

    private func closeLongestIdle() {
        let idle = connections.values.lazy.compactMap { connection in
            connection.idleSince.map { (connection, since: $0) }
        }
        guard let (connection, _) = idle.min(by: { $0.since < $1.since }) else { return }
        // Its place is free from now on, whenever the socket has closed.
        connections[ObjectIdentifier(connection)] = nil
        leaving[ObjectIdentifier(connection)] = connection
        // Clients that do not close their side must not add up.
        if leaving.count > Self.beyondMax { connection.close() } else { connection.closeAfterAnswer() }
    }

    private func checkClosed() {
        guard listener == nil, connections.isEmpty, beyond.isEmpty, leaving.isEmpty else { return }
        if isDraining {
            drainTimer?.clear()
            drained?.open()
        }
        guard isStopping else { return }
        loop.unregister(self)
        allClosed.open()
    }
}
