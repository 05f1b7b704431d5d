import Glibc
import Testing

@testable import FlotillaIO

@Suite struct HTTPSTests {
    /// Answers with the client's name.
    @Sendable private static func greet(_ request: HTTPRequest) async -> HTTPResponse {
        HTTPResponse(
            status: 200, body: Array("hello \(request.peerCertificate?.commonName ?? "stranger")\n".utf8) + request.body
        )
    }

    /// Runs an HTTPS server; `body` gets its port and a directory with all certificates.
    private func withHTTPS(
        _ clients: TLSSettings.ClientCertificate = .optional, _ body: (String, String) async throws -> Void
    ) async throws {
        let certificates = try TestCertificates.make()
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        try certificates.write(to: directory)
        var options = TLSSettings.Options.http
        options.clientCertificate = clients
        let tls = TLSSettings(try certificates.credentials("node"), options: options)
        try await withLoop { loop in
            let server = try await HTTPServer.start(
                on: "127.0.0.1:0", loop: loop, limits: .patient, tls: tls, handler: Self.greet)
            try await withThrowingTaskGroup { group in
                group.addTask { await server.run() }
                try await body(String(server.address.split(separator: ":")[1]), directory)
                group.cancelAll()
                try await group.waitForAll()
            }
        }
    }

    private func shell(_ command: String) async -> String { await offPool { run("{ \(command)\n} 2>&1") } }

    @Test("curl is served, and is known by its certificate", .enabled(if: isInstalled("curl")))
    func curl() async throws {
        try await withHTTPS { port, files in
            let curl = "env -u CURL_CA_BUNDLE -u SSL_CERT_FILE curl --noproxy '*' -sS --cacert \(files)/ca.crt"
            #expect(await shell("\(curl) https://localhost:\(port)/") == "hello stranger\n")
            let own = "--cert \(files)/deep.crt --key \(files)/deep.key"
            #expect(await shell("\(curl) \(own) https://127.0.0.1:\(port)/") == "hello deep\n")
            #expect(await shell("\(curl) --tls-max 1.2 \(own) https://localhost:\(port)/") == "hello deep\n")
            let body = String(repeating: "x", count: 100_000)
            let echoed = await shell("printf '\(body)' | \(curl) --data-binary @- https://localhost:\(port)/")
            #expect(echoed == "hello stranger\n" + body)
        }
    }

    @Test("a sender that keeps its connection uses a certificate soon after its files are replaced")
    func replacedCertificate() async throws {
        try await withHTTPS { port, files in
            let own = (certificate: "\(files)/own.crt", key: "\(files)/own.key")
            func install(_ name: String) async {
                _ = await shell("cp \(files)/\(name).crt \(own.certificate) && cp \(files)/\(name).key \(own.key)")
            }
            var certificates = HTTPClient.Certificates(authorities: "\(files)/ca.crt")
            certificates.own = own
            await install("deep")
            let sender = try CurlSender.start(to: .all, certificates: certificates)
            func greeting() async -> String {
                let answer = try? await sender.send(OutgoingRequest("https://127.0.0.1:\(port)/"))
                return String(decoding: answer?.body ?? [], as: UTF8.self)
            }
            #expect(await greeting() == "hello deep\n")
            await install("rsa")
            let end = ContinuousClock.now + .seconds(20)
            while await greeting() != "hello rsa\n", .now < end { try await Task.sleep(for: .milliseconds(20)) }
            #expect(await greeting() == "hello rsa\n")
            await sender.shutdown()
        }
    }

    @Test("openssl's client is served, with one version of TLS or the other")
    func openssl() async throws {
        try await withHTTPS { port, files in
            for version in ["-tls1_2", "-tls1_3"] {
                let answer = await shell(
                    "printf 'GET / HTTP/1.1\\r\\nHost: h\\r\\nConnection: close\\r\\n\\r\\n' | openssl s_client -quiet "
                        + "\(version) -verify_return_error -CAfile \(files)/ca.crt -connect 127.0.0.1:\(port)")
                #expect(answer.contains("HTTP/1.1 200 OK") && answer.contains("hello stranger"), "\(answer)")
            }
        }
    }

    @Test("Python is served, also where it keeps the connection", .enabled(if: isInstalled("python3")))
    func python() async throws {
        try await withHTTPS { port, files in
            let program = """
                import http.client, ssl
                context = ssl.create_default_context(cafile="\(files)/ca.crt")
                context.load_cert_chain("\(files)/rsa.crt", "\(files)/rsa.key")
                connection = http.client.HTTPSConnection("localhost", \(port), context=context)
                for size in (1, 300000):
                    connection.request("POST", "/", b"x" * size)
                    print(len(connection.getresponse().read()))
                """
            #expect(await shell("python3 - <<'END'\n\(program)\nEND") == "11\n300010\n")
        }
    }

    @Test("plain HTTP on the port of HTTPS gets an answer that says so")
    func plainClient() async throws {
        try await withHTTPS { port, _ in
            let client = try RawClient(to: "127.0.0.1:\(port)")
            client.write("GET / HTTP/1.1\r\nHost: h\r\n\r\n")
            let answer = await client.textToEnd()
            #expect(answer.hasPrefix("HTTP/1.1 400 ") && answer.contains("this port speaks HTTPS"), "\(answer)")
        }
    }

    @Test("a client that speaks only TLS 1.1 is refused, and both sides say why")
    func oldClient() async throws {
        let tls = TLSSettings(try TestCertificates.make().credentials("node"), options: .http)
        try await withLoop { loop in
            let far = StreamEnd()
            let listener = try await listen(loop, tls) { far }
            let answer = await shell(
                "openssl s_client -tls1_1 -cipher 'DEFAULT@SECLEVEL=0' -connect \(listener.address) < /dev/null")
            #expect(answer.contains("alert protocol version"), "\(answer)")
            let error = try #require(await far.closed.wait(for: 1)[0])
            #expect(error.message.contains("the client speaks only older versions of TLS than TLS 1.2"), "\(error)")
        }
    }

    @Test(
        "a client says why openssl's server and it do not come together, also where it writes much at once",
        arguments: [
            ("-tls1_1 -cipher 'DEFAULT@SECLEVEL=0'", "not the versions from TLS 1.2 on; update the older end"),
            ("-tls1_3 -Verify 1 -verify_return_error", "the server asks for a certificate, and this end has none"),
        ])
    func otherServer(options: String, says: String) async throws {
        let certificates = try TestCertificates.make()
        let directory = try temporaryDirectory()
        defer { removeDirectory(directory) }
        try certificates.write(to: directory)
        // The limit is for a test that fails before it connects.
        let command =
            "exec timeout 100 openssl s_server -www -accept 127.0.0.1:0 -naccept 1 \(options) "
            + "-cert \(directory)/node.crt -key \(directory)/node.key 2>&1"
        let server = try #require(popen(command, "re"))
        defer { pclose(server) }
        var line = [CChar](repeating: 0, count: 200)
        var address = ""
        while address.isEmpty, fgets(&line, Int32(line.count), server) != nil {
            let words = String(decoding: line.prefix { $0 != 0 }.map(UInt8.init(bitPattern:)), as: UTF8.self).split {
                $0.isWhitespace
            }
            if words.first == "ACCEPT", words.count > 1 { address = String(words[1]) }
        }
        let tls = TLSSettings(try certificates.credentials(nil), options: .http)
        try await withLoop { loop in
            let near = StreamEnd(onOpen: { $0.stream?.write([UInt8](repeating: 1, count: 3_000_000).span.bytes) })
            await connect(near, to: address, loop, tls)
            let error = try #require(await near.closed.wait(for: 1)[0])
            #expect(error.code == .connectFailed && error.message.contains(says), "\(error)")
        }
    }

    @Test("a client with TLS hears from a server of plain HTTP that there is none")
    func plainServer() async throws {
        let tls = TLSSettings(try TestCertificates.make().credentials("node"), options: .http)
        try await withLoop { loop in
            let server = try await HTTPServer.start(
                on: "127.0.0.1:0", loop: loop, limits: .patient, handler: Self.greet)
            let near = StreamEnd()
            await connect(near, to: server.address, loop, tls)
            let error = try #require(await near.closed.wait(for: 1)[0])
            #expect(error.code == .connectFailed && error.message.contains("does not speak TLS"), "\(error)")
            await server.stop()
        }
    }
}
