import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Tokens at a node", .timeLimit(.minutes(5)))
struct NodeTokenTests {
    private static let doubling = Workflow("doubling", version: 1) {
        (input: Int, context: WorkflowContext) async throws in
        try await context.step("double") { _ in input * 2 }
    }

    /// Runs a node that knows people, and takes connections without TLS as well.
    /// - Parameter log: gets all that the node says.
    private static func withSecuredNode(
        log: Lock<String> = Lock(""), _ body: @escaping @Sendable (Node, _ clients: String) async throws -> Void
    ) async throws {
        let certificates = try TestCertificates(nodes: 1...1)
        var configuration = NodeConfiguration(
            listen: "127.0.0.1:0", data: .memory,
            logger: FlotillaLogger(level: .trace) { level, message, metadata in
                log.withLock { $0 += "\(level) \(message) \(metadata)\n" }
            })
        configuration.clients = "127.0.0.1:0"
        var files = NodeCertificates(folder: certificates.folder.path, node: 1)
        files.acceptsPlain = true
        configuration.certificates = files
        let folder = certificates.folder.path
        try TokenSamples.jwks.write(toFile: "\(folder)/jwks.json", atomically: true, encoding: .utf8)
        configuration.tokenIssuer = TokenIssuer(
            keys: "\(folder)/jwks.json", name: "https://id.example.com", audience: "flotilla")
        configuration.auditLog = "\(folder)/audit.log"
        try await withNode(configuration, workflows: [doubling]) { node async throws in
            let address = try #require(try await node.clientAddress())
            try await body(node, address)
        }
        _ = certificates
    }

    /// What a client needs to know the node, and no certificate of its own.
    private static func trust(_ node: Node) -> ClientCertificates {
        ClientCertificates(authorities: node.configuration.certificates?.authorities ?? "")
    }

    /// A token that the node takes already.
    private static func token(_ role: CertificateRole, _ node: Node) async throws -> (token: AccessToken, text: String)
    {
        let (token, secret) = try await node.createToken(role, name: "", queues: [], lifetime: nil)
        let services = try await node.running()
        while !node.access.hearing.isFresh(at: services.core.loop.now) {
            try await services.core.loop.sleep(for: .milliseconds(10))
        }
        return (token, secret.text)
    }

    @Test("a binary client may do what its token allows, and nothing more once that is revoked")
    func clients() async throws {
        try await Self.withSecuredNode { node, address in
            let writer = try await Self.token(.writer, node)
            let reader = try await Self.token(.reader, node)
            try await withFlotillaClient([address], certificates: Self.trust(node), token: writer.text) {
                writing async throws in
                #expect(try await writing.start(Self.doubling, id: "a", input: 4).result() == 8)
                try await withFlotillaClient([address], certificates: Self.trust(node), token: reader.text) {
                    reading async throws in
                    #expect(try await reading.result(of: "a", as: Int.self) == 8)
                    let error = await #expect(throws: WorkflowError.self) {
                        _ = try await reading.start(Self.doubling, id: "b", input: 4)
                    }
                    #expect(error?.code == .rejected && error?.message.contains("role writer") == true)
                }
                #expect(try await node.revokeToken(writer.token.id))
                let error = await #expect(throws: WorkflowError.self) {
                    _ = try await writing.result(of: "a", as: Int.self)
                }
                #expect(error?.code == .rejected, "over a connection that was there before")
            }
        }
    }

    @Test("no secret gets into the log, the audit log, the status, the metrics or an error, however it is sent")
    func secrets() async throws {
        let (said, secrets) = (Lock(""), Lock<[String]>([]))
        try await Self.withSecuredNode(log: said) { node, address in
            let admin = try await Self.token(.admin, node).text
            let wrong = AccessSecret(random: (1, 2, 3, 4)).text
            let files = try #require(node.configuration.certificates)
            let key = try String(contentsOfFile: files.key, encoding: .utf8).split(separator: "\n")[1]
            secrets.withLock { $0 = [admin, wrong, String(key), TokenSamples.es256, TokenSamples.withoutExpiry] }
            let api = HTTPAPI(node: node, access: node.access.control)
            let tokens = [admin, wrong, "Bearer", wrong + "=", "no." + wrong + ".token"]
            let outside = [TokenSamples.es256, TokenSamples.withoutExpiry]
            let odd = ["Basic \(wrong)", admin, "Bearer \(admin) \(wrong)", "Bearer \"\(admin)\"", "Token \(admin)"]
            for header in (tokens + outside).map({ "Bearer \($0)" }) + odd {
                for path in ["/v1/status", "/v1/tokens", "/metrics", "/v1/nodes/\(9)", "/v1/nothing"] {
                    var request = HTTPRequest("GET", path)
                    request.headers = [("authorization", header)]
                    let response = await api.respond(to: request)
                    said.withLock { $0 += String(decoding: response.body, as: UTF8.self) + "\(response.headers)" }
                }
            }
            for token in tokens + outside {
                do {
                    try await withFlotillaClient([address], certificates: Self.trust(node), token: token) {
                        _ = try await $0.start(type: "nothing", id: "x", input: [])
                    }
                } catch {
                    said.withLock { $0 += "\(error) \(String(reflecting: error))" }
                }
            }
            await node.access.control.audit?.finish()
            let audit = try String(contentsOfFile: try #require(node.configuration.auditLog), encoding: .utf8)
            #expect(audit.contains("refused"))
            said.withLock { $0 += audit + "\(node.configuration) \(String(reflecting: node))" }
        }
        let text = said.withLock { $0 }
        #expect(text.contains("the node has started") && text.contains("flotilla_"))
        for secret in secrets.withLock({ $0 }) {
            // Its end: tokens begin alike, and what a JSON Web Token claims is no secret.
            #expect(!text.contains(secret.suffix(30)))
        }
    }
}
