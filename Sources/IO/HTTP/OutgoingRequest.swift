/// A request of this process to a server that is not its own.
package struct OutgoingRequest: Sendable {
    package var method = "POST"
    /// http or https.
    package var url: String
    package var headers: [(name: String, value: String)] = []
    package var body: [UInt8] = []
    /// For the name, the connection and the handshake.
    package var connectTimeout: Duration = .seconds(10)
    /// For the whole exchange.
    package var timeout: Duration = .seconds(30)
    /// So many redirects are followed.
    package var redirects = 0
    /// Names in lower case of the headers that a redirect does not take to another server.
    package var secretHeaders = ["authorization", "cookie"]
    /// What is longer is cut off: the answer is good without it.
    package var answerBytesMax = 4_096
    /// If false, the status is the answer: a body that is slow or breaks off is cut, and the request succeeds.
    package var needsBody = true

    package init(_ url: String) { self.url = url }
}

/// What a server said.
package struct OutgoingAnswer: Sendable {
    package var status: Int
    package var headers: [(name: String, value: String)]
    package var body: [UInt8]
    /// The server had more to say than `body`.
    package var isCut = false

    package init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// - Parameter name: in any case.
    package func header(_ name: String) -> String? {
        headers.first { $0.name.lowercased() == name.lowercased() }?.value
    }
}

/// Why a request has no answer.
package struct OutgoingError: Error, Hashable, Codable, Sendable, CustomStringConvertible {
    package enum Code: String, Codable, Sendable {
        /// Nothing that can be sent: the URL, a header.
        case invalidRequest
        /// The server's address is none that this process may speak to.
        case refusedAddress
        /// No such name, nobody listens there, or its certificate is wrong.
        case connectFailed
        case timedOut
        /// The connection broke, or the answer is no HTTP.
        case failed
    }
    package var code: Code
    package var message: String
    /// Whether the server may have got the request, all the same.
    package var mayHaveArrived: Bool

    package init(_ code: Code, _ message: String, mayHaveArrived: Bool) {
        self.code = code
        self.message = message
        self.mayHaveArrived = mayHaveArrived
    }

    package var description: String { "\(code.rawValue): \(message)" }
}

/// Sends requests to servers: libcurl in a process, what a test says in a simulation.
package protocol HTTPSender: Sendable {
    /// Ends early when the task is cancelled, with `failed`.
    func send(_ request: OutgoingRequest) async throws(OutgoingError) -> OutgoingAnswer
}
