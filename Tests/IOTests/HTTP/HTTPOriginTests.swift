import FlotillaIO
import Testing

@Suite struct HTTPOriginTests {
    private static let request = "GET /wait HTTP/1.1\r\nHost: h\r\n\r\n"

    /// Answers with the reason for the interruption.
    private static func wait(_ request: HTTPRequest, begun: Promise<Void> = Promise()) async -> HTTPResponse {
        let reason = Promise<HTTPOrigin.Interruption>()
        request.origin?.onInterruption { reason.fulfill($0) }
        begun.fulfill(())
        return HTTPResponse(status: 200, body: Array(((try? await reason.wait()).map { "\($0)" } ?? "").utf8))
    }

    @Test("a handler that waits hears that its client has left, and the connection closes behind its answer")
    func clientLeaves() async throws {
        let handler: HTTPServer.Handler = { await Self.wait($0) }
        try await withServer(handler: handler) { server in
            let answer = try await exchange(server, Self.request)
            #expect(answer.hasSuffix("Connection: close\r\n\r\nclientLeft"))
        }
    }

    @Test("a handler that waits hears that the server drains")
    func serverDrains() async throws {
        let begun = Promise<Void>()
        let handler: HTTPServer.Handler = { await Self.wait($0, begun: begun) }
        try await withServer(handler: handler) { server in
            let client = try RawClient(to: server.address)
            client.write(Self.request)
            try await begun.wait()
            await server.drain(within: .milliseconds(1))
            #expect(await client.textToEnd().hasSuffix("serverStops"))
        }
    }
}
