import FlotillaActors
package import FlotillaIO
import FlotillaValues
public import FlotillaWorkflows

/// A client of a fleet, for a process that is not a node. Its methods are those of ``WorkflowClient``.
///
/// The client multiplexes concurrent requests over one connection to one of the given nodes. Any node can serve
/// requests for the whole fleet. If that node stops or becomes unreachable, the client connects to the next one and
/// resends the unanswered requests, without repeating their effects.
///
/// Controls, prunes, changes of schedules and queues, and starts that may reuse an ID are never resent. If their answer
/// is lost, they throw `WorkflowError` with `unavailable`, and may or may not have taken effect. Any request throws
/// `unavailable` if no node answers within `timeLimit`, and `rejected` if the client's role does not allow it.
public final class FlotillaClient: WorkflowClient {
    /// The maximum time that a request waits for a node to answer.
    public static let timeLimit: Duration = .seconds(30)

    private let connection: ClientConnection
    public let channel: WorkflowChannel

    fileprivate init(_ addresses: [String], token: String?, loop: any Loop, network: any Network) {
        connection = ClientConnection(addresses, token: token, loop: loop, network: network)
        channel = WorkflowChannel(RemoteChannel(connection, loop: loop))
    }

    fileprivate func start() async { await connection.start() }
    fileprivate func stop() async { await connection.stop() }

    /// Starts a workflow by name, with a JSON input.
    /// - Parameter version: the workflow version. Nil uses the version of the existing run with this ID, or else the
    ///   newest.
    public func start(
        type: String, version: UInt32? = nil, id: String, input: [UInt8], attributes: [String: String] = [:]
    ) async throws -> StartedRun {
        try await channel.base.start(
            ClientStart(type: type, version: version, id: id, input: input, attributes: attributes))
    }

    /// Asks whatever the node at the other end knows.
    package func request(
        _ name: String, _ body: [UInt8], isRepeatable: Bool, timeout: Duration = timeLimit
    ) async throws -> [UInt8] {
        try await connection.request(name, body, isRepeatable: isRepeatable, timeout: timeout)
    }
}

/// Connects to a fleet for the duration of `body`, and returns the result of `body`.
///
/// When this function returns, the client's thread has ended and its connection is closed. Requests that were still
/// pending have failed with `stopped`.
/// - Parameter addresses: the client addresses of nodes (`NodeConfiguration.clients`), each as "host:port". One is
///   enough. With several, the client can fail over to another node.
/// - Throws: the error of `body`; `WorkflowError` with `unavailable` if `addresses` is empty; `LoopError` if a thread
///   cannot be created. An unreachable node causes no error until you make a request.
public func withFlotillaClient<Result: Sendable>(
    _ addresses: [String], _ body: (FlotillaClient) async throws -> Result
) async throws -> Result {
    try await withFlotillaClient(addresses, token: nil, network: TCPNetwork(), body)
}

/// Connects to a fleet over TLS for the duration of `body`, and returns the result of `body`.
/// - Parameters:
///   - addresses: the client addresses of nodes, each as "host:port".
///   - certificates: the CAs that the client trusts, and optionally its own certificate for mTLS.
///   - token: a token from `flotilla token create`. Pass nil if the client has a certificate.
/// - Throws: the same errors as without TLS; also `WorkflowError` with `unavailable` if a certificate file is invalid.
public func withFlotillaClient<Result: Sendable>(
    _ addresses: [String], certificates: ClientCertificates, token: String? = nil,
    _ body: (FlotillaClient) async throws -> Result
) async throws -> Result {
    let settings: TLSSettings
    do throws(TLSCredentialsError) {
        settings = TLSSettings(try certificates.credentials, options: .frames)
    } catch {
        throw WorkflowError(.unavailable, error.message)
    }
    return try await withFlotillaClient(addresses, token: token, network: TCPNetwork(tls: settings), body)
}

private func withFlotillaClient<Result: Sendable>(
    _ addresses: [String], token: String?, network: TCPNetwork, _ body: (FlotillaClient) async throws -> Result
) async throws -> Result {
    let loop = EventLoop(name: "flotilla-client")
    try loop.start()
    do {
        let result = try await withFlotillaClient(addresses, token: token, loop: loop, network: network, body)
        await loop.shutdown()
        return result
    } catch {
        await loop.shutdown()
        throw error
    }
}

/// The same on a given loop and network.
package func withFlotillaClient<Result: Sendable>(
    _ addresses: [String], token: String? = nil, loop: any Loop, network: any Network,
    _ body: (FlotillaClient) async throws -> Result
) async throws -> Result {
    guard !addresses.isEmpty else {
        throw WorkflowError(.unavailable, "the client needs the address of at least one node")
    }
    let client = FlotillaClient(addresses, token: token, loop: loop, network: network)
    await client.start()
    do {
        let result = try await body(client)
        await client.stop()
        return result
    } catch {
        await client.stop()
        throw error
    }
}
