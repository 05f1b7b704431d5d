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

@Suite struct TaskTimeoutTests {
    private static func workflow(
        _ timeouts: TaskTimeouts = TaskTimeouts(), attempts: Int = 2,
        _ change: @escaping @Sendable (inout RetryPolicy) -> Void = { _ in }
    ) -> Workflow<NoInput, String> {
        Workflow("timed", version: 1) { _, context in
            var retry = RetryPolicy(attempts: attempts)
            change(&retry)
            do {
                return try await context.task("a", input: 0, retry: retry, timeouts: timeouts)
            } catch let error as WorkflowError where error.code == .stepFailed {
                return error.cause(as: TaskFailure.self)?.type ?? error.message
            }
        }
    }

    @Test("a task that no worker takes in time fails once, and leaves its queue")
    func queue() async throws {
        let workflow = Self.workflow(TaskTimeouts(queue: .seconds(30)), attempts: 5)
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run")
            #expect(try await simulation.status(after: 29) == .running)
            #expect(try await simulation.status(after: 2) == .completed)
            #expect(try await run.result() == "QueueTimeout")
            #expect(try await simulation.node(1).forWorkers.taskQueues().lengths.isEmpty)
        }
    }

    @Test("the run timeout leaves out the wait for a worker, cancels the worker, and is retried")
    func run() async throws {
        let workflow = Self.workflow(TaskTimeouts(run: .seconds(5)))
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run")
            await simulation.advance(by: .seconds(20))
            let first = try await simulation.take("a")
            await simulation.advance(by: .seconds(4))
            #expect(try await simulation.beat(first.token, progress: "7") && first.work.attempt == 1)
            await simulation.advance(by: .seconds(2))
            #expect(try await !simulation.beat(first.token))
            await #expect(throws: WorkflowError.self) { try await simulation.finish(first.token, .json("1")) }
            let second = try await simulation.take("a")
            #expect(second.work.attempt == 2 && second.work.progress == Array("7".utf8))
            #expect(try await run.result() == "RunTimeout")
        }
    }

    @Test("the run timeout does not start over with a failover")
    func failover() async throws {
        let workflow = Self.workflow(TaskTimeouts(run: .seconds(60), heartbeat: .seconds(600)), attempts: 1)
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run")
            _ = try await simulation.take("a")
            await simulation.advance(by: .seconds(30))
            simulation.crash(try #require(try await simulation.owner(of: "run")))
            #expect(try await simulation.status(after: 25) == .running)
            #expect(try await simulation.status(after: 7) == .completed)
            #expect(try await run.result() == "RunTimeout")
        }
    }

    @Test("a worker keeps its task while the node is frozen")
    func frozenNode() async throws {
        let workflow = Self.workflow()
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            _ = try await simulation.submit(workflow, id: "run")
            let task = try await simulation.take("a")
            simulation.pause(1)
            await simulation.advance(by: .seconds(15))
            simulation.resume(1)
            await simulation.advance(by: .seconds(2))
            #expect(try await simulation.beat(task.token))
        }
    }

    @Test("a silent worker keeps its task until the heartbeat timeout", arguments: [5, 60])
    func heartbeat(seconds: Int) async throws {
        let workflow = Self.workflow(TaskTimeouts(heartbeat: .seconds(seconds)))
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            _ = try await simulation.submit(workflow, id: "run")
            _ = try await simulation.take("a")
            let start = simulation.world.now
            #expect(try await simulation.take("a", as: "other").work.attempt == 1)
            #expect(
                (.seconds(seconds - 1) ... .seconds(seconds + 2)).contains(start.duration(to: simulation.world.now)))
        }
    }

    @Test("a retry policy's heartbeat timeout counts from the assignment and from each report of progress")
    func progress() async throws {
        let workflow = Self.workflow(attempts: 1) { $0.heartbeatTimeout = .seconds(4) }
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run")
            #expect(try await simulation.status(after: 20) == .running)
            let token = try await simulation.take("a").token
            for step in 1...3 {
                await simulation.advance(by: .seconds(3))
                #expect(try await simulation.beat(token, progress: "\(step)"))
            }
            #expect(try await run.result().contains("reported no progress"))
        }
    }

    @Test("a worker hears that the attempt timeout has ended its task, also if no other worker takes the next attempt")
    func attempt() async throws {
        let workflow = Self.workflow { $0.attemptTimeout = .seconds(5) }
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            _ = try await simulation.submit(workflow, id: "run")
            let token = try await simulation.take("a").token
            await simulation.advance(by: .seconds(6))
            #expect(try await !simulation.beat(token))
        }
    }

    @Test("progress that is too large to record is one failure with its cause")
    func largeProgress() async throws {
        let workflow = Self.workflow()
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            let run = try await simulation.submit(workflow, id: "run")
            try await simulation.beat(
                simulation.take("a").token, progress: "\"\(String(repeating: "x", count: 60_000))\"")
            #expect(try await run.result() == "ProgressTooLarge")
        }
    }

    @Test("a worker that is lost during a long hold costs its task no attempt")
    func lostInHold() async throws {
        let workflow = Self.workflow(TaskTimeouts(run: .seconds(20)), attempts: 1)
        try await withSimulation(seed: 1, workflows: [workflow]) { simulation in
            _ = try await simulation.submit(workflow, id: "run")
            _ = try await simulation.take("a")
            try await simulation.node(1).holdFleet()
            await simulation.advance(by: .seconds(30))
            try await simulation.node(1).resumeFleet()
            try #require(try await simulation.status(after: 12) == .running)
            #expect(try await simulation.take("a").work.attempt == 1)
        }
    }
}
