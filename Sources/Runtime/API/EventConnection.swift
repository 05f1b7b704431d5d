import FlotillaIO

/// Joins the pages of a stream into one response of server-sent events, for a node or a proxy.
///
/// Each page is a request of its own, so a token that expires or is revoked also ends an open connection.
enum EventConnection {
    private struct Interrupted: Error {}

    /// Each page begins with this. A transient error has another delay.
    static let pageStart = "retry: 100\n\n"
    /// An empty page keeps load balancers from closing the connection as idle.
    private static let pageWait = "15s"

    static func respond(to request: HTTPRequest, by answer: @escaping HTTPServer.Handler) async -> HTTPResponse {
        guard let path = StreamPath(request) else { return await answer(request) }
        // A preflight and a transient error show nothing. Without this header, a browser would not reconnect.
        let anyOrigin = (name: "Access-Control-Allow-Origin", value: "*")
        if path == .withToken, request.method == "OPTIONS" {
            return HTTPResponse(
                status: 204, headers: [anyOrigin, ("Access-Control-Allow-Headers", "Last-Event-ID, Cache-Control")])
        }
        // A proxy from before version 0.3.0 sends no `wait`, and buffers the response.
        guard request.method == "GET", request.wantsEvents, request.query("wait") == nil,
            request.list("via")?.contains("flotilla-proxy-") != true
        else {
            return await answer(request)
        }
        var response = await answer(page(of: request, after: nil, wait: "0s"))
        guard let first = events(in: response) else {
            guard path == .withToken, response.status == 200 else { return response }
            return HTTPResponse.retryingEvents("unavailable").with(anyOrigin.name, anyOrigin.value)
        }
        let position = Lock(lastID(in: first))
        response.body = Array("retry: 500\n\n".utf8) + first
        response.nextPart = {
            let next = await answer(page(of: request, after: position.withLock { $0 }, wait: pageWait))
            if next.status == 204 { return nil }
            guard let events = events(in: next) else { throw Interrupted() }
            if let id = lastID(in: events) { position.withLock { $0 = id } }
            return events
        }
        // Otherwise nginx holds the events back.
        return response.with("X-Accel-Buffering", "no")
    }

    private static func page(of request: HTTPRequest, after position: String?, wait: String) -> HTTPRequest {
        var page = request
        page.origin = nil
        page.query.append(("wait", wait))
        if let position {
            page.headers.removeAll { $0.name == "last-event-id" }
            page.headers.append(("last-event-id", position))
        }
        return page
    }

    private static func events(in page: HTTPResponse) -> [UInt8]? {
        page.status == 200 && page.body.starts(with: pageStart.utf8) ? Array(page.body[pageStart.utf8.count...]) : nil
    }

    private static func lastID(in events: [UInt8]) -> String? {
        events.split(separator: UInt8(ascii: "\n")).last { $0.starts(with: "id: ".utf8) }
            .map { String(decoding: $0.dropFirst(4), as: UTF8.self) }
    }
}

/// The two paths of a stream, also behind a proxy's /shards/NAME.
enum StreamPath {
    case withRole, withToken

    init?(_ request: HTTPRequest) {
        guard request.segments.last == "stream" else { return nil }
        let segments = Array(request.segments.dropFirst(request.segments.first == "shards" ? 2 : 0))
        guard segments.starts(with: ["v1", "workflows"]),
            segments.count == 4 || segments.count == 6 && segments[3] == "tokens"
        else { return nil }
        self = segments.count == 4 ? .withRole : .withToken
    }
}
