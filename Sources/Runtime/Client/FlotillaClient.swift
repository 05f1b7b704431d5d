import FlotillaActors
package import FlotillaIO
import FlotillaValues
public import FlotillaWorkflows

/// A client that starts workflows and waits for their results from a process that is not a node.
///
/// The client multiplexes concurrent requests over one connection to one of the given nodes. Any node can serve
/// requests for the whole fleet. If that node stops or becomes unreachable, the client connects to the next one and
/// resends the unanswered requests. Starts and waits are safe to resend.
public final class FlotillaClient: Sendable {
    /// The maximum time that a request waits for a node to answer.
    public static let timeLimit: Duration = .seconds(30)
    /// How long one wait for a run's end is; then the client asks again.
    private static let waitMax: Duration = .seconds(10)

    private let connection: ClientConnection
    private let loop: any Loop

    fileprivate init(_ addresses: [String], token: String?, loop: any Loop, network: any Network) {
        self.loop = loop
        connection = ClientConnection(addresses, token: token, loop: loop, network: network)
    }

    fileprivate func start() async { await connection.start() }
    fileprivate func stop() async { await connection.stop() }

    /// Starts a workflow, or returns the existing run that has the same ID and an equal input.
    ///
    /// This method returns after the start is durable on a quorum.
    /// - Parameters:
    ///   - id: the workflow ID, which makes the start idempotent. The client resends the start if a node fails before
    ///     it answers. `StartedRun.existed` can then be true for a run that this call created.
    ///   - attributes: keys and values by which you can filter lists.
    /// - Throws: the same `WorkflowError`s as `Node.start`, and `unavailable` if no node answered within `timeLimit`;
    ///   `CancellationError`.
    public func start<Input, Output>(
        _ workflow: Workflow<Input, Output>, id: String, input: Input, attributes: [String: String] = [:]
    ) async throws -> WorkflowRun<Output> {
        let started = try await start(
            type: workflow.type.name, version: workflow.type.version, id: id,
            input: try encodeValue(input, "the input of \(workflow.type)"), attributes: attributes)
        return WorkflowRun(started) { [self] timeout in
            try await result(of: id, as: Output.self, timeout: timeout)
        }
    }

    /// Starts a workflow that takes no input.
    @discardableResult
    public func start<Output>(
        _ workflow: Workflow<NoInput, Output>, id: String, attributes: [String: String] = [:]
    ) async throws -> WorkflowRun<Output> {
        try await start(workflow, id: id, input: NoInput(), attributes: attributes)
    }

    /// Starts a workflow by name, with a JSON input.
    /// - Parameter version: the workflow version. Nil uses the version of the existing run with this ID, or else the
    ///   newest.
    public func start(
        type: String, version: UInt32? = nil, id: String, input: [UInt8], attributes: [String: String] = [:]
    ) async throws -> StartedRun {
        let start = ClientStart(type: type, version: version, id: id, input: input, attributes: attributes)
        let answer = try await request(ClientStart.name, start.encoded, isRepeatable: true)
        return try decode { () throws(WireError) in try StartedRun(decodingForClients: answer) }
    }

    /// Waits for a run to finish, and returns its output. The run can have been started by any client at any time.
    /// - Parameter timeout: the maximum time to wait. Nil waits forever.
    /// - Throws: the same `WorkflowError`s as `Node.result`, and `unavailable`; `CancellationError`.
    public func result<Output: Decodable & Sendable>(
        of id: String, as type: Output.Type, timeout: Duration? = nil
    ) async throws -> Output {
        let deadline = timeout.map { loop.now.advanced(by: $0) }
        while true {
            let left = deadline.map { max(.zero, loop.now.duration(to: $0)) }
            let wait = min(left ?? Self.waitMax, Self.waitMax)
            let answer = try await request(
                ClientResult.name, ClientResult(id: id, wait: wait).encoded, isRepeatable: true,
                timeout: wait + Self.timeLimit)
            let outcome = try decode { () throws(WireError) in try ClientOutcome(decoding: answer) }.outcome
            if let outcome { return try outcome.value(of: id, as: type) }
            if let deadline, loop.now >= deadline {
                throw WorkflowError(.timedOut, "timed out waiting for workflow '\(id)'; it is still running")
            }
        }
    }

    /// Asks whatever the node at the other end knows.
    package func request(
        _ name: String, _ body: [UInt8], isRepeatable: Bool, timeout: Duration = timeLimit
    ) async throws -> [UInt8] {
        try await connection.request(name, body, isRepeatable: isRepeatable, timeout: timeout)
    }

    private func decode<Value>(_ body: () throws(WireError) -> Value) throws -> Value {
        do throws(WireError) {
            return try body()
        } catch {
            throw WorkflowError(.unexpectedAnswer, "cannot decode a response: \(error)")
        }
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
