package import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The HTTP interface of a node from before its data is read until its last request is answered, or that of a proxy:
/// whoever probes it hears that it is alive all that time, and whether it can be given work.
package final class HTTPFront: Sendable {
    /// Where somebody has asked for readiness within the last minute, the node is unready for so long before its port closes:
    /// load balancers ask again by then, and send others elsewhere.
    package static let noticeTime: Duration = .seconds(2)
    /// How long requests are answered behind that.
    package static let answerTimeLimit: Duration = .seconds(5)
    /// Answered whatever else the node has to do.
    package static let probes: Set<String> = ["/health", "/health/live", "/health/ready"]

    private enum Phase {
        /// Can transition to: serving, leaving.
        case starting
        /// Can transition to: leaving.
        case serving
        case leaving
    }

    private struct State {
        var phase = Phase.starting
        /// Requests that wait for something to happen, by number.
        var polls: [UInt64: Task<HTTPResponse, Never>] = [:]
        var lastPoll: UInt64 = 0
        var lastProbe: MonotonicTime?
    }

    private let loop: EventLoop
    private let server: HTTPServer
    private let state: Lock<State>
    private let serving: Task<Void, Never>

    /// - Throws: `NodeError` with `listenFailed`, or `invalidConfiguration` on a loop without sockets.
    package static func start(on address: String, loop: any Loop, tls: TLSSettings? = nil, api: HTTPAPI) async throws
        -> HTTPFront
    {
        try await start(on: address, loop: loop, tls: tls, name: "node \(api.node.id.rawValue)", respond: api.respond)
    }

    /// The same for whatever answers.
    /// - Parameter name: what is said to be starting, or about to stop.
    package static func start(
        on address: String, loop: any Loop, tls: TLSSettings?, limits: HTTPServerLimits = HTTPServerLimits(),
        name: String, respond: @escaping HTTPServer.Handler
    ) async throws -> HTTPFront {
        guard let loop = loop as? EventLoop else {
            throw NodeError(
                .invalidConfiguration, "HTTP requires a libuv event loop, which a simulated node does not have")
        }
        let state = Lock(State())
        var limits = limits
        limits.alwaysAnswered = probes
        // Browsers must leave connections for the rest of the API.
        let browsersMax = limits.connectionsMax * 3 / 4
        do {
            let server = try await HTTPServer.start(on: address, loop: loop, limits: limits, tls: tls) { request in
                let phase = state.withLock { state in
                    // A client's probe is no sign of a load balancer.
                    if request.path == "/health/ready", request.query("client") == nil { state.lastProbe = loop.now }
                    return state.phase
                }
                return await EventConnection.respond(to: request) { request in
                    if let refusal = refusal(of: request, in: phase, name) { return refusal }
                    if StreamPath(request) == .withToken, state.withLock({ $0.polls.count >= browsersMax }) {
                        return refusal(of: request, "\(name) has too many open streams; try again later")
                    }
                    return await answer(request, state, respond)
                }
            }
            return HTTPFront(loop, server, state)
        } catch {
            throw NodeError(.listenFailed, "cannot listen on \(address): \(error.message)")
        }
    }

    private init(_ loop: EventLoop, _ server: HTTPServer, _ state: Lock<State>) {
        (self.loop, self.server, self.state) = (loop, server, state)
        // Not a child of the node's task: a node that is cancelled still answers what it was asked.
        serving = Task { await server.run() }
    }

    /// With the port that was chosen.
    package var address: String { server.address }

    private static func answer(
        _ request: HTTPRequest, _ state: Lock<State>, _ respond: @escaping HTTPServer.Handler
    ) async -> HTTPResponse {
        let isPoll = request.method == "GET" && (request.query("wait") != nil || request.segments.last == "stream")
        guard isPoll else { return await respond(request) }
        let poll = Task { await respond(request) }
        let number = state.withLock { state in
            state.lastPoll += 1
            state.polls[state.lastPoll] = poll
            return state.lastPoll
        }
        defer { state.withLock { $0.polls[number] = nil } }
        return await withTaskCancellationHandler {
            await poll.value
        } onCancel: {
            poll.cancel()
        }
    }

    /// What the node cannot be asked yet, or any more.
    private static func refusal(of request: HTTPRequest, in phase: Phase, _ name: String) -> HTTPResponse? {
        guard request.path != "/health/live" else { return nil }
        let reason: String
        switch phase {
        case .serving: return nil
        case .starting: reason = "\(name) is starting: it is reading its data and joining its fleet; try again soon"
        case .leaving:
            guard request.path == "/health/ready" else { return nil }
            reason = "\(name) is shutting down; use another node"
        }
        return refusal(of: request, reason)
    }

    private static func refusal(of request: HTTPRequest, _ reason: String) -> HTTPResponse {
        request.wantsEvents ? .retryingEvents(reason) : .problem(.unavailable(reason))
    }

    /// The node can be asked.
    package func open() { state.withLock { if case .starting = $0.phase { $0.phase = .serving } } }

    /// Fails the readiness probe, and gives a load balancer time to notice.
    package func announceStop() async {
        let isWatched = state.withLock { state in
            state.phase = .leaving
            return state.lastProbe.map { loop.now < $0.advanced(by: .seconds(60)) } ?? false
        }
        if isWatched { try? await loop.sleep(for: Self.noticeTime) }
    }

    /// Ends the long polls, whose clients can wait at another node.
    package func endPolls() {
        for poll in state.withLock({ $0.polls.values }) { poll.cancel() }
    }

    /// Takes no more connections, and returns when the open requests are answered or their time is up.
    package func leave() async {
        endPolls()
        await server.drain(within: Self.answerTimeLimit)
    }

    /// Ends what is left. Idempotent.
    package func stop() async {
        // Whoever waited for the node's end has an answer by now; its last bytes leave.
        await server.drain(within: .milliseconds(200))
        await server.stop()
        await serving.value
    }
}
