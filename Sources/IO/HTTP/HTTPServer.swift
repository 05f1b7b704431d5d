/// The size, connection and time limits of an HTTP server.
public struct HTTPServerLimits: Sendable {
    /// Longer bodies are answered with 413.
    public var bodyBytesMax = 8 * 1024 * 1024
    /// The maximum total size of the request bodies that are being read or handled. Further requests are answered with
    /// 503.
    public var allBodiesBytesMax = 256 * 1024 * 1024
    /// The maximum number of connections.
    ///
    /// At the limit, a new client replaces the connection that has been idle longest. If none is idle, the client gets
    /// 503.
    public var connectionsMax = 1024
    /// Paths that are served even at the connection limit, so that a busy server is not mistaken for a dead one.
    public var alwaysAnswered: Set<String> = []
    /// The timeout for a request's headers, after which the server answers with 408.
    ///
    /// It counts from the request's first byte, or from the connection's start for the first request.
    public var headerTimeout: Duration = .seconds(10)
    /// The total timeout for a request's body, after which the server answers with 408.
    public var bodyTimeout: Duration = .seconds(60)
    /// The time that a connection can be idle between requests, or that a client can take to read a response, before
    /// the connection is closed.
    public var idleTimeout: Duration = .seconds(60)

    public init() {}
}

/// An HTTP/1.1 server with keep-alive, pipelining and chunked bodies.
///
/// The requests of one connection are handled serially, and those of different connections concurrently.
public final class HTTPServer: Sendable {
    public typealias Handler = @Sendable (HTTPRequest) async -> HTTPResponse

    /// The bound address, including the port that was chosen.
    public let address: String
    private let core: HTTPServerCore
    private let handler: Handler
    private let hasRun = Lock(false)

    private init(address: String, core: HTTPServerCore, handler: @escaping Handler) {
        self.address = address
        self.core = core
        self.handler = handler
    }

    /// Opens the listener. Clients may connect from then on; they are answered while `run()` runs.
    /// - Parameters:
    ///   - address: "host:port"; port 0 takes a free one.
    ///   - handler: runs off the loop, in a child task of `run()`.
    public static func start(
        on address: String, loop: EventLoop, limits: HTTPServerLimits = HTTPServerLimits(),
        handler: @escaping Handler
    ) async throws(NetworkError) -> HTTPServer {
        try await start(on: address, loop: loop, limits: limits, tls: nil, handler: handler)
    }

    /// The same over TLS: HTTPS. Nil for plain HTTP.
    package static func start(
        on address: String, loop: EventLoop, limits: HTTPServerLimits = HTTPServerLimits(), tls: TLSSettings?,
        handler: @escaping Handler
    ) async throws(NetworkError) -> HTTPServer {
        let core = HTTPServerCore(loop: loop, limits: limits)
        let bound = try await loop.run { () throws(NetworkError) in try core.listen(on: address, tls: tls) }
        return HTTPServer(address: bound, core: core, handler: handler)
    }

    /// Handles requests until it is cancelled or the loop shuts down; then closes the listener and
    /// all connections, cancels the handlers, and returns when all of that is done. Once.
    public func run() async {
        let isFirst = hasRun.withLock { hasRun in
            defer { hasRun = true }
            return !hasRun
        }
        precondition(
            isFirst, "an HTTP server runs once; \(address) is started anew for a second run")
        await withDiscardingTaskGroup { group in
            for await work in core.work {
                let isStarted = group.addTaskUnlessCancelled { [handler, loop = core.loop] in
                    let response = await handler(work.request)
                    guard response.nextPart == nil else { return await work.sendInParts(response) }
                    // Its cancellation comes before that of the connections, all of which are to end unanswered.
                    let isCancelled = Task.isCancelled
                    loop.execute { isCancelled ? work.connection.abandon() : work.connection.respond(response) }
                }
                guard isStarted else { break }
            }
            await core.loop.run { [core] in core.stop() }
            group.cancelAll()
        }
        await core.allClosed.wait()
    }

    /// Stops accepting connections and requests, and closes each connection after its current request is answered.
    ///
    /// This method returns when all connections are closed, or after `limit`. `stop()` closes the rest. You can call it
    /// again to wait longer.
    public func drain(within limit: Duration) async {
        await core.loop.run { [core] in core.drain(within: limit) }.wait()
    }

    /// Closes the listener and all connections; `run()` then returns.
    public func stop() async { await core.loop.run { [core] in core.stop() } }
}
