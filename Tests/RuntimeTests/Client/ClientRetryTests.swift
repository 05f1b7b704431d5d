import FlotillaIO
import Testing

@testable import FlotillaClients
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows

@Suite("Clients that lose answers or meet other versions", .timeLimit(.minutes(2)))
struct ClientRetryTests {
    /// Runs `body` with a client whose connection breaks after the node has performed its first request.
    private static func losingAnswer(
        _ address: String, _ body: @escaping @Sendable (FlotillaClient) async throws -> Void
    ) async throws {
        try await withRelay { relay, relayAddress, calls in
            async let done: Void = withFlotillaClient([relayAddress, address], body)
            for await call in calls.prefix(1) {
                _ = try await withFlotillaClient([address]) {
                    try await $0.request(call.name, call.body, isRepeatable: false)
                }
            }
            await relay.stop()
            try await done
        }
    }

    @Test("a signal, an update, a fork, an object call and an awakeable take effect once if the answer is lost")
    func resent() async throws {
        try await Shop.run { node, address in
            let basket = try await node.start(Shop.basket, id: "basket")
            try await Self.losingAnswer(address) { try await $0.signal("basket", Shop.item, 5) }
            try await Self.losingAnswer(address) { try await $0.signal("basket", Shop.item, 0) }
            #expect(try await basket.result() == [5])

            try await Self.losingAnswer(address) {
                try await $0.signalWithStart(Shop.basket, id: "new", input: NoInput(), signal: Shop.item, 5)
            }
            try await node.signal("new", Shop.item, 0)
            #expect(try await node.result(of: "new", as: [Int].self) == [5])

            try await node.start(Shop.till, id: "till")
            try await node.signal("till", Shop.item, 1)
            try await Self.losingAnswer(address) { client async throws in
                #expect(try await client.update("till", Shop.add, 2, updateID: "1") == 2)
            }
            #expect(try await node.query("till", Shop.total, 0) == 2)

            _ = try await node.start(Shop.doubling, id: "a", input: 1).result()
            try await Self.losingAnswer(address) { try await $0.fork("a", from: "second") }
            #expect(try await node.count(WorkflowFilter(type: "doubling")).total == 2)

            try await Self.losingAnswer(address) { _ = try await $0.call(Shop.counter, "k", Shop.increment, 1) }
            #expect(try await node.state(of: Shop.counter, "k") == 1)

            let token = try await Shop.token(of: "paid", node)
            try await Self.losingAnswer(address) { try await $0.resolve(token, 3) }
            #expect(try await node.result(of: "paid", as: String.self) == "3")
        }
    }

    @Test("a control, a prune and a trigger are not resent: the caller learns that the outcome is unknown")
    func notResent() async throws {
        try await Shop.run { node, address in
            _ = try? await node.start(Shop.failing, id: "failed", input: "").result()
            _ = try await node.start(Shop.doubling, id: "done", input: 1).result()
            try await node.createSchedule("daily", Schedule("doubling", everySeconds: 86_400, input: .integer(1)))
            let changes: [@Sendable (FlotillaClient) async throws -> Void] = [
                { try await $0.control("failed", .retry) }, { try await $0.prune("done") },
                { try await $0.changeSchedule("daily", .trigger) },
                { try await $0.pruneFinished(keeping: WorkflowRetention(count: 0), limit: 1) },
            ]
            for change in changes {
                try await Self.losingAnswer(address) { client in
                    let error = await #expect(throws: WorkflowError.self) { try await change(client) }
                    #expect(error?.code == .unavailable && error?.message.contains("check it before") == true)
                    #expect(await thrownCode { try await client.count() } == nil)
                }
            }
        }
    }

    @Test("after a stopping node has refused a control, the client's next request goes to another node")
    func stopping() async throws {
        try await Shop.run { node, address in
            try await node.start(Shop.basket, id: "a")
            try await withRelay { _, relay, calls in
                async let done: Void = withFlotillaClient([relay, address]) { client async throws in
                    #expect(await thrownCode { try await client.control("a", .pause) } == .unavailable)
                    #expect(try await client.control("a", .pause).status == .paused)
                }
                for await call in calls.prefix(1) { call.answer(.failure(WorkflowError(.stopped, "stopping"))) }
                try await done
            }
        }
    }

    @Test("the refusal of a read does not fail a control that the node still answers")
    func refusedBesideControl() async throws {
        try await withRelay { _, relay, calls in
            async let done: Void = withFlotillaClient([relay]) { client async throws in
                async let control = client.request("control", [], isRepeatable: false)
                async let read = client.request("read", [], isRepeatable: true)
                let answers = try await [control, read]
                #expect(answers == [[1], [2]])
            }
            var arrivals = calls.makeAsyncIterator()
            let open = [await arrivals.next(), await arrivals.next()].compactMap(\.self)
            open.first { $0.name == "read" }?.answer(.failure(WorkflowError(.stopped, "no majority")))
            await arrivals.next()?.answer(.success([2]))
            open.first { $0.name == "control" }?.answer(.success([1]))
            try await done
        }
    }

    @Test("an update that outlasts the node's wait is asked again under the same ID")
    func longUpdate() async throws {
        try await withRelay { _, relay, calls in
            async let sum = withFlotillaClient([relay]) { try await $0.update("till", Shop.add, 2, updateID: "1") }
            var replies = ["{\"output\":null}", "{\"output\":null}", "{\"output\":\"Mg==\"}"][...]
            for await call in calls.prefix(3) {
                #expect(try Requests.Update(named: call.name, decoding: call.body).updateID == "1")
                call.answer(.success(Array(replies.removeFirst().utf8)))
            }
            let total = try await sum
            #expect(total == 2)
        }
    }

    @Test("a start and a result keep their released bytes, and a failure arrives from a node that knows nothing else")
    func olderNode() async throws {
        try await withRelay { _, relay, calls in
            async let code = withFlotillaClient([relay]) { client in
                await thrownCode {
                    try await client.start(Shop.doubling, id: "a", input: 4, attributes: ["k": "v"]).result()
                }
            }
            var calls = calls.makeAsyncIterator()
            let start = try #require(await calls.next())
            #expect(start.name == "start")
            #expect(
                start.body == [10, 8] + "doubling".utf8 + [16, 1, 26, 1, 97, 34, 1, 52, 42, 6, 10, 1, 107, 18, 1, 118])
            let type = WorkflowType("doubling", version: 1)
            let started = StartedRun(workflowID: "a", runID: RunID(high: 1, low: 2), type: type, existed: false)
            start.answer(.success(started.encodedForClients))
            let result = try #require(await calls.next())
            #expect(result.name == "result" && result.body == [10, 1, 97, 16, 0x90, 0x4E])
            result.answer(.success([18, 3, 10, 1, 69]))
            await calls.next()?.answer(.failure(WorkflowError(.unexpectedAnswer, "unknown request")))
            let found = try await code
            #expect(found == .failed)
        }
    }

    @Test("a node refuses members and values that it does not know or that only nodes may set, and does nothing")
    func refusals() async throws {
        let start = #""type":"doubling","input":"MQ==","attributes":{}"#
        let cases: [(name: String, body: String, code: WorkflowError.Code, text: String)] = [
            ("startRun", #"{"id":"a","start":{\#(start),"colour":1}}"#, .unexpectedAnswer, "'start.colour'"),
            ("listRuns", #"{"limit":1,"filter":{"attributes":{},"colour":[]}}"#, .unexpectedAnswer, "'filter.colour'"),
            ("countRuns", #"{"filter":{"attributes":{},"status":99}}"#, .invalidInput, "upgrade"),
            ("danceRun", "{}", .unexpectedAnswer, "upgrade"),
            ("listNodes", "{}", .unexpectedAnswer, "upgrade"),
            ("describeRun", "[", .invalidInput, "cannot decode"),
            ("pauseRun", #"{"id":"a","action":2,"reason":""}"#, .invalidInput, "terminateRun"),
            ("startRun", #"{"id":"$job/a","start":{\#(start)}}"#, .invalidName, "reserved"),
            (
                "startRun", #"{"id":"a","start":{"type":"$job","input":"MQ==","attributes":{}}}"#, .invalidInput,
                "internal"
            ),
            ("forkRun", #"{"id":"a","step":"s","occurrence":0,"newID":"$job/a"}"#, .invalidName, "reserved"),
            ("signalRun", #"{"id":"a","name":"s","value":"ew=="}"#, .invalidInput, "not JSON"),
            ("signalRun", #"{"id":"a","name":"s","value":"MQ==","sender":"s"}"#, .invalidInput, "together"),
            ("removeEndedRuns", #"{"retention":{"count":-1},"limit":1}"#, .invalidInput, "negative"),
        ]
        try await Shop.run { node, address in
            try await withFlotillaClient([address]) { client async throws in
                for (name, body, code, text) in cases {
                    let error = await #expect(throws: WorkflowError.self, "\(body)") {
                        try await client.request(name, Array(body.utf8), isRepeatable: false)
                    }
                    #expect(error?.code == code && error?.message.contains(text) == true, "\(body): \(error as Any)")
                }
                let parent = RunRelations.Parent(
                    workflowID: "p", runID: RunID(high: 1, low: 2), execution: 1, child: StepKey("c", 0))
                let child = Requests.Start(id: "a", start: WorkflowStart("doubling", input: [49], parent: parent))
                #expect(await thrownCode { try await client.perform(child) } == .invalidInput)
                #expect(try await node.count().total == 0)
                let unused = #"{"id":"a","start":{\#(start),"colour":null}}"#
                _ = try await client.request("startRun", Array(unused.utf8), isRepeatable: false)
            }
        }
    }
}
