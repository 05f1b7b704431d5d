/// A complete HTTP request.
public struct HTTPRequest: Sendable {
    /// Upper case, such as "GET".
    public var method: String
    /// The percent-decoded path. It starts with "/", or is "*" for OPTIONS.
    ///
    /// An escaped "/" within a segment looks like a separator here. Use `segments` to tell them apart.
    public var path: String
    /// The path's parts between slashes, each percent-decoded on its own; empty ones are left out.
    public var segments: [String]
    /// Names and values, decoded, in the order sent.
    public var query: [(name: String, value: String)]
    /// Names are lower case. Trailers are not among them.
    public var headers: [(name: String, value: String)]
    public var body: [UInt8]
    /// Of the client, verified; nil without TLS, and where the client has none.
    package var peerCertificate: PeerCertificate?
    /// Nil if the request did not come from a server's socket.
    package var origin: HTTPOrigin?
    /// False for HTTP/1.0, which some reverse proxies speak by default.
    var acceptsChunks = true

    public init(
        method: String, path: String, segments: [String] = [],
        query: [(name: String, value: String)] = [],
        headers: [(name: String, value: String)] = [], body: [UInt8] = []
    ) {
        self.method = method
        self.path = path
        self.segments = segments
        self.query = query
        self.headers = headers
        self.body = body
    }

    /// Returns the first header with this name, compared case-insensitively.
    public func header(_ name: String) -> String? {
        let name = name.lowercased()
        return headers.first { $0.name == name }?.value
    }

    /// Returns all headers with this name, combined into one list (RFC 9110, 5.3), or nil if there are none.
    public func list(_ name: String) -> String? {
        let name = name.lowercased()
        let values = headers.filter { $0.name == name }.map(\.value)
        return values.isEmpty ? nil : values.joined(separator: ",")
    }

    /// Whether the client accepts server-sent events, as a browser's EventSource does.
    public var wantsEvents: Bool { list("accept")?.contains("text/event-stream") ?? false }

    /// The first query value of that name.
    public func query(_ name: String) -> String? { query.first { $0.name == name }?.value }
}

/// An HTTP response. The server sets Content-Length, Connection and Date, and ignores a handler's values for them.
public struct HTTPResponse: Sendable {
    /// 200 to 599.
    public var status: Int
    public var headers: [(name: String, value: String)]
    public var body: [UInt8]
    /// Returns further parts of the body, and then nil. An error cuts the connection, so that the client sees no end.
    package var nextPart: (@Sendable () async throws -> [UInt8]?)?

    public init(status: Int, headers: [(name: String, value: String)] = [], body: [UInt8] = []) {
        self.status = status
        self.headers = headers
        self.body = body
    }

    /// An error as `application/problem+json` (RFC 9457).
    public static func problem(status: Int, detail: String) -> HTTPResponse {
        let title = jsonText(HTTPResponseWriter.reason(status))
        let text =
            "{\"type\":\"about:blank\",\"title\":\(title),\"status\":\(status),\"detail\":\(jsonText(detail))}\n"
        return HTTPResponse(
            status: status, headers: [("Content-Type", "application/problem+json")],
            body: Array(text.utf8))
    }

    /// Returns a response that makes a server-sent events client reconnect after a transient error.
    ///
    /// Such a client reconnects after a response with status 200, and never after any other status.
    public static func retryingEvents(_ reason: String) -> HTTPResponse {
        let comment = reason.split(whereSeparator: \.isNewline).joined(separator: " ")
        return HTTPResponse(
            status: 200, headers: [("Content-Type", "text/event-stream"), ("Cache-Control", "no-store")],
            body: Array("retry: 1000\n: \(comment)\n\n".utf8))
    }

    private static func jsonText(_ text: String) -> String {
        var quoted = "\""
        for scalar in text.unicodeScalars {
            switch scalar {
            case "\"": quoted += "\\\""
            case "\\": quoted += "\\\\"
            case "\u{0}"..<"\u{20}":
                let digits = String(scalar.value, radix: 16)
                quoted += "\\u" + String(repeating: "0", count: 4 - digits.count) + digits
            default: quoted.unicodeScalars.append(scalar)
            }
        }
        return quoted + "\""
    }
}

/// Why a request is answered by the server itself; the connection closes afterwards.
struct HTTPProblem: Error, Hashable {
    var status: Int
    var detail: String
    init(_ status: Int, _ detail: String) {
        self.status = status
        self.detail = detail
    }

    /// What this server says in its own name. What it has no room for now it may have in a moment.
    var response: HTTPResponse {
        var response = HTTPResponse.problem(status: status, detail: detail)
        if status == 503 { response.headers.append(("Retry-After", "1")) }
        return response
    }
}
