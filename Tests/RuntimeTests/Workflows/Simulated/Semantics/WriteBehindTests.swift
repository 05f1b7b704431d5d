import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import RuntimeTestSupport

/// A function does not wait for records without an outside effect, and nobody can tell.
@Suite("Records that the function does not wait for", .timeLimit(.minutes(5)))
struct WriteBehindTests {
    private static let latest = WorkflowQuery<Int, UInt64>("latest")
    private static let value = WorkflowSignal<UInt64>("value")

    private static func emitted(by id: String, _ simulation: SimulatedCluster) async throws -> [UInt64] {
        try await simulation.ask { node in
            var values: [UInt64] = []
            for try await event in node.stream(of: id, as: UInt64.self) { values.append(event.value) }
            return values
        }
    }

    @Test("2,000 emits take less time than 200 steps, and arrive in order")
    func fewerCommits() async throws {
        let writer = Workflow<Bool, Int>("writer", version: 1) { emits, context in
            for number in 0..<UInt64(emits ? 2_000 : 200) {
                if emits { try await context.emit(number) } else { _ = try await context.step("step") { _ in number } }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [writer]) { simulation in
            var times: [Duration] = []
            for emits in [true, false] {
                let begin = simulation.world.now
                _ = try await simulation.submit(writer, id: "\(emits)", input: emits).result()
                times.append(begin.duration(to: simulation.world.now))
            }
            #expect(times[0] < times[1])
            #expect(try await Self.emitted(by: "true", simulation) == Array(0..<2_000))
        }
    }

    @Test(
        "steps, queries, messages and the stream show only values that survive crashes and partitions",
        arguments: Simulation.seeds(8))
    func nothingUncommittedIsSeen(seed: UInt64) async throws {
        let seen = Lock<Set<UInt64>>([])
        let listener = Workflow<Int, Int>("listener", version: 1) { _, context in
            while true {
                let value = try await context.receive(Self.value)
                try await context.step("note") { _ in seen.withLock { _ = $0.insert(value) } }
            }
        }
        let drawer = Workflow<Int, [UInt64]>("drawer", version: 1) { rounds, context in
            let last = context.variable(UInt64(0))
            context.answer(Self.latest) { _ in last.value }
            var values: [UInt64] = []
            for round in 0..<rounds {
                let value = try await context.random() >> 12
                values.append(value)
                last.set(value)
                try await context.emit(value)
                try await context.setAttributes(["last": "\(value)"])
                if round % 7 == 3 { try await context.step("show") { _ in seen.withLock { _ = $0.insert(value) } } }
                if round % 7 == 5 { try await context.signal("listener", Self.value, value) }
                if round % 21 == 0 { try await context.sleep(for: .milliseconds(100)) }
            }
            return values
        }
        try await withSimulation(seed: seed, nodes: 3, workflows: [listener, drawer]) { simulation in
            try await simulation.submit(listener, id: "listener", input: 0)
            try await simulation.submit(drawer, id: "a", input: 600)
            for round in 0..<6 {
                await simulation.advance(by: simulation.world.random(in: .milliseconds(20) ... .milliseconds(200)))
                guard let owner = try await simulation.owner(of: "a") else { break }
                if let answer = try? await simulation.node(owner).query("a", Self.latest, 0), answer != 0 {
                    seen.withLock { _ = $0.insert(answer) }
                }
                if round.isMultiple(of: 2) {
                    simulation.crash(owner, dropUnsynced: true)
                    simulation.restart(owner)
                } else {
                    simulation.partition([owner], from: [1, 2, 3].filter { $0 != owner })
                    await simulation.advance(by: .seconds(2))
                    simulation.heal()
                }
                try await simulation.untilFormed()
            }
            let values = try await simulation.result(of: "a", as: [UInt64].self)
            #expect(try await Self.emitted(by: "a", simulation) == values, "seed \(seed)")
            #expect(seen.withLock { !$0.isEmpty && $0.isSubset(of: values) }, "seed \(seed)")
            let (info, history) = try await simulation.ask {
                (try await $0.describe("a").info, try await $0.wholeHistory(of: "a"))
            }
            #expect(info.attributes == ["last": "\(values[599])"] && history.events.count > 1_800, "seed \(seed)")
            try await replay(history: history, against: drawer)
        }
    }

    @Test("a function reads the attributes that it has just set, and is still told of one too many")
    func attributes() async throws {
        let workflow = Workflow<NoInput, [Int]>("subject", version: 1) { _, context in
            try await context.setAttributes(["a0": "x"])
            let first = try await context.attributes.count
            for number in 1... {
                do {
                    try await context.setAttributes(["a\(number)": "x"])
                } catch let error as WorkflowError where error.code == .invalidAttribute {
                    return [first, number]
                }
            }
            return []
        }
        try await Semantics.play(workflow) { simulation async throws in
            #expect(try await simulation.result(of: "run", as: [Int].self) == [1, WorkflowLimits.attributesMax])
        }
    }

    @Test("a function that only emits can be cancelled, and its stream has no gap")
    func cancellation() async throws {
        let endless = Workflow<Int, Int>("endless", version: 1) { _, context in
            for number in UInt64(0)... {
                try await context.emit(number)
                if number % 100 == 99 { try await context.sleep(for: .zero) }
            }
            return 0
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [endless]) { simulation in
            try await simulation.submit(endless, id: "run", input: 0)
            await simulation.advance(by: .milliseconds(100))
            _ = try await simulation.control("run", .cancel)
            #expect(try await simulation.status() == .cancelled)
            let values = try await Self.emitted(by: "run", simulation)
            #expect(!values.isEmpty && values == Array(0..<UInt64(values.count)))
            try await replay(history: try await simulation.node(1).wholeHistory(of: "run"), against: endless)
        }
    }
}
