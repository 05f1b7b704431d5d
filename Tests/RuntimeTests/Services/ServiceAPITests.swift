import FlotillaIO
import FlotillaValues
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaServices
@testable import RuntimeTestSupport

@Suite("Services over HTTP, in tables and metrics")
struct ServiceAPITests {
    private let node = FakeNode()

    private func ask(
        _ method: String, _ path: String, _ body: String = "", headers: [(name: String, value: String)] = []
    ) async throws -> (response: HTTPResponse, json: JSONValue) {
        let request = HTTPRequest(
            method: method, path: path, segments: path.split(separator: "/").map(String.init), headers: headers,
            body: Array(body.utf8))
        let response = await HTTPAPI(node: node).respond(to: request)
        return (response, response.body.isEmpty ? .null : try JSONValue(parsing: response.body))
    }

    @Test("the status says what is wanted, where it runs, and what keeps the rest from running")
    func status() async throws {
        let (response, json) = try await ask("GET", "/v1/services")
        #expect(response.status == 200 && json["blueprints"]?.elements.first?["revision"] == 7)
        let web = try #require(json["services"]?.elements.first)
        #expect(web["wanted"] == 2 && web["ready"] == 1 && web["problem"] == "on node 2: it exited with 3")
        let instances = web["instances"]?.elements ?? []
        #expect(instances.map { $0["phase"] } == ["ready", "starting"] && instances[0]["address"] == "10.0.0.1:8080")
        let table = ServiceCommands.text(of: json)
        #expect(table.contains("web 3") && table.contains("10.0.0.1:8080") && table.contains("it exited with 3"))
        #expect(ServiceCommands.text(of: ["services": []]).contains("No services."))
    }

    @Test("a blueprint replaces the revision that it names, by a member or by If-Match")
    func apply() async throws {
        let blueprint = #"{"services": {"web": {}}}"#
        let (made, json) = try await ask("PUT", "/v1/services", blueprint)
        #expect(made.status == 200 && made.header("ETag") == "\"8\"" && json["revision"] == 8)
        #expect(
            try await ask("PUT", "/v1/services", blueprint, headers: [("if-match", "\"7\"")]).response.status == 200)
        #expect(try await ask("PUT", "/v1/services", blueprint, headers: [("if-match", "6")]).response.status == 409)
        #expect(try await ask("PUT", "/v1/services", blueprint, headers: [("if-match", "*")]).response.status == 400)
        let two = try await ask(
            "PUT", "/v1/services", #"{"revision": 7, "services": {}}"#, headers: [("if-match", "\"6\"")])
        #expect(two.response.status == 400)
        let bad = try await ask("PUT", "/v1/services", #"{"services": {"web": {"instances": -1}, "a": 1}}"#)
        let detail = bad.json["detail"]?.text ?? ""
        #expect(bad.response.status == 400)
        #expect(detail.contains("services.web.instances") && detail.contains("services.a"), "\(detail)")
    }

    @Test("a plan says what would change, and why what waits does")
    func plan() async throws {
        let (_, same) = try await ask(
            "POST", "/v1/services/plan", #"{"name": "shop", "services": {"web": {"version": 2, "instances": 2}}}"#)
        #expect(same["steps"]?.elements.isEmpty == true, "\(same)")
        let (_, none) = try await ask("POST", "/v1/services/plan", #"{"name": "shop", "services": {}}"#)
        #expect(none["steps"]?.elements.compactMap(\.text).count { $0.hasPrefix("end web") } == 2, "\(none)")
        let (_, other) = try await ask(
            "POST", "/v1/services/plan", #"{"name": "more", "services": {"mailer": {}}}"#)
        #expect(
            other["steps"]?.elements.first?.text?.hasPrefix("mailer waits: it cannot be placed") == true, "\(other)")
        let taken = try await ask("POST", "/v1/services/plan", #"{"name": "more", "services": {"web": {}}}"#)
        #expect(taken.response.status == 409)
    }

    @Test("endpoints are those that are ready, and a service that nobody knows is told apart from one without any")
    func endpoints() async throws {
        let (_, json) = try await ask("GET", "/v1/services/web/endpoints")
        #expect(
            json["endpoints"] == [
                ["instance": 3, "node": 1, "address": "10.0.0.1:8080", "target": "10.0.0.1", "port": 8080]
            ])
        #expect(try await ask("GET", "/v1/services/none/endpoints").response.status == 404)
    }

    @Test("a change is paused, resumed and undone, with a reason")
    func steering() async throws {
        #expect(try await ask("POST", "/v1/services/web/pause", #"{"reason": "lunch"}"#).response.status == 204)
        #expect(try await ask("POST", "/v1/services/web/resume").response.status == 204)
        #expect(try await ask("POST", "/v1/services/web/undo").response.status == 204)
        #expect(node.calls.withLock { $0.changes } == ["web pause lunch", "web resume ", "web undo "])
        #expect(try await ask("POST", "/v1/services/none/pause").response.status == 404)
        #expect(try await ask("POST", "/v1/services/web/explode").response.status == 404)
    }

    @Test("a restart is passed on with its reason")
    func restart() async throws {
        #expect(try await ask("POST", "/v1/services/web/restart", #"{"reason": "new key"}"#).response.status == 204)
        #expect(node.calls.withLock { $0.changes } == ["web restart new key"])
    }

    @Test("logs name the nodes whose lines are missing")
    func logs() async throws {
        let (_, json) = try await ask("GET", "/v1/services/web/logs")
        #expect(json["lines"]?.elements.map { $0["text"] } == ["listening", "GET /"] && json["missingNodes"] == [2])
        #expect(try await ask("GET", "/v1/services/none/logs").response.status == 404)
    }

    @Test("metrics tell how many are wanted and ready")
    func figures() async throws {
        var page = MetricsPage()
        node.addFeatureMetrics(to: &page)
        #expect(page.text.contains("flotilla_service_instances_wanted{service=\"web\"} 2\n"))
        #expect(page.text.contains("flotilla_service_instances_ready{service=\"web\"} 1\n"))
    }
}
