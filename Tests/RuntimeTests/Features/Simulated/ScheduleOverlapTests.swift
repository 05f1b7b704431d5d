import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Schedules with open runs", .timeLimit(.minutes(5)))
struct ScheduleOverlapTests {
    private typealias Samples = QueueSamples

    private func schedule(_ type: String, every seconds: Int, _ overlap: ScheduleOverlap) -> Schedule {
        var schedule = Schedule(type, everySeconds: seconds, input: 0)
        schedule.overlap = overlap
        return schedule
    }

    @Test("a replacement keeps the queued firings only if it has the same times", arguments: [10, 3_600])
    func replacement(seconds: Int) async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", schedule("held", every: 10, .queue))
            await simulation.advance(by: .seconds(33))
            let known = try await node.changeSchedule("s", .replace(schedule("quick", every: seconds, .queue)))
            try await node.finish(try #require(known.running))
            await simulation.advance(by: .seconds(2))
            #expect(try await node.count(WorkflowFilter(type: "quick")).total == (seconds == 10 ? 2 : 0))
        }
    }

    @Test("a schedule that no longer allows overlaps waits for an open run of any age")
    func oldRun() async throws {
        try await Samples.run { simulation, node in
            try await node.start(Samples.held, id: "s@home", input: 0)
            try await node.createSchedule("s", schedule("held", every: 2, .allow))
            let id = try #require(try await node.changeSchedule("s", .trigger).recent.first).workflowID
            _ = try await node.changeSchedule("s", .replace(schedule("quick", every: 2, .allow)))
            await simulation.advance(by: .seconds(30))
            let fired = try await node.changeSchedule("s", .replace(schedule("quick", every: 2, .skip))).fired
            await simulation.advance(by: .seconds(10))
            #expect(try await node.schedule("s").fired == fired)
            try await node.finish(id)
            await simulation.advance(by: .seconds(5))
            #expect(try await node.schedule("s").fired > fired)
        }
    }

    @Test("a schedule waits for the open run of a deleted one with its name")
    func recreated() async throws {
        try await Samples.run { simulation, node in
            for isFirst in [true, false] {
                try await node.createSchedule("s", schedule("held", every: 2, .skip))
                await simulation.advance(by: .seconds(7))
                if isFirst { try await node.deleteSchedule("s") }
            }
            #expect(try await node.count(WorkflowFilter(type: "held")).total == 1)
        }
    }

    @Test("a run that has made firings wait for an hour is a problem", arguments: [ScheduleOverlap.queue, .cancel])
    func stuck(overlap: ScheduleOverlap) async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", schedule("held", every: 3_600, overlap))
            let id = try #require(try await node.changeSchedule("s", .trigger).running)
            try await node.control(id, .pause)
            for expected in [false, true] {
                await simulation.skip(.seconds(3_600))
                await simulation.advance(by: .seconds(5))
                #expect(try await node.facts(maxAge: .zero).problems.map(\.code).contains(.scheduleFailing) == expected)
            }
            try await node.control(id, .terminate)
            await simulation.advance(by: .seconds(5))
            #expect(try await node.facts(maxAge: .zero).problems.map(\.code) == [])
        }
    }

    @Test("firings that catch up after a hold have not waited for an hour")
    func catchUp() async throws {
        try await Samples.run { simulation, node in
            var schedule = schedule("held", every: 1_800, .queue)
            schedule.catchUpSeconds = 86_400
            try await node.createSchedule("s", schedule)
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            await simulation.skip(.seconds(4 * 3_600))
            try await node.resumeFleet()
            for expected in [false, true] {
                await simulation.advance(by: .seconds(10))
                #expect(try await node.facts(maxAge: .zero).problems.map(\.code).contains(.scheduleFailing) == expected)
                await simulation.skip(.seconds(5_400))
            }
        }
    }

    @Test("a firing waits while the cluster of a run that may have been retried does not respond")
    func outage() async throws {
        try await withSimulation(seed: 1, nodes: 10, workflows: Samples.all) { simulation in
            try await simulation.world.wait(until: "two clusters", within: .seconds(120), every: .seconds(1)) {
                let clusters = try await simulation.node(1).fleet().clusters
                return clusters.count == 2 && clusters.allSatisfy { $0.voters.count == 5 && $0.slots == 2_048 }
            }
            try await simulation.node(1).createSchedule("s", schedule("held", every: 30, .skip))
            let owner = try #require(await simulation.owner(of: "$schedule/s"))
            let node = try simulation.node(owner)
            for _ in 0..<8 {
                let id = try #require(try await node.changeSchedule("s", .trigger).running)
                try await node.signal(id, Samples.go, -1)
                await simulation.advance(by: .seconds(1))
            }
            let fleet = try await node.fleet()
            let lost = try #require(fleet.clusters.first { !$0.voters.contains(UInt64(owner)) }).voters
            // The management group keeps its quorum.
            let managers = fleet.nodes.filter { $0.role == "voter" }.map(\.id)
            let victims = (lost.filter { !managers.contains($0) } + lost.filter(managers.contains)).prefix(3)
            for victim in victims { simulation.crash(Int(victim)) }
            await simulation.advance(by: .seconds(90))
            let problem = try await node.describe("$schedule/s").info.attributes[scheduleProblemAttribute]
            #expect(problem?.contains("does not respond") == true)
            #expect(try await node.schedule("s").fired == 8)
            for victim in victims { simulation.restart(Int(victim)) }
            await simulation.advance(by: .seconds(40))
            #expect(try await node.schedule("s").fired == 9)
            // A backfill cannot tell which of its runs exist.
            for victim in victims { simulation.crash(Int(victim)) }
            await #expect(throws: WorkflowError.self) {
                try await node.changeSchedule("s", .backfill(from: 60_000_000_000, to: 600_000_000_000))
            }
            await simulation.advance(by: .seconds(90))
            #expect(try await node.schedule("s").queued == 0)
        }
    }

    @Test("a firing that an overloaded node has refused ends with its schedule")
    func overloaded() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.requests = 1 }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) { simulation in
            let node = try simulation.node(1)
            try await node.createSchedule("s", schedule("quick", every: 10, .allow))
            try await node.running().engines.context.gate.admit(1) {
                await simulation.advance(by: .seconds(15))
                #expect(try await node.changeSchedule("s", .pause(note: "")).queued == 1)
                try await node.deleteSchedule("s")
            }
            await simulation.advance(by: .seconds(60))
            #expect(try await node.router.list(WorkflowFilter(type: "quick"), after: nil, limit: 1).runs.isEmpty)
        }
    }

    @Test("an overloaded node recognizes a firing that it has started already")
    func overloadedRepetition() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.admission.requests = 1 }
        try await withSimulation(seed: 1, nodes: 1, workflows: Samples.all, configure: configure) { simulation in
            let node = try simulation.node(1)
            let input = schedule("quick", every: 10, .allow).input.canonicalBytes
            let parent = RunRelations.Parent(
                workflowID: "$schedule/s", runID: RunID(high: 1, low: 2), execution: 1,
                child: StepKey("firing", 0))
            let start = WorkflowStart("quick", version: 1, input: input, parent: parent)
            let first = try await node.router.start(start, id: "f")
            let second = try await node.running().engines.context.gate.admit(1) {
                try await node.router.start(start, id: "f")
            }
            #expect(second.runID == first.runID)
        }
    }

    @Test("new times count the overdue firings as skipped")
    func droppedOverdue() async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", schedule("quick", every: 10, .allow))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(33))
            #expect(try await node.changeSchedule("s", .replace(schedule("quick", every: 900, .allow))).skipped == 3)
        }
    }

    @Test("allowing overlaps starts the firings that are queued behind a hung run")
    func releasedQueue() async throws {
        try await Samples.run { simulation, node in
            try await node.createSchedule("s", schedule("held", every: 10, .queue))
            await simulation.advance(by: .seconds(33))
            _ = try await node.changeSchedule("s", .replace(schedule("held", every: 10, .allow)))
            await simulation.advance(by: .seconds(2))
            #expect(try await node.schedule("s").fired == 3)
        }
    }

    @Test("moving only its end does not postpone a schedule")
    func movedEnd() async throws {
        try await Samples.run { simulation, node in
            var wanted = schedule("quick", every: 10, .allow)
            try await node.createSchedule("s", wanted)
            for number: Int64 in 0..<4 {
                await simulation.advance(by: .seconds(6))
                wanted.until = (4_000_000_000 + number) * 1_000_000_000
                _ = try await node.changeSchedule("s", .replace(wanted))
            }
            #expect(try await node.schedule("s").fired == 2)
        }
    }

    @Test("a repeated backfill does not queue the firing that is running")
    func repeatedBackfill() async throws {
        try await Samples.run { _, node in
            try await node.createSchedule("s", schedule("held", every: 900, .queue))
            for _ in 0..<2 {
                #expect(try await node.changeSchedule("s", .backfill(from: 1, to: 3_600_000_000_001)).queued == 3)
            }
        }
    }

    @Test("overdue firings that a backfill has started do not run again at the resume")
    func backfilledOverdue() async throws {
        try await Samples.run { simulation, node in
            var wanted = schedule("quick", every: 10, .allow)
            wanted.options = StartOptions(reuseID: .always)
            let times = try await node.createSchedule("s", wanted).next
            try await node.holdFleet()
            await simulation.advance(by: .seconds(33))
            _ = try await node.changeSchedule("s", .pause(note: ""))
            _ = try await node.changeSchedule("s", .backfill(from: times[1], to: times[2]))
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(2))
            _ = try await node.changeSchedule("s", .resume)
            await simulation.advance(by: .seconds(2))
            #expect(try await node.schedule("s").recent.map(\.time) == [times[1], times[0], times[2]])
        }
    }
}
