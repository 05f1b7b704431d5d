package import FlotillaIO
import FlotillaValues

/// A request on its way through a proxy: the same for each node that is asked.
package struct ShardRequest: Sendable {
    /// Longer than a node waits for a majority, so that it can say what is wrong.
    private static let timeLimit: Duration = .seconds(35)
    /// What a node waits at most for something to happen.
    private static let waitMax: Duration = .seconds(60)
    /// After so long without an answer another node is asked, where there is one and the request may arrive twice.
    private static let patience: Duration = .seconds(5)
    /// For the connection and its handshake: nodes are near.
    private static let connectTimeout: Duration = .seconds(3)
    /// A longer answer is an error.
    package static let answerBytesMax = 64 << 20

    /// What belongs to one connection, and not to the request or its answer (RFC 9110, 7.6.1); the server counts
    /// bodies.
    private static let hopByHop: Set<String> = [
        "connection", "keep-alive", "proxy-connection", "proxy-authenticate", "proxy-authorization", "te", "trailer",
        "transfer-encoding", "upgrade", "content-length",
    ]

    package var method: String
    package var path: [String]
    package var query: [(name: String, value: String)]
    package var headers: [(name: String, value: String)]
    package var body: [UInt8]
    /// It does no more when it arrives twice.
    package var isRepeatable: Bool
    /// What the client lets a node wait for, such as a result.
    private var wait: Duration

    /// - Parameter proxy: how the proxy is called in `Via`.
    package init(_ request: HTTPRequest, by proxy: String) {
        // The server leaves the body out, and says how long it is.
        method = request.method == "HEAD" ? "GET" : request.method
        (path, query, body) = (request.segments, request.query, request.body)
        headers = Self.endToEnd(request.headers).filter { !["host", "expect", "sec-fetch-site"].contains($0.name) }
        // The proxy has checked the origin. A node could not, since the page's origin is the proxy's.
        if request.header("origin") != nil { headers.append(("Sec-Fetch-Site", "same-origin")) }
        headers.append(("Via", "1.1 \(proxy)"))
        isRepeatable = ["GET", "PUT", "DELETE", "OPTIONS"].contains(method)
        // Without a word of it nodes wait for the answers of updates and objects, and for the next part of a stream.
        let usual: Duration = path.last == "stream" ? .seconds(20) : path.count > 4 ? .seconds(10) : .zero
        wait = min(request.query("wait").flatMap { DurationText.parse($0) } ?? usual, Self.waitMax)
    }

    /// A GET of a path, with the same credentials.
    func lookUp(_ path: [String]) -> ShardRequest {
        var read = self
        (read.method, read.path, read.query, read.body) = ("GET", path, [], [])
        (read.isRepeatable, read.wait) = (true, .zero)
        return read
    }

    /// For all nodes that are asked together.
    package var timeout: Duration { Self.timeLimit + wait }

    /// For a node behind which there is another one to ask.
    package var patience: Duration { isRepeatable ? Self.patience + wait : timeout }

    /// - Parameter node: its origin, such as https://a1.example:8001.
    func outgoing(to node: String, within limit: Duration) -> OutgoingRequest {
        let pairs = query.map { PercentEncoding.encode($0.name) + "=" + PercentEncoding.encode($0.value) }
        let target = "/" + path.map(PercentEncoding.encode).joined(separator: "/")
        var request = OutgoingRequest(node + target + (pairs.isEmpty ? "" : "?" + pairs.joined(separator: "&")))
        (request.method, request.headers, request.body) = (method, headers, body)
        (request.connectTimeout, request.timeout) = (Self.connectTimeout, limit)
        // One more shows that there is more.
        request.answerBytesMax = Self.answerBytesMax + 1
        return request
    }

    /// Headers without those of the connection that they came by.
    package static func endToEnd(_ headers: [(name: String, value: String)]) -> [(name: String, value: String)] {
        let named = headers.filter { $0.name.lowercased() == "connection" }.flatMap { header in
            header.value.lowercased().split(separator: ",").map { $0.filter { !$0.isWhitespace } }
        }
        return headers.filter { !hopByHop.contains($0.name.lowercased()) && !named.contains($0.name.lowercased()) }
    }
}

extension HTTPResponse {
    /// What a node has answered, as it is passed on.
    package init(_ answer: OutgoingAnswer) {
        self.init(status: answer.status, headers: ShardRequest.endToEnd(answer.headers), body: answer.body)
    }
}
