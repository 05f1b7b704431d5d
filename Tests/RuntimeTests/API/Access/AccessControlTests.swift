import FlotillaActors
import FlotillaIO
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRaft
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Who asks")
struct AccessControlTests {
    private let directory = FakeAccessDirectory()
    private let node = FakeNode()

    private var access: AccessControl { AccessControl(directory: directory) }

    private func status(
        _ access: AccessControl, _ method: String = "GET", _ path: String = "/v1/nodes", token: String? = nil,
        certificate: PeerCertificate? = nil
    ) async -> Int {
        await HTTPAPI(node: node, access: access).respond(
            to: HTTPRequest(method, path, bearer: token, certificate: certificate)
        ).status
    }

    @Test("a client's certificate has its role, and where there is a token as well, that counts")
    func certificates() async {
        let operators = PeerCertificate.client("alice", .operator)
        #expect(await status(access, "POST", "/v1/clusters", certificate: operators) == 201)
        #expect(await status(access, "POST", "/v1/clusters", certificate: .client("bob", .reader)) == 403)
        #expect(
            await status(access, "POST", "/v1/clusters", token: directory.make(.reader), certificate: operators) == 403)
        #expect(await status(access, token: "flt_unknown", certificate: operators) == 401)
        #expect(await status(access, certificate: .client("eve", .admin, cluster: 0xBAD)) == 401, "another cluster's")
        var node = PeerCertificate(commonName: "node-1", notAfter: WallTime(nanoseconds: .max))
        node.uris = ["spiffe://c0ffee/node/1"]
        #expect(await status(access, certificate: node) == 401, "a node is no client")
    }

    @Test("a certificate that was admitted is refused once it has expired or is revoked")
    func certificateEnds() async {
        var short = PeerCertificate.client("alice", .reader)
        short.notAfter = WallTime(nanoseconds: directory.now.nanoseconds + 5_000_000_000)
        let long = PeerCertificate.client("bob", .reader)
        #expect(await status(access, certificate: short) == 200)
        directory.state.withLock { $0.now = WallTime(nanoseconds: $0.now.nanoseconds + 6_000_000_000) }
        #expect(await status(access, certificate: short) == 401)
        #expect(await status(access, certificate: long) == 200)
        directory.state.withLock { $0.revoked = [long] }
        #expect(await status(access, certificate: long) == 401)
    }

    @Test("a token is refused from its end on, and once it is revoked")
    func ends() async throws {
        let (short, long) = (directory.make(.reader, lifetime: .seconds(5)), directory.make(.reader))
        #expect(await status(access, token: short) == 200)
        directory.state.withLock { $0.now = WallTime(nanoseconds: $0.now.nanoseconds + 5_000_000_000) }
        let response = await HTTPAPI(node: node, access: access).respond(
            to: HTTPRequest("GET", "/v1/nodes", bearer: short))
        #expect(response.status == 401 && response.detail.contains("has expired"), "\(response.detail)")
        #expect(response.header("WWW-Authenticate") == #"Bearer error="invalid_token""#)
        #expect(await status(access, token: long) == 200)
        directory.state.withLock { $0.tokens = [:] }
        #expect(await status(access, token: long) == 401)
    }

    @Test("a node that has heard nothing of the management group refuses tokens, and takes certificates")
    func deafNode() async {
        let token = directory.make(.admin)
        directory.state.withLock { $0.isDeaf = true }
        #expect(await status(access, token: token) == 503)
        #expect(await status(access, certificate: .client("alice", .reader)) == 200)
        #expect(await status(access, "GET", "/health/live") == 200)
    }

    @Test("without certificates everybody may do everything; while a fleet changes over, whoever has no name may")
    func open() async {
        let open = AccessControl(directory: nil)
        #expect(await status(open, "POST", "/v1/clusters") == 201)
        #expect(await status(open, "POST", "/v1/clusters", token: "whatever") == 201)
        var changing = access
        changing.trustsUnnamed = true
        #expect(await status(changing, "POST", "/v1/clusters") == 201)
        #expect(await status(changing, "POST", "/v1/clusters", token: directory.make(.reader)) == 403)
    }

    @Test("a header that holds no bearer token is refused, and its words are not repeated")
    func oddHeaders() async {
        for header in ["Basic c2VjcmV0", "Bearer", "Bearer s3cret s3cret", "s3cret"] {
            var request = HTTPRequest("GET", "/v1/nodes")
            request.headers = [("authorization", header)]
            let response = await HTTPAPI(node: node, access: access).respond(to: request)
            #expect(response.status == 401 && !response.detail.contains("s3cret") && !response.detail.contains("c2V"))
        }
        var request = HTTPRequest("GET", "/v1/nodes")
        request.headers = [("authorization", "bearer \(directory.make(.reader))")]
        #expect(await HTTPAPI(node: node, access: access).respond(to: request).status == 200, "in any case")
    }

    @Test("a token that was created without authentication stops working once callers must authenticate")
    func anonymousToken() async {
        let token = directory.make(.admin, creator: "")
        let request = HTTPRequest("GET", "/v1/caller", bearer: token)
        let response = await HTTPAPI(node: node, access: access).respond(to: request)
        #expect(response.status == 401 && response.detail.contains("created without authentication"))
        var changing = access
        changing.trustsUnnamed = true
        #expect(await HTTPAPI(node: node, access: changing).respond(to: request).status == 200)
    }

    @Test("only readers get the warnings of /health, which can name runs")
    func warnings() async throws {
        let api = HTTPAPI(node: FakeNode(.init(warnings: ["workflow 'refund-ann' is paused"])), access: access)
        for (token, isShown) in [
            (nil, false), ("flt_wrong", false), (directory.make(.worker), false), (directory.make(.reader), true),
        ] {
            let response = await api.respond(to: HTTPRequest("GET", "/health", bearer: token))
            #expect(try response.status == 200 && JSONValue(parsing: response.body)["warningCount"] == 1)
            #expect(String(decoding: response.body, as: UTF8.self).contains("refund-ann") == isShown)
        }
    }

    @Test("a reader is shown no awakeable token, over HTTP or by the binary client, and a writer is")
    func awakeables() async throws {
        let secret = AwakeableToken(
            group: GroupID(2), run: RunAddress(workflowID: "a", runID: RunID(high: 1, low: 2)),
            awakeable: StepKey("b", 0), secret: Array(0..<16)
        ).text
        let body = Array(#"{"script":"awk_script","link":"https://shop.example/\#(secret)?ok"}"#.utf8)
        let route = try RouteTable.all.route("GET", ["v1", "workflows", "a"])
        for role in [CertificateRole.reader, .writer] {
            let token = directory.make(role)
            let answers = [
                try await access.answer(HTTPRequest("GET", "/", bearer: token), route) {
                    HTTPResponse(status: 200, body: body)
                }.body,
                try await access.answer(client: "result", route, Credentials(token: token, certificate: nil)) {
                    ((), nil)
                } by: {
                    body
                },
            ]
            for text in answers.map({ String(decoding: $0, as: UTF8.self) }) {
                #expect(text.contains(secret) == (role == .writer))
                #expect(text.utf8.count == body.count && text.contains("awk_script") && text.contains("?ok"))
            }
        }
    }

    @Test("commands that a request causes are in the name of whoever sent it")
    func principals() async throws {
        let seen = Lock<[String]>([])
        let route = try RouteTable.all.route("GET", ["v1", "nodes"])
        func handler() -> HTTPResponse {
            seen.withLock { $0.append(CommandPrincipal.current) }
            return .done
        }
        let token = directory.make(.admin, name: "deploy")
        _ = try await access.answer(HTTPRequest("GET", "/v1/nodes", bearer: token), route, by: handler)
        _ = try await access.answer(
            HTTPRequest("GET", "/v1/nodes", certificate: .client("alice", .reader)), route, by: handler)
        _ = try await access.answer(client: "start", route, Credentials(token: token, certificate: nil)) {
            ((), nil)
        } by: {
            handler().body
        }
        _ = try await AccessControl(directory: nil).answer(HTTPRequest("GET", "/v1/nodes"), route, by: handler)
        let deploy = "token:0000000000000001:deploy"
        #expect(seen.withLock { $0 } == [deploy, "certificate:alice", deploy, ""])
    }
}
