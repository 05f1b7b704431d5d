/// Between the socket and the delegate of a connection with TLS.
extension TCPStream {
    /// Of the other end, verified; nil without TLS, before the first byte arrived, and where the other end has none.
    package var peerCertificate: PeerCertificate? {
        loop.preconditionOnLoop()
        return tls.flatMap { $0.isEstablished ? $0.peerCertificate : nil }
    }

    /// Whether TLS began with a ticket of an earlier connection.
    var isResumed: Bool { tls?.isResumed ?? false }

    /// Begins once the connection is established.
    /// - Parameter server: what a client connects to; nil for a server.
    func startTLS(_ settings: TLSSettings, connectingTo server: HostPort?) {
        guard let tls = TLSSession(settings.current, connectingTo: server) else {
            return close(
                error: handshakeFailure(
                    "cannot start TLS: out of memory, or \(server?.host ?? "it") is not a valid name for a certificate")
            )
        }
        self.tls = tls
        startTimer(Self.handshakeTimeout) { stream in
            stream.close(error: stream.handshakeFailure("no TLS handshake within \(Self.handshakeTimeout)"))
        }
        if server != nil { awaitHandshakeTurn(tls) }
    }

    func didReceiveSealed(_ bytes: UnsafeRawBufferPointer, _ tls: TLSSession) {
        guard !tls.hasFailed else { return }
        if tls.isEstablished {
            if state == .open { tls.withInput(bytes) { deliver(tls) } }
            return
        }
        tls.held += bytes
        guard tls.hasBegun || recognize(tls) else { return }
        awaitHandshakeTurn(tls)
    }

    private func awaitHandshakeTurn(_ tls: TLSSession) {
        tls.hasBegun = true
        guard !tls.awaitsTurn, let handshakes = loop.openHandles?.handshakes else { return }
        tls.awaitsTurn = true
        handshakes.run(self, isNew: !tls.hasAdvanced)
        updateReading()
    }

    /// Called by the loop's queue of handshakes.
    func takeHandshakeTurn() {
        guard let tls, state == .open || state == .finishing else { return }
        tls.awaitsTurn = false
        let held = tls.held
        tls.held = []
        held.withUnsafeBytes { bytes in
            tls.withInput(bytes) {
                switch tls.advance() {
                case .needsInput: break
                case .done: didFinishHandshake(tls)
                case .failed(let why): closeAfterSaying(handshakeFailure(why))
                }
            }
        }
        updateReading()
        if hasUnsent { flushLater() }
    }

    private func didFinishHandshake(_ tls: TLSSession) {
        // A stream that finishes has a time limit of its own.
        if state == .open { timer?.clear() }
        if tls.server != nil { delegate?.streamDidOpen() }
        if state == .open { deliver(tls) }
    }

    /// All of one read at once, as without TLS: the delegate may pause behind it.
    private func deliver(_ tls: TLSSession) {
        guard let buffer = loop.openHandles?.plainBuffer else { return }
        while state == .open {
            let (count, end) = tls.read(into: buffer)
            if count > 0 { delegate?.streamDidReceive(UnsafeRawBufferPointer(rebasing: buffer[..<count]).bytes) }
            if tls.hasOutput { flushLater() }
            switch end {
            case nil where count == buffer.count: continue
            case nil: return
            case .orderly: return didReadEnd()
            case .failed(let why):
                // A server of TLS 1.3 looks at the client's certificate when the client already takes it for open.
                return closeAfterSaying(handshakeFailure(why))
            }
        }
    }

    /// Looks at a connection's first bytes.
    /// - Returns: whether they are TLS; where they are not, or are too few, all is done.
    private func recognize(_ tls: TLSSession) -> Bool {
        let options = tls.context.options
        if options.acceptsPlain {
            switch TLSRecord.isClientHello(tls.held) {
            case nil: return false
            case true?: return true
            case false?:
                self.tls = nil
                timer?.clear()
                updateReading()
                if hasUnsent { flushLater() }
                if state == .open { tls.held.withUnsafeBytes { delegate?.streamDidReceive($0.bytes) } }
                return false
            }
        }
        if tls.held.first == 22 { return true }
        let failure = handshakeFailure(
            "the client does not speak TLS, which this port requires; enable TLS on the client")
        self.tls = nil
        filling.removeAll()
        let answer = options.protocols.contains("http/1.1") ? Self.plainHTTPRefusal(loop.wallNow) : TLSRecord.refusal
        filling.append(answer.span.bytes)
        closeAfterSaying(failure)
        return false
    }

    private static func plainHTTPRefusal(_ time: WallTime) -> [UInt8] {
        let response = HTTPProblem(400, "this port speaks HTTPS; use https://").response
        return HTTPResponseWriter.head(of: response, keepAlive: false, time: time) + response.body
    }

    /// The error of a connection that does not come about.
    func handshakeFailure(_ why: String) -> NetworkError {
        tls?.context.options.didFail?(remoteAddress, why)
        var error = NetworkError(.connectFailed, "\(remoteAddress): \(why)")
        error.isOfTLS = true
        return error
    }

    /// The other end closed without TLS's last word, which every end of ours says.
    func didCutOff(_ tls: TLSSession) {
        if tls.isEstablished {
            close(error: NetworkError(.connectionLost, "\(remoteAddress): the connection was cut off"))
        } else if tls.server != nil {
            close(
                error: handshakeFailure(
                    "the server closed the connection during the TLS handshake; it does not speak TLS, or is too busy"))
        } else if tls.hasBegun {
            close(
                error: handshakeFailure("the client disconnected during the TLS handshake; see its log for the reason"))
        } else {
            // A look whether the port is open, as balancers and probes take.
            delegate?.streamDidEnd()
        }
    }
}
