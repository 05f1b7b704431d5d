import FlotillaActors
import FlotillaIO
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaValues

@Suite("Who asks")
struct AccessControlTests {
    private let directory = FakeAccessDirectory()
    private let node = FakeNode()

    private var access: AccessControl { AccessControl(table: .all, directory: directory) }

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
        let open = AccessControl(table: .all, directory: nil)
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

    @Test("commands that a request causes are in the name of whoever sent it")
    func principals() async throws {
        let seen = Lock<[String]>([])
        let handler: HTTPAPI.Handler = { _ in
            seen.withLock { $0.append(CommandPrincipal.current) }
            return HTTPResponse(status: 204)
        }
        let token = directory.make(.admin, name: "deploy")
        _ = try await access.answer(HTTPRequest("GET", "/v1/nodes", bearer: token), by: handler)
        _ = try await access.answer(
            HTTPRequest("GET", "/v1/nodes", certificate: .client("alice", .reader)), by: handler)
        try await access.answer(client: "start", Credentials(token: token, certificate: nil)) {
            seen.withLock { $0.append(CommandPrincipal.current) }
        }
        _ = try await AccessControl(table: .all, directory: nil).answer(HTTPRequest("GET", "/v1/nodes"), by: handler)
        let deploy = "token:0000000000000001:deploy"
        #expect(seen.withLock { $0 } == [deploy, "certificate:alice", deploy, ""])
    }
}
