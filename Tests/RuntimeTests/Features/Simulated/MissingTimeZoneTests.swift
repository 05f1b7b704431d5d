import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaFleet
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Schedules whose time zone is missing", .timeLimit(.minutes(5)))
struct MissingTimeZoneTests {
    /// A zone that exists only in the process's cache. Each test has its own.
    private struct Zone {
        let name: String

        init(_ name: String) {
            self.name = "Test/\(name)"
            install()
        }

        func install() {
            let clock = LocalClock.named("UTC+2")
            LocalClock.known.withLock { $0[name] = clock }
        }

        func remove() { LocalClock.known.withLock { $0[name] = nil } }
    }

    private static let quick = Workflow<Int, Int>("quick", version: 1) { input, _ in input }

    @Test("a schedule waits, says why, survives a restart, and catches up by itself once the zone is back")
    func waits() async throws {
        let (zone, lines) = (Zone("Waits"), Lock<[String]>([]))
        let logger = FlotillaLogger(level: .warning) { _, message, _ in lines.withLock { $0.append(message) } }
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.logger = logger }
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.quick], configure: configure) { simulation in
            var schedule = Schedule("quick", cron: "* * * * *", timeZone: zone.name, input: 1)
            schedule.overlap = .allow
            let first = try #require(try await simulation.node(1).createSchedule("s", schedule).next.first)
            await simulation.advance(by: .seconds(1))
            zone.remove()
            await simulation.advance(by: .seconds(200))
            #expect(lines.withLock { $0.count { $0.contains(zone.name) } } == 1)
            simulation.crash(1)
            simulation.restart(1)
            try await simulation.untilFormed()
            let node = try simulation.node(1)
            let waiting = try await node.schedule("s")
            // The first firing was planned while the zone was there.
            #expect(waiting.fired == 1 && waiting.next == [] && waiting.problem?.contains(zone.name) == true)
            #expect(try await node.schedules() == [waiting])
            func problems() async throws -> [String] {
                try await node.facts(maxAge: .zero).problems.map { "\($0.code.rawValue) \($0.severity) \($0.subject)" }
            }
            await simulation.advance(by: .seconds(31))
            #expect(try await problems() == ["time_zone_missing critical 1"])

            zone.install()
            await simulation.advance(by: .seconds(35))
            let known = try await node.schedule("s")
            #expect(known.fired >= 3 && known.skipped == 0 && known.problem == nil && known.next.count == 5)
            #expect(known.recent.map(\.time) == (0..<known.fired).map { first + Int64($0) * 60 * Schedule.second })
            await simulation.advance(by: .seconds(15))
            #expect(try await problems() == [])
        }
    }

    @Test("a waiting schedule can be triggered, paused, resumed, replaced and deleted")
    func control() async throws {
        let zone = Zone("Control")
        try await withSimulation(seed: 1, nodes: 3, workflows: [Self.quick]) { simulation in
            let node = try simulation.node(1)
            var schedule = Schedule("quick", cron: "0 3 1 7 *", timeZone: zone.name, input: 1)
            schedule.jitterSeconds = 30
            _ = try await node.createSchedule("s", schedule)
            zone.remove()
            #expect(try await node.changeSchedule("s", .trigger).fired == 1)
            #expect(try await node.changeSchedule("s", .pause(note: "")).isPaused)
            #expect(try await !node.changeSchedule("s", .resume).isPaused)
            schedule.input = 2
            #expect(try await node.changeSchedule("s", .replace(schedule)).schedule == schedule)
            let refused: [ScheduleCommand] = [
                .backfill(from: 0, to: 1), .replace(Schedule("quick", cron: "never", timeZone: zone.name)),
                .replace(Schedule("quick", cron: "@daily", timeZone: "Mars/Olympus")),
            ]
            for command in refused {
                let error = await #expect(throws: WorkflowError.self) { try await node.changeSchedule("s", command) }
                #expect(error?.code == .rejected)
            }
            let replaced = try await node.changeSchedule("s", .replace(Schedule("quick", cron: "@daily", input: 1)))
            #expect(replaced.problem == nil && replaced.next.count == 5)
            try await node.deleteSchedule("s")
            #expect(try await node.schedules().isEmpty)
        }
    }

    @Test(
        "a pause of a waiting schedule leaves out only the firings of the pause, and a new input none",
        arguments: [1, 2])
    func pausedWhileWaiting(pauses: Int) async throws {
        let zone = Zone("Paused\(pauses)")
        try await withSimulation(seed: 1, nodes: 1, workflows: [Self.quick]) { simulation in
            let node = try simulation.node(1)
            var schedule = Schedule("quick", cron: "* * * * *", timeZone: zone.name, input: 1)
            (schedule.overlap, schedule.catchUpSeconds) = (.allow, 3_600)
            let first = try #require(try await node.createSchedule("s", schedule).next.first)
            await simulation.advance(by: .seconds(1))
            zone.remove()
            await simulation.advance(by: .nanoseconds(first - (try await simulation.time(in: .zero)).nanoseconds))
            await simulation.advance(by: .seconds(10))
            for _ in 1...pauses {
                await simulation.advance(by: .seconds(120))
                _ = try await node.changeSchedule("s", .pause(note: ""))
                await simulation.advance(by: .seconds(120))
                _ = try await node.changeSchedule("s", .resume)
            }
            schedule.input = 2
            _ = try await node.changeSchedule("s", .replace(schedule))
            zone.install()
            await simulation.advance(by: .seconds(60))
            let known = try await node.schedule("s")
            let minutes = known.recent.map { ($0.time - first) / (60 * Schedule.second) }
            #expect(minutes == (pauses == 1 ? [0, 1, 2, 5] : [0, 1, 2, 5, 6, 9]) && known.skipped == 0)
        }
    }

    @Test("a recurring job stays open and can be updated while it waits, and then continues")
    func job() async throws {
        let zone = Zone("Job")
        try await withReceivers(nodes: 1) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job("https://shop.example/a", .cron("* * * * *", timeZone: zone.name)), id: "r")
            await simulation.advance(by: .seconds(1))
            zone.remove()
            await simulation.advance(by: .seconds(130))
            let waiting = try await jobs.describe("r")
            #expect(waiting.status == .open && waiting.due == nil && waiting.problem?.contains(zone.name) == true)
            #expect(try await jobs.update("r", .with { $0.cron = "*/2 * * * *" }).status == .open)
            #expect(receivers.arrivals.count == 1)
            zone.install()
            await simulation.advance(by: .seconds(160))
            #expect(try await jobs.describe("r").problem == nil && receivers.arrivals.count > 1)
        }
    }

    @Test("resuming a waiting job that is not paused drops no firing")
    func repeatedResume() async throws {
        let zone = Zone("RepeatedResume")
        try await withReceivers(nodes: 1) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            var job = Job("https://shop.example/a", .cron("* * * * *", timeZone: zone.name))
            (job.catchUp, job.overlap) = (.seconds(3_600), .allow)
            try await jobs.create(job, id: "r")
            await simulation.advance(by: .seconds(1))
            zone.remove()
            await simulation.advance(by: .seconds(299))
            _ = try await jobs.resume("r")
            zone.install()
            await simulation.advance(by: .seconds(35))
            #expect(receivers.arrivals.count >= 5)
        }
    }

    @Test("a recurring job that has ended is not reopened by the loss of its zone")
    func endedJob() async throws {
        let zone = Zone("EndedJob")
        try await withReceivers(nodes: 1) { simulation, _ in
            let jobs = try simulation.node(1).jobs
            var job = Job("https://shop.example/a", .cron("* * * * *", timeZone: zone.name))
            (job.until, job.catchUp) = (try await simulation.time(in: .seconds(70)), .seconds(20))
            try await jobs.create(job, id: "r")
            await simulation.advance(by: .seconds(100))
            zone.remove()
            let known = try await jobs.describe("r")
            #expect(known.status == .delivered && known.problem == nil)
        }
    }
}
