import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Start options", .timeLimit(.minutes(5)))
struct StartOptionsTests {
    private typealias Samples = QueueSamples

    @Test("a timeout counts from the end of the delay, cancels the run, and terminates it after the grace period")
    func timeout() async throws {
        try await Samples.run(nodes: 3) { simulation, node in
            let options = StartOptions(delay: .seconds(10), timeout: .seconds(20), gracePeriod: .seconds(10))
            try await node.start(Samples.tidy, id: "tidy", input: 1, options: options)
            try await node.start(Samples.tidy, id: "slow", input: 100, options: options)
            #expect(try await node.reason("tidy").hasPrefix("delayed until"))
            await simulation.advance(by: .seconds(15))
            let deadline = try #require(try await node.describe("tidy").info.timeoutAt)
            for number in 1...3 { simulation.crash(number) }
            for number in 1...3 { simulation.restart(number) }
            try await simulation.untilFormed()
            let node = try simulation.node(2)
            #expect(try await node.describe("tidy").info.timeoutAt == deadline)
            await Samples.expect(.terminated) { _ = try await node.result(of: "slow", as: Int.self) }
            let tidy = try await node.describe("tidy")
            #expect(tidy.info.status == .cancelled && tidy.info.reason == "timed out after 20s")
            #expect(tidy.steps.contains { $0.name == "undo" })
            #expect(try #require(tidy.info.cancelRequestedAt) - tidy.info.startedAt >= 30_000_000_000)
        }
    }

    @Test("a run that times out during a hold of the fleet still cleans up afterwards")
    func hold() async throws {
        try await Samples.run { simulation, node in
            let options = StartOptions(timeout: .seconds(5), gracePeriod: .seconds(10))
            let run = try await node.start(Samples.tidy, id: "tidy", input: 1, options: options)
            try await node.holdFleet()
            await simulation.advance(by: .seconds(30))
            try await node.resumeFleet()
            await Samples.expect(.cancelled) { _ = try await run.result() }
        }
    }

    @Test("the last debounced start of a key wins, and the parent of a superseded child goes on")
    func debounce() async throws {
        try await Samples.run { simulation, node in
            try await node.setQueue("q", .init())
            let options = StartOptions(queue: "q", key: "k", debounce: .seconds(5))
            try await node.start(Samples.parent, id: "p", input: options)
            try await node.start(
                Samples.quick, id: "other", input: 0, options: .init(queue: "q", key: "o", debounce: .seconds(5)))
            for number in [1, 2, 3, 2] {
                await simulation.advance(by: .seconds(2))
                try await node.start(Samples.quick, id: "d\(number)", input: number, options: options)
            }
            #expect(try await node.result(of: "d3", as: Int.self) == 3)
            #expect(try await node.result(of: "other", as: Int.self) == 0)
            #expect(try await node.describe("d2").info.reason == "superseded by 'd3'")
            #expect(try await node.describe("p").info.status.isFinished)
        }
    }

    @Test("a signal with a start reaches a new run or the open one, and a finished one only by reuse")
    func signalWithStart() async throws {
        try await Samples.run { _, node in
            try await node.start(Samples.held, id: "open", input: 10)
            let open = try await node.signalWithStart(Samples.held, id: "open", input: 99, signal: Samples.go, 1)
            #expect(try await open.result() == 11 && open.started.existed)
            let new = try await node.signalWithStart(Samples.held, id: "new", input: 20, signal: Samples.go, 2)
            #expect(try await new.result() == 22 && !new.started.existed)
            await Samples.expect(.wrongState) {
                try await node.signalWithStart(Samples.held, id: "new", input: 30, signal: Samples.go, 3)
            }
            let again = try await node.signalWithStart(
                Samples.held, id: "new", input: 30, signal: Samples.go, 3, options: .init(reuseID: .always))
            #expect(try await again.result() == 33)
        }
    }

    @Test("an ID is reused only as the policy says, and never while its run is open")
    func reuse() async throws {
        try await Samples.run { _, node in
            func start(_ input: Int, _ options: StartOptions) async -> WorkflowError.Code? {
                await Samples.code { try await node.start(Samples.held, id: "r", input: input, options: options) }
            }
            #expect(await start(1, .init(reuseID: .always)) == nil)
            #expect(await start(2, .init(reuseID: .always)) == .conflict)
            try await node.finish("r", with: -1)
            #expect(await start(2, .init()) == .conflict)
            #expect(await start(2, .init(reuseID: .ifUnsuccessful)) == nil)
            try await node.finish("r")
            #expect(await start(3, .init(reuseID: .ifUnsuccessful)) == .conflict)
            #expect(await start(3, .init(queue: "none", reuseID: .always)) == .invalidInput)
            #expect(try await node.result(of: "r", as: Int.self) == 3)
            #expect(await start(3, .init(reuseID: .always)) == nil)
        }
    }

    @Test("options are refused until every node knows them")
    func upgrade() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = FeatureLevel.release2 }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) { simulation in
            let (node, options) = (try simulation.node(1), StartOptions(delay: .seconds(1)))
            await Samples.expect(.unavailable) { try await node.setQueue("q", .init()) }
            await Samples.expect(.unavailable) {
                try await node.start(Samples.quick, id: "a", input: 1, options: options)
            }
            let parent = try await node.start(Samples.parent, id: "p", input: options)
            await Samples.expect(.failed) { _ = try await parent.result() }
            #expect(try await node.start(Samples.quick, id: "b", input: 1, options: .init()).result() == 1)
        }
    }

    @Test("queues, starts and schedules take options over HTTP, and bad ones are refused")
    func http() async throws {
        try await Samples.run { simulation, node in
            func ask(_ method: String, _ path: String, _ body: String = "") async throws -> (Int, JSONValue) {
                let response = await HTTPAPI(node: node).respond(
                    to: HTTPRequest(
                        method: method, path: path, segments: path.split(separator: "/").map(String.init), query: [],
                        body: Array(body.utf8)))
                return (response.status, response.body.isEmpty ? .null : try JSONValue(parsing: response.body))
            }
            let path = "/v1/workflow-queues/q"
            #expect(try await ask("PUT", path, #"{"concurrency":0,"rate":"100/m"}"#).1["rate"] == "100/m")
            for bad in [#"{"perKey":0}"#, #"{"rate":"5"}"#, #"{"rate":"0/s"}"#, #"{"concurrency":-1}"#] {
                #expect(try await ask("PUT", path, bad).0 == 400, "\(bad)")
            }
            let (status, run) = try await ask(
                "POST", "/v1/workflows",
                #"{"type":"held","id":"a","input":1,"options":{"queue":"q","key":"k"},"signal":{"name":"go","value":2}}"#
            )
            #expect(status == 201 && run["status"] == "running")
            #expect(run["queue"] == ["name": "q", "key": "k", "reason": "the queue is at its concurrency limit"])
            for bad in [
                #"{"queu":"q"}"#, #"{"queue":"none"}"#, #"{"key":"k"}"#, #"{"queue":"q","key":""}"#, #"{"delay":5}"#,
                #"{"timeout":"0s"}"#, #"{"queue":"q","priority":1e9}"#, #"{"reuseId":"yes"}"#, "[]",
            ] {
                #expect(
                    try await ask("POST", "/v1/workflows", #"{"type":"quick","options":\#(bad)}"#).0 == 400, "\(bad)")
            }
            let schedule = #"{"name":"s","workflow":"quick","input":1,"everySeconds":2,"options":{"queue":"q"}}"#
            #expect(try await ask("POST", "/v1/schedules", schedule).1["options"] == ["queue": "q"])
            await simulation.advance(by: .seconds(7))
            #expect(try await ask("GET", "/v1/workflow-queues").1["queues"]?.elements.first?["queued"] == 2)
            #expect(try await ask("DELETE", path).0 == 409)
            #expect(try await ask("PUT", path, "{}").0 == 200)
            #expect(try await node.result(of: "a", as: Int.self) == 3)
            #expect(try await ask("GET", "/v1/workflow-queues/none").0 == 404)
        }
    }
}
