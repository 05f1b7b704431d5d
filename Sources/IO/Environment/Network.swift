/// The network between peers. Frames are sent and received whole, and delivery is not guaranteed.
public protocol Network: Sendable {
    /// Accepts connections on `address` ("host:port"; port 0 takes a free one). Loop only.
    /// - Parameter accept: called on the loop for each connection; it must set the connection's `delegate`.
    func listen(
        on address: String, loop: any Loop, accept: @escaping @Sendable (any FrameConnection) -> Void
    ) throws(NetworkError) -> any NetworkListener
    /// Starts to connect, and reports the outcome to the delegate later. Loop only.
    func connect(to address: String, loop: any Loop, delegate: any FrameConnectionDelegate) -> any FrameConnection
}

public protocol NetworkListener: AnyObject, Sendable {
    /// The bound address, including the port that was chosen.
    var address: String { get }
    /// Stops accepting. Loop only; idempotent.
    func close()
}

/// One connection that carries frames. Confined to its loop.
public protocol FrameConnection: AnyObject, Sendable {
    var delegate: (any FrameConnectionDelegate)? { get set }
    /// The other end, for logs.
    var remoteAddress: String { get }
    /// The peer's identity, as certified by a trusted CA. It is available from the first frame on, and is nil without
    /// TLS.
    var peerCertificate: PeerCertificate? { get }
    /// Queues a frame's payload. The connection adds the length and the checksum.
    /// - Returns: false if more than `writeQueueLimit` bytes are queued. The payload is then not queued, and the caller
    ///   must keep or drop it.
    func send(_ payload: [UInt8]) -> Bool
    /// Passes queued frames to the operating system now, instead of at the end of the loop iteration.
    func flush()
    /// Closes the connection immediately. The delegate later gets `connectionDidClose` exactly once, on the loop.
    /// Idempotent.
    func close()
}

extension FrameConnection {
    public func flush() {}
    public var peerCertificate: PeerCertificate? { nil }
}

/// Called on the connection's loop.
public protocol FrameConnectionDelegate: AnyObject, Sendable {
    /// An outgoing connection is established. Not called for accepted ones.
    func connectionDidOpen(_ connection: any FrameConnection)
    /// One frame's payload, whole and with a matching checksum.
    func connection(_ connection: any FrameConnection, didReceive payload: [UInt8])
    /// The write queue fell below its low mark after `send` had returned false.
    func connectionIsWritable(_ connection: any FrameConnection)
    /// The last call. `error` is nil for an orderly end of either side.
    func connectionDidClose(_ connection: any FrameConnection, error: NetworkError?)
}

/// Why a connection or a listener failed.
public struct NetworkError: Error, Hashable, Sendable, CustomStringConvertible {
    public enum Code: String, Sendable {
        case invalidAddress, addressInUse, connectFailed, connectionLost, idle
        case frameTooLong, frameDamaged, frameCut
        case shutDown
    }
    public var code: Code
    public var message: String
    /// Somebody has to see to it: the two ends do not trust each other, or one of them does not speak TLS.
    package var isOfTLS = false
    public init(_ code: Code, _ message: String) {
        self.code = code
        self.message = message
    }
    public var description: String { "\(code.rawValue): \(message)" }
}
