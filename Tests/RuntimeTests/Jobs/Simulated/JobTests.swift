import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Jobs on whole nodes, whose receivers are the test's.
@Suite("Jobs", .timeLimit(.minutes(5)))
struct JobTests {
    private static let url = "https://shop.example/hooks/paid"

    @Test("a job that is due is delivered at once, and costs its start, its step and its end")
    func delivers() async throws {
        try await withReceivers { simulation, receivers in
            var job = Job(Self.url, body: Array(#"{"order":17}"#.utf8))
            job.attributes = ["customer": "acme"]
            let made = try await simulation.node(1).jobs.create(job, id: "paid-17")
            #expect(made.status == .open && made.url == Self.url)
            let ended = try await simulation.until("paid-17", is: .delivered)
            #expect(ended.attempts.map(\.status) == [200] && ended.attributes == ["customer": "acme"])
            let arrival = try #require(receivers.arrivals.first)
            #expect(receivers.arrivals.count == 1 && arrival.request.method == "POST")
            #expect(arrival.request.body == job.body && arrival.header("Content-Type") == "application/json")
            let run = try await simulation.node(2).describe(JobID.workflow("paid-17"))
            #expect(arrival.header("Idempotency-Key") == "job_\(run.info.runID)")
            #expect(arrival.header("webhook-id") == "job_\(run.info.runID)")
            #expect(run.steps.map(\.name) == [JobWorkflow.step] && run.timers.isEmpty && run.progress.isEmpty)
            // Nothing but the start, the step and the end is in the record, so that there were no other commands.
            let events = try await simulation.node(2).history(of: JobID.workflow("paid-17")).events
            #expect(events.count == 1, "\(events)")
        }
    }

    @Test("a job that is due later costs nothing but its record until then, and hears meanwhile what it is told")
    func later() async throws {
        try await withReceivers { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url)
            job.time = .after(.seconds(60))
            for id in ["a", "b", "c", "d"] { try await jobs.create(job, id: id) }
            await simulation.advance(by: .seconds(20))
            try await jobs.cancel("b")
            try await jobs.pause("c")
            _ = try await simulation.node(2).control(JobID.workflow("d"), .cancel)
            await simulation.advance(by: .seconds(20))
            try await jobs.resume("c")
            for id in ["b", "d"] { #expect(try await jobs.describe(id).status == .cancelled) }
            let waiting = try await simulation.node(2).describe(JobID.workflow("a"))
            #expect(waiting.timers.isEmpty && receivers.arrivals.isEmpty)
            for id in ["a", "c"] {
                _ = try await simulation.until(id, is: .delivered)
            }
            #expect(receivers.arrivals.count == 2)
        }
    }

    @Test("after 500 and 500 the third attempt delivers it, with the same key and growing pauses")
    func retries() async throws {
        for seed in Simulation.seeds(2) {
            try await withReceivers(seed: seed) { simulation, receivers in
                receivers.answer { _, count in .status(count < 2 ? 500 : 204, count < 2 ? "out of order" : "") }
                try await simulation.node(2).jobs.create(Job(Self.url), id: "a")
                let ended = try await simulation.until("a", is: .delivered)
                #expect(ended.attempts.map(\.status) == [500, 500, 204], "seed \(seed)")
                #expect(ended.attempts.map(\.answer) == ["out of order", nil, nil])
                #expect(ended.attempts.map(\.isSameAnswer) == [nil, true, nil])
                #expect(Set(receivers.arrivals.map { $0.header("Idempotency-Key") }).count == 1)
                let times = receivers.arrivals.map(\.time)
                let pauses = zip(times, times.dropFirst()).map { $0.duration(to: $1) }
                #expect(pauses[0] >= .seconds(4) && pauses[0] < .seconds(6), "\(pauses)")
                #expect(pauses[1] >= .seconds(12) && pauses[1] < .seconds(17), "\(pauses)")
            }
        }
    }

    @Test("what another attempt would not change is dead at once, and delivered when it is retried")
    func deadLetters() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { request, _ in
                request.url.hasSuffix("inside") ? .error(.refusedAddress) : .status(422, "no such order")
            }
            let jobs = try simulation.node(1).jobs
            try await jobs.create(Job(Self.url), id: "a")
            try await jobs.create(Job("http://10.0.0.1/inside"), id: "b")
            let dead = try await simulation.until("a", is: .dead)
            #expect(dead.attempts.map(\.status) == [422] && dead.problem?.contains("responded with 422") == true)
            #expect(
                try await simulation.until("b", is: .dead).attempts.first?.error?.contains("refusedAddress") == true)
            #expect(try await jobs.list(JobFilter(status: .dead)).jobs.map(\.id) == ["a", "b"])
            #expect(receivers.arrivals.count == 2)
            let early = await #expect(throws: WorkflowError.self) { try await jobs.retry("c") }
            #expect(early?.code == .notFound)
            receivers.answer { _, _ in .status(200) }
            let retried = try await jobs.retryAll(JobFilter(destination: "https://shop.example"))
            #expect(retried.count == 1 && retried.next == nil)
            #expect(try await simulation.until("a", is: .delivered).attempts.map(\.status) == [422, 200])
            #expect(Set(receivers.arrivals(at: Self.url).map { $0.header("webhook-id") }).count == 1)
            try await jobs.retry("b")
            _ = try await simulation.until("b", is: .delivered)
        }
    }

    @Test("when no attempt is left a job is dead, and has them anew when it is retried")
    func lastAttempt() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { _, count in .status(503, "try \(count)") }
            var job = Job(Self.url)
            job.attempts = 3
            try await simulation.node(1).jobs.create(job, id: "a")
            let dead = try await simulation.until("a", is: .dead)
            #expect(dead.attempts.map(\.answer) == ["try 0", "try 1", "try 2"] && receivers.arrivals.count == 3)
            #expect(dead.problem?.contains("at the last of 3 attempts") == true, "\(dead.problem ?? "")")
            receivers.answer { _, count in .status(count < 5 ? 503 : 200) }
            try await simulation.node(3).jobs.retry("a")
            #expect(try await simulation.until("a", is: .delivered).attempts.count == 6)
        }
    }

    @Test("the attempts that a job has by default take about a day")
    func patience() {
        for chance in [0, 0.5, 1] {
            let pauses = (1..<JobRetries.attemptsDefault).map { JobRetries.policy.pause(after: $0, chance: chance) }
            let day = pauses.reduce(.zero, +)
            #expect(day > .seconds(18 * 3_600) && day < .seconds(30 * 3_600), "\(day)")
            #expect(zip(pauses, pauses.dropFirst()).allSatisfy { $0 <= $1 })
        }
    }

    @Test("a server that says when to come again is asked then, in seconds or by a date")
    func retryAfter() async throws {
        try await withReceivers { simulation, receivers in
            let node = try simulation.node(1)
            receivers.answer { _, count in
                count == 0 ? .status(429, headers: [("retry-after", "100")]) : .status(200)
            }
            try await node.jobs.create(Job(Self.url), id: "a")
            _ = try await simulation.until("a", is: .delivered, within: .seconds(200))
            let times = receivers.arrivals.map(\.time)
            #expect(times[0].duration(to: times[1]) >= .seconds(100) && times[0].duration(to: times[1]) < .seconds(102))
        }
    }

    @Test("each job arrives at least once and with one key, whichever nodes are killed")
    func crashes() async throws {
        for seed in Simulation.seeds(3) {
            try await withReceivers(seed: seed, takes: .milliseconds(300)) { simulation, receivers in
                receivers.answer { _, count in .status(count == 0 ? 502 : 200) }
                for number in 0..<20 {
                    var job = Job("https://r\(number % 3).example/\(number)")
                    job.time = .after(.seconds(number))
                    try await simulation.node(1 + number % 3).jobs.create(job, id: "\(number)")
                }
                for _ in 0..<8 {
                    await simulation.advance(by: simulation.world.random(in: .milliseconds(500) ... .seconds(3)))
                    let victim = Int(simulation.world.random(below: 3)) + 1
                    simulation.crash(victim, dropUnsynced: true)
                    await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(2)))
                    simulation.restart(victim)
                    try await simulation.untilFormed()
                }
                for number in 0..<20 {
                    _ = try await simulation.until("\(number)", is: .delivered, within: .seconds(120))
                    let arrivals = receivers.arrivals(at: "https://r\(number % 3).example/\(number)")
                    #expect(arrivals.count >= 2, "seed \(seed), job \(number)")
                    #expect(Set(arrivals.map { $0.header("webhook-id") }).count == 1, "seed \(seed), job \(number)")
                }
                let keys = Set(receivers.arrivals.map { $0.header("Idempotency-Key") })
                #expect(keys.count == 20 && !keys.contains(nil), "seed \(seed)")
            }
        }
    }

    @Test("created twice it is one job; another one of its id is refused")
    func repeated() async throws {
        try await withReceivers { simulation, receivers in
            var job = Job(Self.url, body: Array("1".utf8))
            job.time = .at(WallTime(nanoseconds: simulation.world.now.nanoseconds > 0 ? 4_102_444_800_000_000_000 : 0))
            let first = try await simulation.node(1).router.createJob(job, id: "a", trace: nil)
            let second = try await simulation.node(2).router.createJob(job, id: "a", trace: nil)
            #expect(first.isNew && !second.isNew && second.job.due == 4_102_444_800_000_000_000)
            job.body = Array("2".utf8)
            let other = job
            let taken = await #expect(throws: WorkflowError.self) {
                try await simulation.node(1).jobs.create(other, id: "a")
            }
            #expect(taken?.code == .conflict)
            let recurring = await #expect(throws: WorkflowError.self) {
                var job = Job(Self.url)
                job.time = .every(seconds: 5)
                try await simulation.node(1).jobs.create(job, id: "a")
            }
            #expect(recurring?.code == .conflict && receivers.arrivals.isEmpty)
        }
    }

    @Test("a job is cancelled, paused, resumed and deleted")
    func control() async throws {
        try await withReceivers { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url)
            job.time = .after(.seconds(30))
            for id in ["cancelled", "paused", "deleted"] { try await jobs.create(job, id: id) }
            #expect(try await jobs.cancel("cancelled", reason: "not needed").status == .cancelled)
            #expect(try await jobs.pause("paused").status == .paused)
            try await jobs.delete("deleted")
            await simulation.advance(by: .seconds(60))
            #expect(receivers.arrivals.isEmpty)
            #expect(try await jobs.resume("paused").status != .paused)
            _ = try await simulation.until("paused", is: .delivered)
            #expect(receivers.arrivals.count == 1)
            #expect(try await jobs.list().jobs.map(\.id) == ["cancelled", "paused"])
            #expect(try await jobs.list(JobFilter(status: .cancelled)).jobs.map(\.id) == ["cancelled"])
            let late = await #expect(throws: WorkflowError.self) { try await jobs.cancel("paused") }
            #expect(late?.code == .wrongState)
        }
    }

    @Test("a job comes after others; where one of those is dead it is dead as well, until both are retried")
    func dependencies() async throws {
        try await withReceivers { simulation, receivers in
            receivers.answer { request, count in .status(request.url.hasSuffix("bad") && count == 0 ? 400 : 200) }
            let jobs = try simulation.node(1).jobs
            var first = Job(Self.url)
            first.time = .after(.seconds(20))
            try await jobs.create(first, id: "first")
            try await jobs.create(Job("https://shop.example/bad"), id: "bad")
            var next = Job("https://shop.example/next")
            next.after = ["first"]
            try await jobs.create(next, id: "next")
            next.after = ["first", "bad"]
            try await jobs.create(next, id: "never")
            _ = try await simulation.until("next", is: .delivered)
            #expect(receivers.arrivals.map(\.request.url).suffix(2) == [Self.url, "https://shop.example/next"])
            let dead = try await simulation.until("never", is: .dead)
            #expect(dead.problem?.contains("job 'bad', which this job depends on, was not delivered") == true)
            try await jobs.retry("bad")
            _ = try await simulation.until("bad", is: .delivered)
            try await jobs.retry("never")
            _ = try await simulation.until("never", is: .delivered)
            next.after = ["nobody"]
            let orphan = next
            let unknown = await #expect(throws: WorkflowError.self) { try await jobs.create(orphan) }
            #expect(unknown?.code == .invalidInput)
        }
    }

    @Test("more jobs than may are not open at the same time")
    func limits() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.openMax = 3 }
        try await withReceivers(configure: configure) { simulation, _ in
            let jobs = try simulation.node(1).jobs
            var job = Job(Self.url)
            job.time = .after(.seconds(30))
            for _ in 0..<3 { try await jobs.create(job) }
            let another = job
            let refused = await #expect(throws: WorkflowError.self) { try await jobs.create(another) }
            #expect(refused?.code == .tooManyWorkflows && refused?.retryAfter != nil)
            await simulation.advance(by: .seconds(40))
            try await jobs.create(job)
        }
    }
}
