import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

/// Deploys that change how many messages a step without a fingerprint handles.
@Suite struct BatchSizeTests: Deploying {
    private let world = Semantics.World()
    private static let item = WorkflowSignal<Int>("item")

    private func batches(
        of size: Int, isStrict: Bool = false, continues: Bool = false, waits: Bool = false
    ) -> [any RegisterableWorkflow] {
        let workflow = Semantics.workflow { context in
            while true {
                for _ in 0..<size { _ = try await context.receive(Self.item) }
                if waits { _ = try await context.receive(Semantics.proceed) }
                try await world.step("flush", context)
                if continues { try await context.continueAsNew(NoInput()) }
                if waits { return }
            }
        }
        return [isStrict ? workflow.strict() : workflow.definition]
    }

    private func send(_ count: Int, _ simulation: SimulatedCluster) async throws {
        for value in 1...count {
            try await simulation.signal("run", Self.item, value)
            await simulation.advance(by: .milliseconds(100))
        }
        await simulation.advance(by: .seconds(2))
    }

    @Test("a step that has recorded a smaller batch does not stand for a larger one", arguments: [false, true])
    func larger(isStrict: Bool) async throws {
        try await play(batches(of: 2, isStrict: isStrict)) { simulation in
            try await send(3, simulation)
            let code = batches(of: 3, isStrict: isStrict)
            #expect(try await check(code, simulation) == [isStrict ? .pauses : .dropsRecord])
            try await deploy(code, simulation)
            let text = try await isStrict ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("was recorded before a message"))
        }
    }

    @Test("a strict run notices a larger batch although its messages came before the step")
    func waitingMessages() async throws {
        try await play(batches(of: 2, isStrict: true)) { simulation in
            try await simulation.control("run", .pause)
            try await send(3, simulation)
            try await deploy(batches(of: 2, isStrict: true), simulation)
            try await deploy(batches(of: 3, isStrict: true), simulation)
            #expect(try await pauseReason(simulation).contains("was recorded before a message"))
        }
    }

    @Test("a loop over a set with a message for each step does not look like a larger batch")
    func reorderedLoop() async throws {
        @Sendable func code(_ regions: [String]) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                for region in regions {
                    try await world.step(region, context)
                    _ = try await context.receive(Self.item)
                }
                _ = try await context.receive(Semantics.proceed)
            }
            return [workflow.strict()]
        }
        try await play(code(["a", "b", "c"])) { simulation in
            try await send(3, simulation)
            #expect(try await check(code(["a", "c", "b"]), simulation) == [])
            try await deploy(code(["c", "b", "a"]), simulation)
            #expect(try await pauseReason(simulation) == "running")
        }
    }

    @Test("a strict run pauses before a message of a recorded batch joins the next one")
    func smaller() async throws {
        try await play(batches(of: 3, isStrict: true)) { simulation in
            try await send(3, simulation)
            try await deploy(batches(of: 2, isStrict: true), simulation)
            #expect(try await pauseReason(simulation).contains("would get its message again"))
        }
    }

    @Test("a smaller batch is noticed although each message has woken the run", arguments: [false, true])
    func smallerWithSlowMessages(isStrict: Bool) async throws {
        try await play(batches(of: 3, isStrict: isStrict)) { simulation in
            for _ in 1...3 {
                try await deploy(batches(of: 3, isStrict: isStrict), simulation)
                try await send(1, simulation)
            }
            #expect(try await check(batches(of: 3, isStrict: isStrict), simulation) == [])
            let code = batches(of: 2, isStrict: isStrict)
            #expect(try await check(code, simulation) == [.dropsRecord])
            try await deploy(code, simulation)
            try await send(1, simulation)
            #expect(try await pauseReason(simulation).contains("would get its message again"))
            #expect(world.effects.count == 1)
            try await accept(simulation)
            try await deploy(code, simulation)
            #expect(try await pauseReason(simulation) == "running")
            #expect(world.effects.count == 2)
        }
    }

    @Test("messages that were collected before another wait are not dropped silently", arguments: [false, true])
    func beforeWait(continues: Bool) async throws {
        try await play(batches(of: 3, continues: continues, waits: true)) { simulation in
            try await send(3, simulation)
            try await deploy(batches(of: 2, continues: continues, waits: true), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(2))
            let text = try await continues ? pauseReason(simulation) : warnings(simulation)
            #expect(text.contains("'item'"))
        }
    }

    @Test("after a rollback, a full batch does not take the record of the smaller one")
    func rollback() async throws {
        try await play(batches(of: 4, continues: true)) { simulation in
            try await send(3, simulation)
            try await deploy(batches(of: 2, continues: true), simulation)
            try await deploy(batches(of: 4, continues: true), simulation)
            try await send(1, simulation)
            #expect(try await pauseReason(simulation).contains("was recorded before a message"))
        }
    }

    @Test("after a rollback, a batch that was full before the smaller one ran does not take its record")
    func rollbackWithWaitingMessage() async throws {
        try await play(batches(of: 4, continues: true)) { simulation in
            try await send(3, simulation)
            try await simulation.control("run", .pause)
            try await send(1, simulation)
            try await deploy(batches(of: 2, continues: true), simulation)
            try await deploy(batches(of: 4, continues: true), simulation)
            #expect(try await pauseReason(simulation).contains("was recorded before a message"))
        }
    }

    @Test("a fork is not checked against the batches of the steps that it redoes")
    func fork() async throws {
        let workflow = Semantics.workflow { context in
            try await world.step("open", context)
            while true {
                while try await context.receive(Self.item) != 0 {}
                try await world.step("flush", context)
            }
        }
        try await play([workflow]) { simulation in
            for value in [1, 2, 0] { try await simulation.signal("run", Self.item, value) }
            await simulation.advance(by: .seconds(2))
            _ = try await simulation.ask { try await $0.fork("run", from: "open", id: "fork") }
            for value in [1, 0] { try await simulation.signal("fork", Self.item, value) }
            await simulation.advance(by: .seconds(2))
            #expect(try await check([workflow], simulation) == [])
        }
        #expect(world.effects == ["open", "flush", "open", "flush"])
    }

    @Test(
        "a step that follows another wait loses no message to a smaller batch and its rollback",
        arguments: [false, true])
    func behindApproval(isStrict: Bool) async throws {
        let (world, item) = (Semantics.World(), WorkflowSignal<Int>("item"))
        @Sendable func version(size: Int) -> [any RegisterableWorkflow] {
            let workflow = Semantics.workflow { context in
                var items: [Int] = []
                for _ in 0..<size { items.append(try await context.receive(item)) }
                _ = try await context.receive(Semantics.proceed)
                try await context.step("flush") { [items] _ in world.add("\(items)") }
                try await context.sleep(for: .days(1))
            }
            return [isStrict ? workflow.strict() : workflow]
        }
        try await play(version(size: 2)) { simulation in
            for value in 1...2 { try await simulation.signal("run", item, value) }
            await simulation.advance(by: .seconds(5))
            try await deploy(version(size: 1), simulation)
            try await simulation.signal("run", Semantics.proceed, 1)
            await simulation.advance(by: .seconds(5))
            try await deploy(version(size: 1), simulation)
            #expect(try await simulation.status() == (isStrict ? .paused : .running))
            try await deploy(version(size: 2), simulation)
            #expect(try await pauseReason(simulation).contains(isStrict ? "running" : "has not handled that"))
        }
        #expect(world.effects == [isStrict ? "[1, 2]" : "[1]"])
    }
}
