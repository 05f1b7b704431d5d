/// One client's connection: reads a request, has it handled, writes the answer, and only then looks
/// at the next, so that a client that sends many ahead is slowed down by its own socket.
///
/// `@unchecked Sendable`: confined to the loop, which the stream's methods and callbacks check.
final class HTTPConnection: TCPStreamDelegate, @unchecked Sendable {
    private enum State {
        /// Can transition to: handling, finishing, closed.
        case reading
        /// Can transition to: waitingToWrite, reading, finishing, closed.
        case handling(keepAlive: Bool, isHead: Bool)
        /// Answers pile up because the client does not read them. Can transition to: reading,
        /// closed.
        case waitingToWrite
        /// The last answer is on its way. Can transition to: closed.
        case finishing
        case closed
    }

    let loop: EventLoop
    private let stream: TCPStream
    /// Came when the server had all connections that it takes: answers one request if that may not be refused, and
    /// otherwise says why not.
    private let isBeyondLimit: Bool
    private let limits: HTTPServerLimits
    private unowned let server: HTTPServerCore
    private let parser: HTTPRequestParser
    private var state = State.reading
    private var timedPhase: HTTPRequestParser.Phase?
    /// Came behind the request that is being handled; at most one read's worth.
    private var rest: [UInt8] = []
    private var timer: DeadlineTimer?
    /// Since when it has waited for a request; nil while there is one.
    private(set) var idleSince: MonotonicTime?
    /// Counts the answers, which makes it the number of the request that is being handled.
    private var answerCount: UInt64 = 0
    private var interruption: HTTPOrigin.Interruption?
    private var watcher: (@Sendable (HTTPOrigin.Interruption) -> Void)?
    /// The sender of a response in parts, while the client does not read.
    private var blockedSender: Promise<Void>?

    init(_ stream: TCPStream, limits: HTTPServerLimits, server: HTTPServerCore, isBeyondLimit: Bool = false) {
        self.stream = stream
        loop = stream.loop
        self.isBeyondLimit = isBeyondLimit
        idleSince = stream.loop.now
        self.limits = limits
        self.server = server
        parser = HTTPRequestParser(bodyBytesMax: limits.bodyBytesMax, bodies: server.bodies)
        timer = DeadlineTimer(loop: stream.loop) { [weak self] in self?.didTimeOut() }
        stream.delegate = self
        // A client that connects and says nothing holds its place no longer than one that begins
        // and stops.
        timer?.set(after: limits.headerTimeout)
        timedPhase = .head
    }

    func close() {
        interrupt(.serverStops)
        stream.close()
    }

    /// See `HTTPOrigin.onInterruption`. Only a connection that is being read shows that its client has left.
    func watch(_ request: UInt64, _ handler: @escaping @Sendable (HTTPOrigin.Interruption) -> Void) {
        guard request == answerCount else { return }
        if let interruption { return handler(interruption) }
        watcher = handler
        if case .handling = state, rest.isEmpty { stream.resumeReading() }
    }

    private func interrupt(_ reason: HTTPOrigin.Interruption) {
        interruption = interruption ?? reason
        watcher.take()?(reason)
    }

    /// The server takes no more requests: what it is at is answered first.
    func closeAfterAnswer() {
        switch state {
        case .reading where parser.phase == .betweenRequests: finish()
        case .handling(_, let isHead):
            state = .handling(keepAlive: false, isHead: isHead)
            interrupt(.serverStops)
        case .reading, .waitingToWrite, .finishing, .closed: break
        }
    }

    /// Answers the request that is being handled. On the loop.
    func respond(_ response: HTTPResponse) {
        // Also where the client has left: whoever handled it had the body until now.
        parser.releaseBody()
        answerCount += 1
        watcher = nil
        guard case .handling(let wantsMore, let isHead) = state else { return }
        let keepAlive = wantsMore && !server.isDraining
        write(HTTPResponseWriter.checked(response), keepAlive: keepAlive, isHead: isHead)
        guard keepAlive else { return finish() }
        goOn()
    }

    /// Writes a part of a response. The sender must `watch` the request, because a closed connection does not wake it.
    func writePart(_ bytes: [UInt8], _ isWritable: Promise<Void>) {
        guard case .handling = state else { return }
        stream.write(bytes.span.bytes)
        if stream.isWriteQueueFull {
            blockedSender = isWritable
            timer?.set(after: limits.idleTimeout)
        } else {
            isWritable.fulfill(())
        }
    }

    func endParts() {
        parser.releaseBody()
        watcher = nil
        guard case .handling = state else { return }
        if blockedSender == nil { finish() } else { close() }
    }

    /// Closes, since the request that is being handled gets no answer. On the loop.
    func abandon() {
        parser.releaseBody()
        close()
    }

    private func write(_ response: HTTPResponse, keepAlive: Bool, isHead: Bool) {
        let head = HTTPResponseWriter.head(
            of: response, keepAlive: keepAlive, time: stream.loop.wallNow)
        stream.write(head.span.bytes)
        if !isHead, HTTPResponseWriter.allowsBody(response.status) {
            stream.write(response.body.span.bytes)
        }
    }

    private func goOn() {
        guard !stream.isWriteQueueFull else {
            state = .waitingToWrite
            stream.pauseReading()
            timer?.set(after: limits.idleTimeout)
            return
        }
        state = .reading
        idleSince = stream.loop.now
        timedPhase = nil
        let waiting = rest
        rest = []
        read(waiting.span.bytes)
        if case .reading = state { stream.resumeReading() }
    }

    private func read(_ bytes: RawSpan) {
        var position = 0
        while true {
            switch parser.feed(bytes, at: &position) {
            case .needsMore:
                if parser.phase != .betweenRequests { idleSince = nil }
                // Nothing that has a body may come beyond the limit.
                if isBeyondLimit, parser.phase == .body { return fail(Self.tooMany) }
                return setTimer()
            case .awaitsContinue where isBeyondLimit: return fail(Self.tooMany)
            case .awaitsContinue:
                stream.write(Array("HTTP/1.1 100 Continue\r\n\r\n".utf8).span.bytes)
            case .request(var request, let keepAlive):
                request.peerCertificate = stream.peerCertificate
                request.origin = HTTPOrigin(connection: self, request: answerCount)
                state = .handling(keepAlive: keepAlive && !isBeyondLimit, isHead: request.method == "HEAD")
                idleSince = nil
                timer?.clear()
                stream.pauseReading()
                rest = bytes.extracting(position...).withUnsafeBytes { Array($0) }
                guard !isBeyondLimit || limits.alwaysAnswered.contains(request.path) else {
                    return refuse(request, Self.tooMany)
                }
                return server.handle(request, of: self)
            case .failure(let problem): return fail(problem)
            }
        }
    }

    /// The time allowed runs from the beginning of each phase: a client that sends a byte now and
    /// then gains nothing.
    private func setTimer() {
        guard timedPhase != parser.phase else { return }
        // A new connection has its first head's time already.
        if timedPhase == .head, parser.phase == .betweenRequests { return }
        timedPhase = parser.phase
        switch parser.phase {
        case .betweenRequests: timer?.set(after: limits.idleTimeout)
        case .head: timer?.set(after: limits.headerTimeout)
        case .body: timer?.set(after: limits.bodyTimeout)
        }
    }

    private func didTimeOut() {
        switch (state, parser.phase) {
        case (.reading, .head), (.reading, .body):
            fail(HTTPProblem(408, "the request took too long to arrive"))
        case (.reading, .betweenRequests): finish()
        case (.waitingToWrite, _): close()
        case (.handling, _) where blockedSender != nil: close()
        case (.handling, _), (.finishing, _), (.closed, _): break
        }
    }

    private static let tooMany = HTTPProblem(
        503, "this server has reached its connection limit; try again later")

    private static let cutOff = HTTPProblem(400, "the request is incomplete")

    /// Answers in the server's own name and closes.
    func fail(_ problem: HTTPProblem) {
        var isHead = parser.isHead
        if case .handling(_, let asked) = state { isHead = asked }
        write(problem.response, keepAlive: false, isHead: isHead)
        finish()
    }

    /// The same for a request that was read whole.
    func refuse(_ request: HTTPRequest, _ problem: HTTPProblem) {
        guard problem.status == 503, request.wantsEvents else { return fail(problem) }
        write(.retryingEvents(problem.detail), keepAlive: false, isHead: request.method == "HEAD")
        finish()
    }

    private func finish() {
        state = .finishing
        idleSince = nil
        timer?.clear()
        rest = []
        stream.closeAfterWriting()
    }

    // MARK: TCPStreamDelegate

    func streamDidOpen() {}

    func streamDidReceive(_ bytes: RawSpan) {
        switch state {
        case .reading: read(bytes)
        case .handling, .waitingToWrite:
            rest += bytes.withUnsafeBytes { Array($0) }
            // A watched request had resumed reading.
            stream.pauseReading()
        case .finishing, .closed: break
        }
    }

    func streamDidEnd() {
        if case .handling(_, let isHead) = state, rest.isEmpty {
            // The end is reported only once, and a client that has closed its half may still read the answer.
            state = .handling(keepAlive: false, isHead: isHead)
            return interrupt(.clientLeft)
        }
        guard case .reading = state else { return }
        if parser.phase == .betweenRequests { finish() } else { fail(Self.cutOff) }
    }

    func streamIsWritable() {
        if let sender = blockedSender.take() {
            timer?.clear()
            sender.fulfill(())
        }
        if case .waitingToWrite = state { goOn() }
    }

    func streamDidClose(_ error: NetworkError?) {
        if case .handling = state {} else { parser.releaseBody() }
        state = .closed
        interrupt(error?.code == .shutDown ? .serverStops : .clientLeft)
        timer?.clear()
        server.didClose(self)
    }
}
