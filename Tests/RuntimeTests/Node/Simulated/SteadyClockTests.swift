import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Retention while clocks jump, and during a hold.
@Suite struct SteadyClockTests {
    private static let quick = Workflow<Int, Int>("quick", version: 1) { number, _ in number }

    private func withFleet(
        nodes: Int, keeping retention: WorkflowRetention,
        _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        try await withSimulation(
            seed: 1, nodes: nodes, workflows: [Self.quick], configure: { $0.retention = retention }, body)
    }

    private func kept(_ simulation: SimulatedCluster) async throws -> [String] {
        await simulation.advance(by: .seconds(10))
        return try await simulation.node(1).list().runs.map(\.workflowID)
    }

    private func run(_ id: String, _ simulation: SimulatedCluster) async throws {
        _ = try await simulation.submit(Self.quick, id: id, input: 0).result()
    }

    @Test(
        "a jump of all clocks deletes nothing by age, even across a restart, while the count still applies",
        arguments: [1, 3])
    func jump(nodes: Int) async throws {
        try await withFleet(nodes: nodes, keeping: WorkflowRetention(age: .days(30), count: 3)) { simulation in
            for id in ["a", "b", "c"] { try await run(id, simulation) }
            for number in simulation.nodes { simulation.jumpWallClock(of: number, by: .days(40)) }
            await simulation.advance(by: .seconds(1))
            try await run("d", simulation)
            #expect(try await kept(simulation) == ["b", "c", "d"])
            for number in simulation.nodes { simulation.crash(number) }
            for number in simulation.nodes { simulation.restart(number) }
            try await simulation.untilFormed()
            #expect(try await kept(simulation) == ["b", "c", "d"])
            // The clocks are right again, and the group's time is still ahead.
            for number in simulation.nodes { simulation.jumpWallClock(of: number, by: .days(-40)) }
            try await run("e", simulation)
            #expect(try await kept(simulation) == ["c", "d", "e"])
        }
    }

    @Test("a jump that lasts for a day counts as time that has passed")
    func lasting() async throws {
        try await withFleet(nodes: 1, keeping: WorkflowRetention(age: .days(30), count: nil)) { simulation in
            try await run("a", simulation)
            simulation.jumpWallClock(of: 1, by: .days(40))
            await simulation.advance(by: .seconds(1))
            await simulation.skip(.hours(23))
            #expect(try await kept(simulation) == ["a"])
            await simulation.skip(.hours(2))
            #expect(try await kept(simulation) == [])
        }
    }

    @Test("a fleet on hold deletes nothing until it resumes")
    func hold() async throws {
        try await withFleet(nodes: 3, keeping: WorkflowRetention(age: .minutes(1), count: nil)) { simulation in
            try await run("a", simulation)
            try await simulation.node(1).holdFleet()
            await simulation.skip(.hours(1))
            #expect(try await kept(simulation) == ["a"])
            try await simulation.node(1).resumeFleet()
            #expect(try await kept(simulation) == ["a"])
            await simulation.advance(by: .seconds(20))
            #expect(try await kept(simulation) == [])
        }
    }

    @Test("status warns when the cap on remembered IDs shortens their window")
    func cap() async throws {
        try await withSimulation(
            seed: 1, workflows: [Self.quick],
            configure: {
                $0.retention = WorkflowRetention(age: nil, count: 0)
                ($0.idWindow, $0.rememberedIDsMax) = (.hours(1), 2)
            },
            { simulation in
                for id in ["a", "b", "c"] {
                    #expect(try await simulation.problems(on: 2) == [])
                    _ = try await simulation.submit(Self.quick, id: id, input: 0)
                    await simulation.advance(by: .seconds(3))
                }
                #expect(try await simulation.problems(on: 2) == ["id_window_shortened fleet"])
                await simulation.skip(.hours(2))
                #expect(try await simulation.problems(on: 2) == [])
            })
    }
}
