import FlotillaIO
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Tasks over HTTP") struct TaskAPITests {
    private func ask(
        _ node: FakeNode, _ path: String, _ body: String = "", method: String = "POST", query: [(String, String)] = []
    ) async throws -> (status: Int, text: String, json: JSONValue) {
        let response = await HTTPAPI(node: node).respond(
            to: HTTPRequest(
                method: method, path: path, segments: path.split(separator: "/").map(String.init),
                query: query.map { (name: $0.0, value: $0.1) }, body: Array(body.utf8)))
        let text = String(decoding: response.body, as: UTF8.self)
        return (response.status, text, response.body.isEmpty ? .null : try JSONValue(parsing: response.body))
    }

    private static let profile = #""queue":"media","tasks":["resize"]"#

    @Test("a worker registers, gets tasks as they were written, says that it goes on, and tells what came of them")
    func worker() async throws {
        let node = FakeNode()
        let registered = try await ask(
            node, "/v1/workers", "{\(Self.profile),\"id\":\"w\",\"labels\":{\"zone\":\"b\"}}")
        #expect(registered.status == 200 && registered.json["id"] == "w" && registered.json["heartbeatSeconds"] == 3)
        let polled = try await ask(node, "/v1/workers/w/poll", "{\(Self.profile),\"slots\":2}", query: [("wait", "5s")])
        let task = try #require(polled.json["tasks"]?.elements.first)
        #expect(task["task"] == "resize" && task["attempt"] == 2 && task["progress"] == 0.5)
        #expect(task["idempotencyKey"] == "photos/resize/0" && task["resources"] == ["gpu": 1])
        #expect(polled.text.contains("12345678901234567890.5"), "\(polled.text)")
        let token = FakeNode.work.token
        let beat = try await ask(
            node, "/v1/workers/w/heartbeat",
            "{\(Self.profile),\"assignments\":[{\"token\":\"\(token)\",\"progress\":7},{\"token\":\"none\"}]}")
        #expect(beat.json == ["cancel": ["none", .string(token)]])
        for (body, status) in [
            (#"{"output":{"width":200}}"#, 204), (#"{"failure":{"type":"NoPhoto","message":"gone"}}"#, 204),
            (#"{"released":true}"#, 204), ("{}", 400), (#"{"output":1,"released":true}"#, 400),
            (#"{"failure":7}"#, 400), (#"{"released":false}"#, 400),
            (#"{"failure":{"message":"gone","retryable":"no"}}"#, 400),
        ] {
            #expect(try await ask(node, "/v1/tasks/\(token)", body).status == status, "\(body)")
        }
        #expect(try await ask(node, "/v1/tasks/none", #"{"output":1}"#).status == 404)
        #expect(
            node.calls.withLock { $0.changes } == [
                "goes on w []", "poll w media 2 5.0 seconds", #"goes on w ["7"]"#, #"finish photos {"width":200}"#,
                "finish photos NoPhoto: gone", "finish photos -",
            ])
    }

    @Test("workers and queues are listed, and what is no worker is refused by name")
    func lists() async throws {
        let node = FakeNode()
        let list = try await ask(node, "/v1/workers", method: "GET").json
        #expect(
            list["queues"] == [
                ["name": "mail", "waiting": 0, "concurrency": 2, "rate": 0.5], ["name": "media", "waiting": 3],
            ])
        #expect(list["workers"]?.elements.first?["name"] == "gpu-1")
        #expect(list["workers"]?.elements.first?["status"] == "active")
        for (body, reason) in [
            (#"{"tasks":["a"]}"#, "queue or tasks is missing"),
            (#"{"queue":"q","tasks":[]}"#, "queue or tasks is missing"),
            (#"{"queue":"q","tasks":"a"}"#, "tasks is not a list"),
            (#"{"queue":"q","tasks":["a"],"slots":-1}"#, "slots must be a non-negative integer"),
            (#"{"queue":"q","tasks":["a"],"resources":{"gpu":"one"}}"#, "gpu in resources"),
        ] {
            let answer = try await ask(node, "/v1/workers", body)
            #expect(answer.status == 400 && answer.text.contains(reason), "\(body): \(answer.text)")
        }
    }

    @Test("a queue gets limits, loses them, and is told what is none")
    func limits() async throws {
        let node = FakeNode()
        for (body, status) in [
            (#"{"concurrency":4,"rate":10}"#, 204), (#"{"rate":0.5}"#, 204), ("{}", 204), (#"{"rate":"fast"}"#, 400),
            (#"{"concurrency":-1}"#, 400), (#"{"speed":1}"#, 400),
        ] {
            #expect(try await ask(node, "/v1/queues/media", body, method: "PUT").status == status, "\(body)")
        }
        #expect(
            node.calls.withLock { $0.changes } == ["limit media 4 10.0", "limit media 0 0.5", "limit media 0 0.0"])
    }

    @Test("a token of some queues takes tasks of those alone")
    func queues() async throws {
        let directory = FakeAccessDirectory()
        let access = AccessControl(directory: directory)
        let token = directory.make(.worker)
        for (queue, status) in [("mail", 200), ("media", 403)] {
            var request = HTTPRequest("POST", "/v1/workers/w/poll", bearer: token)
            request.body = Array(#"{"queue":"\#(queue)","tasks":["a"]}"#.utf8)
            let response = await HTTPAPI(node: FakeNode(), access: access).respond(to: request)
            #expect(response.status == status, "\(queue)")
            request = HTTPRequest("POST", "/v1/workers/w/watch", bearer: token)
            request.body = Array(#"{"queue":"\#(queue)"}"#.utf8)
            let watched = await HTTPAPI(node: FakeNode(), access: access).respond(to: request)
            #expect(watched.status == (status == 200 ? 204 : 403), "\(queue)")
        }
    }

    @Test("a graph with mistakes is refused with all of them before anything begins")
    func graphs() async throws {
        let node = FakeNode()
        let bad = try await ask(node, "/v1/graphs", #"{"graph":{"tasks":{"a":{"after":["b","c"]}}}}"#)
        #expect(
            bad.status == 400 && bad.text.contains("no task 'b'") && bad.text.contains("no task 'c'"), "\(bad.text)")
        #expect(try await ask(node, "/v1/graphs", #"{"graph":{"tasks":{"a":{}}},"dryRun":true}"#).status == 204)
        #expect(try await ask(node, "/v1/graphs", #"{"graph":{"tasks":{}},"dryRun":true}"#).status == 400)
        #expect(node.calls.withLock { $0.starts.isEmpty })
        let body = #"{"graph":{"tasks":{"a":{}}},"input":{"n":1},"id":"g","attributes":{"k":"v"}}"#
        let good = try await ask(node, "/v1/graphs", body)
        #expect(good.status == 201)
        let start = try #require(node.calls.withLock { $0.starts.first })
        #expect(start.type == "$graph" && start.id == "g")
        #expect(start.input == ["graph": ["tasks": ["a": [:]]], "input": ["n": 1]])
        #expect(
            try await ask(node, "/v1/graphs/g", method: "GET").json == [
                "id": "g", "tasks": [["name": "fetch", "status": "done", "after": []]],
            ])
    }
}
