import FlotillaIO
import Foundation
import Testing

@testable import FlotillaAPI
@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("The gate, on every route")
struct RouteTableTests {
    private let routes = RouteTable.all.routes

    /// A request for a route, with "1" for each parameter of the path.
    private func request(_ route: Route, id: String = "1", bearer: String? = nil, body: JSONValue? = nil) -> HTTPRequest
    {
        var request = HTTPRequest(route.method, "", bearer: bearer)
        request.segments = route.parts.map { ["{id}": id, "{action}": "cancel"][$0] ?? ($0.hasPrefix("{") ? "1" : $0) }
        request.path = "/" + request.segments.joined(separator: "/")
        request.body = body?.canonicalBytes ?? []
        return request
    }

    private func respond(_ request: HTTPRequest) async -> HTTPResponse {
        await HTTPAPI(node: FakeNode(.init(run: FakeNode.run()))).respond(to: request)
    }

    @Test("every route is reached by its own path, and every request of the binary client has a role")
    func complete() throws {
        #expect(routes.count > 80)
        for route in routes {
            #expect(try RouteTable.all.route(route.method, request(route).segments).name == route.name)
        }
        for name in Requests.byName.keys { #expect(RouteTable.all.route(named: name) != nil, "\(name)") }
        // A new route for workflows, schedules or objects needs a request too.
        let paths = [
            "/v1/workflow", "/v1/awakeables", "/v1/schedules", "/v1/objects", "/v1/bulk/workflows", "/v1/bulk-",
        ]
        let missing = routes.filter { paths.contains(where: $0.path.hasPrefix) && Requests.byName[$0.name] == nil }
        // That one is for browsers.
        #expect(missing.map(\.name) == ["followStreamWithToken"])
    }

    /// Who may, by what a request is for.
    private func allowed(_ rule: Route) -> Set<CertificateRole?> {
        let open = ["/dashboard/", "/health", "/openapi.json", "/v1/awakeables/", "/v1/bodies/", "/v1/tasks/"]
        if rule.path == "/" || rule.name == "followStreamWithToken" || open.contains(where: rule.path.hasPrefix) {
            return Set(CertificateRole.allCases.map(Optional.some) + [nil])
        }
        if rule.path.hasPrefix("/v1/tokens") || rule.method == "PUT" && rule.path == "/v1/services" { return [.admin] }
        if rule.path.hasPrefix("/v1/backups") { return [.admin] }
        if rule.path == "/v1/services/{name}/logs" { return [.operator, .admin] }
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
                || ["/signals/", "/updates/", "/queries/", "/{id}/tokens"].contains { rule.path.contains($0) })
        return isWriting ? [.writer, .operator, .admin] : [.operator, .admin]
    }

    @Test("each role may ask what is its own, and is told which role it lacks; whoever is nobody is asked who they are")
    func roles() async throws {
        let directory = FakeAccessDirectory()
        let tokens = Dictionary(uniqueKeysWithValues: CertificateRole.allCases.map { ($0, directory.make($0)) })
        let api = HTTPAPI(node: FakeNode(), access: AccessControl(directory: directory))
        for rule in routes {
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

    @Test(
        "another site's page changes nothing on any route, with or without the browser's certificate",
        arguments: [
            ["origin": "https://other.example", "sec-fetch-site": "cross-site"], ["origin": "http://other.example"],
            ["origin": "http://127.0.0.1:3000", "sec-fetch-site": "same-site"], ["origin": "null"],
            ["origin": "http://127.0.0.1:3000"], ["origin": "http://other.example", "authorization": "Basic YTpi"],
        ])
    func foreignOrigin(_ headers: [String: String]) async {
        for route in routes {
            for directory in [nil, FakeAccessDirectory()] {
                var request = request(route)
                request.headers = [("host", "127.0.0.1:8001")] + headers.map { ($0.key, $0.value) }
                request.peerCertificate = .client("ann", .admin)
                let response = await HTTPAPI(node: FakeNode(), access: AccessControl(directory: directory)).respond(
                    to: request)
                let isRefused = response.status == 403 && response.detail.contains("a page of")
                #expect(isRefused == (route.method != "GET" && route.need != .itsOwnToken), "\(route.name)")
            }
        }
    }

    @Test(
        "the dashboard, a program and a page with a token may change things",
        arguments: [
            [:], ["origin": "http://127.0.0.1:8001"],
            ["origin": "https://ops.example", "sec-fetch-site": "same-origin"],
            ["origin": "https://other.example", "authorization": "Bearer flt_a"], ["origin": "http://named.example"],
        ])
    func ownOrigin(_ headers: [String: String]) throws {
        var request = HTTPRequest("POST", "/v1/workflows")
        request.headers = [("host", "127.0.0.1:8001")] + headers.map { ($0.key, $0.value) }
        #expect(throws: Never.self) { try BrowserGuard(hosts: ["named.example"]).check(request, need: .writer) }
    }

    @Test("a loopback node answers no route but its probes under a name that was pointed at it")
    func foreignHost() async {
        for route in routes {
            for (host, isOwn) in [
                ("other.example:8001", false), ("127.0.0.1.other.example", false), ("localhost.other.example", false),
                ("localhost:1@other.example", false), ("[::1]", true), ("LOCALHOST.:8001", true), ("[::1]:8001", true),
                ("10.0.0.1", true), ("app.localhost", true),
            ] {
                var request = request(route)
                request.headers = [("host", host)]
                let isOpen = isOwn || route.path.hasPrefix("/health/")
                #expect(await (respond(request).status == 421) == !isOpen, "\(route.name) as \(host)")
            }
        }
    }

    @Test("no route lets a writer address a schedule's or a job's run, or anybody take a reserved ID")
    func reservedIDs() async {
        var (addressed, taken) = (Set<String>(), Set<String>())
        for route in routes {
            for id in ["$schedule/nightly", "$job/17", "$schedule/$job/17~2"]
            where route.path.hasPrefix("/v1/workflows/{id}") && route.need == .writer {
                #expect(await respond(request(route, id: id, body: [:])).status == 403, "\(route.name)")
                addressed.insert(route.name)
            }
            guard case .json(Schema.run)? = route.answers[201] else { continue }
            for id in ["$schedule/weekly", "$x", "a\nb", "a\u{9B}b"] {
                let response = await respond(request(route, body: ["id": .string(id)]))
                #expect(response.status == 400 && response.detail.contains("ID"), "\(route.name): \(response.detail)")
            }
            taken.insert(route.name)
        }
        #expect(addressed == ["signalRun", "updateRun", "queryRun", "createStreamToken"])
        #expect(taken == ["startRun", "forkRun", "runGraph"])
    }

    @Test("an empty parameter counts as missing, but never widens a change of many things")
    func emptyParameters() async {
        for route in routes where !route.traits.contains(.ignoresQuery) {
            for (name, schema) in route.parameters {
                var request = request(route, body: route.body == nil ? nil : [:])
                let without = await respond(request)
                request.query = [(name, "")]
                let response = await respond(request)
                let isBulk =
                    (["retryJobs", "removeEndedRuns", "unregisterWorkflow"].contains(route.name)
                        || route.path.hasPrefix("/v1/bulk/"))
                    && !["after", "namespace"].contains(name)
                if isBulk || schema == .list(.text) {
                    #expect(response.status == 400 && response.detail.contains(name), "\(route.name) \(name)")
                } else {
                    #expect(response.status == without.status && response.body == without.body, "\(route.name) \(name)")
                }
                request.query = [(name, "1"), (name, "2")]
                #expect(await respond(request).status == 400, "\(route.name) with \(name) twice")
            }
        }
    }

    @Test("an empty ID in a path reaches no other route")
    func emptySegments() async {
        for route in routes where route.path.contains("{id}/") {
            var request = request(route, id: "")
            request.segments.removeAll(where: \.isEmpty)
            #expect(await respond(request).detail.contains("empty segment"), "\(route.name)")
        }
        #expect(await respond(HTTPRequest("GET", "//v1/workflows/")).status == 200)
    }

    @Test("a member that is null counts as missing, unless it holds any JSON value")
    func nullMembers() async {
        for route in routes where route.body != nil && !route.traits.contains(.parsesBody) {
            // It makes up an ID.
            guard route.name != "registerWorker" else { continue }
            let without = await respond(request(route, body: [:]))
            for (name, schema) in route.members where schema != .any {
                let response = await respond(request(route, body: .object([name: .null])))
                #expect(response.status == without.status && response.body == without.body, "\(route.name) \(name)")
            }
        }
    }

    @Test("null for the alternatives that are not used is accepted, as generated clients send it")
    func alternatives() async {
        for (path, body) in [
            ("/v1/tasks/" + FakeNode.work.token, #"{"output":null,"failure":null,"released":null}"#),
            ("/v1/tasks/" + FakeNode.work.token, #"{"output":null,"failure":{"message":"no"}}"#),
            ("/v1/awakeables/a", #"{"value":null,"reject":"no"}"#), ("/v1/awakeables/a", #"{"value":1,"reject":null}"#),
            ("/v1/jobs", #"{"url":"https://a.example","body":null,"text":"a","base64":null,"jobs":null}"#),
        ] {
            #expect(await (200...204).contains(respond(HTTPRequest("POST", path, body: body)).status), "\(body)")
        }
    }

    @Test("metrics are a reader's, unless the node shows them to everybody")
    func metrics() async {
        var access = AccessControl(directory: FakeAccessDirectory())
        #expect(
            await HTTPAPI(node: FakeNode(), access: access).respond(to: HTTPRequest("GET", "/metrics")).status == 401)
        access.showsMetrics = true
        #expect(
            await HTTPAPI(node: FakeNode(), access: access).respond(to: HTTPRequest("GET", "/metrics")).status == 200)
    }

    /// FLOTILLA_DOCS=write puts the table there.
    @Test("docs/reference/http-roles.md has the table as it is")
    func documentation() throws {
        let file = repositoryRoot.appendingPathComponent("docs/reference/http-roles.md")
        let text = try String(contentsOf: file, encoding: .utf8)
        let begin = try #require(text.range(of: "| path | who may |\n"))
        let end = text[begin.lowerBound...].range(of: "\n\n")?.lowerBound ?? text.index(before: text.endIndex)
        let table = RouteTable.all.markdown
        if ProcessInfo.processInfo.environment["FLOTILLA_DOCS"] == "write" {
            let written = text[..<begin.lowerBound] + table.dropLast() + text[end...]
            return try String(written).write(to: file, atomically: true, encoding: .utf8)
        }
        #expect(
            text[begin.lowerBound..<end] == table.dropLast(),
            "run this test with FLOTILLA_DOCS=write, which renews the table")
    }
}
