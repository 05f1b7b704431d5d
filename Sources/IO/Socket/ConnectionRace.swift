import CLibuv

/// Connects to one of several addresses. Where one does not answer soon the next is tried beside it, as RFC 8305 asks for:
/// a firewall may swallow all packets to the first, mostly an IPv6 address, and nothing would say so.
///
/// Confined to its loop.
final class ConnectionRace {
    /// How long an address is tried alone.
    static let headStart: Duration = .milliseconds(250)

    typealias Handle = UnsafeMutablePointer<uv_tcp_t>

    /// One socket that connects. Its handle holds it until the race is won by it, or libuv has closed it.
    private final class Attempt {
        let handle: Handle
        weak var race: ConnectionRace?

        init(_ handle: Handle, _ race: ConnectionRace) {
            self.handle = handle
            self.race = race
            handle.pointee.data = Unmanaged.passRetained(self).toOpaque()
        }

        static func of(_ handle: Handle) -> Unmanaged<Attempt> { Unmanaged.fromOpaque(handle.pointee.data) }

        func close() {
            closeTCP(handle) { handle in
                let handle = UnsafeMutableRawPointer(handle!).assumingMemoryBound(to: uv_tcp_t.self)
                Attempt.of(handle).release()
                handle.deallocate()
            }
        }
    }

    private let loop: EventLoop
    private var untried: ArraySlice<SocketAddress>
    private var attempts: [Attempt] = []
    private var timer: DeadlineTimer?
    /// Called once, with the connected socket or why there is none; dropped then.
    private var completion: ((Result<Handle, ConnectionFailure>) -> Void)?

    struct ConnectionFailure: Error {
        var reason: String
    }

    init(
        _ addresses: [SocketAddress], on loop: EventLoop,
        completion: @escaping (Result<Handle, ConnectionFailure>) -> Void
    ) {
        (self.loop, untried, self.completion) = (loop, addresses[...], completion)
    }

    func start() {
        timer = DeadlineTimer(loop: loop) { [weak self] in self?.tryNext() }
        tryNext()
    }

    /// Closes all sockets; nothing is said any more. Idempotent.
    func cancel() {
        completion = nil
        timer?.clear()
        for attempt in attempts { attempt.close() }
        attempts = []
    }

    private func finish(_ result: Result<Handle, ConnectionFailure>) {
        let completion = completion
        cancel()
        completion?(result)
    }

    private func tryNext(after failure: String = "the name has no address") {
        guard completion != nil else { return }
        guard let address = untried.popFirst() else {
            if attempts.isEmpty { finish(.failure(ConnectionFailure(reason: failure))) }
            return
        }
        if !untried.isEmpty { timer?.set(after: Self.headStart) }
        guard let handles = loop.openHandles else {
            return finish(.failure(ConnectionFailure(reason: "the loop has stopped")))
        }
        let handle = Handle.allocate(capacity: 1)
        handle.initialize(to: uv_tcp_t())
        guard uv_tcp_init(handles.uv, handle) == 0 else {
            handle.deallocate()
            return tryNext(after: "cannot create a socket; raise the limit on open files")
        }
        let attempt = Attempt(handle, self)
        attempts.append(attempt)
        let request = UnsafeMutablePointer<uv_connect_t>.allocate(capacity: 1)
        request.initialize(to: uv_connect_t())
        let result = address.withPointer {
            uv_tcp_connect(request, handle, $0) { request, status in
                let stream = UnsafeMutableRawPointer(request!.pointee.handle!)
                request?.deallocate()
                let attempt = Attempt.of(stream.assumingMemoryBound(to: uv_tcp_t.self)).takeUnretainedValue()
                attempt.race?.didConnect(attempt, status)
            }
        }
        if result != 0 {
            request.deallocate()
            didConnect(attempt, result)
        }
    }

    private func didConnect(_ attempt: Attempt, _ status: Int32) {
        guard let index = attempts.firstIndex(where: { $0 === attempt }) else { return }
        attempts.remove(at: index)
        guard status == 0 else {
            attempt.close()
            return tryNext(after: uvErrorText(status))
        }
        // The socket is the winner's from now on.
        Attempt.of(attempt.handle).release()
        finish(.success(attempt.handle))
    }
}
