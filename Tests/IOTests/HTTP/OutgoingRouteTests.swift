import Testing

@testable import FlotillaIO

@Suite("Proxies, private authorities and cut answers", .timeLimit(.minutes(10))) struct OutgoingRouteTests {
    /// A server that answers each request's head. As a proxy, it plays the receiver behind the tunnel too.
    private final class Server: Sendable {
        let heads = Collector<String>()
        private let listener: TCPListener
        var url: String { "http://\(listener.address)" }
        var lines: [String] { heads.values.map { String($0.prefix { $0 != "\r\n" }) } }

        init(_ loop: EventLoop, tunnel: Int = 200, closes: Bool = false, answer: String = "HTTP/1.1 204 OK\r\n\r\n")
            async throws
        {
            listener = try await listen(loop, nil) { [heads] in
                StreamEnd(onBytes: { end in
                    let head = end.received.withLock { String(decoding: $0, as: UTF8.self) }
                    guard head.hasSuffix("\r\n\r\n") else { return }
                    end.received.withLock { $0 = [] }
                    heads.append(head)
                    let text = head.hasPrefix("CONNECT") ? "HTTP/1.1 \(tunnel) Tunnel\r\n\r\n" : answer
                    _ = end.stream?.write(Array(text.utf8).span.bytes)
                    if closes { end.stream?.closeAfterWriting() }
                })
            }
        }
    }

    private func request(_ url: String) -> OutgoingRequest {
        var request = OutgoingRequest(url)
        (request.connectTimeout, request.timeout, request.needsBody) = (.seconds(300), .seconds(300), false)
        request.headers = [("X-Key", "hush")]
        return request
    }

    @Test("the proxy is asked for a tunnel to the checked address, and needs no allowance itself")
    func tunnel() async throws {
        try await withLoop { loop in
            let proxy = try await Server(loop)
            let url = proxy.url.replacing("127.0.0.1", with: "me:pw@proxy.example")
            let names = ["proxy.example": "127.0.0.1", "shop.example": "127.0.0.1,127.0.0.2"]
            try await withSender(to: ["127.0.0.2"], names: names, configure: { $0.proxy = try OutgoingProxy(url) }) {
                sender in
                for _ in 0..<2 { try await #expect(sender.send(request("http://shop.example/a")).status == 204) }
            }
            #expect(proxy.lines == ["CONNECT 127.0.0.2:80 HTTP/1.1", "POST /a HTTP/1.1", "POST /a HTTP/1.1"])
            let heads = proxy.heads.values
            #expect(heads[0].contains("Proxy-Authorization") && !heads[0].contains("hush"))
            #expect(heads[1].contains("Host: shop.example") && !heads[1].contains("Proxy-Authorization"))
        }
    }

    @Test("a blocked address is refused before the proxy hears of it", arguments: [false, true])
    func blocked(resolves: Bool) async throws {
        try await withLoop { loop in
            let (proxy, inside) = (try await Server(loop), try await Server(loop))
            let through = try OutgoingProxy(proxy.url, resolvesNames: resolves, bypassing: ["direct.example"])
            let names = ["inside.example": "127.0.0.1", "localhost": "127.0.0.1", "a.direct.example": "127.0.0.1"]
            try await withSender(to: [], names: names, configure: { $0.proxy = through }) { sender in
                for host in ["127.0.0.1", "localhost", "a.direct.example"] + (resolves ? [] : ["inside.example"]) {
                    let error = try await sender.failure(request(inside.url.replacing("127.0.0.1", with: host)))
                    #expect(error.code == .refusedAddress && !error.mayHaveArrived, "\(host): \(error)")
                }
            }
            #expect(proxy.lines.isEmpty && inside.lines.isEmpty)
        }
    }

    @Test("a proxy that resolves gets the name, except for receivers that bypass it")
    func resolving() async throws {
        try await withLoop { loop in
            let (proxy, direct) = (try await Server(loop), try await Server(loop))
            let through = try OutgoingProxy(proxy.url, resolvesNames: true, bypassing: ["127.0.0.0/8"])
            try await withSender(names: ["unused.example": "127.0.0.1"], configure: { $0.proxy = through }) { sender in
                for url in ["http://shop.example", direct.url] { _ = try await sender.send(request(url + "/a")) }
            }
            #expect(proxy.lines == ["POST http://shop.example/a HTTP/1.1"] && direct.lines == ["POST /a HTTP/1.1"])
        }
    }

    @Test("a proxy's answer is not the receiver's", arguments: [200, 403])
    func proxyAnswer(status: Int) async throws {
        try await withLoop { loop in
            let (proxy, receiver) = (try await Server(loop, tunnel: status, closes: true), try await Server(loop))
            try await withSender(configure: { $0.proxy = try OutgoingProxy(proxy.url) }) { sender in
                let error = try await sender.failure(request(receiver.url))
                #expect(status == 200 || error.message.contains("answered 403") && !error.mayHaveArrived, "\(error)")
            }
        }
    }

    @Test(
        "a status counts although its body stalls or breaks off, unless the body is needed", arguments: [false, true])
    func cutBody(closes: Bool) async throws {
        try await withLoop { loop in
            let server = try await Server(
                loop, closes: closes, answer: "HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nok")
            try await withSender { sender in
                var request = request(server.url)
                let answer = try await sender.send(request)
                #expect(answer.status == 200 && answer.isCut && answer.body == Array("ok".utf8))
                (request.needsBody, request.timeout) = (true, .seconds(2))
                _ = try await sender.failure(request)
            }
        }
    }

    @Test("a private authority is trusted, and the certificate's name is still checked")
    func authority() async throws {
        let certificates = try TestCertificates.make()
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        try certificates.write(to: directory)
        let tls = TLSSettings(try certificates.credentials("node"), options: .http)
        try await withLoop { loop in
            let server = try await HTTPServer.start(
                on: "127.0.0.1:0", loop: loop, limits: .patient, tls: tls, handler: echo)
            async let end: Void = server.run()
            let port = server.address.split(separator: ":")[1]
            let names = ["node.test": "127.0.0.1", "other.test": "127.0.0.1"]
            try await withSender(names: names, configure: { $0.extraAuthorities = "\(directory)/ca.crt" }) { sender in
                try await #expect(sender.send(request("https://node.test:\(port)/")).status == 200)
                try await #expect(sender.failure(request("https://other.test:\(port)/")).code == .connectFailed)
            }
            await server.stop()
            await end
        }
    }
}
