import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// How a worker asks nodes: the one that answered last, and the next where it does not.
struct WorkerConnection: Sendable {
    /// With their schemes.
    private let addresses: [String]
    private let sender: CurlSender
    private let token: CallerToken
    private let current = Lock(0)

    private static let answerBytesMax = 64 << 20

    /// - Parameter hosts: such as "127.0.0.1:8001".
    init(_ hosts: [String], _ options: ParsedOptions) throws {
        let client = APIClient(options)
        let scheme = client.certificates == nil ? "http://" : "https://"
        addresses = hosts.map { $0.contains("://") ? $0 : scheme + $0 }
        token = client.token
        sender = try CurlSender.start(to: .all, certificates: client.certificates)
    }

    func close() async { await sender.shutdown() }

    /// Asks until a node answers: all calls may arrive twice.
    /// - Parameter limit: for one node's answer, beside what it is to wait.
    /// - Throws: `CommandError` for what is refused; `CancellationError`.
    func post(
        _ path: String, _ body: JSONText, wait: Duration = .zero, limit: Duration = .seconds(35)
    ) async throws -> JSONText {
        var (backoff, generator) = (Backoff(), SystemRandomNumberGenerator())
        while true {
            let (place, address) = current.withLock { ($0, addresses[$0 % addresses.count]) }
            var request = OutgoingRequest(address + path)
            request.headers = [("Content-Type", "application/json")] + (try token.headers())
            (request.body, request.timeout) = (body.bytes, limit + wait)
            (request.connectTimeout, request.answerBytesMax) = (.seconds(3), Self.answerBytesMax)
            do {
                let answer = try await sender.send(request)
                if (200..<300).contains(answer.status) {
                    return (try? JSONText(parsing: answer.body)) ?? .null
                }
                if answer.status == 409, path.hasPrefix("/v1/bodies") { throw WorkflowError.bodyIsOver }
                // A node of an earlier version knows nothing of workers.
                let isUnknown = answer.status == 404 && path.hasPrefix("/v1/workers")
                guard isUnknown || answer.status == 503 || answer.status == 429 else {
                    throw APIClient.problem((answer.status, answer.body))
                }
            } catch let error as OutgoingError {
                guard error.code != .invalidRequest else { throw CommandError(error.message) }
            }
            try Task.checkCancellation()
            let isFirst = current.withLock { current in
                if current == place { current += 1 }
                return current == addresses.count
            }
            if isFirst {
                Terminal.writeLine("no node responds at \(addresses.joined(separator: ", ")); retrying", to: .error)
            }
            try await Task.sleep(for: backoff.next(using: &generator))
        }
    }

    func exchange(_ request: BodyExchange, _ token: String) async throws -> [UInt8] {
        let answer = try await post(
            "/v1/bodies/\(token)", JSONText(parsing: JSONCoding.encode(request)), wait: BodyExchange.wait,
            limit: OwnerTasks.beatInterval)
        return try JSONCoding.decode([String: LinkBytes].self, from: answer.bytes)["bytes"]?.wrappedValue ?? []
    }
}
