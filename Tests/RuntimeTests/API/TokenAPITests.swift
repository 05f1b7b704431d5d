import FlotillaIO
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Tokens over HTTP")
struct TokenAPITests {
    private let node = FakeNode()

    private func ask(_ method: String, _ path: String, _ body: String = "") async -> HTTPResponse {
        await HTTPAPI(node: node).respond(to: HTTPRequest(method, path, body: body))
    }

    private var changes: [String] { node.calls.withLock { $0.changes } }

    @Test("a token's secret is in the answer to its making, which nobody may keep, and in no list")
    func creation() async throws {
        let made = await ask("POST", "/v1/tokens", #"{"role":"writer","name":"ci","expires":"90d"}"#)
        let json = try JSONValue(parsing: made.body)
        #expect(made.status == 201 && made.header("Cache-Control") == "no-store")
        #expect(made.header("Location") == "/v1/tokens/000000000000beef")
        #expect(json["token"] == .string(FakeNode.secret.text) && json["role"] == .string("writer"))
        #expect(changes == ["token writer ci [] 7776000.0 seconds"])
        let list = await ask("GET", "/v1/tokens")
        #expect(
            try JSONValue(parsing: list.body)["tokens"]?.elements.map { $0["createdBy"] } == [
                .string("certificate:root")
            ])
        let text = String(decoding: list.body, as: UTF8.self)
        #expect(!text.contains(FakeNode.secret.text) && !text.contains(FakeNode.token.hash.description))
    }

    @Test("queues go with a worker's token, and what makes no sense is refused by name")
    func arguments() async {
        _ = await ask("POST", "/v1/tokens", #"{"role":"worker","queues":["mail","print"]}"#)
        #expect(changes == [#"token worker  ["mail", "print"] for ever"#])
        for (body, word) in [
            ("{}", "role is missing"), (#"{"role":"king"}"#, "role king"),
            (#"{"role":"admin","expires":"0s"}"#, "expires"),
            (#"{"role":"admin","expires":"soon"}"#, "expires"), (#"{"role":"worker","queues":"mail"}"#, "queues"),
            (#"{"role":"worker","queues":[1]}"#, "queues"), (#"{"role":"admin","secret":"x"}"#, "secret"),
        ] {
            let response = await ask("POST", "/v1/tokens", body)
            #expect(response.status == 400 && response.detail.contains(word), "\(body): \(response.detail)")
        }
    }

    @Test("a token is revoked by its id")
    func revocation() async {
        #expect(await ask("DELETE", "/v1/tokens/000000000000beef").status == 204)
        #expect(await ask("DELETE", "/v1/tokens/0000000000000001").status == 404)
        #expect(await ask("DELETE", "/v1/tokens/beef").status == 404)
    }
}
