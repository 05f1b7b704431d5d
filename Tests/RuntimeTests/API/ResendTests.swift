import FlotillaValues
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode

@Suite struct ResendTests {
    private func rule(_ line: String) throws -> Resend {
        let parts = line.split(separator: " ")
        return try RouteTable.all.route(String(parts[0]), parts[1].split(separator: "/").map(String.init)).resend
    }

    @Test(
        "a request is resent only if a second one changes nothing",
        arguments: [
            ("GET /v1/workflows/a", "", true), ("POST /v1/workflows/a/queries/q", "{}", true),
            ("POST /v1/workflows/a/cancel", "{}", false), ("DELETE /v1/workflows/a", "", false),
            ("POST /v1/workflows", #"{"id":"a"}"#, true), ("POST /v1/workflows", #"{"id":null}"#, false),
            ("POST /v1/workflows", #"{"id":"a","options":{"reuseId":"always"}}"#, false),
            ("POST /v1/workflows", #"{"id":"a","signal":{"name":"s"}}"#, false),
            ("POST /v1/workflows/a/signals/s", #"{"sender":"me","number":1}"#, true),
            ("POST /v1/jobs", #"{"jobs":[]}"#, false),
        ])
    func allows(line: String, body: String, isResent: Bool) throws {
        #expect(try rule(line).allows(Array(body.utf8)) == isResent)
    }

    @Test(
        "a missing ID or sender is added, and the rest of the body stays as it is",
        arguments: [
            ("POST /v1/jobs", #" { "body": [1.0 ] }"#, #" {"id":"new", "body": [1.0 ] }"#),
            ("POST /v1/workflows/a/fork", "{}", #"{"id":"new"}"#),
            ("POST /v1/workflows/a/signals/s", #"{"value":1}"#, #"{"number":1,"sender":"~new","value":1}"#),
            ("POST /v1/workflows", #"{"id":"a"}"#, #"{"id":"a"}"#), ("POST /v1/workflows", "[{", "[{"),
        ])
    func identifies(line: String, body: String, expected: String) throws {
        #expect(try rule(line).identifying(Array(body.utf8)) { "new" } == Array(expected.utf8))
    }
}
