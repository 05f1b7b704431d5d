import FlotillaActors
import FlotillaFleet
import FlotillaIO
import FlotillaRouting
import FlotillaSimulation
import Testing

@testable import FlotillaFeatures
@testable import FlotillaJobs
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Who is delivered first on whole nodes, and what a destination that is down costs. The gate's own tests say more.
@Suite("Turns of jobs", .timeLimit(.minutes(5)))
struct JobTurnTests {
    private func createAll(
        _ simulation: SimulatedCluster, _ numbers: Range<Int>, _ job: @escaping @Sendable (Int) -> Job
    ) async throws {
        let jobs = try simulation.node(1).jobs
        try await withThrowingTaskGroup(of: Void.self) { group in
            for number in numbers { group.addTask { _ = try await jobs.create(job(number), id: "\(number)") } }
            try await group.waitForAll()
        }
    }

    @Test("no more requests are under way than may be, and urgent jobs go first")
    func priorities() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.atOnce = 4 }
        try await withReceivers(nodes: 1, takes: .milliseconds(200), configure: configure) { simulation, receivers in
            let due = try await simulation.time(in: .seconds(5))
            try await createAll(simulation, 0..<60) { number in
                var job = Job("https://r\(number % 7).example/\(number)")
                (job.time, job.priority) = (.at(due), number % 4)
                return job
            }
            await simulation.advance(by: .seconds(20))
            #expect(receivers.arrivals.count == 60 && receivers.runningMax == 4)
            // All are due at the same moment; a few go before the others have come to the gate.
            let numbers = receivers.arrivals.prefix(30).compactMap {
                Int($0.request.url.split(separator: "/").last ?? "")
            }
            #expect(numbers.count { $0 % 4 >= 2 } >= 24, "\(numbers)")
        }
    }

    @Test("a destination gets no more requests in a second than the node allows")
    func rates() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.perSecondEach = 5 }
        try await withReceivers(nodes: 1, configure: configure) { simulation, receivers in
            try await createAll(simulation, 0..<30) { Job("https://\($0 < 20 ? "slow" : "r\($0)").example/\($0)") }
            await simulation.advance(by: .seconds(10))
            let slow = receivers.arrivals.filter { $0.request.url.contains("slow") }.map(\.time)
            #expect(slow.count == 20 && receivers.arrivals.count == 30)
            #expect(zip(slow, slow.dropFirst()).allSatisfy { $0.duration(to: $1) >= .milliseconds(200) })
        }
    }

    @Test(
        "jobs of a destination that is down wait without attempts, others do not notice, and all arrive once it is back"
    )
    func breaker() async throws {
        try await withReceivers(nodes: 1) { simulation, receivers in
            receivers.answer { request, _ in request.url.contains("down") ? .error(.connectFailed) : .status(200) }
            try await createAll(simulation, 0..<200) { Job("https://\($0 % 2 == 0 ? "down" : "up").example/\($0)") }
            await simulation.advance(by: .seconds(60))
            let tried = receivers.arrivals.count { $0.request.url.contains("down") }
            // Those that had begun before it was known, then one at a time.
            #expect(tried < 40, "\(tried)")
            #expect(receivers.arrivals.count == tried + 100)
            let known = try #require(try await simulation.node(1).jobs.destinations().first)
            #expect(known.destination == "https://down.example" && known.isDown && known.waiting > 50, "\(known)")
            #expect(
                try await simulation.node(1).status().warnings.contains { $0.contains("destinations are down: 1,") })
            receivers.answer { _, _ in .status(200) }
            for number in 0..<200 { _ = try await simulation.until("\(number)", is: .delivered, within: .seconds(900)) }
            #expect(try await simulation.node(1).jobs.destinations().isEmpty)
        }
    }

    @Test("where the leader sends, its limit is the cluster's, and the next leader sends what a killed one left")
    func leader() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { ($0.jobs.sender, $0.jobs.atOnce) = (.leader, 4) }
        for seed in Simulation.seeds(5) {
            try await withReceivers(seed: seed, takes: .milliseconds(200), configure: configure) {
                simulation, receivers in
                receivers.answer { _, count in count == 0 ? .status(500, "busy") : .status(200) }
                let job: @Sendable (Int) -> Job = { number in
                    var job = Job("https://r\(number).example/", body: [0xFF, 0])
                    job.redirects = 2
                    return job
                }
                try await createAll(simulation, 0..<30, job)
                let leader = try #require(try await simulation.node(1).status().groups.first { $0.group == 2 }?.leader)
                for number in 0..<30 {
                    let attempts = try await simulation.until("\(number)", is: .delivered).attempts
                    #expect(attempts.map(\.node) == [leader, leader] && attempts[0].answer == "busy", "seed \(seed)")
                }
                #expect(receivers.runningMax == 4 && receivers.arrivals.count == 60, "seed \(seed)")
                #expect(receivers.arrivals.allSatisfy { $0.request.body == [0xFF, 0] && $0.request.redirects == 2 })

                try await createAll(simulation, 30..<60, job)
                await simulation.advance(by: .milliseconds(300))
                simulation.crash(Int(leader))
                for number in 30..<60 {
                    _ = try await simulation.until("\(number)", is: .delivered)
                    let keys = receivers.arrivals(at: job(number).url).map { $0.header("Idempotency-Key") }
                    #expect(Set(keys).count == 1, "seed \(seed)")
                }
            }
        }
    }

    @Test("where the leader sends, a destination that is down takes no places on the other nodes either")
    func leaderBreaker() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { ($0.jobs.sender, $0.jobs.atOnce) = (.leader, 2) }
        try await withReceivers(configure: configure) { simulation, receivers in
            receivers.answer { request, _ in request.url.contains("down") ? .error(.connectFailed) : .status(200) }
            try await createAll(simulation, 0..<30) { Job("https://down.example/\($0)") }
            await simulation.advance(by: .seconds(10))
            try await createAll(simulation, 30..<60) { _ in Job("https://up.example/") }
            await simulation.advance(by: .seconds(2))
            #expect(receivers.arrivals(at: "https://up.example/").count == 30)
            receivers.answer { _, _ in .status(200) }
            for number in 0..<30 { _ = try await simulation.until("\(number)", is: .delivered, within: .seconds(300)) }
        }
    }

    @Test("where the leader is to send and is of a version without jobs, their owners send")
    func formerLeader() async throws {
        let byLeader: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.sender = .leader }
        try await withReceivers(configure: byLeader) { simulation, receivers in
            let leader = try #require(try await simulation.node(1).status().groups.first { $0.group == 2 }?.leader)
            let unknown = ReplyEnvelope.failed(RemoteFailure(WorkflowError(.unexpectedAnswer, "upgrade it"))).encoded
            try await simulation.node(Int(leader)).running().core.setRequestHandler { $0.answer(unknown) }
            var job = Job("https://shop.example/paid")
            job.time = .after(.seconds(3))
            for number in 0..<6 { try await simulation.node(1).jobs.create(job, id: "\(number)") }
            try await simulation.wait(until: "all have arrived") { receivers.arrivals.count == 6 }
        }
    }

    @Test("a leader that stops finishes the requests of other nodes, and starts no more")
    func stoppingLeader() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { ($0.jobs.sender, $0.jobs.atOnce) = (.leader, 4) }
        try await withReceivers(takes: .seconds(5), configure: configure) { simulation, receivers in
            let leader = try #require(try await simulation.node(1).status().groups.first { $0.group == 2 }?.leader)
            try await createAll(simulation, 0..<12) { Job("https://shop.example/\($0)") }
            await simulation.advance(by: .seconds(1))
            await simulation.stop(Int(leader))
            for number in 0..<12 { _ = try await simulation.until("\(number)", is: .delivered) }
            #expect(receivers.arrivals.count == 12)
        }
    }
}
