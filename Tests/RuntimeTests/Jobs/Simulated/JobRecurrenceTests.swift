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
}
