import Flotilla
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaNode
@testable import RuntimeTestSupport

@Suite struct SharedNameTests {
    private let world = Semantics.World()

    @Test("branches emit on one stream at the same time, in call order")
    func emit() async throws {
        let workflow = Semantics.workflow { context in
            try await withThrowingDiscardingTaskGroup { group in
                for number in 0..<20 { group.addTask { try await context.emit(number) } }
            }
        }
        try await withSimulation(seed: 1, nodes: 3, workflows: [workflow]) { simulation in
            try await simulation.submit(workflow, id: "run")
            #expect(try await simulation.status() == .completed)
            var values: [Int] = []
            for try await element in try simulation.node(1).stream(of: "run", as: Int.self) {
                values.append(element.value)
            }
            #expect(values == Array(0..<20))
        }
    }

    @Test("branches that wait for one signal get its messages in call order, across restarts and a timeout")
    func receive() async throws {
        let workflow = Semantics.workflow { context in
            try await withThrowingDiscardingTaskGroup { group in
                for (branch, seconds) in [1_000, 1, 1_000, 1_000].enumerated() {
                    group.addTask {
                        let value = try await context.receive(Semantics.proceed, within: .seconds(seconds))
                        try await world.step("\(branch) got \(value ?? 0)", context)
                    }
                }
            }
        }
        try await withSimulation(seed: 1, nodes: 1, workflows: [workflow]) { simulation in
            try await simulation.submit(workflow, id: "run")
            await simulation.advance(by: .seconds(2))
            try await simulation.signal("run", Semantics.proceed, 7)
            await simulation.advance(by: .seconds(1))
            try await simulation.control("run", .pause)
            for value in [8, 9] { try await simulation.signal("run", Semantics.proceed, value) }
            try await simulation.redeploy()
            try await simulation.control("run", .resume)
            #expect(try await simulation.status() == .completed)
        }
        #expect(world.effects.sorted() == ["0 got 7", "1 got 0", "2 got 8", "3 got 9"])
    }

    @Test("a branch that collects signals gets none after another branch has called continueAsNew")
    func continuation() async throws {
        let collector = Workflow<[Int], [Int]>("subject", version: 1) { known, context in
            guard known.count < 30 else { return known }
            let items = context.variable(known)
            async let _: Void = {
                for try await value in context.signals(Semantics.proceed) { items.set(items.value + [value]) }
            }()
            _ = try await context.condition("more") { items.value.count > known.count ? true : nil }
            try await context.sleep(for: .milliseconds(1))
            try await context.continueAsNew(items.value)
        }
        try await withSimulations(seeds: 3, nodes: 3, workflows: [collector]) { simulation in
            try await simulation.submit(collector, id: "run", input: [])
            for value in 0..<200 where (try? await simulation.signal("run", Semantics.proceed, value)) == nil { break }
            #expect(try await simulation.status() == .completed)
            let output = try #require(try await simulation.ask { try await $0.describe("run").output })
            let values = try JSONCoding.decode([Int].self, from: output)
            #expect(values == Array(0..<values.count))
        }
    }
}
