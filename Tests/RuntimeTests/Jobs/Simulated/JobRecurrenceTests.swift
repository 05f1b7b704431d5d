import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Jobs that are due again and again.
@Suite("Recurring jobs", .timeLimit(.minutes(5)))
struct JobRecurrenceTests {
    private static let url = "https://shop.example/report"

    @Test("each time is a job of its own, whichever nodes are killed; behind its last moment there is none")
    func times() async throws {
        for seed in Simulation.seeds(2) {
            try await withReceivers(seed: seed) { simulation, receivers in
                receivers.answer { _, count in .status(count == 3 ? 500 : 200) }
                var job = Job(Self.url, body: Array("1".utf8))
                job.time = .every(seconds: 10)
                job.attributes = ["kind": "report"]
                job.until = try await simulation.time(in: .seconds(95))
                let made = try await simulation.node(1).jobs.create(job, id: "r")
                #expect(made.status == .open && made.recurrence?.next.count == 5 && made.url == Self.url)
                for _ in 0..<4 {
                    let victim = Int(simulation.world.random(below: 3)) + 1
                    simulation.crash(victim, dropUnsynced: true)
                    await simulation.advance(by: simulation.world.random(in: .seconds(1) ... .seconds(4)))
                    simulation.restart(victim)
                    try await simulation.untilFormed()
                    await simulation.advance(by: .seconds(10))
                }
                await simulation.advance(by: .seconds(90))
                let jobs = try simulation.node(2).jobs
                var filter = JobFilter(status: .delivered)
                filter.madeBy = "r"
                let delivered = try await jobs.list(filter).jobs
                #expect(delivered.count == 9, "seed \(seed): \(delivered)")
                #expect(delivered.allSatisfy { $0.id.hasPrefix("r@") && $0.attributes == ["kind": "report"] })
                #expect(delivered.allSatisfy { $0.due.map { $0 % 1_000_000_000 } == 0 }, "due is the time in the id")
                #expect(Set(receivers.arrivals.map { $0.header("Idempotency-Key") }).count == 9, "seed \(seed)")
                let known = try await jobs.describe("r")
                #expect(known.status == .delivered && known.recurrence?.made == 9 && known.recurrence?.next == [])
            }
        }
    }

    @Test("a job whose own run is paused shows that, refuses commands, and can be resumed")
    func pausedRun() async throws {
        try await withReceivers { simulation, _ in
            let node = try simulation.node(1)
            var job = Job(Self.url)
            job.time = .every(seconds: 10)
            try await node.jobs.create(job, id: "r")
            try await node.control(JobID.workflow("r"), .pause)
            try #require(try await node.jobs.describe("r").status == .paused)
            await #expect(throws: WorkflowError.self) { try await node.jobs.pause("r") }
            #expect(try await node.jobs.resume("r").status == .open)
        }
    }

    @Test("a filter by an attribute that every job has selects only its matches")
    func ownAttribute() async throws {
        try await withReceivers { simulation, _ in
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job(Self.url), id: "once")
            var filter = JobFilter()
            filter.attributes = ["job.madeBy": "r"]
            #expect(try await jobs.list(filter).jobs.isEmpty)
        }
    }

    @Test("it stands among the recurring jobs and not among schedules, and is paused, resumed, cancelled and deleted")
    func control() async throws {
        try await withReceivers { simulation, receivers in
            let node = try simulation.node(1)
            var job = Job(Self.url)
            job.time = .cron("* * * * *", timeZone: "Europe/Berlin")
            try await node.jobs.create(job, id: "r")
            #expect(try await node.jobs.create(job, id: "r").recurrence != nil, "it is the same one")
            job.time = .cron("*/2 * * * *", timeZone: "Europe/Berlin")
            let other = job
            let taken = await #expect(throws: WorkflowError.self) { try await node.jobs.create(other, id: "r") }
            #expect(taken?.code == .conflict)
            #expect(try await node.schedules().isEmpty)
            #expect(try await node.jobs.list().jobs.isEmpty)
            #expect(try await node.jobs.listRecurring().jobs.map(\.id) == ["r"])
            let hidden = await #expect(throws: WorkflowError.self) { try await node.schedule(JobID.workflow("r")) }
            #expect(hidden?.code == .notFound)
            #expect(try await node.jobs.pause("r").status == .paused)
            await simulation.advance(by: .seconds(130))
            #expect(receivers.arrivals.isEmpty)
            #expect(try await node.jobs.resume("r").status == .open)
            await simulation.advance(by: .seconds(70))
            #expect(!receivers.arrivals.isEmpty)
            let retried = await #expect(throws: WorkflowError.self) { try await node.jobs.retry("r") }
            #expect(retried?.code == .wrongState)
            let cancelled = try await node.jobs.cancel("r")
            #expect(cancelled.status == .cancelled && cancelled.due == nil && cancelled.recurrence?.made == nil)
            let count = receivers.arrivals.count
            await simulation.advance(by: .seconds(130))
            #expect(receivers.arrivals.count == count)
            try await node.jobs.delete("r")
            let gone = await #expect(throws: WorkflowError.self) { try await node.jobs.describe("r") }
            #expect(gone?.code == .notFound)
            #expect(try await node.jobs.create(other, id: "r").recurrence?.made == 0, "the id is free again")
        }
    }

    @Test("a pause and a cancellation reach the occurrences that are being retried")
    func occurrences() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { _, _ in .status(429) }
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job(Self.url, .every(seconds: 3)), id: "r")
            await simulation.advance(by: .seconds(10))
            try await jobs.pause(try #require(try await jobs.describe("r").recurrence?.recent.first))
            try await jobs.pause("r")
            let count = receivers.arrivals.count
            await simulation.advance(by: .seconds(60))
            #expect(receivers.arrivals.count == count)
            try await jobs.resume("r")
            #expect(try await jobs.list().jobs.prefix(3).map(\.status) == [.paused, .open, .open])
            try await jobs.cancel("r")
            #expect(Set(try await jobs.list().jobs.map(\.status)) == [.cancelled])
        }
    }

    @Test("the overlap policy decides about a trigger while an occurrence is open", arguments: ScheduleOverlap.allCases)
    func overlap(policy: ScheduleOverlap) async throws {
        try await withReceivers(takes: .seconds(5)) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url, .every(seconds: 9_000))
            job.overlap = policy
            try await jobs.create(job, id: "r")
            try await jobs.trigger("r")
            await simulation.advance(by: .seconds(1))
            let second = try await jobs.trigger("r").recurrence
            #expect(second?.skipped == (policy == .skip ? 1 : 0))
            await simulation.advance(by: .seconds(20))
            let delivered = try await jobs.list(JobFilter(status: .delivered)).jobs.count
            let cancelled = try await jobs.list(JobFilter(status: .cancelled)).jobs.count
            #expect(
                delivered == (policy == .skip || policy == .cancel ? 1 : 2) && cancelled == (policy == .cancel ? 1 : 0))
            #expect(receivers.runningMax == (policy == .allow ? 2 : 1))
        }
    }

    @Test("nothing is due before the start, and an outage is caught up within the window only")
    func startAndCatchUp() async throws {
        try await withReceivers(nodes: 1) { simulation, receivers in
            var job = Job(Self.url, .every(seconds: 20))
            let start = Schedule.wholeSeconds(try await simulation.time(in: .seconds(100)))
            (job.from, job.catchUp) = (WallTime(nanoseconds: start), .seconds(25))
            #expect(try await simulation.node(1).jobs.create(job, id: "r").due == start)
            await simulation.advance(by: .seconds(95))
            #expect(receivers.arrivals.isEmpty)
            await simulation.advance(by: .seconds(10))
            simulation.crash(1, dropUnsynced: false)
            await simulation.advance(by: .seconds(102))
            simulation.restart(1)
            await simulation.advance(by: .seconds(8))
            let known = try await simulation.node(1).jobs.describe("r").recurrence
            #expect(known?.recent.last.flatMap { JobID.time(JobID.workflow($0)) } == start + 100 * Schedule.second)
            #expect(known?.skipped == 4 && receivers.arrivals.count == 2, "\(String(describing: known))")
        }
    }

    @Test("a new schedule applies at once and leaves a paused job paused; lists and a cancelled job show it")
    func rescheduled() async throws {
        try await withReceivers { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            let made = try await jobs.create(Job(Self.url, .cron("@yearly", timeZone: "Europe/Berlin")), id: "r")
            try await jobs.create(Job(Self.url, .cron("@yearly")), id: "other")
            await simulation.advance(by: .seconds(5))
            try await jobs.pause("r")
            let paused = try await jobs.update("r", .with { ($0.cron, $0.url) = ("* * * * *", "https://new.example/") })
            #expect(paused.status == .paused && paused.recurrence?.schedule.timeZone == "Europe/Berlin")
            try await jobs.resume("r")
            await simulation.advance(by: .seconds(60))
            #expect(receivers.arrivals.map(\.request.url) == ["https://new.example/"])
            #expect(
                try await jobs.listRecurring(JobFilter(destination: "https://new.example"), limit: 1).jobs.map(\.id)
                    == ["r"])
            let cancelled = try await jobs.cancel("r")
            #expect(
                cancelled.recurrence?.schedule.cron == "* * * * *"
                    && abs(cancelled.createdAt - made.createdAt) < Schedule.second)
            #expect(try await jobs.listRecurring(JobFilter(status: .open)).jobs.map(\.id) == ["other"])
        }
    }

    @Test("a job in the former shape sends what its receivers know")
    func formerShape() async throws {
        try await withReceivers { simulation, receivers in
            var job = Job(Self.url, body: Array(#"{"a":1}"#.utf8))
            job.envelope = .unico
            job.time = .after(.seconds(5))
            try await simulation.node(1).jobs.create(job, id: "u")
            let ended = try await simulation.until("u", is: .delivered)
            let sent = try JSONValue(parsing: try #require(receivers.arrivals.first).request.body)
            let due = JSONValue.integer((ended.due ?? 0) / 1_000_000_000)
            #expect(sent == ["job_id": "u", "type": "unico", "timestamp": due, "data": ["a": 1]])
        }
    }

    @Test("a cancellation reaches an occurrence that is being started")
    func cancelledWhileFiring() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { _, _ in .status(429) }
            let jobs = try simulation.node(1).jobs
            for number in 0..<60 {
                try await jobs.create(Job(Self.url, .every(seconds: 9_000)), id: "r\(number)")
                // The cancellation may come first, and the trigger then fails.
                async let triggered = try? jobs.trigger("r\(number)")
                await simulation.advance(by: .microseconds(500 * number))
                try await jobs.cancel("r\(number)")
                _ = await triggered
            }
            await simulation.advance(by: .seconds(2))
            #expect(try await jobs.list(JobFilter(status: .open)).jobs.isEmpty)
        }
    }

    @Test("a job that stops allowing overlaps waits for its open occurrence")
    func stricterOverlap() async throws {
        try await withReceivers(takes: .seconds(5)) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job(Self.url, .every(seconds: 9_000)), id: "r")
            try await jobs.trigger("r")
            try await jobs.update("r", .with { $0.overlap = .queue })
            try await jobs.trigger("r")
            await simulation.advance(by: .seconds(20))
            #expect(receivers.arrivals.count == 2 && receivers.runningMax == 1)
        }
    }
}
