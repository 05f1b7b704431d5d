import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaTasks
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Tasks that end during a hold or a pause", .timeLimit(.minutes(5)))
struct HeldTaskTests {
    private let effects = Notes()

    private var order: Workflow<Int, Int> {
        Workflow("order", version: 1) { [effects] _, context in
            var retry = RetryPolicy(attempts: 1)
            retry.timeLimit = .seconds(90)
            return try await context.compensating { [retry] scope in
                let charge: Int = try await context.withTimeout(.seconds(90)) {
                    try await context.task("a", input: 0, retry: retry)
                }
                scope.undo("refund") { _ in effects.add("refund \(charge)") }
                try await context.step("ship") { _ in effects.add("ship \(charge)") }
                return charge
            }
        }
    }

    private func withTask(
        onWorker: Bool, _ body: @escaping @Sendable (SimulatedCluster, Node, TaskToken) async throws -> Void
    ) async throws {
        try await withSimulation(seed: 1, nodes: 3, workflows: onWorker ? [] : [order]) { simulation in
            try await simulation.untilFormed()
            try await SimulatedBodyWorkers().run(onWorker ? ["v"] : [], [order], in: simulation) {
                await simulation.advance(by: .seconds(2))
                _ = try await simulation.submit(order, id: "r", input: 0)
                try await body(simulation, simulation.node(1), simulation.take("a").token)
            }
        }
    }

    @Test("a hold names a run whose task is still running, and none whose task only waits", arguments: [false, true])
    func named(onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, _ in
            _ = try await simulation.submit(order, id: "waits", input: 0)
            await simulation.advance(by: .seconds(3))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            #expect(try await node.holdStatus().interruptedRuns == ["r"])
        }
    }

    @Test(
        "a result is kept without its worker, and counts despite a cancellation or an expired timeout",
        arguments: [["hold"], ["pause"], ["hold", "cancel"], ["hold", "pause", "cancel"]], [false, true])
    func result(actions: [String], onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, token in
            if actions.contains("hold") { try await node.holdFleet() }
            if actions.contains("pause") { try await node.control("r", .pause) }
            await simulation.advance(by: .seconds(2))
            for value in ["7", "8"] { try await node.forWorkers.finishTask(token, .json(value)) }
            if actions.contains("cancel") { try await node.control("r", .cancel) }
            await simulation.advance(by: .seconds(100))
            #expect(effects.lines.isEmpty)
            if actions.contains("hold") { try await node.resumeFleet() }
            try await node.control("r", .resume)
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == [actions.contains("cancel") ? "refund 7" : "ship 7"])
    }

    @Test("a result is kept if the run was paused after a hold had stopped it", arguments: [false, true])
    func latePause(onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, token in
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            try await node.control("r", .pause)
            try await node.forWorkers.finishTask(token, .json("7"))
            try await node.resumeFleet()
            try await node.control("r", .resume)
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == ["ship 7"])
    }

    @Test("a result is kept if the run was paused just after its owner had crashed")
    func lostOwner() async throws {
        try await withTask(onWorker: false) { simulation, _, token in
            let owner = try #require(await simulation.owner(of: "r"))
            let node = try simulation.node(owner % 3 + 1)
            simulation.crash(owner)
            try await node.control("r", .pause)
            simulation.restart(owner)
            await simulation.advance(by: .seconds(10))
            try await node.forWorkers.finishTask(token, .json("7"))
            try await node.control("r", .resume)
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == ["ship 7"])
    }

    @Test("a description leaves out a kept result")
    func description() async throws {
        try await withTask(onWorker: false) { simulation, node, token in
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(2))
            let before = try await node.describe("r").progress.map(\.value.count)
            try await node.forWorkers.finishTask(token, .json(String(repeating: "7", count: 10_000)))
            #expect(try await node.describe("r").progress.map(\.value.count) == before)
            for (digest, expected) in [(token.digest, [10_000]), ([0], [])] {
                let found = try await node.router.perform(DescribeRun(id: "r", taskDigest: digest), on: "r")
                let records = try found.progress.map { try JSONCoding.decode(TaskRecord.self, from: $0.value) }
                #expect(records.map { $0.outcome?.output?.count ?? 0 } == expected)
            }
        }
    }

    @Test("the kept results of a run may exceed a frame")
    func largeResults() async throws {
        let (count, size) = (24, 500_000)
        let wide = Workflow<Int, Int>("wide", version: 1) { [effects] _, context in
            try await withThrowingTaskGroup(of: String.self) { group in
                for index in 0..<count {
                    group.addTask { try await context.task("a", input: index, step: "a\(index)") }
                }
                for try await text in group { effects.add("\(text.utf8.count)") }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [wide]) { simulation in
            try await simulation.untilFormed()
            _ = try await simulation.submit(wide, id: "r", input: 0)
            var tokens: [TaskToken] = []
            for _ in 0..<count { tokens.append(try await simulation.take("a").token) }
            let node = try simulation.node(1)
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(2))
            let outcome = TaskOutcome.json("\"\(String(repeating: "x", count: size))\"")
            for token in tokens { try await node.forWorkers.finishTask(token, outcome) }
            #expect(try JSONCoding.encode(await node.describe("r")).count < size)
            try await node.control("r", .resume)
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == Array(repeating: "\(size)", count: count))
    }

    @Test(
        "a failure or an undecodable result is kept too, and a retry runs the task again",
        arguments: [TaskOutcome.refused, .json("[]")], [false, true])
    func failure(outcome: TaskOutcome, onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, token in
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(2))
            try await node.forWorkers.finishTask(token, outcome)
            try await node.control("r", .resume)
            await simulation.advance(by: .seconds(2))
            try await node.control("r", .retry)
            try await simulation.finish(simulation.take("a").token, .json("9"))
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == ["ship 9"])
    }

    @Test("a task can be given back during a hold", arguments: [false, true])
    func givenBack(onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, token in
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            try await node.forWorkers.finishTask(token, nil)
            try await node.resumeFleet()
            try await simulation.finish(simulation.take("a").token, .json("9"))
            _ = try await simulation.untilFinished("r")
        }
        #expect(effects.lines == ["ship 9"])
    }

    @Test("the task of a paused run keeps its slot until it ends", arguments: [false, true])
    func slot(onWorker: Bool) async throws {
        let order = Workflow<Int, Int>("order", version: 1) { _, context in
            try await context.task("a", input: 0, queue: "q")
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: onWorker ? [] : [order]) { simulation in
            try await simulation.untilFormed()
            try await SimulatedBodyWorkers().run(onWorker ? ["v"] : [], [order], in: simulation) {
                let (node, worker) = (try simulation.node(1), TaskWorker(id: "w", queue: "q", tasks: ["a"], slots: 1))
                func take() async throws -> TaskToken? {
                    try await node.forWorkers.tasks(for: worker, wait: .seconds(3)).first.flatMap {
                        TaskToken($0.token)
                    }
                }
                try await node.forWorkers.limitQueue("q", QueueLimits(concurrency: 1))
                await simulation.advance(by: .seconds(15))
                _ = try await simulation.submit(order, id: "first", input: 0)
                let token = try #require(try await take())
                _ = try await simulation.submit(order, id: "second", input: 0)
                try await node.control("first", .pause)
                for _ in 0..<5 {
                    #expect(try await take() == nil)
                    try await simulation.beat(token)
                }
                try await simulation.finish(token, .json("7"))
                #expect(try await take() != nil)
            }
        }
    }

    @Test("a hold names a paused run whose task is still running", arguments: [false, true])
    func namedAfterPause(onWorker: Bool) async throws {
        try await withTask(onWorker: onWorker) { simulation, node, _ in
            try await node.control("r", .pause)
            await simulation.advance(by: .seconds(2))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            #expect(try await node.holdStatus().interruptedRuns == ["r"])
        }
    }

    @Test("a hold still names a running task after all nodes have restarted")
    func namedAfterRestart() async throws {
        try await withTask(onWorker: false) { simulation, node, token in
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            for node in 1...3 { simulation.crash(node) }
            for node in 1...3 { simulation.restart(node) }
            await simulation.advance(by: .seconds(10))
            try await simulation.beat(token)
            #expect(try await simulation.node(1).holdStatus().interruptedRuns == ["r"])
        }
    }

    @Test("a worker gets no task of a run that a bulk operation is about to end, until that operation is cancelled")
    func pendingStop() async throws {
        try await withTask(onWorker: false) { simulation, node, _ in
            for id in ["bad1", "bad2", "good"] {
                _ = try await simulation.submit(order, id: id, input: 0)
                await simulation.advance(by: .seconds(1))
            }
            var request = BulkRequest(.terminate, WorkflowFilter())
            (request.rate, request.ids) = (1, ["r", "bad1", "bad2"])
            let operation = try await node.bulk.start(request)
            await simulation.advance(by: .milliseconds(200))
            #expect(try await simulation.take("a").token.workflowID == "good")
            _ = try await node.bulk.control(operation.id, .cancel)
            await simulation.advance(by: .seconds(6))
            #expect(try await simulation.take("a").token.workflowID.hasPrefix("bad"))
        }
    }
}
