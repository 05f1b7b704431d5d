import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

@Suite("Updates and redeliveries of jobs", .timeLimit(.minutes(5)))
struct JobUpdateTests {
    private static let (url, moved) = ("https://shop.example/paid", "https://new.example/paid")
    private static let (old, new) = (
        "whsec_" + String(repeating: "A", count: 32), "whsec_" + String(repeating: "Q", count: 32)
    )

    private static func encrypting() throws -> @Sendable (inout NodeConfiguration) -> Void {
        let codec = try AESGCMCodec(keys: ["a": Array(0..<32)], current: "a")
        return { $0.codec = PayloadCoding([codec]) }
    }

    private static func isSigned(_ arrival: FakeReceivers.Arrival?, by secrets: [String]) -> Bool {
        guard let arrival, let seconds = arrival.header("webhook-timestamp").flatMap({ Int64($0) }) else {
            return false
        }
        let id = arrival.header("webhook-id") ?? ""
        let expected = secrets.compactMap {
            WebhookSecret($0)?.signature(id: id, seconds: seconds, body: arrival.request.body)
        }
        return arrival.header("webhook-signature") == expected.joined(separator: " ")
    }

    @Test("a cron step that exceeds its field is refused, even if it gives the job's current times")
    func longCronStep() async throws {
        try await withReceivers(nodes: 1) { simulation, _ in
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job("https://shop.example/", .cron("0 * * * *")), id: "r")
            let error = await #expect(throws: WorkflowError.self) {
                _ = try await jobs.update("r", .with { $0.cron = "*/90 * * * *" })
            }
            #expect(error?.code == .invalidInput)
        }
    }

    @Test("a retry goes to the new URL with the same key and the next attempt number, also after a failover")
    func movedURL() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { request, _ in .status(request.url == Self.url ? 503 : 200) }
            let made = try await simulation.node(1).jobs.create(Job(Self.url), id: "a")
            await simulation.advance(by: .seconds(7))
            let updated = try await simulation.node(2).jobs.update("a", .with { $0.url = Self.moved })
            #expect(updated.url == Self.moved && updated.attempts.count == 2 && updated.nextAttemptAt != nil)
            let listed = try await simulation.node(3).jobs.list(JobFilter(destination: "https://NEW.example:443/"))
            #expect(listed.jobs.map(\.id) == ["a"])
            for number in 1...3 {
                simulation.crash(number, dropUnsynced: true)
                simulation.restart(number)
            }
            try await simulation.untilFormed()
            #expect(try await simulation.until("a", is: .delivered).attempts.map(\.status) == [503, 503, 200])
            #expect(receivers.arrivals.map { $0.header("Flotilla-Attempt") } == ["1", "2", "3"])
            #expect(Set(receivers.arrivals.map { $0.header("Idempotency-Key") }).count == 1)
            let dues = Set(receivers.arrivals.compactMap { $0.header("Flotilla-Due").flatMap(WallTime.init(rfc3339:)) })
            #expect(dues.count == 1 && abs((dues.first?.nanoseconds ?? 0) - made.createdAt) < 1_000_000_000)
        }
    }

    @Test("a job is moved to an earlier or later time, also in its backoff, and a paused one stays paused")
    func rescheduled() async throws {
        try await withReceivers { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            receivers.answer { request, count in .status(request.url.hasSuffix("busy") && count == 0 ? 503 : 200) }
            try await jobs.create(Job(Self.url + "first"), id: "first")
            for (id, seconds) in [("earlier", 9_000), ("later", 20), ("paused", 9_000), ("busy", 0)] {
                var job = Job(Self.url + id, .after(.seconds(seconds)))
                // With a dependency, the wait for the due time is a recorded timer.
                job.after = ["first"]
                try await jobs.create(job, id: id)
            }
            try await jobs.create(Job(Self.url + "plain", .after(.seconds(9_000))), id: "plain")
            await simulation.advance(by: .seconds(2))
            try await jobs.pause("paused")
            for (id, seconds) in [("earlier", 10), ("plain", 10), ("later", 60), ("paused", 0), ("busy", 60)] {
                try await jobs.update(id, .with { $0.delay = .seconds(seconds) })
            }
            await simulation.advance(by: .seconds(40))
            #expect(
                try await jobs.list().jobs.map(\.status) == [.delivered, .delivered, .open, .paused, .open, .delivered])
            try await jobs.resume("paused")
            for id in ["later", "paused", "busy"] { _ = try await simulation.until(id, is: .delivered) }
            #expect(receivers.arrivals.count == 7)
            #expect(try await errorCode { try await jobs.update("later", .with { $0.priority = 2 }) } == .wrongState)
        }
    }

    @Test("a secret is rotated in a recurring job and in its undelivered occurrences, and no firing moves")
    func rotation() async throws {
        try await withReceivers(configure: Self.encrypting()) { simulation, receivers in
            receivers.answer { _, count in .status(count == 0 ? 401 : count == 1 ? 503 : 200) }
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url, .every(seconds: 20))
            (job.secrets, job.headers) = ([Self.old], ["Authorization": "Bearer hush-hush"])
            try await jobs.create(job, id: "r")
            await simulation.advance(by: .seconds(41))
            let before = try #require(try await jobs.describe("r").recurrence)
            let after = try await jobs.update("r", .with { $0.secrets = [Self.old, Self.new] })
            #expect(after.recurrence?.next == before.next && after.recurrence?.made == 2)
            try await jobs.retry(before.recent[0])
            await simulation.advance(by: .seconds(22))
            #expect(receivers.arrivals.count == 5)
            #expect(receivers.arrivals.dropFirst(2).allSatisfy { Self.isSigned($0, by: [Self.old, Self.new]) })
            try await jobs.update("r", .with { $0.secrets = [Self.new] })
            await simulation.advance(by: .seconds(20))
            #expect(receivers.arrivals.count == 6 && Self.isSigned(receivers.arrivals.last, by: [Self.new]))
            #expect(receivers.arrivals.allSatisfy { $0.header("Authorization") == "Bearer hush-hush" })
        }
    }

    @Test("a secret header does not follow a job to another server, and a wrong update changes nothing")
    func refusals() async throws {
        try await withReceivers(configure: Self.encrypting()) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url, .after(.seconds(30)))
            job.headers = ["Authorization": "Bearer hush-hush", "Content-Type": "text/csv"]
            try await jobs.create(job, id: "a")
            try await jobs.create(Job(Self.url, .every(seconds: 900)), id: "r")
            let wrong: [(String, JobUpdate)] = [
                ("a", .with { $0.url = Self.moved }), ("a", JobUpdate()), ("a", .with { $0.cron = "@daily" }),
                ("a", .with { $0.secrets = ["x"] }), ("r", .with { $0.delay = .zero }),
                ("r", .with { $0.timeZone = "Europe/Berlin" }), ("r", .with { $0.cron = "never" }),
            ]
            for (id, update) in wrong {
                #expect(try await errorCode { try await jobs.update(id, update) } == .invalidInput, "\(update)")
            }
            for id in ["a", "r"] { #expect(try await errorCode { try await jobs.redeliver(id) } == .wrongState) }
            #expect(try await errorCode { try await jobs.trigger("a") } == .wrongState)
            try await jobs.update("a", .with { ($0.url, $0.removeHeaders) = (Self.moved, ["authorization"]) })
            _ = try await simulation.until("a", is: .delivered)
            let arrival = try #require(receivers.arrivals(at: Self.moved).first)
            #expect(arrival.header("Authorization") == nil && arrival.header("Content-Type") == "text/csv")
        }
    }

    @Test(
        "concurrent updates of different fields all take effect",
        arguments: [Job.Time.after(.seconds(20)), .every(seconds: 20)])
    func concurrent(time: Job.Time) async throws {
        try await withReceivers { simulation, receivers in
            try await simulation.node(1).jobs.create(Job(Self.url, time), id: "a")
            let updates: [JobUpdate] = [
                .with { $0.url = Self.moved }, .with { $0.redirects = 2 }, .with { $0.timeout = .seconds(7) },
            ]
            try await withThrowingDiscardingTaskGroup { group in
                for (index, update) in updates.enumerated() {
                    let jobs = try simulation.node(index + 1).jobs
                    group.addTask { try await jobs.update("a", update) }
                }
            }
            await simulation.advance(by: .seconds(25))
            let request = try #require(receivers.arrivals.first).request
            #expect(request.url == Self.moved && request.redirects == 2 && request.timeout == .seconds(7))
        }
    }

    @Test("a delivered job is sent again with its key and history, also after its body has left memory")
    func redelivery() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.limits.endedBytesInMemory = 1 }
        try await withReceivers(configure: configure) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            let body = [UInt8](repeating: 0x61, count: 20_000)
            try await jobs.create(Job(Self.url, body: body), id: "a")
            for update in [JobUpdate(), .with { $0.url = Self.moved }] {
                _ = try await simulation.until("a", is: .delivered)
                await simulation.advance(by: .seconds(70))
                let router = try await simulation.node(1).router
                let engine = try await router.engines.engine(of: router.directory.home(of: JobID.workflow("a")))
                #expect(try await engine.recordedRun(RunKey(defaultNamespace, JobID.workflow("a"))).input.isEmpty)
                try await simulation.node(2).jobs.redeliver("a", with: update)
            }
            _ = try await simulation.until("a", is: .delivered)
            await simulation.advance(by: .seconds(70))
            let ended = try await jobs.describe("a")
            #expect(ended.attempts.map(\.status) == [200, 200, 200] && ended.url == Self.moved && ended.body == body)
            #expect(receivers.arrivals.map(\.request.url) == [Self.url, Self.url, Self.moved])
            #expect(Set(receivers.arrivals.map { $0.header("webhook-id") }).count == 1)
        }
    }

    @Test("a request that a cancellation or a pause interrupts is on record, with the reason")
    func interrupted() async throws {
        try await withReceivers(takes: .seconds(5)) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            for id in ["a", "b"] { try await jobs.create(Job(Self.url), id: id) }
            await simulation.advance(by: .seconds(1))
            try await jobs.cancel("a", reason: "refunded")
            try await jobs.pause("b", reason: "wait")
            await simulation.advance(by: .seconds(1))
            for (id, reason) in [("a", "refunded"), ("b", "wait")] {
                let job = try await jobs.describe(id)
                #expect(job.reason == reason && job.attempts.map { $0.error?.hasPrefix("interrupted") } == [true])
            }
            try await jobs.resume("b")
            #expect(try await simulation.until("b", is: .delivered).attempts.map(\.status) == [nil, 200])
        }
    }

    @Test("a recurring job from before the upgrade is updated after it, and not before")
    func upgrade() async throws {
        let level = Lock(FeatureLevel.release2)
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.featureLevel = level.withLock { $0 } }
        try await withReceivers(configure: configure) { simulation, receivers in
            let (job, update) = (Job(Self.url, .every(seconds: 30)), JobUpdate.with { $0.url = Self.moved })
            try await simulation.node(1).jobs.create(job, id: "r")
            _ = try await simulation.node(1).describe(JobID.formerSchedule("r"))
            #expect(try await errorCode { try await simulation.node(1).jobs.update("r", update) } == .unavailable)
            level.withLock { $0 = FeatureLevel.release3 }
            for number in 1...3 {
                simulation.crash(number, dropUnsynced: false)
                simulation.restart(number)
            }
            try await simulation.untilFormed()
            await simulation.advance(by: .seconds(15))
            let node = try simulation.node(2)
            #expect(try await !node.router.createJob(job, id: "r").isNew)
            #expect(try await errorCode { try await node.jobs.create(Job(Self.url), id: "r") } == .conflict)
            try await node.jobs.update("r", update)
            await simulation.advance(by: .seconds(30))
            #expect(receivers.arrivals(at: Self.moved).count == 1)
            #expect(try await node.jobs.listRecurring().jobs.map(\.id) == ["r"])
            try await node.jobs.delete("r")
            #expect(try await errorCode { try await node.jobs.describe("r") } == .notFound)
        }
    }

    @Test("a job whose limit is lowered to its attempts so far sends no further request")
    func fewerAttempts() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { _, _ in .status(503) }
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job(Self.url), id: "a")
            await simulation.advance(by: .seconds(7))
            try await jobs.update("a", .with { $0.attempts = 2 })
            _ = try await simulation.until("a", is: .dead)
            #expect(receivers.arrivals.count == 2)
            try await jobs.retry("a")
            await simulation.advance(by: .seconds(10))
            #expect(receivers.arrivals.count == 4)
        }
    }
}
