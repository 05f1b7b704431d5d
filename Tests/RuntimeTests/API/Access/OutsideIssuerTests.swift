import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Tokens of an outside issuer")
struct OutsideIssuerTests {
    private static let jwks =
        #"{"keys":[{"kty":"OKP","crv":"Ed25519","kid":"a1","x":"Ct8iyY7Jbxumm1X3QEYLOpBPb27b7EtWA5tQhd0tj1w"}]}"#

    /// Made with the `openssl` program for alice, with `role`: operator.
    private static let withRole = """
        eyJhbGciOiJFZERTQSIsImtpZCI6ImExIn0.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdW\
        IiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwicm9sZSI6Im9wZXJhdG9yIn0.MXO8odRkbE_dIfD4t1CBbQIGeaf7c2oS2iR5nYYgr71K\
        9iNg0_HHB9w49qAPK9jW9YW6KUfyTtZSzHBL5fGqAA
        """
    /// The same with `roles`: viewer, writer and reader.
    private static let withSeveral = """
        eyJhbGciOiJFZERTQSIsImtpZCI6ImExIn0.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdW\
        IiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwicm9sZXMiOlsidmlld2VyIiwid3JpdGVyIiwicmVhZGVyIl19.Lxb64U7AZMO49Ai11I\
        AcdEFDDSr_Qz_C2b-M6P_j0cOoPbfF_69XHLGDUORU7ubJXO9Dk_TcZHPbjX4PwKAtAA
        """
    /// The same with `role`: worker.
    private static let ofWorker = """
        eyJhbGciOiJFZERTQSIsImtpZCI6ImExIn0.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdW\
        IiOiJhbGljZSIsImV4cCI6MTgwMDAwMDYwMCwicm9sZSI6IndvcmtlciJ9.nRQ1JnlYGIEX7xUU5QcNn5-asAqVXSdh3JJMeXt7yKA5Puy\
        WE2tAFVXluVUjNatoVoNWTlYRm0XTjfoHa1IfAQ
        """

    private static let otherKeys =
        #"{"keys":[{"kty":"OKP","crv":"Ed25519","x":"d6cn2QiTYkYRThkLRoq9MV12DipWVxgVtjhiS1qbG2k"}]}"#
    /// Signed by `otherKeys`, without a key ID. It has roles in a nested claim, a scope, and a claim named by a URL.
    private static let ofBob = """
        eyJhbGciOiJFZERTQSJ9.eyJpc3MiOiJodHRwczovL2lkLmV4YW1wbGUuY29tIiwiYXVkIjoiZmxvdGlsbGEiLCJzdWIiOiJib2IiLCJle\
        HAiOjE4MDAwMDA2MDAsInJlYWxtX2FjY2VzcyI6eyJyb2xlcyI6WyJvcGVyYXRvciJdfSwic2NvcGUiOiJvcGVuaWQgd3JpdGVyIiwiaHR\
        0cHM6Ly9hLmV4YW1wbGUvcm9sZSI6InJlYWRlciJ9.Ws2fsM79Ug2Q8f_Vlb2LSIHNhrEGh8_MQdkiY54fQGaEcs-yjQfpDHzApvrM-ZE2\
        BJmTk1zNRoqRb2aoaHwTCg
        """

    private static let now = WallTime(nanoseconds: TokenSamples.now * 1_000_000_000)

    /// Calls `body` with the path of a file that has `keys`, and removes it.
    private func withFile(_ keys: String = jwks, _ body: (String) async throws -> Void) async throws {
        let path = FileManager.default.temporaryDirectory.appendingPathComponent("jwks-\(UUID().uuidString)").path
        try keys.write(toFile: path, atomically: true, encoding: .utf8)
        defer { try? FileManager.default.removeItem(atPath: path) }
        try await body(path)
    }

    private func issuer(_ path: String, claim: String = "role") -> OutsideIssuer {
        OutsideIssuer(keysFile: path, issuer: "https://id.example.com", audience: "flotilla", roleClaim: claim)
    }

    @Test("a file that could not be used is read again although its size and time are the same")
    func retry() async throws {
        try await withFile { path async throws in
            let issuer = issuer(path)
            func write(_ text: String) throws {
                try text.write(toFile: path, atomically: false, encoding: .utf8)
                try FileManager.default.setAttributes(
                    [.modificationDate: Date(timeIntervalSince1970: 1)], ofItemAtPath: path)
            }
            #expect(try issuer.caller(Self.withRole, now: Self.now).role == .operator)
            try write(String(repeating: "x", count: Self.otherKeys.utf8.count))
            #expect(try issuer.caller(Self.withRole, now: Self.now).role == .operator)
            try write(Self.otherKeys)
            #expect(throws: Problem.self) { try issuer.caller(Self.withRole, now: Self.now) }
        }
    }

    @Test("a claim names the role, or several of which the strongest counts")
    func roles() async throws {
        try await withFile { path async throws in
            let alice = Caller(name: "issuer:alice", role: .operator)
            #expect(try issuer(path).caller(Self.withRole, now: Self.now) == alice)
            #expect(try issuer(path, claim: "roles").caller(Self.withSeveral, now: Self.now).role == .writer)
            for token in [Self.withSeveral, Self.ofWorker] {
                let problem = #expect(throws: Problem.self) { try issuer(path).caller(token, now: Self.now) }
                #expect(problem?.status == 403 && problem?.detail.contains("claim 'role'") == true)
            }
        }
    }

    @Test("its tokens are taken beside those of the fleet, also by a node that hears nothing of the management group")
    func requests() async throws {
        try await withFile { path async throws in
            let directory = FakeAccessDirectory()
            directory.state.withLock { $0.isDeaf = true }
            var access = AccessControl(directory: directory)
            let request = HTTPRequest("POST", "/v1/clusters", bearer: Self.withRole)
            #expect(await HTTPAPI(node: FakeNode(), access: access).respond(to: request).status == 401)
            access.issuer = issuer(path)
            #expect(await HTTPAPI(node: FakeNode(), access: access).respond(to: request).status == 201)
            let spoilt = HTTPRequest("GET", "/v1/nodes", bearer: Self.withRole.dropLast(4) + "AAAA")
            let response = await HTTPAPI(node: FakeNode(), access: access).respond(to: spoilt)
            #expect(response.status == 401 && response.detail.contains("signature"), "\(response.detail)")
        }
    }

    @Test(
        "the role may be nested, a word of a scope, or in a claim that is named by a URL",
        arguments: [
            ("realm_access.roles", CertificateRole.operator), ("scope", .writer), ("https://a.example/role", .reader),
        ])
    func claims(_ claim: String, _ role: CertificateRole) async throws {
        try await withFile(Self.otherKeys) { path async throws in
            #expect(try issuer(path, claim: claim).caller(Self.ofBob, now: Self.now).role == role)
        }
    }

    @Test(
        "a key stops working when it leaves the file, a new one works without a key ID, and a damaged file changes nothing"
    )
    func renewal() async throws {
        try await withFile { path async throws in
            let issuer = issuer(path, claim: "scope")
            func status(_ token: String) -> Int {
                do throws(Problem) { _ = try issuer.caller(token, now: Self.now) } catch { return error.status }
                return 200
            }
            // Alice's token is valid, and has no scope.
            #expect(status(Self.withRole) == 403 && status(Self.ofBob) == 401)
            try Self.otherKeys.write(toFile: path, atomically: true, encoding: .utf8)
            #expect(status(Self.withRole) == 401 && status(Self.ofBob) == 200)
            try "no keys".write(toFile: path, atomically: true, encoding: .utf8)
            #expect(status(Self.ofBob) == 200)
            try #"{"keys":[]}"#.write(toFile: path, atomically: true, encoding: .utf8)
            #expect(status(Self.ofBob) == 401)
        }
    }
}
