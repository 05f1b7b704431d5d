import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite struct GraphRunTests {
    @Test("numbers keep all their digits from task to task and in the output, also after a restart")
    func digits() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: []) { simulation in
            let numbers = "[12345678901234567.89,1.234567890123456789]"
            try await simulation.startGraph(#"{"tasks": {"a": {}, "b": {"input": {"$from": "a.numbers"}}}}"#)
            try await simulation.finish(simulation.take("a").token, .json(#"{"numbers":\#(numbers)}"#))
            try await simulation.redeploy()
            let second = try await simulation.take("b")
            #expect(second.work.input == Array(numbers.utf8))
            try await simulation.finish(second.token, .done(second.work.input))
            #expect(try await simulation.untilFinished().output == Array(#"{"b":\#(numbers)}"#.utf8))
        }
    }

    @Test("a task's status says what is happening to it")
    func statuses() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            func expect(_ status: String, _ reason: String? = nil, of task: String = "a") async throws {
                await simulation.advance(by: .milliseconds(300))
                let state = try await simulation.graphTasks()[task]
                #expect(state?["status"]?.text == status, "\(String(describing: state))")
                #expect(reason.map { state?["reason"]?.text?.contains($0) == true } ?? (state?["reason"] == nil))
            }
            try await simulation.startGraph(#"{"tasks": {"a": {}, "b": {"after": "a"}, "misspelt": {}}}"#)
            try await expect("queued")
            let token = try await simulation.take("a").token
            try await expect("running")
            try await expect("queued", "no worker knows the task 'misspelt'", of: "misspelt")
            try await simulation.finish(token, .failed(TaskFailure(type: "Busy", message: "later")))
            try await expect("retrying", "Busy: later")
            _ = try await simulation.control("g", .pause)
            try await expect("paused")
            _ = try await simulation.control("g", .resume)
            _ = try await simulation.control("g", .cancel)
            _ = try await simulation.untilFinished()
            try await expect("cancelled", "the run was cancelled")
            try await expect("left out", "the run was cancelled", of: "b")
        }
    }

    @Test("an element that fails or times out leaves the other results of a partial task")
    func partial() async throws {
        try await withSimulation(seed: 1, workflows: []) { simulation in
            try await simulation.startGraph(
                #"""
                {"tasks": {"a": {"each": [1, 2, 3], "input": {"$from": "item"}, "partial": true, "attempts": 1,
                                 "timeouts": {"run": "2s"}}}}
                """#)
            for _ in 1...3 {
                let (work, token) = try await simulation.take("a")
                if work.input == Array("1".utf8) { try await simulation.finish(token, .refused) }
                if work.input == Array("2".utf8) { try await simulation.finish(token, .json("20")) }
            }
            #expect(try await simulation.untilFinished().output == Array(#"{"a":[null,20,null]}"#.utf8))
            let state = try await simulation.graphTasks()["a"]
            #expect(state?["status"] == "done" && state?["done"] == 1 && state?["failed"] == 2)
            #expect(state?["reason"]?.text?.contains("Refused") == true)
        }
    }

    @Test("new members of a graph are refused while an older node could own its run")
    func olderNodes() async throws {
        let older: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = FeatureLevel.release2 }
        try await withSimulation(seed: 1, workflows: [], configure: older) { simulation in
            let refused = try await simulation.startGraph(#"{"tasks": {"a": {"timeouts": {"run": "1s"}}}}"#)
            #expect(refused.status == 503)
            #expect(try await simulation.startGraph(#"{"tasks": {"a": {}}}"#).status == 201)
        }
    }

    private static let chain = TaskGraph([
        "build": GraphTask(), "test": GraphTask(after: ["build"]), "deploy": GraphTask(after: ["test"]),
    ])
    private static let current = Workflow<NoInput, JSONValue>("chain", version: 1) { _, context in
        try await context.run(chain)
    }
    /// The steps that earlier versions take in that graph when the build fails.
    private static let earlier = Workflow<NoInput, JSONValue>("chain", version: 1) { _, context in
        do {
            return try await context.task("build", input: JSONValue.null)
        } catch let error as WorkflowError where error.code == .stepFailed {
            let _: JSONValue = try await context.task("deploy", input: JSONValue.null)
            throw error
        }
    }

    @Test("a run that an earlier version has started finishes the task that it has given out")
    func upgrade() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.earlier]) { simulation in
            _ = try await simulation.submit(Self.earlier, id: "g")
            try await simulation.finish(simulation.take("build").token, .refused)
            let token = try await simulation.take("deploy").token
            try await simulation.redeploy([Self.current])
            try await simulation.finish(token, .json("1"))
            let run = try await simulation.untilFinished()
            #expect(run.info.status == .failed && run.steps.contains { $0.name == "deploy" })
        }
    }

    @Test("an earlier version can take over a run of this one")
    func downgrade() async throws {
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.current]) { simulation in
            _ = try await simulation.submit(Self.current, id: "g")
            let token = try await simulation.take("build").token
            try await simulation.redeploy([Self.earlier])
            try await simulation.finish(token, .json("1"))
            #expect(try await simulation.untilFinished().info.status == .completed)
        }
    }
}
