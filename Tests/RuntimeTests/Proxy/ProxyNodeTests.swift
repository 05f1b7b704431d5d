import FlotillaIO
import Testing

@testable import FlotillaNode
@testable import FlotillaProxy
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Proxies and nodes in this process, over loopback sockets.
@Suite("A proxy in front of nodes", .timeLimit(.minutes(3)))
struct ProxyNodeTests {
    private static let doubling = Workflow("doubling", version: 1) { (number: Int, _) async throws in number * 2 }
    private static let telling = Workflow("telling", version: 1) {
        (text: String, context: WorkflowContext) async throws in
        try await context.emit(text)
        return text
    }

    private func withShards(
        _ names: ArraySlice<String>, certificates: String? = nil,
        _ body: @escaping @Sendable ([Shard]) async throws -> Void
    ) async throws {
        try await withDeployments(names, workflows: [Self.doubling, Self.telling], certificates: certificates, body)
    }

    private func ask(
        _ proxy: RunningProxy, _ method: String, _ path: String, _ body: JSONValue? = nil, accept: String? = nil,
        certificates: HTTPClient.Certificates? = nil
    ) async throws -> (status: Int, text: String, value: JSONValue) {
        var request = OutgoingRequest("\(certificates == nil ? "http" : "https")://\(proxy.address)\(path)")
        (request.method, request.body) = (method, body?.canonicalBytes ?? [])
        request.headers = accept.map { [("Accept", $0)] } ?? []
        (request.timeout, request.answerBytesMax) = (.seconds(150), 1 << 20)
        let sender = try CurlSender.start(to: .all, certificates: certificates)
        let outcome: Result<OutgoingAnswer, OutgoingError>
        do throws(OutgoingError) { outcome = .success(try await sender.send(request)) } catch {
            outcome = .failure(error)
        }
        await sender.shutdown()
        let answer = try outcome.get()
        let value = (try? JSONValue(parsing: answer.body)) ?? .null
        return (answer.status, String(decoding: answer.body, as: UTF8.self), value)
    }

    @Test("the proxy refuses another site's page and a foreign host name, and its own page passes the nodes' gate")
    func browsers() async throws {
        try await withShards(["a"]) { shards async throws in
            try await withProxy(ProxyConfiguration(listen: "127.0.0.1:0", shards: shards, table: .all)) {
                proxy async throws in
                for (header, status) in [
                    (("Origin", "https://other.example"), 403), (("Host", "other.example"), 421),
                    (("Origin", "http://\(proxy.address)"), 201),
                ] {
                    for path in ["/v1/workflows", "/shards/a/v1/workflows"] {
                        let answer = try await onThread("test") {
                            try HTTPClient.send(
                                method: "POST", url: "http://\(proxy.address)\(path)",
                                body: Array(#"{"type":"doubling","input":1}"#.utf8), headers: [header],
                                timeout: .seconds(60))
                        }
                        #expect(answer.status == status, "\(path) with \(header)")
                    }
                }
            }
        }
    }

    @Test("workflows, schedules, results, streams and lists of three deployments are those of one")
    func whole() async throws {
        try await withShards(["a", "b", "c"]) { shards async throws in
            try await withProxy(ProxyConfiguration(listen: "127.0.0.1:0", shards: shards, table: .all)) {
                proxy async throws in
                var places: Set<String> = []
                for number in 0..<12 {
                    let body: JSONValue = [
                        "type": "doubling", "id": .string("run-\(number)"), "input": .integer(Int64(number)),
                    ]
                    let made = try await ask(proxy, "POST", "/v1/workflows", body)
                    #expect(made.status == 201 && made.value["id"] == .string("run-\(number)"), "\(made)")
                    let result = try await ask(proxy, "GET", "/v1/workflows/run-\(number)/result?wait=60s")
                    #expect(result.status == 200 && result.value["output"] == .integer(Int64(number) * 2), "\(result)")
                }
                let list = try await ask(proxy, "GET", "/v1/workflows?type=doubling&limit=1000").value
                #expect(list["workflows"]?.elements.compactMap { $0["id"]?.text }.count == 12 && list["next"] == .null)
                for run in list["workflows"]?.elements ?? [] { places.insert(run["shard"]?.text ?? "") }
                #expect(places.count > 1)
                #expect(try await ask(proxy, "GET", "/v1/workflow-count?type=doubling").value["count"] == 12)
                #expect(try await ask(proxy, "GET", "/v1/workflows?attribute=a%3D1&attribute=a%3D2").status == 400)

                let told = try await ask(proxy, "POST", "/v1/workflows", ["type": "telling", "input": "hello"])
                let id = try #require(told.value["id"]?.text)
                let stream = try await ask(
                    proxy, "GET", "/v1/workflows/\(id)/stream?wait=60s", accept: "text/event-stream")
                #expect(stream.status == 200 && stream.text.contains("data: \"hello\"\n"), "\(stream)")

                let schedule: JSONValue = [
                    "name": "nightly", "workflow": "doubling", "everySeconds": 86_400, "input": 4,
                ]
                #expect(try await ask(proxy, "POST", "/v1/schedules", schedule).status == 201)
                let fired = try await ask(proxy, "POST", "/v1/schedules/nightly/trigger")
                #expect(fired.value["fired"] == 1, "\(fired)")
                #expect(try await ask(proxy, "GET", "/v1/schedules").value["schedules"]?.elements.count == 1)
                // Its runs are where it is, whatever their own ids say.
                let run = try #require(fired.value["recent"]?.elements.first?["workflow"]?.text)
                let path = "/v1/workflows/\(PercentEncoding.encode(run))/result?wait=60s"
                #expect(try await ask(proxy, "GET", path).value["output"] == 8)
            }
        }
    }

    @Test("one of two proxies stops, and the other one answers for the same runs")
    func twoProxies() async throws {
        try await withShards(["a", "b"]) { shards async throws in
            let configuration = ProxyConfiguration(listen: "127.0.0.1:0", shards: shards, table: .all)
            try await withProxy(configuration) { second async throws in
                try await withProxy(configuration) { first async throws in
                    for number in 0..<5 {
                        let body: JSONValue = ["type": "doubling", "id": .string("run-\(number)"), "input": 1]
                        #expect(try await ask(first, "POST", "/v1/workflows", body).status == 201)
                    }
                }
                for number in 0..<5 {
                    let body: JSONValue = ["type": "doubling", "id": .string("run-\(number)"), "input": 1]
                    #expect(try await ask(second, "POST", "/v1/workflows", body).status == 200)
                }
            }
        }
    }

    @Test("a deployment ends, and the proxy goes on with the other one")
    func oneEnds() async throws {
        try await withShards(["a"]) { living async throws in
            let (address, ready) = (Promise<[Shard]>(), Latch())
            let other = Task {
                try await withShards(["b"]) { shards async throws in
                    address.fulfill(shards)
                    await ready.wait()
                }
            }
            let configuration = ProxyConfiguration(
                listen: "127.0.0.1:0", shards: living + (try await address.wait()), table: .all)
            try await withProxy(configuration) { proxy async throws in
                #expect(try await ask(proxy, "GET", "/v1/workflow-count").value["unavailable"] == nil)
                ready.open()
                try await other.value
                for _ in 0..<8 {
                    let made = try await ask(proxy, "POST", "/v1/workflows", ["type": "doubling", "input": 1])
                    let id = try #require(made.value["id"]?.text)
                    #expect(made.status == 201)
                    #expect(try await ask(proxy, "GET", "/v1/workflows/\(id)/result?wait=60s").status == 200)
                }
                #expect(try await ask(proxy, "GET", "/v1/workflow-count").value["unavailable"] == ["b"])
            }
        }
    }

    @Test("a proxy speaks TLS with its clients and its shards, and shows no certificate for those who ask")
    func encrypted() async throws {
        let folder = temporaryPath()
        defer { removeTree(folder) }
        let authority = try CertificateAuthority(cluster: 0x7f3a, now: .now)
        let files = CertificateFolder(folder)
        try files.write([.init("ca.crt", try authority.certificate.pem())], overwrites: false)
        let node = try authority.issue(.node(1), days: 9, now: .now)
        let own = try authority.issueProxy(names: [], days: 9, now: .now)
        for (name, made) in [("node-1", node), ("proxy", own)] {
            try files.write(try files.files(name, made.certificate, made.key), overwrites: false)
        }
        try await withShards(["a"], certificates: folder) { shards async throws in
            var configuration = ProxyConfiguration(listen: "127.0.0.1:0", shards: shards, table: .all)
            configuration.authorities = "\(folder)/ca.crt"
            configuration.certificate = ("\(folder)/proxy.crt", "\(folder)/proxy.key")
            try await withProxy(configuration) { proxy async throws in
                let trusted = HTTPClient.Certificates(authorities: "\(folder)/ca.crt")
                #expect(try await ask(proxy, "GET", "/health/ready", certificates: trusted).status == 200)
                #expect(try await ask(proxy, "GET", "/shards/a/health/ready", certificates: trusted).status == 200)
                #expect(try await ask(proxy, "GET", "/v1/workflows", certificates: trusted).status == 401)
                proxy.renewCertificate()
                #expect(try await ask(proxy, "GET", "/health/live", certificates: trusted).status == 200)
            }
        }
    }
}
