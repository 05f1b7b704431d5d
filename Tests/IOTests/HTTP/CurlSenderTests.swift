import Glibc
import Testing

@testable import FlotillaIO

/// Runs a sender that may speak to this machine, and shuts it down when `body` is done.
/// - Parameter names: where the test's own names are; without any the system is asked.
func withSender<R>(
    to allowed: [String] = ["127.0.0.0/8", "::1"], certificates: HTTPClient.Certificates? = nil,
    names: [String: String] = [:], configure: (inout OutgoingRoute) throws -> Void = { _ in },
    _ body: (CurlSender) async throws -> R
) async throws -> R {
    var route = OutgoingRoute(to: try AllowedAddresses(allowed), certificates: certificates)
    try configure(&route)
    let sender =
        names.isEmpty
        ? try CurlSender.start(route)
        : try CurlSender.start(route) { target, _, completion in
            let failure = NetworkError(.connectFailed, "no such name")
            completion(
                names[target.host].map { .success($0.split(separator: ",").map(String.init)) } ?? .failure(failure))
        }
    do {
        let result = try await body(sender)
        await sender.shutdown()
        return result
    } catch {
        await sender.shutdown()
        throw error
    }
}

extension CurlSender {
    /// The error of a request that must fail.
    func failure(_ request: OutgoingRequest) async throws -> OutgoingError {
        let error = await #expect(throws: OutgoingError.self) { _ = try await self.send(request) }
        return try #require(error)
    }
}

@Suite("Requests to foreign servers") struct CurlSenderTests {
    private func request(
        _ url: String, _ method: String = "POST", _ body: String = "", headers: [(name: String, value: String)] = []
    ) -> OutgoingRequest {
        var request = OutgoingRequest(url)
        (request.method, request.body, request.headers) = (method, Array(body.utf8), headers)
        // A test that gets no processor for a while must not fail.
        (request.connectTimeout, request.timeout) = (.seconds(300), .seconds(300))
        return request
    }

    @Test("method, headers and body arrive as they are, and status, headers and body come back")
    func exchange() async throws {
        let seen = Collector<HTTPRequest>()
        let handler: HTTPServer.Handler = { request in
            seen.append(request)
            return HTTPResponse(
                status: 418, headers: [("X-One", "1"), ("x-one", "two"), ("X-Empty", "")], body: request.body)
        }
        try await withServer(handler: handler) { server in
            try await withSender { sender in
                let url = "http://\(server.address)/a/../b?c=d"
                let answer = try await sender.send(
                    request(url, "POST", "hello", headers: [("X-Key", "v"), ("X-None", ""), ("Content-Length", "99")]))
                #expect(answer.status == 418 && answer.body == Array("hello".utf8))
                #expect(answer.headers.filter { $0.name.lowercased() == "x-one" }.map(\.value) == ["1", "two"])
                #expect(answer.header("x-empty") == "")
                for method in ["GET", "PUT", "PATCH", "DELETE", "OPTIONS", "POST"] {
                    _ = try await sender.send(request(url, method))
                }
                #expect(try await sender.send(request(url, "HEAD")).body.isEmpty)
            }
        }
        let requests = seen.values
        #expect(requests.map(\.method) == ["POST", "GET", "PUT", "PATCH", "DELETE", "OPTIONS", "POST", "HEAD"])
        #expect(requests[0].segments == ["a", "..", "b"] && requests[0].query("c") == "d")
        #expect(requests[0].headers.map(\.name).sorted() == ["content-length", "host", "x-key", "x-none"])
        #expect(requests[0].header("content-length") == "5" && requests[0].header("x-none") == "")
    }

    @Test("many go at a time, some of them large, over names and addresses")
    func many() async throws {
        try await withServer(handler: echo) { server in
            try await withSender(names: ["shop.example": "127.0.0.1", "localhost": "::1,127.0.0.1"]) { sender in
                let port = server.address.split(separator: ":")[1]
                try await withThrowingTaskGroup { group in
                    for number in 0..<200 {
                        group.addTask {
                            let host = ["127.0.0.1", "localhost", "shop.example", "Shop.Example"][number % 4]
                            let body = String(repeating: "x", count: number % 10 == 0 ? 300_000 : number)
                            var request = self.request("http://\(host):\(port)/\(number)", "POST", body)
                            request.answerBytesMax = .max
                            let answer = try await sender.send(request)
                            #expect(answer.body == Array("POST /\(number)  \(body)\n".utf8))
                        }
                    }
                    try await group.waitForAll()
                }
            }
        }
    }

    @Test(
        "a long answer is cut without an error, whether its end is near or not", arguments: [5_000, 70_000, 20_000_000])
    func cut(size: Int) async throws {
        let handler: HTTPServer.Handler = { _ in
            HTTPResponse(status: 200, body: [UInt8](repeating: 0x61, count: size))
        }
        try await withServer(handler: handler) { server in
            try await withSender { sender in
                for _ in 0..<2 {
                    let answer = try await sender.send(request("http://\(server.address)/"))
                    #expect(answer.status == 200 && answer.body == [UInt8](repeating: 0x61, count: 4_096))
                }
            }
        }
    }

    /// Every name leads to the test's own server. `AllowedAddressesTests` has the other ranges, without sockets.
    @Test("a name at a private address is refused before anything is sent, and the option is named")
    func refusedAddress() async throws {
        let names = [
            "inside.example": "127.0.0.1", "mapped.example": "::ffff:127.0.0.1",
            "two.example": "127.0.0.1,::ffff:127.0.0.1", "localhost": "127.0.0.1",
        ]
        let seen = Collector<String>()
        let handler: HTTPServer.Handler = { request in
            seen.append(request.path)
            return HTTPResponse(status: 200)
        }
        try await withServer(handler: handler) { server in
            let port = server.address.split(separator: ":")[1]
            try await withSender(to: [], names: names) { sender in
                for host in Array(names.keys) + ["127.0.0.1", "[::ffff:127.0.0.1]", "2130706433", "0x7f.1"] {
                    let error = try await sender.failure(request("http://\(host):\(port)/secret"))
                    #expect(error.code == .refusedAddress && !error.mayHaveArrived, "\(host): \(error)")
                    #expect(error.message.contains("--jobs-allow ") && !error.message.contains("secret"), "\(error)")
                }
                let error = try await sender.failure(request("http://inside.example:\(port)/"))
                #expect(error.message.contains("inside.example") && error.message.contains("--jobs-allow 127.0.0.1"))
            }
        }
        #expect(seen.values.isEmpty)
    }

    @Test("a request that is none is refused")
    func invalid() async throws {
        try await withSender { sender in
            for url in [
                "", "file:///etc/passwd", "ftp://127.0.0.1/", "http://", "127.0.0.1/", "http://a b/", "http://a/\n",
            ] {
                let error = try await sender.failure(request(url))
                #expect(error.code == .invalidRequest && !error.mayHaveArrived, "\(url): \(error)")
            }
            for header in [("A", "b\r\nC: d"), ("A B", "c"), ("", "c"), ("A\n", "c")] {
                #expect(
                    try await sender.failure(request("http://127.0.0.1:1/", headers: [header])).code == .invalidRequest)
            }
        }
    }

    @Test("a request that has moved keeps its body, and leaves its secrets", arguments: [301, 302, 307, 308])
    func moved(status: Int) throws {
        var request = self.request("https://a.example/", "POST", "x", headers: [("X-Key", "k"), ("Accept", "*/*")])
        request.secretHeaders = ["x-key"]
        let next = try request.redirected(to: "https://b.example/", status: status)
        #expect(next.method == "POST" && next.body == request.body && next.headers.map(\.name) == ["Accept"])
        #expect(try request.redirected(to: "https://a.example/new", status: status).headers.count == 2)
    }

    @Test("redirects are followed when that is asked, without what was meant for the first server alone")
    func redirects() async throws {
        let seen = Collector<String>()
        let port = Lock("")
        let handler: HTTPServer.Handler = { request in
            seen.append(
                "\(request.method) \(request.path) \(request.header("authorization") ?? "-") "
                    + String(decoding: request.body, as: UTF8.self))
            func to(_ status: Int, _ url: String) -> HTTPResponse {
                HTTPResponse(status: status, headers: [("Location", url)])
            }
            switch request.path {
            case "/307": return to(307, "/303")
            case "/303": return to(303, "next")
            case "/next": return to(302, "http://other.example:\(port.withLock { $0 })/end")
            case "/inside": return to(302, "http://inside.example:\(port.withLock { $0 })/")
            case "/file": return to(302, "file:///etc/passwd")
            default: return HTTPResponse(status: 200)
            }
        }
        try await withServer(handler: handler) { server in
            port.withLock { $0 = String(server.address.split(separator: ":")[1]) }
            try await withSender(
                to: ["127.0.0.1"], names: ["other.example": "127.0.0.1", "inside.example": "127.0.0.2"]
            ) { sender in
                func answer(_ path: String, _ redirects: Int) async throws -> Int {
                    var request = self.request(
                        "http://\(server.address)\(path)", "POST", "x", headers: [("Authorization", "secret")])
                    request.redirects = redirects
                    return try await sender.send(request).status
                }
                try await #expect(answer("/307", 0) == 307)
                try await #expect(answer("/307", 2) == 302)
                try await #expect(answer("/307", 3) == 200)
                for path in ["/inside", "/file"] {
                    var request = self.request("http://\(server.address)\(path)")
                    request.redirects = 1
                    let error = try await sender.failure(request)
                    #expect(error.code == (path == "/file" ? .invalidRequest : .refusedAddress) && error.mayHaveArrived)
                }
            }
        }
        let whole = ["POST /307 secret x", "POST /303 secret x", "GET /next secret ", "GET /end - "]
        let expected = [1, 3, 4].flatMap { whole.prefix($0) }
        #expect(seen.values.starts(with: expected))
    }

    @Test("other 3xx responses are not followed, although they have a location", arguments: [300, 304, 305, 399])
    func noRedirect(status: Int) async throws {
        let handler: HTTPServer.Handler = { request in
            HTTPResponse(status: request.path == "/next" ? 200 : status, headers: [("Location", "/next")])
        }
        try await withServer(handler: handler) { server in
            try await withSender { sender in
                var request = self.request("http://\(server.address)/")
                request.redirects = 1
                try await #expect(sender.send(request).status == status)
            }
        }
    }

    @Test("an answer counts that is followed by the connection's end, though the request was not read")
    func resets() async throws {
        let answers = 30
        let (listener, address) = try listen()
        defer { close(listener) }
        async let served: Void = onThread("resetting") {
            for _ in 0..<answers {
                let client = accept(listener, nil, nil)
                var byte: UInt8 = 0
                _ = recv(client, &byte, 1, 0)
                let answer = Array("HTTP/1.1 413 Too Large\r\nConnection: close\r\nContent-Length: 0\r\n\r\n".utf8)
                _ = send(client, answer, answer.count, Int32(MSG_NOSIGNAL))
                // What was not read makes this a reset.
                close(client)
            }
        }
        try await withSender { sender in
            for _ in 0..<answers {
                let answer = try await sender.send(request("http://\(address)/", "POST", "0123456789"))
                #expect(answer.status == 413)
            }
        }
        try await served
    }

    private func listen() throws -> (socket: Int32, address: String) {
        let listener = socket(AF_INET, Int32(SOCK_STREAM.rawValue) | Int32(SOCK_CLOEXEC.rawValue), 0)
        var address = sockaddr_in()
        (address.sin_family, address.sin_addr.s_addr) = (sa_family_t(AF_INET), in_addr_t(0x7F00_0001).bigEndian)
        var size = socklen_t(MemoryLayout<sockaddr_in>.size)
        let isListening = withUnsafeMutablePointer(to: &address) { pointer in
            pointer.withMemoryRebound(to: sockaddr.self, capacity: 1) { pointer in
                bind(listener, pointer, size) + Glibc.listen(listener, 64) + getsockname(listener, pointer, &size) == 0
            }
        }
        try #require(isListening)
        return (listener, "127.0.0.1:\(UInt16(bigEndian: address.sin_port))")
    }

    @Test("where nobody listens, there is no such name, or the certificate is another's, nothing has arrived")
    func connectFails() async throws {
        let address = Collector<String>()
        try await withServer(handler: echo) { address.append($0.address) }
        try await withSender { sender in
            let error = try await sender.failure(request("http://\(address.values[0])/"))
            #expect(error.code == .connectFailed && !error.mayHaveArrived, "\(error)")
        }
        try await withServer(handler: echo) { server in
            try await withSender { sender in
                let error = try await sender.failure(request("https://\(server.address)/"))
                #expect(error.code == .connectFailed && !error.mayHaveArrived, "\(error)")
            }
        }
        let certificates = try TestCertificates.make()
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        try certificates.write(to: directory)
        let tls = TLSSettings(try certificates.credentials("node"), options: .http)
        try await withLoop { loop in
            let server = try await HTTPServer.start(
                on: "127.0.0.1:0", loop: loop, limits: .patient, tls: tls, handler: echo)
            async let end: Void = server.run()
            let url = "https://\(server.address)/"
            try await withSender { sender in
                let error = try await sender.failure(request(url))
                #expect(error.code == .connectFailed && !error.mayHaveArrived, "\(error)")
                #expect(error.message.contains("certificate"), "\(error)")
            }
            try await withSender(certificates: .init(authorities: "\(directory)/ca.crt")) { sender in
                for _ in 0..<2 { try await #expect(sender.send(request(url)).status == 200) }
            }
            await server.stop()
            await end
        }
    }
}
