import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaValues

@Suite("Who may ask what")
struct AccessTableTests {
    private static let root = URL(fileURLWithPath: #filePath).deletingLastPathComponent()
        .appendingPathComponent("../../..").standardized

    private struct Route: Hashable {
        var method: String
        var path: [String]
    }

    /// Every route that a node answers: of all paths that can be made of the words in the sources that have routes,
    /// those that are one.
    private static func routes() throws -> Set<Route> {
        let sources = root.appendingPathComponent("Sources/Runtime")
        let files = try #require(FileManager.default.enumerator(at: sources, includingPropertiesForKeys: nil))
        var words = Set(WorkflowAction.allCases.map { "\($0)" } + ServiceAction.allCases.map(\.rawValue))
        for case let file as URL in files where file.pathExtension == "swift" {
            let text = try String(contentsOf: file, encoding: .utf8)
            guard text.contains("outes(for path: [String])") else { continue }
            for match in text.matches(of: /"([a-z][a-z0-9.-]*)"/) { words.insert(String(match.1)) }
        }
        #expect(words.count > 50)
        let api = HTTPAPI(node: FakeNode())
        var found: Set<Route> = []
        func look(at path: [String]) {
            guard let routes = try? api.routes(for: path) else { return }
            for route in routes { found.insert(Route(method: route.method, path: path)) }
        }
        look(at: [])
        for first in words {
            look(at: [first])
            look(at: [first, "x"])
            for second in words {
                look(at: [first, "x", second])
                look(at: [first, second])
                look(at: [first, second, "x"])
                look(at: ["v1", first, second])
                look(at: ["v1", first, "x", second])
                look(at: ["v1", first, second, "x"])
                look(at: ["v1", first, "x", second, "x"])
            }
            look(at: ["v1", first, "x", "x"])
            look(at: ["v1", first, "x", "x", "x"])
        }
        return found
    }

    @Test("every route stands in the table, and everything in the table is a route")
    func complete() throws {
        let routes = try Self.routes()
        #expect(routes.count > 50)
        for route in routes {
            #expect(
                AccessTable.all.rule(route.method, route.path) != nil,
                "\(route.method) /\(route.path.joined(separator: "/")) has no rule: say who may ask it")
        }
        for rule in AccessTable.all.rules where rule.method != AccessTable.clientMethod {
            let path = rule.path.split(separator: "/").map { $0.hasPrefix("{") ? "x" : String($0) }
            let isRoute = routes.contains(Route(method: rule.method, path: path))
            #expect(isRoute, "\(rule.method) \(rule.path) is no route")
        }
        for name in [ClientStart.name, ClientResult.name] {
            #expect(AccessTable.all.rule(AccessTable.clientMethod, [name]) != nil, "\(name) has no rule")
        }
    }

    /// Who may, by what a request is for.
    private func allowed(_ rule: AccessRule) -> Set<CertificateRole?> {
        let open = ["/dashboard/", "/health", "/openapi.json", "/v1/awakeables/", "/v1/bodies/", "/v1/tasks/"]
        if rule.path == "/" || open.contains(where: rule.path.hasPrefix) {
            return Set(CertificateRole.allCases.map(Optional.some) + [nil])
        }
        if rule.path.hasPrefix("/v1/tokens") || rule.method == "PUT" && rule.path == "/v1/services" { return [.admin] }
        if rule.path.hasPrefix("/v1/backups") { return [.admin] }
        if rule.method == "GET" || rule.path == "/v1/services/plan" { return [.reader, .writer, .operator, .admin] }
        let ofJobs = ["/v1/jobs", "/jobs"].contains { rule.path == $0 || rule.path.hasPrefix($0 + "/{id}") }
        if ofJobs {
            let isWriters = rule.method == "DELETE" || rule.path.hasSuffix("jobs") || rule.path.hasSuffix("/cancel")
            return isWriters ? [.writer, .operator, .admin] : [.operator, .admin]
        }
        if rule.path.hasPrefix("/v1/workers") { return [.worker, .admin] }
        let isWriting =
            rule.method == "POST"
            && (rule.path == "/v1/workflows" || rule.path == "/v1/graphs" || rule.path.hasPrefix("/v1/objects/")
                || ["/signals/", "/updates/", "/queries/"].contains { rule.path.contains($0) })
        return isWriting ? [.writer, .operator, .admin] : [.operator, .admin]
    }

    @Test("each role may ask what is its own, and is told which role it lacks; whoever is nobody is asked who they are")
    func roles() async throws {
        let directory = FakeAccessDirectory()
        let tokens = Dictionary(uniqueKeysWithValues: CertificateRole.allCases.map { ($0, directory.make($0)) })
        let api = HTTPAPI(node: FakeNode(), access: AccessControl(table: .all, directory: directory))
        for rule in AccessTable.all.rules where rule.method != AccessTable.clientMethod {
            let path = rule.path.replacing(/{[a-z]+}/, with: "1")
            let allowed = allowed(rule)
            for role in CertificateRole.allCases.map(Optional.some) + [nil] {
                let response = await api.respond(
                    to: HTTPRequest(rule.method, path, bearer: role.flatMap { tokens[$0] }))
                let isRefused = response.status == 401 || response.status == 403
                #expect(isRefused == !allowed.contains(role), "\(rule.method) \(path) as \(role?.rawValue ?? "nobody")")
                guard isRefused else { continue }
                #expect(response.status == (role == nil ? 401 : 403))
                #expect(response.header("WWW-Authenticate") == (role == nil ? "Bearer" : nil))
                let ranks: [CertificateRole] = [.reader, .writer, .operator, .worker, .admin]
                let needed = try #require(ranks.first { allowed.contains($0) }).rawValue
                if role != nil { #expect(response.detail.contains("needs the role \(needed)"), "\(response.detail)") }
            }
        }
    }

    @Test("a route that no rule names is an administrator's")
    func unnamed() async {
        let directory = FakeAccessDirectory()
        let forgotten: @Sendable ([String]) -> [HTTPAPI.Route]? = { path in
            let handler: HTTPAPI.Handler = { _ in HTTPResponse(status: 204) }
            return path == ["v1", "forgotten"] ? [("GET", handler)] : nil
        }
        let api = HTTPAPI(
            node: FakeNode(), features: [forgotten], access: AccessControl(table: .all, directory: directory))
        for role in CertificateRole.allCases {
            let response = await api.respond(to: HTTPRequest("GET", "/v1/forgotten", bearer: directory.make(role)))
            #expect(response.status == (role == .admin ? 204 : 403), "\(role)")
        }
        #expect(await api.respond(to: HTTPRequest("GET", "/v1/forgotten")).status == 401)
    }

    @Test("metrics are a reader's, unless the node shows them to everybody")
    func metrics() async {
        var access = AccessControl(table: .all, directory: FakeAccessDirectory())
        #expect(
            await HTTPAPI(node: FakeNode(), access: access).respond(to: HTTPRequest("GET", "/metrics")).status == 401)
        access.showsMetrics = true
        #expect(
            await HTTPAPI(node: FakeNode(), access: access).respond(to: HTTPRequest("GET", "/metrics")).status == 200)
    }

    /// FLOTILLA_DOCS=write puts the table there.
    @Test("docs/reference/http-roles.md has the table as it is")
    func documentation() throws {
        let file = Self.root.appendingPathComponent("docs/reference/http-roles.md")
        let text = try String(contentsOf: file, encoding: .utf8)
        let begin = try #require(text.range(of: "| path | who may |\n"))
        let end = text[begin.lowerBound...].range(of: "\n\n")?.lowerBound ?? text.index(before: text.endIndex)
        let table = AccessTable.all.markdown
        if ProcessInfo.processInfo.environment["FLOTILLA_DOCS"] == "write" {
            let written = text[..<begin.lowerBound] + table.dropLast() + text[end...]
            return try String(written).write(to: file, atomically: true, encoding: .utf8)
        }
        #expect(
            text[begin.lowerBound..<end] == table.dropLast(),
            "run this test with FLOTILLA_DOCS=write, which renews the table")
    }
}
