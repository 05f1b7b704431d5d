import Testing

@testable import FlotillaIO

@Suite("Connections that are old or have gone silent", .timeLimit(.minutes(10))) struct ConnectionPoolsTests {
    /// A server that holds each request until the test answers it.
    private final class Server: Sendable {
        /// For each request, the connection that it came on.
        let requests = Collector<StreamEnd>()
        private let loop: EventLoop
        private let listener: TCPListener

        init(_ loop: EventLoop) async throws {
            self.loop = loop
            listener = try await listen(loop, nil) { [requests] in StreamEnd(onBytes: { requests.append($0) }) }
        }

        func request(timeout: Duration = .seconds(300)) -> OutgoingRequest {
            var request = OutgoingRequest("http://\(listener.address)/")
            (request.method, request.connectTimeout, request.timeout) = ("GET", timeout, timeout)
            return request
        }

        func answer(_ end: StreamEnd) async {
            await loop.run { _ = end.stream?.write(Array("HTTP/1.1 204 No Content\r\n\r\n".utf8).span.bytes) }
        }

        /// Sends `count` concurrent requests, and answers them.
        /// - Returns: their connections.
        func serve(_ count: Int, from sender: CurlSender) async throws -> [StreamEnd] {
            let before = requests.values.count
            return try await withThrowingTaskGroup(of: Void.self) { group in
                for _ in 0..<count { group.addTask { _ = try await sender.send(self.request()) } }
                let ends = Array(await requests.wait(for: before + count)[before...])
                for end in ends { await answer(end) }
                try await group.waitForAll()
                return ends
            }
        }
    }

    @Test("after a timeout without a response, only that origin's kept connections go out of use")
    func silent() async throws {
        try await withLoop { loop in
            let (silent, other) = (try await Server(loop), try await Server(loop))
            try await withSender { sender in
                let otherBefore = try await other.serve(1, from: sender)
                // The second round replaces a pool that the origin has to itself.
                for _ in 0..<2 {
                    let kept = try await silent.serve(2, from: sender)
                    let count = silent.requests.values.count
                    try await #expect(sender.failure(silent.request(timeout: .seconds(1))).code == .timedOut)
                    _ = await silent.requests.wait(for: count + 1)
                    let next = try await silent.serve(1, from: sender)
                    #expect(!kept.contains { $0 === next[0] })
                }
                let otherAfter = try await other.serve(1, from: sender)
                #expect(otherAfter[0] === otherBefore[0])
            }
        }
    }

    @Test("a request on an expired connection completes, and the connection is closed afterwards")
    func expired() async throws {
        try await withLoop { loop in
            let server = try await Server(loop)
            let sender = try CurlSender.start(OutgoingRoute(to: .all), lifetime: .zero) { _, _, _ in }
            async let first = sender.send(server.request())
            let old = await server.requests.wait(for: 1)[0]
            _ = try? await server.serve(1, from: sender)
            await server.answer(old)
            let status = try? await first.status
            #expect(status == 204)
            _ = await old.closed.wait(for: 1)
            await sender.shutdown()
        }
    }
}
