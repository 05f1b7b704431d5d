import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaTasks
@testable import RuntimeTestSupport

@Suite("Builds side by side")
struct ReferralTests {
    private static let (note, added) = (WorkflowSignal<Int>("note"), WorkflowSignal<Int>("added"))
    private static let (add, read) = (ObjectMethod<Int, Int>("add"), ObjectMethod<Int, Int>("read"))
    private static let counter = DurableObject("counter", version: 1, initial: 0).on(add) {
        (count: inout Int, more: Int) in
        count += more
        return count
    }
    private static let ids = (1...12).map { "run-\($0)" }
    private let workers = SimulatedBodyWorkers()

    /// Runs `body` with two old workers and a new one.
    private func withBuilds(
        old: [any RegisterableWorkflow], new: [any RegisterableWorkflow], areNamed: Bool = true,
        _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        try await withStockFleet { simulation in
            try await workers.run(["u", "v"], old, build: areNamed ? "old" : nil, in: simulation) {
                await simulation.advance(by: .seconds(2))
                try await workers.run(["w"], new, build: areNamed ? "new" : nil, in: simulation) {
                    await simulation.advance(by: .seconds(2))
                    try await body(simulation)
                }
            }
        }
    }

    private func start(_ code: Workflow<Int, Int>, _ simulation: SimulatedCluster) async throws {
        for id in Self.ids { _ = try await simulation.submit(code, id: id, input: 0) }
        await simulation.advance(by: .seconds(10))
    }

    private func expectCompleted(_ simulation: SimulatedCluster) async throws {
        await simulation.advance(by: .seconds(30))
        for id in Self.ids { #expect(try await simulation.ask { try await $0.describe(id).info.status } == .completed) }
    }

    @Test("a run that took a patch is not paused by the old build, and takes one side")
    func patch() async throws {
        let charges = Lock<[String]>([])
        @Sendable func code(hasPatch: Bool) -> Workflow<Int, Int> {
            Workflow("order", version: 1) { _, context in
                let isNew = hasPatch ? try await context.patched("gateway") : false
                try await context.step(isNew ? "new" : "old") { _ in charges.withLock { $0.append(context.workflowID) }
                }
                return try await context.receive(Self.note)
            }
        }
        try await withBuilds(old: [code(hasPatch: false)], new: [code(hasPatch: true)]) { simulation in
            try await start(code(hasPatch: true), simulation)
            for id in Self.ids.sorted() { try await simulation.signal(id, Self.note, 1) }
            try await expectCompleted(simulation)
        }
        #expect(charges.withLock { $0.sorted() } == Self.ids.sorted())
    }

    @Test("an added query is answered, and an added signal is received")
    func addedHandlers() async throws {
        let query = WorkflowQuery<Int, Int>("double")
        let old = Workflow<Int, Int>("order", version: 1) { try await $1.receive(Self.note) }
        let new = Workflow<Int, Int>("order", version: 1) { _, context in
            context.answer(query) { $0 * 2 }
            async let _ = context.receive(Self.note)
            return try await context.receive(Self.added)
        }
        try await withBuilds(old: [old], new: [new]) { simulation in
            try await start(new, simulation)
            for id in Self.ids {
                #expect(try await simulation.query(id, query, 2) == 4)
                try await simulation.signal(id, Self.added, 1)
            }
            try await expectCompleted(simulation)
        }
    }

    @Test("the old build does not reject a signal that the new one can decode")
    func widenedSignal() async throws {
        let text = WorkflowSignal<String>(Self.note.name)
        let old = Workflow<Int, Int>("order", version: 1) { try await $1.receive(Self.note) }
        let new = Workflow<Int, Int>("order", version: 1) { try await $1.receive(text).count }
        try await withBuilds(old: [old], new: [new]) { simulation in
            try await start(new, simulation)
            for id in Self.ids {
                try await simulation.signal(id, WorkflowSignal<Bool>(text.name), true, from: ("junk", 1))
            }
            await simulation.advance(by: .seconds(10))
            for id in Self.ids { try await simulation.signal(id, text, "plan") }
            try await expectCompleted(simulation)
        }
    }

    @Test("a call of an added method reaches the new code, and the calls beside it run once", arguments: [false, true])
    func addedMethod(areNamed: Bool) async throws {
        let newer = Self.counter.on(Self.read) { (count: inout Int, _: Int) in count }
        let reader = Workflow<Int, Int>("reader", version: 1) { _, context in
            _ = try await context.call(newer, context.workflowID, Self.add, 7)
            return try await context.call(newer, context.workflowID, Self.read, 0)
        }
        try await withBuilds(old: [Self.counter], new: [reader, newer], areNamed: areNamed) { simulation in
            try await start(reader, simulation)
            if !areNamed { await simulation.advance(by: .seconds(300)) }
            try await expectCompleted(simulation)
            for id in Self.ids { #expect(try await simulation.result(of: id, as: Int.self) == 7) }
        }
    }

    @Test("a method that no build has fails its call, and the object continues")
    func unknownMethod() async throws {
        let caller = Workflow<Int, Int>("caller", version: 1) { _, context in
            await #expect(throws: WorkflowError.self) { try await context.call(Self.counter, "key", Self.read, 0) }
            return try await context.call(Self.counter, "key", Self.add, 1)
        }
        try await withBuilds(old: [Self.counter], new: [caller, Self.counter]) { simulation in
            try await start(caller, simulation)
            try await expectCompleted(simulation)
        }
    }
}
