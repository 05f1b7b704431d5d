import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("The dashboard's files, and what a node tells it")
struct DashboardTests {
    /// Bytes of all files together: what a browser loads when it sees the dashboard for the first time.
    private static let sizeMax = 150_000

    private static let folder = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../../Sources/Runtime/Features/Dashboard/CDashboard/web").standardized

    private func get(_ path: String, _ headers: [(name: String, value: String)] = []) async -> HTTPResponse {
        var request = HTTPRequest("GET", path)
        request.headers = headers
        let access = AccessControl(directory: FakeAccessDirectory())
        return await HTTPAPI(node: FakeNode(), access: access).respond(to: request)
    }

    @Test("the program holds every file of the folder without its comments, and they are small together")
    func files() throws {
        let names = try FileManager.default.contentsOfDirectory(atPath: Self.folder.path)
        #expect(Set(names) == Set(DashboardRoutes.files.keys), "a file has its place in Dashboard/CDashboard/files.c")
        for name in names {
            let source = try String(contentsOf: Self.folder.appendingPathComponent(name), encoding: .utf8)
            let served = name.hasSuffix(".js") ? source.replacing(/(?m)^ *\/\/.*$/, with: "") : source
            #expect(DashboardRoutes.files[name] == Array(served.utf8), "\(name)")
        }
        #expect(DashboardRoutes.files.values.map(\.count).reduce(0, +) < Self.sizeMax)
    }

    @Test("anybody gets the pages, which run nothing but themselves and are shown in no frame")
    func pages() async throws {
        for (path, type) in [
            ("/", "text/html; charset=utf-8"), ("/dashboard/main.js", "text/javascript; charset=utf-8"),
            ("/dashboard/style.css", "text/css; charset=utf-8"), ("/dashboard/icon.svg", "image/svg+xml"),
        ] {
            let response = await get(path)
            #expect(response.status == 200 && response.header("Content-Type") == type, "\(path)")
            let policy = try #require(response.header("Content-Security-Policy"))
            #expect(policy.hasPrefix("default-src 'none'; script-src 'self'; style-src 'self'; "))
            #expect(policy.hasSuffix("frame-ancestors 'none'") && !policy.contains("unsafe"))
            #expect(response.header("X-Content-Type-Options") == "nosniff")
            #expect(response.header("Referrer-Policy") == "no-referrer")
            let tag = try #require(response.header("ETag"))
            let again = await get(path, [("if-none-match", tag)])
            #expect(again.status == 304 && again.body.isEmpty)
        }
        let missing = await get("/dashboard/nothing.js")
        #expect(missing.status == 404 && missing.detail == "the dashboard has no file 'nothing.js'")
    }

    @Test("no file names another server, and none makes markup of a text")
    func sources() {
        for (name, bytes) in DashboardRoutes.files {
            let text = String(decoding: bytes, as: UTF8.self).replacing("http://www.w3.org/2000/svg", with: "")
            for word in [
                "http://", "https://", "innerHTML", "outerHTML", "insertAdjacentHTML", "eval(", "document.write",
            ] {
                #expect(!text.contains(word), "\(name): \(word)")
            }
        }
    }

    @Test("whoever asks is told who they are and what their role allows")
    func caller() async throws {
        let directory = FakeAccessDirectory()
        let api = HTTPAPI(node: FakeNode(), access: AccessControl(directory: directory))
        func allowed(_ role: CertificateRole) async throws -> Set<String> {
            let response = await api.respond(to: HTTPRequest("GET", "/v1/caller", bearer: directory.make(role)))
            let answer = try JSONValue(parsing: response.body)
            #expect(response.status == 200 && answer["role"] == .string(role.rawValue))
            #expect(answer["name"]?.text?.hasPrefix("token:") == true)
            return Set(answer["may"]?.elements.compactMap(\.text) ?? [])
        }
        let (reader, writer) = (try await allowed(.reader), try await allowed(.writer))
        let (`operator`, admin) = (try await allowed(.operator), try await allowed(.admin))
        #expect(reader.contains("GET /v1/workflows") && !reader.contains("POST /v1/workflows"))
        #expect(writer.subtracting(reader).contains("POST /v1/workflows/{id}/signals/{name}"))
        #expect(`operator`.subtracting(writer).contains("POST /v1/workflows/{id}/cancel"))
        #expect(admin.subtracting(`operator`).contains("POST /v1/tokens"))
        #expect(reader.isSubset(of: writer) && writer.isSubset(of: `operator`) && `operator`.isSubset(of: admin))
        #expect(await api.respond(to: HTTPRequest("GET", "/v1/caller")).status == 401)
    }

    @Test("the fleet's status says how the machines are")
    func machines() async throws {
        let response = await HTTPAPI(node: FakeNode()).respond(
            to: HTTPRequest(method: "GET", path: "/v1/status", segments: ["v1", "status"], query: [("fleet", "1")]))
        let machine = try #require(try JSONValue(parsing: response.body)["fleet"]?["machines"]?.elements.first)
        #expect(machine["node"] == 1 && machine["load"] == 0.25 && machine["diskLeft"] == 900)
        #expect(machine["checkpoints"] == 7 && machine["warnings"]?.elements.isEmpty == true)
    }
}
