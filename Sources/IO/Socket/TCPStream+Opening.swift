import CLibuv

extension TCPStream {
    /// Starts to connect to "host:port"; every address of a name is tried in turn. The outcome is
    /// heard later, also that of an invalid address or of a loop that has shut down.
    /// - Parameter tls: nil for bytes that travel as they are.
    package static func connect(
        to address: String, loop: EventLoop, tls: TLSSettings? = nil, delegate: any TCPStreamDelegate
    ) -> TCPStream {
        let stream = TCPStream(loop: loop, remoteAddress: address)
        stream.delegate = delegate
        stream.startConnecting(address, tls)
        return stream
    }

    /// Takes a waiting connection from a listener; nil if it is already gone.
    static func accept(
        from listener: UnsafeMutablePointer<uv_stream_t>, loop: EventLoop, tls: TLSSettings?
    ) -> TCPStream? {
        let stream = TCPStream(loop: loop, remoteAddress: "unknown")
        guard let handles = loop.openHandles, let handle = stream.openHandle(handles) else {
            return nil
        }
        guard asStream(handle, { uv_accept(listener, $0) }) == 0 else {
            stream.close()
            return nil
        }
        stream.didEstablish(handle)
        if let tls { stream.startTLS(tls, connectingTo: nil) }
        return stream
    }

    private func startConnecting(_ address: String, _ tls: TLSSettings?) {
        loop.preconditionOnLoop()
        guard loop.openHandles != nil else {
            return close(error: NetworkError(.shutDown, "the loop \(loop.name) has stopped"))
        }
        loop.register(self)
        do throws(NetworkError) {
            let target = try HostPort(address)
            startTimer(Self.connectTimeout) { stream in
                stream.close(
                    error: stream.connectFailure("no answer within \(Self.connectTimeout)"))
            }
            if let numeric = SocketAddress(numeric: target) {
                connect(to: target, at: [numeric], tls)
            } else {
                NameLookup.start(target, on: loop) { self.didLookUp(target, $0, tls) }
            }
        } catch {
            close(error: error)
        }
    }

    private func didLookUp(
        _ target: HostPort, _ result: Result<[SocketAddress], NetworkError>, _ tls: TLSSettings?
    ) {
        guard state == .connecting else { return }
        switch result {
        case .success(let addresses): connect(to: target, at: addresses, tls)
        case .failure(let error): close(error: error)
        }
    }

    private func connect(to target: HostPort, at addresses: [SocketAddress], _ tls: TLSSettings?) {
        let race = ConnectionRace(addresses, on: loop) { [weak self] result in self?.didConnect(to: target, result, tls)
        }
        self.race = race
        race.start()
    }

    private func didConnect(
        to target: HostPort, _ result: Result<ConnectionRace.Handle, ConnectionRace.ConnectionFailure>,
        _ tls: TLSSettings?
    ) {
        race = nil
        switch result {
        case .success(let handle):
            timer?.clear()
            take(handle)
            didEstablish(handle)
            if let tls { startTLS(tls, connectingTo: target) } else { delegate?.streamDidOpen() }
            resumeReading()
        case .failure(let failure): close(error: connectFailure(failure.reason))
        }
    }

    private func didEstablish(_ handle: UnsafeMutablePointer<uv_tcp_t>) {
        state = .open
        closeInForks(handle, true)
        uv_tcp_nodelay(handle, 1)
        let peer = SocketAddress { address, size in uv_tcp_getpeername(handle, address, size) }
        if let peer { remoteAddress = peer.description }
    }

    private func openHandle(_ handles: LoopHandles) -> UnsafeMutablePointer<uv_tcp_t>? {
        let handle = UnsafeMutablePointer<uv_tcp_t>.allocate(capacity: 1)
        handle.initialize(to: uv_tcp_t())
        guard uv_tcp_init(handles.uv, handle) == 0 else {
            handle.deallocate()
            return nil
        }
        take(handle)
        return handle
    }

    private func take(_ handle: UnsafeMutablePointer<uv_tcp_t>) {
        // The loop holds the stream while it is registered, which is as long as the handle is open.
        handle.pointee.data = Unmanaged.passUnretained(self).toOpaque()
        self.handle = handle
        loop.register(self)
    }

    private func connectFailure(_ why: String) -> NetworkError {
        NetworkError(.connectFailed, "\(remoteAddress): \(why)")
    }

    static func of(_ data: UnsafeMutableRawPointer) -> TCPStream {
        Unmanaged<TCPStream>.fromOpaque(data).takeUnretainedValue()
    }
}
