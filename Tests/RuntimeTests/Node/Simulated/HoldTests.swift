import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaAPI
@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaServices
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// A live fleet that is put on hold and resumed.
@Suite struct HoldTests {
    /// Takes ten steps of a second each, with a short sleep between them.
    private static func worker(_ effects: Notes) -> Workflow<Int, Int> {
        Workflow("worker", version: 1) { _, context in
            for number in 0..<10 {
                try await context.step("work") { step in
                    effects.add("\(context.workflowID) \(number)")
                    try await step.clock.sleep(for: .seconds(1))
                }
                try await context.sleep(for: .milliseconds(300))
            }
            return 10
        }
    }

    private func untilQuiet(_ simulation: SimulatedCluster) async throws {
        try await simulation.wait(until: "the hold has taken effect") {
            try await simulation.ask { try await $0.holdStatus() } == HoldStatus(isHeld: true)
        }
    }

    @Test("a hold lets running steps finish and starts nothing, through failover, restarts and new nodes")
    func hold() async throws {
        for seed in Simulation.seeds(3) {
            let effects = Notes()
            let worker = Self.worker(effects)
            let service = FleetService("beat", version: 1) { service in
                await service.ready(at: nil)
                while true {
                    effects.add("beat")
                    try await service.clock.sleep(for: .milliseconds(500))
                }
            }
            try await withSimulation(seed: seed, workflows: [worker], services: [service]) { simulation in
                let node = try simulation.node(1)
                _ = try await node.services.apply(["services": ["beat": ["version": 1]]])
                try await node.createSchedule("tick", Schedule("worker", everySeconds: 20, input: 0))
                for run in 0..<6 { _ = try await node.start(worker, id: "run-\(run)", input: 0) }
                await simulation.advance(by: .seconds(3.1))
                try await node.holdFleet()
                try await untilQuiet(simulation)
                let before = effects.lines
                #expect(before.contains("beat") && before.contains("run-0 2"))

                _ = try await node.start(worker, id: "run-6", input: 0)
                for number in 1...3 {
                    simulation.crash(number)
                    await simulation.advance(by: .seconds(8))
                    simulation.restart(number)
                }
                simulation.addNode(workflows: [worker], services: [service])
                try await simulation.untilFormed()
                await simulation.advance(by: .seconds(30))
                #expect(effects.lines == before)
                #expect(try await simulation.problems(on: 4) == ["fleet_held fleet"])
                #expect(try await simulation.node(4).describe("run-0").info.status == .running)

                try await simulation.node(4).resumeFleet()
                for run in 0...6 {
                    _ = try await simulation.result(of: "run-\(run)", as: Int.self, timeout: .seconds(60))
                }
                let steps = effects.lines.filter { $0.hasPrefix("run-") }
                #expect(steps.count == 70 && Set(steps).count == 70, "no step was interrupted")
                let later = effects.lines.dropFirst(before.count)
                #expect(later.contains("beat") && later.contains { $0.hasPrefix("tick@") })
            }
        }
    }

    @Test("holds and resumes in quick succession leave no run behind")
    func flapping() async throws {
        for seed in Simulation.seeds(5) {
            let worker = Self.worker(Notes())
            try await withSimulation(
                seed: seed, workflows: [worker], configure: { $0.limits.restsAfter = .milliseconds(100) },
                { simulation in
                    for round in 0..<40 {
                        _ = try await simulation.node(round % 3 + 1).start(worker, id: "run-\(round)", input: 0)
                        try await simulation.node(1).holdFleet()
                        await simulation.advance(by: .milliseconds(Int(simulation.world.random(below: 3)) * round * 10))
                        try await simulation.node(2).resumeFleet()
                        await simulation.advance(by: .milliseconds(Int(simulation.world.random(below: 200))))
                    }
                    try await simulation.runUntilComplete(within: .seconds(30))
                })
        }
    }

    @Test("a fleet with an older node refuses a hold, a backup and a reset of the time, and says why")
    func olderNode() async throws {
        try await withSimulation(
            seed: 1, workflows: [], configure: { $0.featureLevel = FeatureLevel.release2 },
            { simulation in
                let node = try simulation.node(1)
                let calls: [() async throws -> Void] = [
                    node.holdFleet, node.resetTime, { try await node.backUp { _ in } },
                ]
                for call in calls {
                    let error = await #expect(throws: NodeError.self) { try await call() }
                    #expect(error?.message.contains("upgrade all nodes") == true)
                }
            })
    }
}
