import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

/// Sends requests over a client's connection, and turns a long wait into a series of short ones.
final class RemoteChannel: RequestChannel {
    /// The longest wait of one request. A node keeps waiting for so long after the client has given up.
    private static let waitMax: Duration = .seconds(10)

    private let connection: ClientConnection
    private let loop: any Loop

    init(_ connection: ClientConnection, loop: any Loop) {
        (self.connection, self.loop) = (connection, loop)
    }

    func start(_ start: ClientStart) async throws -> StartedRun {
        let answer = try await connection.request(
            ClientStart.name, start.encoded, isRepeatable: true, timeout: FlotillaClient.timeLimit)
        return try decode { try StartedRun(decodingForClients: answer) }
    }

    func outcome(of id: String, timeout: Duration?) async throws -> WorkflowOutcome? {
        func isPending(_ outcome: WorkflowOutcome?) -> Bool { outcome == nil }
        let outcome = try await poll(for: timeout, while: isPending) { wait in
            let answer = try await connection.request(
                ClientResult.name, ClientResult(id: id, wait: wait).encoded, isRepeatable: true,
                timeout: wait + FlotillaClient.timeLimit)
            return try decode { try ClientOutcome(decoding: answer) }.outcome
        }
        guard case .failed(let failure) = outcome else { return outcome }
        // The outcome lacks the workflow's own error. An older node cannot add it, and the run may have been retried.
        let detailed = try? await send(Requests.Failure(id: id)).failure
        try Task.checkCancellation()
        return .failed(detailed.flatMap { $0 == failure ? $0 : nil } ?? failure)
    }

    func perform<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply {
        try await send(identified(request))
    }

    func wait<Request: WaitingRequest>(for request: Request) async throws -> Request.Reply {
        var request = identified(request)
        return try await poll(for: request.timeout, while: Request.isPending) { wait in
            request.timeout = wait
            return try await send(request)
        }
    }

    private func identified<Request: WorkflowRequest>(_ request: Request) -> Request {
        var request = request
        request.identify(by: uuidText(high: .random(in: .min ... .max), low: .random(in: .min ... .max)))
        return request
    }

    private func send<Request: WorkflowRequest>(_ request: Request) async throws -> Request.Reply {
        let body = try encodeValue(request, "the request '\(request.route)'", isCompared: false)
        let answer = try await connection.request(
            request.route, body, isRepeatable: request.isRepeatable, timeout: request.wait + FlotillaClient.timeLimit)
        return try decode { try JSONCoding.decode(Request.Reply.self, from: answer) }
    }

    private func poll<Reply>(
        for timeout: Duration?, while isPending: (Reply) -> Bool, _ ask: (_ wait: Duration) async throws -> Reply
    ) async throws -> Reply {
        let deadline = timeout.map { loop.now.advanced(by: $0) }
        while true {
            let left = deadline.map { max(.zero, loop.now.duration(to: $0)) }
            let reply = try await ask(min(left ?? Self.waitMax, Self.waitMax))
            guard isPending(reply), deadline.map({ loop.now < $0 }) ?? true else { return reply }
        }
    }

    private func decode<Value>(_ body: () throws -> Value) throws -> Value {
        do {
            return try body()
        } catch {
            throw WorkflowError(.unexpectedAnswer, "cannot decode a response: \(error)")
        }
    }
}
