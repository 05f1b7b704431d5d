import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("The audit log")
struct AuditLogTests {
    /// Answers the requests, and returns what the log says of them.
    private func lines(
        _ directory: FakeAccessDirectory, _ requests: [HTTPRequest]
    ) async throws -> (lines: [JSONValue], text: String) {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("audit-\(UUID().uuidString)").path
        defer { try? FileManager.default.removeItem(atPath: path) }
        let log = AuditLog(path: path, node: 7, now: { directory.now }, didFail: { Issue.record("\($0)") })
        var access = AccessControl(directory: directory)
        access.audit = log
        for request in requests { _ = await HTTPAPI(node: FakeNode(), access: access).respond(to: request) }
        await log.finish()
        guard let text = try? String(contentsOfFile: path, encoding: .utf8) else { return ([], "") }
        let mode = try FileManager.default.attributesOfItem(atPath: path)[.posixPermissions] as? Int
        #expect(mode == 0o600, "nobody else may read it")
        return (try text.split(separator: "\n").map { try JSONValue(parsing: Array($0.utf8)) }, text)
    }

    @Test(
        "it has a line for each refusal, and for each change that takes an operator, with who it was"
    )
    func lines() async throws {
        let directory = FakeAccessDirectory()
        let (reader, admin) = (directory.make(.reader, name: "dashboard"), directory.make(.admin))
        let lines = try await lines(
            directory,
            [
                HTTPRequest("GET", "/v1/nodes"), HTTPRequest("POST", "/v1/clusters", bearer: reader),
                HTTPRequest("GET", "/v1/nodes", bearer: reader), HTTPRequest("GET", "/health"),
                HTTPRequest("POST", "/v1/workflows", bearer: admin, body: #"{"type":"t"}"#),
                HTTPRequest("POST", "/v1/clusters", bearer: admin),
                HTTPRequest("DELETE", "/v1/nodes/none", bearer: admin),
                HTTPRequest("DELETE", "/v1/nodes/3", certificate: .client("alice", .operator)),
            ]
        ).lines
        let told = lines.map { line in
            ["event", "principal", "role", "method", "path", "status"].map { line[$0]?.cell ?? "-" }.joined(
                separator: " ")
        }
        #expect(
            told == [
                "refused - - GET /v1/nodes 401",
                "refused token:0000000000000001:dashboard reader POST /v1/clusters 403",
                "changed token:0000000000000002 admin POST /v1/clusters 201",
                "changed certificate:alice operator DELETE /v1/nodes/3 204",
            ])
        #expect(lines.allSatisfy { $0["node"] == .integer(7) && $0["time"] == .string(directory.now.rfc3339) })
        #expect(lines[1]["reason"]?.text?.contains("needs the role operator") == true)
    }

    @Test("no secret gets there, whether it was good, wrong, made or spoilt")
    func secrets() async throws {
        let directory = FakeAccessDirectory()
        let admin = directory.make(.admin)
        let wrong = AccessSecret(random: (9, 9, 9, 9)).text
        var odd = HTTPRequest("GET", "/v1/nodes")
        odd.headers = [("authorization", "Token \(wrong)")]
        let (lines, text) = try await lines(
            directory,
            [
                HTTPRequest("POST", "/v1/tokens", bearer: admin, body: #"{"role":"writer"}"#), odd,
                HTTPRequest("GET", "/v1/nodes", bearer: wrong), HTTPRequest("GET", "/v1/nodes", bearer: "no." + wrong),
                HTTPRequest("POST", "/v1/awakeables/\(wrong)", body: #"{"value":1}"#),
            ])
        #expect(lines.count == 4)
        for secret in [admin, wrong, FakeNode.secret.text] { #expect(!text.contains(secret.dropFirst(4))) }
    }
}
