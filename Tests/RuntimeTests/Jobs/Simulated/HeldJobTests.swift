import FlotillaActors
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

@Suite("Jobs during a hold", .timeLimit(.minutes(5)))
struct HeldJobTests {
    @Test("a request in flight finishes or is named, and no waiting one starts", arguments: [6, 25], [false, true])
    func inFlight(seconds: Int, isByLeader: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.jobs.atOnce = 1
            if isByLeader { $0.jobs.sender = .leader }
        }
        try await withReceivers(nodes: isByLeader ? 3 : 1, takes: .seconds(seconds), configure: configure) {
            simulation, receivers in
            let node = try simulation.node(1)
            for id in ["sent", "a", "b", "c"] {
                try await node.jobs.create(Job("https://shop.example/\(id)"), id: id)
                await simulation.advance(by: .milliseconds(200))
            }
            try await node.holdFleet()
            await simulation.advance(by: .seconds(15))
            let job = try await node.jobs.describe("sent")
            #expect(job.attempts.count == 1 && job.status == (seconds == 6 ? .delivered : .open))
            #expect(try await node.holdStatus().interruptedRuns == (seconds == 6 ? nil : ["$job/sent"]))
            #expect(receivers.arrivals.count == 1)
        }
    }
}
