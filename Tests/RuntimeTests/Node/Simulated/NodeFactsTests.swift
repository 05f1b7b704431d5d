import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaCommands
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaServices
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Problems of a running fleet", .timeLimit(.minutes(5)))
struct NodeFactsTests {
    private struct Declined: Error {}

    private static let failing = Workflow<Int, Int>("failing", version: 1) { _, _ in throw Declined() }
    private static let sleeping = Workflow<Int, Int>("sleeping", version: 1) { input, context in
        try await context.sleep(for: .seconds(3_600))
        return input
    }
    private static let rendering = Workflow<Int, Int>("rendering", version: 1) { input, context in
        try await context.task("render", input: input, queue: "gpu")
    }

    @Test("every node reports the same problems of work, in its status and its metrics")
    func work() async throws {
        let workflows: [any RegisterableWorkflow] = [Self.failing, Self.sleeping, Self.rendering]
        try await withSimulation(seed: 1, workflows: workflows) { simulation in
            try await simulation.untilHealthy()
            _ = try await simulation.submit(Self.failing, id: "fails", input: 0)
            _ = try await simulation.submit(Self.rendering, id: "renders", input: 0)
            _ = try await simulation.submit(Self.sleeping, id: "sleeps", input: 0)
            _ = try await simulation.control("sleeps", .pause)
            try await simulation.node(1).services.apply(["services": ["mailer": ["version": 2]]])
            await simulation.advance(by: .seconds(3))
            let expected = [
                "queue_without_workers gpu", "service_degraded mailer", "runs_paused sleeping", "runs_failed failing",
            ]
            for node in 1...3 {
                #expect(try await simulation.problems(on: node) == expected)
                let series = try await simulation.page("/metrics", on: node)
                    .matches(of: /flotilla_problem\{code="(\w+)",severity="warning",subject="(\w+)"\} 1/)
                #expect(series.map { "\($0.1) \($0.2)" } == expected)
            }
        }
    }

    @Test("a task that no worker of its queue offers is a problem")
    func unofferedTask() async throws {
        try await withSimulation(seed: 1, workflows: [Self.rendering]) { simulation in
            try await simulation.untilHealthy()
            _ = try await simulation.submit(Self.rendering, id: "renders", input: 0)
            let worker = TaskWorker(id: "w", queue: "gpu", tasks: ["draw"], slots: 1)
            _ = try await simulation.node(3).forWorkers.tasks(for: worker, wait: .seconds(3))
            #expect(try await simulation.problems(on: 1) == ["queue_without_workers gpu"])
        }
    }

    @Test("runs whose version has left with its node are reported as parked")
    func parked() async throws {
        try await withSimulation(seed: 1, nodes: 2, workflows: []) { simulation in
            let special = simulation.addNode(workflows: [Self.sleeping])
            try await simulation.untilHealthy()
            _ = try await simulation.submit(Self.sleeping, id: "sleeps", input: 0)
            simulation.crash(special)
            try await simulation.wait(until: "it is parked") {
                try await simulation.problems(on: 1) == ["node_unreachable 3", "runs_parked sleeping"]
            }
        }
    }

    @Test(
        "a lost majority is reported within two seconds, whether nodes die or freeze", arguments: [false, true], 1...3)
    func lostMajority(freezes: Bool, survivor: Int) async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.untilHealthy()
            let lost = (1...3).filter { $0 != survivor }
            let expected =
                ["no_quorum management", "no_quorum \(ExecutionCluster.common.text)"]
                + lost.map { "node_unreachable \($0)" }
            for node in lost { if freezes { simulation.pause(node) } else { simulation.crash(node) } }
            var start = simulation.world.now
            #expect(try await simulation.problems(on: survivor) == expected)
            #expect(start.duration(to: simulation.world.now) < .milliseconds(1_500))

            await simulation.advance(by: NodeRoutes.scrapedFactsAgeMax)
            start = simulation.world.now
            #expect(try await simulation.page("/metrics", on: survivor).contains(#"problems{code="no_quorum"} 2"#))
            #expect(start.duration(to: simulation.world.now) < .milliseconds(300))

            for node in lost { if freezes { simulation.resume(node) } else { simulation.restart(node) } }
            try await simulation.untilHealthy()
        }
    }

    @Test("in a large fleet, nodes that share no group do not take each other for unreachable, and see a real loss")
    func largeFleet() async throws {
        try await withSimulation(seed: 1, nodes: 14, workflows: []) { simulation in
            await simulation.advance(by: .seconds(60))
            for round in 0..<42 {
                let problems = try await simulation.problems(on: round % 14 + 1)
                #expect(problems.isEmpty)
                await simulation.advance(by: .milliseconds(170))
            }
            simulation.pause(14)
            await simulation.advance(by: .seconds(5))
            for node in 1...13 {
                let problems = try await simulation.problems(on: node)
                #expect(problems == ["node_unreachable 14"])
            }
            simulation.resume(14)
        }
    }

    @Test("a node that restarts alone reports the lost majority")
    func restartsAlone() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.untilHealthy()
            for node in 1...3 { simulation.crash(node) }
            simulation.restart(2)
            await simulation.advance(by: .seconds(3))
            let problems = try await simulation.problems(on: 2)
            #expect(problems.contains("no_quorum management") && problems.contains("node_unreachable 1"), "\(problems)")
        }
    }

    @Test("a fleet that answers reads but cannot write has a critical problem")
    func fullDisks() async throws {
        try await withSimulation(seed: 1, workflows: [Self.sleeping]) { simulation in
            try await simulation.untilHealthy()
            for node in 1...3 {
                try simulation.disk(node).copiesOnWrite = true
                try simulation.disk(node).capacity = 0
            }
            _ = try? await simulation.node(1).start(Self.sleeping, id: "a", input: 0)
            let problems = try await simulation.node(2).facts(maxAge: .zero).problems
            #expect(problems.first?.severity == .critical, "\(problems)")
        }
    }

    @Test("frequent scrapes ask the other nodes once")
    func cheapScrapes() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.untilHealthy()
            await simulation.advance(by: .seconds(5))
            let before = try await simulation.node(2).trafficCounters().requests
            for _ in 1...50 { _ = try await simulation.page("/metrics", on: 2) }
            #expect(try await simulation.node(2).trafficCounters().requests - before < 12)
        }
    }

    @Test("a failed run is logged and counted once in the fleet, and not again when the nodes replay their logs")
    func failure() async throws {
        try await withSimulation(seed: 1, workflows: [Self.failing]) { simulation in
            try await simulation.untilHealthy()
            func counts() async throws -> [String] {
                var counts: [String] = []
                for node in 1...3 {
                    counts += try await simulation.page("/metrics", on: node)
                        .matches(of: /flotilla_workflow_failures_total\{type="failing"\} (\d+)/).map { String($0.1) }
                }
                return counts.sorted()
            }
            #expect(try await counts() == ["0", "0", "0"])
            _ = try await simulation.submit(Self.failing, id: "fails", input: 0)
            await simulation.advance(by: .seconds(1))
            #expect(try await counts() == ["0", "0", "1"])
            for node in 1...3 { simulation.crash(node) }
            for node in 1...3 { simulation.restart(node) }
            try await simulation.untilHealthy()
            #expect(simulation.eventLog.ranges(of: "run failed id=fails type=failing").count == 1)
        }
    }

    @Test("a run names the tasks that wait for a worker on any node, and a graph does not call them running")
    func queuedTasks() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.untilHealthy()
            let graph =
                #"{"id":"g","graph":{"tasks":{"render":{"queue":"gpu"},"resize":{"queue":"cpu","each":[1,2,3]}}}}"#
            let started = await HTTPAPI(node: try simulation.node(1)).respond(
                to: HTTPRequest("POST", "/v1/graphs", body: graph))
            #expect(started.status == 201, "\(started.detail)")
            await simulation.advance(by: .seconds(1))
            func waits(_ node: Int) async throws -> [String] {
                let run = try await simulation.json("/v1/workflows/g", on: node)
                return (run["waits"]?.elements ?? []).compactMap { $0["description"]?.text }.sorted()
            }
            func tree() async throws -> String {
                GraphDrawing(try await simulation.json("/v1/graphs/g", on: 2)["tasks"]?.elements ?? []).tree
            }
            for node in 1...3 {
                #expect(
                    try await waits(node) == [
                        "3 tasks 'resize' wait for a worker of queue 'cpu', which has no workers",
                        "task 'render' waits for a worker of queue 'gpu', which has no workers",
                    ])
            }
            #expect(
                try await tree() == """
                    TASK    STATUS
                    render  queued  waits for a worker of queue 'gpu'
                    resize  queued  0 of 3, 3 waiting for a worker of queue 'cpu'

                    """)
            let render = try await simulation.json("/v1/graphs/g", on: 3)["tasks"]?.elements.first
            #expect(render == ["name": "render", "status": "queued", "after": [], "queued": 1, "queue": "gpu"])

            for (task, queue) in [("render", "gpu"), ("resize", "cpu")] {
                let worker = TaskWorker(id: task, queue: queue, tasks: [task], slots: 1)
                #expect(try await simulation.node(3).forWorkers.tasks(for: worker, wait: .seconds(1)).count == 1)
            }
            #expect(try await waits(1) == ["2 tasks 'resize' wait for a worker of queue 'cpu'"])
            #expect(try await tree().ranges(of: "running").count == 2)
            #expect(try await simulation.problems(on: 1).isEmpty)
        }
    }

    @Test("a backlog is counted once after its queue has moved to another node and back", arguments: 1...3)
    func movedQueue(lost: Int) async throws {
        try await withSimulation(seed: 1, workflows: [Self.rendering]) { simulation in
            try await simulation.untilHealthy()
            for number in 1...6 { _ = try await simulation.submit(Self.rendering, id: "\(number)", input: 0) }
            simulation.crash(lost)
            await simulation.advance(by: .seconds(15))
            simulation.restart(lost)
            await simulation.advance(by: .seconds(20))
            for node in 1...3 {
                let page = try await simulation.page("/metrics", on: node)
                #expect(page.contains("flotilla_queue_waiting_tasks{queue=\"gpu\"} 6\n"), "node \(node)")
            }
            for number in 1...6 { _ = try await simulation.control("\(number)", .terminate) }
            await simulation.advance(by: .seconds(3))
            for node in 1...3 { #expect(try await !simulation.page("/metrics", on: node).contains("gpu")) }
        }
    }
}

extension SimulatedCluster {
    func page(_ path: String, on number: Int, query: [(String, String)] = []) async throws -> String {
        let response = await HTTPAPI(node: try node(number)).respond(
            to: HTTPRequest(
                method: "GET", path: path, segments: path.split(separator: "/").map(String.init), query: query))
        #expect(response.status == 200, "\(path): \(response.detail)")
        return String(decoding: response.body, as: UTF8.self)
    }

    fileprivate func json(_ path: String, on node: Int, query: [(String, String)] = []) async throws -> JSONValue {
        try JSONValue(parsing: Array(try await page(path, on: node, query: query).utf8))
    }

    /// The code and the subject of each problem.
    func problems(on node: Int) async throws -> [String] {
        let status = try await json("/v1/status", on: node, query: [("fleet", "1")])
        return try #require(status["fleet"]?["problems"]).elements.map {
            "\($0["code"]?.cell ?? "") \($0["subject"]?.cell ?? "")"
        }
    }

    fileprivate func untilHealthy() async throws {
        try await untilFormed()
        try await wait(until: "no node reports a problem") {
            for node in runningNodes where try await !problems(on: node).isEmpty { return false }
            return true
        }
    }
}
