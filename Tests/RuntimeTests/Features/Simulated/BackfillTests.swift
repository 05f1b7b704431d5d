import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Backfills", .timeLimit(.minutes(5)))
struct BackfillTests {
    private typealias Samples = QueueSamples

    private static func backfill(_ minutes: Range<Int64>) -> ScheduleCommand {
        .backfill(from: minutes.lowerBound * 60_000_000_000, to: minutes.upperBound * 60_000_000_000)
    }

    /// Finishes the open runs until no other starts.
    private static func drain(_ simulation: SimulatedCluster) async throws -> [WorkflowStatus: Int] {
        let node = try simulation.node(1)
        while let run = try await node.list(WorkflowFilter(status: .running, type: "held")).runs.first {
            try await node.finish(run.workflowID)
            await simulation.advance(by: .seconds(1))
        }
        return try await node.count(WorkflowFilter(type: "held")).byStatus
    }

    @Test("a regular firing neither ends a backfill nor is lost to it", arguments: [false, true])
    func regularFiring(cancels: Bool) async throws {
        try await Samples.run { simulation, node in
            var schedule = Schedule("held", everySeconds: 60, input: 0)
            schedule.overlap = cancels ? .cancel : .skip
            try await node.createSchedule("s", schedule)
            _ = try await node.changeSchedule("s", Self.backfill(1..<4))
            await simulation.advance(by: .seconds(65))
            #expect(try await Self.drain(simulation) == [.completed: 4])
        }
    }

    @Test("a backfill that does not fit is refused, and a repeated one takes no room")
    func overflow() async throws {
        try await Samples.run { _, node in
            try await node.createSchedule("s", Schedule("held", everySeconds: 60, input: 0))
            for _ in 0..<2 { _ = try await node.changeSchedule("s", Self.backfill(1..<700)) }
            await Samples.expect(.rejected) { _ = try await node.changeSchedule("s", Self.backfill(700..<1_400)) }
            #expect(try await node.schedule("s").skipped == 0)
        }
    }

    @Test("the policy 'cancel' ends a run that hangs during a backfill")
    func hungRun() async throws {
        try await Samples.run { simulation, node in
            var schedule = Schedule("held", everySeconds: 60, input: 0)
            schedule.overlap = .cancel
            try await node.createSchedule("s", schedule)
            _ = try await node.changeSchedule("s", Self.backfill(1..<4))
            await simulation.advance(by: .seconds(125))
            #expect(try await Self.drain(simulation) == [.cancelled: 1, .completed: 4])
        }
    }

    @Test("a pause keeps queued firings for the resume")
    func paused() async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", Schedule("held", everySeconds: 60, input: 0))
            for command in [Self.backfill(1..<4), .pause(note: "")] { _ = try await node.changeSchedule("s", command) }
            #expect(try await Self.drain(simulation) == [.completed: 1])
            _ = try await node.changeSchedule("s", .resume)
            #expect(try await Self.drain(simulation) == [.completed: 3])
        }
    }

    @Test(
        "a replacement keeps a backfill unless it changes the times",
        arguments: [("0  0 * * *", 5), ("@daily", 5), ("0 0 * * 0-6", 5), ("0 0 1-31 * mon", 5), ("0 0 * * 1-6", 0)])
    func respelled(cron: String, queued: Int) async throws {
        try await Samples.run { _, node in
            try await node.createSchedule("s", Schedule("held", cron: "0 0 * * *", input: 0))
            _ = try await node.changeSchedule("s", Self.backfill(1_440..<7 * 1_440))
            let replaced = try await node.changeSchedule("s", .replace(Schedule("held", cron: cron, input: 0)))
            #expect(replaced.queued == queued)
        }
    }
}
