import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct StreamRetractionTests: Deploying {
    /// Returns each change as text, up to the stream's end.
    private func changes(_ simulation: SimulatedCluster, of id: String = "run", in stream: String = "progress")
        async throws -> [String]
    {
        var texts: [String] = []
        for try await change in try simulation.node(1).stream(stream, of: id, as: String.self).withRetractions {
            switch change {
            case .value(let event):
                texts.append([event.value, event.step, event.attemptID].compactMap(\.self).joined(separator: " "))
            case .retraction(let retraction): texts.append("not \(retraction.step) \(retraction.attemptID)")
            }
        }
        return texts
    }

    @Test("a failed attempt is retracted from each of its streams, and its error stays in the history")
    func retry() async throws {
        let workflow = Semantics.workflow { context in
            try await context.emit("start")
            try await context.step("model", retry: RetryPolicy(attempts: 2)) { step in
                try await context.emit("a")
                if step.attempt == 1 { try await context.emit("x", to: "other") }
                try await context.emit("b")
                if step.attempt == 1 { throw Semantics.Declined() }
            }
            try await context.emit("end")
        }
        try await play([workflow]) { (simulation) throws in
            #expect(
                try await changes(simulation) == [
                    "start", "a model#0 1.1", "b model#0 1.1", "not model#0 1.1", "a model#0 1.4", "b model#0 1.4",
                    "end",
                ])
            #expect(try await changes(simulation, in: "other") == ["x model#0 1.0", "not model#0 1.0"])
            let node = try simulation.node(1)
            #expect(try await node.stream(of: "run", as: String.self).reduce("") { $0 + $1.value } == "startababend")
            let history = try await node.history(of: "run", withValues: true)
            #expect(history.events.compactMap(\.errors).map(\.count) == [1])
            #expect(!history.events.contains { $0.name.contains("note") })
        }
    }

    @Test("a reader that applies the retractions has each step's values once, whenever the node crashes")
    func crashes() async throws {
        let workflow = Semantics.workflow { context in
            _ = try await context.map(Array(0..<4), concurrency: 2) { item in
                try await context.emit("\(item) begins")
                return try await context.step("model", retry: RetryPolicy(attempts: 2)) { step in
                    for token in 0..<3 {
                        try await context.emit("\(item) \(token)")
                        try await step.clock.sleep(for: .milliseconds(100 * (item + 1)))
                    }
                    if item == 1, step.attempt == 1 { throw Semantics.Declined() }
                    return item
                }
            }
        }
        for seed in Simulation.seeds(12) {
            try await withSimulation(seed: seed, nodes: 1, workflows: [workflow]) { simulation in
                try await simulation.submit(workflow, id: "run")
                for _ in 0..<4 {
                    await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(1)))
                    simulation.crash(1, dropUnsynced: true)
                    simulation.restart(1)
                }
                await simulation.advance(by: .seconds(30))
                var shown: [WorkflowStream<String>.Element] = []
                for try await change in try simulation.node(1).stream(of: "run", as: String.self).withRetractions {
                    switch change {
                    case .value(let event): shown.append(event)
                    case .retraction(let retraction):
                        #expect(shown.contains { $0.attemptID == retraction.attemptID }, "seed \(seed)")
                        shown.removeAll { $0.attemptID == retraction.attemptID }
                    }
                }
                let expected = (0..<4).flatMap { item in ["0", "1", "2", "begins"].map { "\(item) \($0)" } }
                #expect(shown.map(\.value).sorted() == expected, "seed \(seed)")
            }
        }
    }

    @Test("a fork retracts the inherited values of the step that it repeats")
    func fork() async throws {
        let workflow = Semantics.workflow { context in
            async let quick: Void = context.step("quick") { try await $0.clock.sleep(for: .milliseconds(100)) }
            try await context.step("model") { step in
                try await context.emit("a")
                try await step.clock.sleep(for: .milliseconds(500))
            }
            try await quick
        }
        try await play([workflow]) { (simulation) throws in
            try await simulation.node(1).fork("run", from: "model", id: "fork")
            #expect(try await changes(simulation, of: "fork") == ["a model#0 1.0", "not model#0 1.0", "a model#0 1.2"])
        }
    }

    @Test("a closed stream stays ended in the next execution, until the run emits to it again")
    func close() async throws {
        let workflow = Semantics.workflow { context in
            if context.executionNumber > 1 { _ = try await context.receive(Semantics.proceed) }
            try await context.emit("turn \(context.executionNumber)")
            try await context.closeStream()
            try await context.sleep(for: .seconds(30))
            try await context.continueAsNew(0)
        }
        try await play([workflow]) { (simulation) throws in
            #expect(try await changes(simulation) == ["turn 1"])
            #expect(try await check([workflow], simulation).isEmpty)
            try await deploy([workflow], simulation)
            await simulation.advance(by: .seconds(60))
            #expect(try await changes(simulation) == ["turn 1"])
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            #expect(try await changes(simulation) == ["turn 1", "turn 2"])
            #expect(try await simulation.status() == .running)
        }
    }

    @Test("a step that continues from its progress is not retracted", arguments: [false, true])
    func progress(crashes: Bool) async throws {
        let workflow = Semantics.workflow { context in
            try await context.step("import", retry: RetryPolicy(attempts: 2)) { step in
                guard try step.lastProgress(as: Int.self) == nil else { return try await context.emit("b") }
                try await context.emit("a")
                try await step.heartbeat(1)
                try await step.clock.sleep(for: .seconds(5))
                throw Semantics.Declined()
            }
        }
        try await play([workflow]) { (simulation) throws in
            if crashes {
                simulation.crash(1, dropUnsynced: true)
                simulation.restart(1)
            }
            await simulation.advance(by: .seconds(30))
            #expect(try await changes(simulation) == ["a import#0 1.0", "b import#0 1.1"])
        }
    }

    @Test(
        "a retraction leaves a closed stream closed, even while the close is being written",
        arguments: [500] + Array(stride(from: 990, through: 1_010, by: 1)))
    func retractionAfterClose(milliseconds: Int) async throws {
        let workflow = Semantics.workflow { context in
            async let model: Void = context.step("model") { step in
                try await context.emit("a")
                try await step.clock.sleep(for: .seconds(1))
                throw Semantics.Declined()
            }
            try await context.sleep(for: .milliseconds(milliseconds))
            try await context.closeStream()
            try? await model
            try await context.sleep(for: .seconds(600))
        }
        try await play([workflow]) { (simulation) throws in
            #expect(try await changes(simulation) == ["a model#0 1.0", "not model#0 1.0"])
            #expect(try await simulation.status() == .running)
        }
    }
}
