package import FlotillaAPI
import FlotillaIO
import FlotillaRouting
import FlotillaValues
package import FlotillaWorkflows

extension Node {
    /// The HTTP API for the program that this node is part of, which may do everything.
    package var ownAPI: HTTPAPI {
        HTTPAPI(
            node: self, table: .all, access: AccessControl(directory: nil),
            inputBytesMax: configuration.limits.inputBytesMax)
    }

    /// Gives this node's runs to other nodes while its workflow code does not respond. Repeat the call meanwhile.
    package func setStalled(_ isStalled: Bool) { current?.engines.setStalled(isStalled) }

    /// Makes starts wait behind the backlog of the workflow code. Call it once the node is ready.
    package func paceStarts(by backlog: HostBacklog) {
        current?.engines.context.backlog.withLock { $0 = backlog }
    }
}

/// The network of a node that no peer can connect to.
struct ClosedNetwork: Network {
    let base: any Network

    private final class Listener: NetworkListener {
        let address: String
        init(_ address: String) { self.address = address }
        func close() {}
    }

    func listen(
        on address: String, loop: any Loop, accept: @escaping @Sendable (any FrameConnection) -> Void
    ) throws(NetworkError) -> any NetworkListener {
        Listener(address)
    }

    func connect(to address: String, loop: any Loop, delegate: any FrameConnectionDelegate) -> any FrameConnection {
        base.connect(to: address, loop: loop, delegate: delegate)
    }
}
