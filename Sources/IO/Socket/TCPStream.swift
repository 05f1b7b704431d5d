import CLibuv

/// One TCP connection as a stream of bytes; here, and nowhere else, bytes of connections enter and
/// leave the process.
///
/// What is written during one pass of the loop leaves in one system call at its end. Confined to
/// the loop.
///
/// `@unchecked Sendable`: every method begins on the loop, which `preconditionOnLoop` or libuv's
/// callbacks ensure.
package final class TCPStream: LoopResource, @unchecked Sendable {
    enum State {
        /// Can transition to: open, closing.
        case connecting
        /// Can transition to: finishing, closing.
        case open
        /// Writes what waits and throws away what arrives. Can transition to: closing.
        case finishing
        /// Can transition to: closed.
        case closing
        case closed
    }

    package let loop: EventLoop
    package internal(set) var remoteAddress: String
    /// Kept until the last call.
    package var delegate: (any TCPStreamDelegate)?

    var state = State.connecting
    var handle: UnsafeMutablePointer<uv_tcp_t>?
    private var handleIsClosing = false
    /// While connecting.
    var race: ConnectionRace?
    private var closeError: NetworkError?
    private(set) var timer: DeadlineTimer?
    /// Nil where bytes travel as they are.
    var tls: TLSSession?

    private var wantsReading = false
    private var isReading = false
    private var hasEnded = false

    var filling = WriteBuffer()
    /// On its way to the system; belongs to libuv while `isWriting`.
    private var inFlight = WriteBuffer()
    private var isWriting = false
    private var isFlushScheduled = false
    private var wasFoundFull = false
    private let writeRequest = UnsafeMutablePointer<uv_write_t>.allocate(capacity: 1)
    private let shutdownRequest = UnsafeMutablePointer<uv_shutdown_t>.allocate(capacity: 1)
    private var isShutDown = false

    init(loop: EventLoop, remoteAddress: String) {
        self.loop = loop
        self.remoteAddress = remoteAddress
        // Nothing reads it before libuv has written it.
        writeRequest.initialize(to: uv_write_t())
        shutdownRequest.initialize(to: uv_shutdown_t())
    }

    deinit {
        writeRequest.deallocate()
        shutdownRequest.deallocate()
    }

    // MARK: Reading

    /// After an accept; outgoing connections read from the start.
    package func resumeReading() {
        loop.preconditionOnLoop()
        wantsReading = true
        updateReading()
    }

    package func pauseReading() {
        loop.preconditionOnLoop()
        guard state == .open else { return }
        wantsReading = false
        updateReading()
    }

    /// Reads what the delegate wants, and of a handshake one step at a time.
    func updateReading() {
        guard state == .open || state == .finishing, let handle else { return }
        let isHandshaking = tls.map { !$0.isEstablished && !$0.hasFailed } ?? false
        let mustRead = !hasEnded && (isHandshaking ? tls?.awaitsTurn == false : wantsReading)
        guard mustRead != isReading else { return }
        isReading = mustRead
        guard mustRead else {
            _ = asStream(handle) { uv_read_stop($0) }
            return
        }
        let result = asStream(handle) { stream in
            uv_read_start(
                stream,
                { handle, _, buffer in
                    guard let handles = eventLoop(handle!.pointee.loop).openHandles else { return }
                    buffer?.pointee = uv_buf_t(
                        base: handles.readBuffer.baseAddress?.assumingMemoryBound(to: CChar.self),
                        len: handles.readBuffer.count)
                },
                { handle, count, buffer in
                    TCPStream.of(handle!.pointee.data).didRead(count, buffer!.pointee.base)
                })
        }
        if result != 0 { close(error: lost(result)) }
    }

    private func didRead(_ count: Int, _ base: UnsafeMutablePointer<CChar>?) {
        guard state == .open || state == .finishing else { return }
        if count > 0 {
            let bytes = UnsafeRawBufferPointer(start: base, count: count)
            if let tls { return didReceiveSealed(bytes, tls) }
            if state == .open { delegate?.streamDidReceive(bytes.bytes) }
        } else if count == Int(UV_EOF.rawValue) {
            if let tls, state == .open {
                hasEnded = true
                isReading = false
                return didCutOff(tls)
            }
            didReadEnd()
        } else if let tls, state == .open, tls.server != nil, !tls.isEstablished {
            didCutOff(tls)
        } else if count < 0 {
            close(error: state == .finishing ? nil : lost(Int32(count)))
        }
    }

    func didReadEnd() {
        hasEnded = true
        updateReading()
        if state == .open {
            delegate?.streamDidEnd()
        } else if isShutDown {
            close()
        }
    }

    // MARK: Writing

    /// Bytes that wait or are being written.
    package var queuedBytes: Int { filling.count + inFlight.count }

    /// Asking announces interest: `streamIsWritable` follows if the answer is true.
    package var isWriteQueueFull: Bool {
        guard queuedBytes > Self.writeQueueLimit else { return false }
        wasFoundFull = true
        return true
    }

    /// Takes the bytes, whatever waits; who writes much asks `isWriteQueueFull` first. Drops them
    /// unless open.
    package func write(_ bytes: RawSpan) {
        loop.preconditionOnLoop()
        guard state == .open else { return }
        filling.append(bytes)
        flushLater()
    }

    func flushLater() {
        guard !isFlushScheduled, !isWriting else { return }
        isFlushScheduled = true
        loop.flushLater(self)
    }

    /// Writes what waits. Called by the loop at the end of a pass.
    func flush() {
        isFlushScheduled = false
        guard state == .open || state == .finishing, !isWriting, let handle else { return }
        while seal(), hasOutgoing {
            exchangeOutgoing()
            var buffer = Self.buffer(inFlight)
            let written = asStream(handle) { uv_try_write($0, &buffer, 1) }
            if written >= 0 {
                inFlight.consume(Int(written))
            } else if written != UV_EAGAIN.rawValue {
                return didFailToWrite(written)
            }
            guard inFlight.isEmpty else { return writeLater(handle) }
            // The memory is used again by the next bytes.
            exchangeOutgoing()
        }
        didDrain()
    }

    /// Leaves to libuv what the system did not take at once.
    private func writeLater(_ handle: UnsafeMutablePointer<uv_tcp_t>) {
        var buffer = Self.buffer(inFlight)
        isWriting = true
        let result = asStream(handle) { stream in
            uv_write(writeRequest, stream, &buffer, 1) { request, status in
                TCPStream.of(request!.pointee.handle.pointee.data).didWrite(status)
            }
        }
        if result != 0 {
            isWriting = false
            close(error: lost(result))
        }
    }

    /// Has TLS make of what waits what is to be sent, a part at a time where it is much.
    /// - Returns: false where that broke the connection.
    private func seal() -> Bool {
        guard let tls, tls.isEstablished else { return true }
        guard tls.seal(&filling) else {
            close(error: lost(UV_EPIPE.rawValue))
            return false
        }
        if state == .finishing, filling.isEmpty { tls.sayGoodbye() }
        return true
    }

    private var hasOutgoing: Bool { tls.map(\.hasOutput) ?? !filling.isEmpty }

    private func exchangeOutgoing() {
        if let tls { swap(&tls.output, &inFlight) } else { swap(&filling, &inFlight) }
    }

    /// What could go out now; during a handshake that is not what the delegate wrote.
    var hasUnsent: Bool { hasOutgoing || tls?.isEstablished == true && !filling.isEmpty }

    private func didWrite(_ status: Int32) {
        isWriting = false
        inFlight.removeAll()
        guard state == .open || state == .finishing else { return }
        guard status == 0 else { return didFailToWrite(status) }
        didDrain()
    }

    /// A server of TLS 1.3 may refuse a client's certificate and be gone before the client has written its first bytes.
    /// The reason is still to be read, and so is the end of the connection, which closes the stream.
    private func didFailToWrite(_ status: Int32) {
        let isGone = [UV_EPIPE.rawValue, UV_ECONNRESET.rawValue].contains(status)
        guard isGone, tls?.server != nil, isReading else { return close(error: lost(status)) }
        inFlight.removeAll()
        filling.removeAll()
    }

    private func didDrain() {
        guard state == .open || state == .finishing else { return }
        if hasUnsent { flushLater() } else if state == .finishing, queuedBytes == 0 { return shutDownWriting() }
        if wasFoundFull, queuedBytes <= Self.writeQueueLowMark {
            wasFoundFull = false
            delegate?.streamIsWritable()
        }
    }

    private static func buffer(_ bytes: borrowing WriteBuffer) -> uv_buf_t {
        uv_buf_t(base: bytes.pointer?.assumingMemoryBound(to: CChar.self), len: bytes.count)
    }

    // MARK: Closing

    /// Closes at once and drops what waits; the delegate hears of it later. Idempotent.
    package func close(error: NetworkError? = nil) {
        loop.preconditionOnLoop()
        guard state != .closing, state != .closed else { return }
        sayGoodbye()
        state = .closing
        closeError = closeError ?? error
        timer?.clear()
        race?.cancel()
        race = nil
        guard handle != nil else {
            // Nothing is connected yet, or the address was invalid.
            return loop.executeAlways { self.didClose() }
        }
        closeHandle()
    }

    /// Writes what waits, then closes. Whatever arrives is thrown away. Idempotent.
    package func closeAfterWriting() {
        loop.preconditionOnLoop()
        guard state == .open else { return close() }
        if let tls, !tls.isEstablished, filling.isEmpty { return close() }
        resumeReading()
        guard state == .open else { return }
        finish(within: Self.lastWriteTimeout)
    }

    private func finish(within limit: Duration) {
        state = .finishing
        startTimer(limit) { $0.close() }
        flushLater()
    }

    /// Closes with `error`, once the other end has been told by what waits.
    func closeAfterSaying(_ error: NetworkError) {
        guard state == .open || state == .finishing else { return }
        closeError = closeError ?? error
        if tls != nil { filling.removeAll() }
        guard hasUnsent, !hasEnded else { return close() }
        resumeReading()
        if state == .open || state == .finishing { finish(within: Self.refusalTimeout) }
    }

    /// Without it the other end would take the connection for cut off. Where bytes are being written it cannot be said.
    private func sayGoodbye() {
        guard let tls, let handle, state == .open || state == .finishing, !isWriting else { return }
        tls.sayGoodbye()
        guard tls.hasOutput else { return }
        var buffer = Self.buffer(tls.output)
        _ = asStream(handle) { uv_try_write($0, &buffer, 1) }
    }

    func loopWillStop() { close(error: NetworkError(.shutDown, "the loop \(loop.name) is stopping")) }

    private func shutDownWriting() {
        guard !isShutDown, let handle else { return }
        isShutDown = true
        if hasEnded { return close() }
        startTimer(closeError == nil ? Self.lingerTimeout : Self.refusalTimeout) { $0.close() }
        let result = asStream(handle) { uv_shutdown(shutdownRequest, $0) { _, _ in } }
        if result != 0 { close() }
    }

    private func closeHandle() {
        guard let handle, !handleIsClosing else { return }
        handleIsClosing = true
        closeTCP(handle) { handle in
            let stream = TCPStream.of(handle!.pointee.data)
            handle?.deallocate()
            stream.handleDidClose()
        }
    }

    private func handleDidClose() {
        handle = nil
        handleIsClosing = false
        didClose()
    }

    private func didClose() {
        state = .closed
        filling.removeAll()
        let delegate = self.delegate
        self.delegate = nil
        loop.unregister(self)
        delegate?.streamDidClose(closeError)
    }

    func startTimer(_ duration: Duration, _ expired: @escaping (TCPStream) -> Void) {
        timer?.clear()
        let timer = DeadlineTimer(loop: loop) { [weak self] in
            if let self { expired(self) }
        }
        timer.set(after: duration)
        self.timer = timer
    }

    func lost(_ code: Int32) -> NetworkError {
        NetworkError(.connectionLost, "\(remoteAddress): \(uvErrorText(code))")
    }
}
