import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaAPI
@testable import FlotillaCommands
@testable import FlotillaFeatures
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Attributes, counts and waits over HTTP")
struct ListAPITests {
    private func ask(
        _ node: FakeNode, _ method: String, _ path: [String], _ query: [(String, String)] = [], body: String = ""
    ) async throws -> (status: Int, json: JSONValue) {
        let response = await HTTPAPI(node: node).respond(
            to: HTTPRequest(
                method: method, path: "/" + path.joined(separator: "/"), segments: path,
                query: query.map { (name: $0.0, value: $0.1) }, body: Array(body.utf8)))
        return (response.status, try JSONValue(parsing: response.body))
    }

    @Test("a start takes attributes, which must be strings")
    func start() async throws {
        let node = FakeNode()
        let body = #"{"type":"t","attributes":{"customer":"acme"}}"#
        #expect(try await ask(node, "POST", ["v1", "workflows"], body: body).status == 201)
        #expect(node.calls.withLock { $0.attributes } == [["customer": "acme"]])
        for bad in [#"{"type":"t","attributes":["a"]}"#, #"{"type":"t","attributes":{"a":1}}"#] {
            #expect(try await ask(node, "POST", ["v1", "workflows"], body: bad).status == 400)
        }
    }

    @Test("lists and counts go by status, type, attributes and time")
    func filters() async throws {
        let node = FakeNode()
        let query = [
            ("status", "failed"), ("type", "t"), ("attribute", "customer=acme"), ("attribute", "size="),
            ("startedFrom", "2026-11-22T08:00:00Z"), ("startedBefore", "2026-11-22T09:00:00Z"),
        ]
        let count = try await ask(node, "GET", ["v1", "workflow-count"], query)
        #expect(count.status == 200 && count.json["count"] == 4)
        #expect(count.json["byStatus"]?["running"] == 3 && count.json["byStatus"]?["parked"] == 0)
        #expect(count.json["asOf"] == "1970-01-01T00:00:00.001000Z")
        #expect(try await ask(node, "GET", ["v1", "workflows"], query).status == 200)
        let (counted, listed) = node.calls.withLock { ($0.counts.first, $0.lists.first?.filter) }
        var filter = WorkflowFilter(status: .failed, type: "t", attributes: ["customer": "acme", "size": ""])
        filter.startedFrom = WallTime(rfc3339: "2026-11-22T08:00:00Z")?.nanoseconds
        filter.startedBefore = WallTime(rfc3339: "2026-11-22T09:00:00Z")?.nanoseconds
        #expect(counted == filter && listed == filter)
        for bad in [("attribute", "acme"), ("startedFrom", "now"), ("limit", "3"), ("status", "gone")] {
            #expect(try await ask(node, "GET", ["v1", "workflow-count"], [bad]).status == 400, "\(bad)")
        }
    }

    @Test("a filter takes several statuses and relative times, and can leave out internal runs")
    func severalStatuses() async throws {
        let node = FakeNode()
        let query = [("status", "failed,paused"), ("since", "1h"), ("until", "5m"), ("internal", "0")]
        #expect(try await ask(node, "GET", ["v1", "workflows"], query).status == 200)
        var filter = WorkflowFilter(statuses: [.failed, .paused])
        (filter.since, filter.until, filter.excludesInternal) = (.seconds(3_600), .seconds(300), true)
        #expect(node.calls.withLock { $0.lists.first?.filter } == filter)
        for bad in [("status", "failed,"), ("status", ","), ("since", "yesterday"), ("internal", "no")] {
            #expect(try await ask(node, "GET", ["v1", "workflows"], [bad]).status == 400, "\(bad)")
        }
    }

    @Test("a bulk operation without a selection, or with an unknown action, is refused")
    func bulkSelection() async throws {
        for (action, query) in [("cancel", []), ("cancel", [("internal", "1")]), ("fork", [("type", "t")])] {
            #expect(try await ask(FakeNode(), "POST", ["v1", "bulk", "workflows", action], query).status == 400)
        }
        let answer = try await ask(FakeNode(), "POST", ["v1", "bulk", "workflows", "cancel"], body: #"{"all":true}"#)
        #expect(answer.status == 201)
    }

    @Test("a list begins with the oldest run, or with the newest")
    func order() async throws {
        let node = FakeNode()
        for query in [[], [("order", "oldest")], [("order", "newest")]] {
            #expect(try await ask(node, "GET", ["v1", "workflows"], query).status == 200)
        }
        #expect(node.calls.withLock { $0.lists.map(\.order) } == [.oldest, .oldest, .newest])
        let refused = try await ask(node, "GET", ["v1", "workflows"], [("order", "best")])
        #expect(
            refused.status == 400 && refused.json["detail"] == "order=best: expected oldest or newest"
        )
    }

    @Test("a description says what the run waits for, in words as well")
    func waits() async throws {
        var run = FakeNode.run(status: .running)
        var wait = WorkflowWait(.retry, "charge", 2, since: 1_000_000, until: 2_000_000)
        (wait.attempts, wait.failure) = (3, WorkflowFailure(type: "Declined", message: "no money"))
        run.waits = [wait]
        let answer = try await ask(FakeNode(.init(run: run)), "GET", ["v1", "workflows", "order-17"])
        let told = try #require(answer.json["waits"]?.elements.first)
        #expect(told["reason"] == "retry" && told["name"] == "charge" && told["occurrence"] == 2)
        #expect(told["attempts"] == 3 && told["failure"]?["type"] == "Declined")
        #expect(told["until"] == "1970-01-01T00:00:00.002000Z")
        let text = ClientTables.description(answer.json)
        #expect(
            text.contains("step 'charge' has failed 3 times, next attempt at 1970-01-01T00:00:00.002000Z: Declined"))
    }
}
