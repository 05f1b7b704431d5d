import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaActors
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Wall clocks that jump, on some nodes or on all.
@Suite struct WrongClockTests {
    private static let day: Duration = .seconds(86_400)
    private static let never = WorkflowSignal<Int>("never")
    private static let nap = Workflow<Int, Int>("nap", version: 1) { seconds, context in
        try await context.sleep(for: .seconds(seconds))
        return seconds
    }
    /// Sleeps, waits for a signal that does not come, and sleeps again.
    private static let waits = Workflow<Int, Int>("waits", version: 1) { seconds, context in
        try await context.sleep(for: .seconds(seconds))
        _ = try await context.receive(never, within: .seconds(seconds))
        try await context.sleep(for: .seconds(seconds))
        return seconds
    }
    private static let timeout = Workflow<Int, Int>("timeout", version: 1) { seconds, context in
        try await context.receive(never, within: .seconds(seconds)) ?? seconds
    }

    private func withFleet(nodes: Int, _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void) async throws
    {
        try await withSimulations(seeds: 2, nodes: nodes, workflows: [Self.nap, Self.waits, Self.timeout], body)
    }

    /// How long a run takes from now on.
    private func duration(of id: String, _ simulation: SimulatedCluster) async throws -> Duration {
        let start = simulation.world.now
        _ = try await simulation.result(of: id, as: Int.self, timeout: .seconds(200))
        return start.duration(to: simulation.world.now)
    }

    private func checkNaps(_ simulation: SimulatedCluster, _ name: String) async throws {
        for number in simulation.runningNodes {
            _ = try await simulation.node(number).start(Self.nap, id: "\(name)-\(number)", input: 3)
            let time = try await duration(of: "\(name)-\(number)", simulation)
            #expect(time > .seconds(2.9) && time < .seconds(4), "\(name), started on node \(number)")
        }
    }

    @Test(
        "a wrong clock on any one node changes no sleep and deletes nothing, while it lasts and afterwards",
        arguments: [1, 2, 3], [7_200, 40 * 86_400, -40 * 86_400])
    func oneNode(_ number: Int, seconds: Int) async throws {
        try await withFleet(nodes: 3) { simulation in
            try await checkNaps(simulation, "before")
            _ = try await simulation.submit(Self.nap, id: "long", input: 3_600)
            simulation.jumpWallClock(of: number, by: .seconds(seconds))
            try await checkNaps(simulation, "during")
            for asked in 1...3 { #expect(try await simulation.problems(on: asked) == ["clock_skew \(number)"]) }
            let gauge = try await simulation.page("/metrics", on: number).firstMatch(
                of: /\nflotilla_clock_skew_seconds (\S+)/)
            #expect(gauge.flatMap { Double($0.1)?.rounded() } == Double(seconds))
            simulation.jumpWallClock(of: number, by: .seconds(-seconds))
            try await checkNaps(simulation, "after")
            #expect(try await simulation.problems(on: 1) == [])
            #expect(try await simulation.node(1).describe("before-1").info.status == .completed)
            #expect(try await simulation.node(1).describe("long").info.status == .running)
            #expect(simulation.eventLog.contains("this node's clock differs from the other nodes"))
        }
    }

    @Test("a node that boots with a wrong clock does not move the time, even with a start that waits and one peer")
    func wrongFromTheStart() async throws {
        try await withFleet(nodes: 3) { simulation in
            for number in [1, 3] { simulation.crash(number) }
            simulation.jumpWallClock(of: 1, by: Self.day)
            simulation.partition([1], from: [2])
            simulation.restart(1)
            async let early = simulation.node(1).start(Self.nap, id: "early", input: 0)
            await simulation.advance(by: .seconds(5))
            simulation.heal()
            _ = try await early
            await simulation.advance(by: .seconds(10))
            try await checkNaps(simulation, "two")
        }
    }

    @Test("after all clocks were ahead, a reset ends the waits that began meanwhile on time", arguments: [1, 3])
    func reset(nodes: Int) async throws {
        try await withFleet(nodes: nodes) { simulation in
            for number in simulation.nodes { simulation.jumpWallClock(of: number, by: Self.day * 40) }
            await simulation.advance(by: .seconds(1))
            _ = try await simulation.submit(Self.waits, id: "during", input: 30)
            await simulation.advance(by: .seconds(1))
            for number in simulation.nodes { simulation.jumpWallClock(of: number, by: Self.day * -40) }
            await simulation.advance(by: .seconds(2))
            _ = try await simulation.submit(Self.timeout, id: "after", input: 30)
            await simulation.advance(by: .seconds(100))
            #expect(try await simulation.node(1).describe("after").info.status == .running)
            #expect(try await simulation.problems(on: 1) == ["time_ahead fleet"])

            try await simulation.node(nodes).resetTime()
            let first = try await duration(of: "after", simulation)
            let second = try await duration(of: "during", simulation)
            #expect(first > .seconds(29) && first < .seconds(32))
            #expect(first + second > .seconds(89) && first + second < .seconds(95))
            try await checkNaps(simulation, "reset")
            #expect(try await simulation.problems(on: 1) == [])
            for number in simulation.nodes { simulation.crash(number) }
            for number in simulation.nodes { simulation.restart(number) }
            try await simulation.untilFormed()
            try await checkNaps(simulation, "restarted")
        }
    }

    @Test("of two clocks that disagree, the one that has not jumped counts, and otherwise the earlier one")
    func median() {
        #expect(medianOffset(of: [5, 900, 4], previous: 900) == 5)
        #expect(medianOffset(of: [900, 5], previous: 890) == 900)
        #expect(medianOffset(of: [900, 5], previous: nil) == 5)
    }
}
