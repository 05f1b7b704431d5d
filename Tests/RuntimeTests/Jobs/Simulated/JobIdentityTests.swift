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

@Suite("One ID is one job", .timeLimit(.minutes(5)))
struct JobIdentityTests {
    private static let url = "https://shop.example/paid"

    @Sendable private static func keepTwo(_ configuration: inout NodeConfiguration) {
        configuration.retention = WorkflowRetention(count: 2)
        configuration.failedRetention = WorkflowRetention(count: 100)
        configuration.idWindow = .hours(24)
    }

    /// Delivers other jobs until retention has removed this one.
    private static func prune(_ id: String, _ simulation: SimulatedCluster) async throws {
        let jobs = try simulation.node(1).jobs
        for _ in 0..<6 { try await jobs.create(Job(url + "/other")) }
        try await simulation.wait(until: "\(id) is pruned", within: .seconds(200)) {
            try await errorCode { try await jobs.describe(id) } == .notFound
        }
    }

    @Test("of a one-time and a recurring job that race for an ID, one is created; other attributes are another job")
    func race() async throws {
        try await withReceivers { simulation, _ in
            let (one, other) = (try simulation.node(1).jobs, try simulation.node(2).jobs)
            for id in ["a", "b", "c", "d"] {
                async let once = errorCode { try await one.create(Job(Self.url, .after(.hours(1))), id: id) }
                async let recurring = errorCode { try await other.create(Job(Self.url, .every(seconds: 900)), id: id) }
                #expect(Set(try await [once, recurring]) == [nil, .conflict])
            }
            var job = Job(Self.url, .after(.hours(1)))
            try await one.create(job, id: "e")
            job.attributes = ["order": "2"]
            #expect(try await errorCode { try await one.create(job, id: "e") } == .conflict)
        }
    }

    @Test("a repeated creation revives no recurring job that was cancelled, pruned or has ended")
    func notRevived() async throws {
        try await withReceivers(configure: Self.keepTwo) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            receivers.answer { request, _ in .status(request.url == Self.url ? 400 : 200) }
            var job = Job(Self.url, .every(seconds: 2))
            job.until = try await simulation.time(in: .seconds(5))
            for id in ["cancelled", "ended"] { try await jobs.create(job, id: id) }
            try await jobs.cancel("cancelled")
            #expect(try await jobs.create(job, id: "cancelled").status == .cancelled)
            await simulation.advance(by: .seconds(10))
            #expect(try await jobs.create(job, id: "ended").status == .dead, "its occurrences were not delivered")
            try await Self.prune("cancelled", simulation)
            job.until = nil
            #expect(try await errorCode { try await jobs.create(job, id: "cancelled") } == .conflict)
            try await jobs.delete("cancelled")
            #expect(try await jobs.create(job, id: "cancelled").status == .open)
        }
    }

    @Test("pruning a delivered dependency changes nothing, for a failover, a retry or a repeated creation")
    func prunedDependency() async throws {
        try await withReceivers(configure: Self.keepTwo) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            receivers.answer { request, count in .status(request.url.hasSuffix("bad") && count == 0 ? 400 : 200) }
            try await jobs.create(Job(Self.url, .after(.seconds(400))), id: "slow")
            try await jobs.create(Job(Self.url + "bad"), id: "bad")
            try await jobs.create(Job(Self.url), id: "quick")
            var (waiting, failing) = (Job(Self.url + "/waiting"), Job(Self.url + "/failing"))
            (waiting.after, failing.after) = (["slow", "quick"], ["bad", "quick"])
            try await jobs.create(waiting, id: "waiting")
            try await jobs.create(failing, id: "failing")
            _ = try await simulation.until("failing", is: .dead)
            try await Self.prune("quick", simulation)
            #expect(try await jobs.create(waiting, id: "waiting").status == .open)
            try await jobs.retry("bad")
            try await jobs.retry("failing")
            await simulation.advance(by: .seconds(3))
            for number in 1...3 {
                simulation.crash(number, dropUnsynced: true)
                simulation.restart(number)
            }
            await simulation.advance(by: .seconds(400))
            for job in [waiting, failing] { #expect(receivers.arrivals(at: job.url).count == 1, "\(job.url)") }
        }
    }
}
