import FlotillaActors
import FlotillaIO
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import RuntimeTestSupport

/// A job whose owner is lost at each point of its way.
@Suite("Jobs whose owner is lost", .timeLimit(.minutes(5)))
struct JobTakeoverTests {
    enum Moment: CaseIterable, Sendable {
        case beforeItIsDue, duringTheRequest, behindTheAnswer, betweenAttempts, duringTheSecondRequest
    }

    private static let url = "https://shop.example/hooks/paid"
    private static let takes: Duration = .milliseconds(300)

    @Test(
        "another node delivers it, with the same key, and the attempts that were recorded count",
        arguments: Moment.allCases)
    func takeover(moment: Moment) async throws {
        for seed in Simulation.seeds(2) {
            try await withReceivers(seed: seed, takes: Self.takes) { simulation, receivers in
                receivers.answer { _, count in .status(count == 0 ? 500 : 200) }
                var job = Job(Self.url)
                job.time = .after(.seconds(10))
                try await simulation.node(1).jobs.create(job, id: "a")
                func arrival(_ count: Int) async throws {
                    try await simulation.wait(until: "\(count) requests", within: .seconds(60)) {
                        receivers.arrivals.count >= count
                    }
                }
                switch moment {
                case .beforeItIsDue: await simulation.advance(by: .seconds(5))
                case .duringTheRequest:
                    try await arrival(1)
                    await simulation.advance(by: .milliseconds(100))
                case .behindTheAnswer:
                    // The answer is on its way into the record, or just was recorded.
                    try await arrival(1)
                    await simulation.advance(by: Self.takes)
                case .betweenAttempts:
                    try await arrival(1)
                    await simulation.advance(by: .seconds(2))
                case .duringTheSecondRequest:
                    try await arrival(2)
                    await simulation.advance(by: .milliseconds(100))
                }
                let known = receivers.arrivals.count
                let owner = try #require(try await simulation.owner(of: JobID.workflow("a")))
                simulation.crash(owner, dropUnsynced: true)
                let ended = try await simulation.until("a", is: .delivered, within: .seconds(120))
                #expect(receivers.arrivals.count > known, "seed \(seed), \(moment)")
                #expect(ended.attempts.last?.status == 200, "seed \(seed), \(moment)")
                #expect(ended.attempts.last?.node != UInt64(owner), "seed \(seed), \(moment)")
                #expect(
                    Set(receivers.arrivals.map { $0.header("Idempotency-Key") }).count == 1, "seed \(seed), \(moment)")
                if moment == .betweenAttempts || moment == .duringTheSecondRequest {
                    #expect(ended.attempts.map(\.status) == [500, 200], "seed \(seed), \(moment)")
                }
            }
        }
    }

    @Test(
        "a job that is cancelled just before it is due is not sent by an owner that was cut off and has not heard of it"
    )
    func cancelledBesideItsOwner() async throws {
        let inTime = Lock(0)
        for seed in UInt64(1)...6 {
            try await withReceivers(seed: seed, takes: Self.takes) { simulation, receivers in
                receivers.answer { _, _ in .status(200) }
                var job = Job(Self.url)
                job.time = .after(.seconds(10))
                let due = simulation.world.now.advanced(by: .seconds(10))
                try await simulation.node(1).jobs.create(job, id: "a")
                let owner = try #require(try await simulation.owner(of: JobID.workflow("a")))
                let others = simulation.nodes.filter { $0 != owner }
                await simulation.advance(by: .milliseconds(9_100))
                simulation.partition([owner], from: others)
                _ = try await simulation.node(others[0]).jobs.cancel("a")
                // After a slow election the job is due first, and its next owner may send it.
                let sent = receivers.arrivals.count
                if simulation.world.now < due {
                    #expect(sent == 0, "seed \(seed)")
                    inTime.withLock { $0 += 1 }
                }
                await simulation.advance(by: .seconds(5))
                simulation.heal()
                await simulation.advance(by: .seconds(5))
                #expect(receivers.arrivals.count == sent, "seed \(seed)")
            }
        }
        #expect(inTime.withLock { $0 } > 0, "no seed cancels the job before it is due")
    }
}
