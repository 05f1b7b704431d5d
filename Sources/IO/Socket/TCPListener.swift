import CLibuv
import FlotillaPOSIX

/// Accepts TCP connections. Confined to its loop.
///
/// `@unchecked Sendable`: every method begins on the loop, which `preconditionOnLoop` or libuv's
/// callbacks ensure; `address` does not change.
package final class TCPListener: LoopResource, NetworkListener, @unchecked Sendable {
    /// Connections that the system holds until they are accepted; further ones wait at their
    /// senders.
    package static let backlog: Int32 = 511

    package let address: String
    private let loop: EventLoop
    private let tls: TLSSettings?
    private var accept: ((TCPStream) -> Void)?
    /// Called on the loop when the socket is closed; dropped then.
    var didClose: () -> Void = {}
    /// Nil while there are no descriptors; see `rest()`.
    private var handle: UnsafeMutablePointer<uv_tcp_t>? {
        willSet { closeHandleInForks(false) }
        didSet { closeHandleInForks(true) }
    }
    /// The same socket once more, so that it stays open while the handle is closed.
    private let spare: CInt

    /// Opens a listener. A name is looked up at once, which blocks the loop: listeners are opened
    /// when a node starts.
    /// - Parameters:
    ///   - tls: nil for bytes that travel as they are.
    ///   - accept: called on the loop; it sets the delegate. Reading starts afterwards, with the TLS handshake: what is
    ///     written before its end waits, and its failure closes the stream.
    package init(
        on address: String, loop: EventLoop, tls: TLSSettings? = nil, accept: @escaping (TCPStream) -> Void
    ) throws(NetworkError) {
        loop.preconditionOnLoop()
        guard tls.map({ !$0.credentials.chain.isEmpty }) ?? true else {
            throw NetworkError(
                .invalidAddress, "\(address): a server with TLS needs a certificate and a key of its own")
        }
        guard let handles = loop.openHandles else {
            throw NetworkError(.shutDown, "the loop \(loop.name) has stopped")
        }
        let target = try HostPort(address)
        guard let socketAddress = try NameLookup.now(target).first else {
            throw NetworkError(.invalidAddress, "\(address): the name has no address")
        }
        let handle = UnsafeMutablePointer<uv_tcp_t>.allocate(capacity: 1)
        handle.initialize(to: uv_tcp_t())
        let initialized = uv_tcp_init(handles.uv, handle)
        guard initialized == 0 else {
            handle.deallocate()
            throw NetworkError(.connectFailed, "\(address): \(uvErrorText(initialized))")
        }
        var result = socketAddress.withPointer { uv_tcp_bind(handle, $0, 0) }
        if result == 0 { result = Self.listen(handle) }
        var descriptor: CInt = -1
        if result == 0 {
            _ = asHandle(handle) { uv_fileno($0, &descriptor) }
            descriptor = fcntl(descriptor, F_DUPFD_CLOEXEC, 0)
            if descriptor < 0 { result = -errno }
        }
        guard result == 0 else {
            closeTCP(handle) { $0?.deallocate() }
            throw Self.failure(address, result)
        }
        spare = descriptor
        self.loop = loop
        self.tls = tls
        self.accept = accept
        self.handle = handle
        let bound = SocketAddress { address, size in uv_tcp_getsockname(handle, address, size) }
        self.address = bound?.description ?? address
        handle.pointee.data = Unmanaged.passUnretained(self).toOpaque()
        loop.register(self)
        Embedding.closeInForks(spare)
        closeHandleInForks(true)
    }

    private func closeHandleInForks(_ closes: Bool) {
        if let handle { closeInForks(handle, closes) }
    }

    package func close() {
        loop.preconditionOnLoop()
        guard accept != nil else { return }
        accept = nil
        Embedding.closeInForks(spare, false)
        closeHandleInForks(false)
        FlotillaPOSIX.close(spare)
        guard let handle else { return loop.executeAlways { self.finish() } }
        closeTCP(handle) { handle in
            let listener = TCPListener.of(handle!.pointee.data)
            handle?.deallocate()
            listener.finish()
        }
    }

    private func finish() {
        loop.unregister(self)
        didClose()
        didClose = {}
    }

    func loopWillStop() { close() }

    private func didArrive(_ status: Int32) {
        guard let accept, let handle else { return }
        guard status == 0 else { return rest() }
        guard let stream = asStream(handle, { TCPStream.accept(from: $0, loop: loop, tls: tls) }) else { return }
        accept(stream)
        stream.resumeReading()
    }

    /// How long no connection is accepted after one could not be.
    private static let restTime: Duration = .milliseconds(100)

    /// Mostly the process has no descriptor left. libuv would then try again and again and do nothing else, so the handle
    /// is closed for a moment; who connects meanwhile waits in the system's queue.
    private func rest() {
        guard let handle else { return }
        self.handle = nil
        closeTCP(handle) { $0?.deallocate() }
        goOnLater()
    }

    private func goOnLater() {
        _ = loop.schedule(at: loop.now.advanced(by: Self.restTime)) { [weak self] in self?.goOn() }
    }

    private func goOn() {
        guard accept != nil, let handles = loop.openHandles else { return }
        let copy = fcntl(spare, F_DUPFD_CLOEXEC, 0)
        guard copy >= 0 else { return goOnLater() }
        let handle = UnsafeMutablePointer<uv_tcp_t>.allocate(capacity: 1)
        handle.initialize(to: uv_tcp_t())
        guard uv_tcp_init(handles.uv, handle) == 0 else {
            handle.deallocate()
            FlotillaPOSIX.close(copy)
            return goOnLater()
        }
        handle.pointee.data = Unmanaged.passUnretained(self).toOpaque()
        var result = uv_tcp_open(handle, copy)
        if result != 0 { FlotillaPOSIX.close(copy) }
        if result == 0 { result = Self.listen(handle) }
        guard result == 0 else {
            closeTCP(handle) { $0?.deallocate() }
            return goOnLater()
        }
        self.handle = handle
    }

    private static func listen(_ handle: UnsafeMutablePointer<uv_tcp_t>) -> Int32 {
        asStream(handle) { stream in
            uv_listen(stream, backlog) { stream, status in
                TCPListener.of(stream!.pointee.data).didArrive(status)
            }
        }
    }

    private static func of(_ data: UnsafeMutableRawPointer) -> TCPListener {
        Unmanaged<TCPListener>.fromOpaque(data).takeUnretainedValue()
    }

    private static func failure(_ address: String, _ code: Int32) -> NetworkError {
        switch code {
        case UV_EADDRINUSE.rawValue:
            NetworkError(
                .addressInUse,
                "\(address) is in use by another process: stop it, or choose another port (0 picks a free one)"
            )
        case UV_EADDRNOTAVAIL.rawValue:
            NetworkError(
                .invalidAddress,
                "\(address) is not an address of this machine: use one of its addresses, or 0.0.0.0")
        default:
            NetworkError(.invalidAddress, "\(address): \(uvErrorText(code))")
        }
    }
}
