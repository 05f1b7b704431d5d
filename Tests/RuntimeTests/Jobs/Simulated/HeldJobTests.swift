import FlotillaActors
import FlotillaIO
import FlotillaRaft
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

    @Test("the unsent jobs of a lost node do not displace the requests that a hold cuts off")
    func crowded() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.atOnce = 1 }
        try await withReceivers(nodes: 3, takes: .seconds(28), configure: configure) { simulation, _ in
            let node = try simulation.node(1)
            for id in (0..<12).map({ "z\($0)" }) + (0..<450).map({ "a\($0)" }) {
                try await node.jobs.create(Job("https://shop.example/\(id)"), id: id)
            }
            try await node.holdFleet()
            simulation.crash(3)
            await simulation.advance(by: .seconds(15))
            let status = try await node.holdStatus()
            #expect(status.interruptedRuns?.prefix(2).allSatisfy { $0.hasPrefix("$job/z") } == true)
            #expect(status.omitsRuns == true)
        }
    }

    @Test("a recurring job that ends during a hold sends or skips its overdue occurrences", arguments: [false, true])
    func pastEnd(isExtended: Bool) async throws {
        try await withReceivers(nodes: 1) { simulation, receivers in
            let node = try simulation.node(1)
            var job = Job("https://shop.example/report", .every(seconds: 100))
            job.until = try await simulation.time(in: .seconds(350))
            try await node.jobs.create(job, id: "r")
            await simulation.advance(by: .seconds(2))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(3))
            await simulation.skip(.seconds(isExtended ? 520 : 7_200))
            let end = try await simulation.time(in: .seconds(900))
            if isExtended { _ = try await node.jobs.update("r", .with { $0.until = end }) }
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(10))
            #expect(receivers.arrivals.count == (isExtended ? 3 : 0))
            #expect(try await node.jobs.describe("r").status == (isExtended ? .open : .dead))
        }
    }

    @Test(
        "stopping a backlog of jobs sends none of it", arguments: [BulkAction.cancel, .pause, nil], [false, true])
    func stoppedBacklog(action: BulkAction?, isByLeader: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.jobs.atOnce = 1
            if isByLeader { $0.jobs.sender = .leader }
        }
        try await withReceivers(takes: .seconds(20), configure: configure) { simulation, receivers in
            let node = try simulation.node(1)
            try await node.jobs.create(Job("https://shop.example/", .every(seconds: 9_000)), id: "r")
            for _ in 0..<12 { try await node.jobs.trigger("r") }
            await simulation.advance(by: .seconds(1))
            let sent = receivers.arrivals.count
            if let action {
                var request = try BulkRequest(action, jobs: JobFilter())
                request.rate = 1
                #expect(try await node.bulk.wait(for: node.bulk.start(request).id).done == 12)
            } else {
                try await node.jobs.cancel("r")
            }
            await simulation.advance(by: .seconds(30))
            #expect(receivers.arrivals.count == sent)
        }
    }

    @Test("a leader does not send a waiting request whose job was paused")
    func pausedAtLeader() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { ($0.jobs.sender, $0.jobs.atOnce) = (.leader, 1) }
        try await withReceivers(takes: .seconds(1), configure: configure) { simulation, receivers in
            let jobs = try simulation.node(1).jobs
            for id in 0..<6 { try await jobs.create(Job("https://shop.example/"), id: "\(id)") }
            for id in (0..<6).reversed() { try await jobs.pause("\(id)") }
            await simulation.advance(by: .seconds(5))
            #expect(receivers.arrivals.count == 1)
        }
    }

    @Test("a restarted node sends no job that a bulk operation is about to cancel", arguments: [[2], [1, 2, 3]])
    func restartedInBulk(nodes: [Int]) async throws {
        try await withReceivers { simulation, receivers in
            let node = try simulation.node(1)
            try await node.holdFleet()
            await simulation.advance(by: .seconds(1))
            for _ in 0..<20 { try await node.jobs.create(Job("https://shop.example/")) }
            var request = try BulkRequest(.cancel, jobs: JobFilter())
            request.rate = 1
            _ = try await node.bulk.start(request)
            await simulation.advance(by: .seconds(1))
            try await node.resumeFleet()
            await simulation.advance(by: .milliseconds(1_200))
            for number in nodes { simulation.crash(number) }
            for number in nodes { simulation.restart(number) }
            await simulation.advance(by: .seconds(30))
            #expect(receivers.arrivals.count == 0)
        }
    }

    @Test("a job sees a delivery that has outlived its retention during a hold")
    func retainedDependency() async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.retention = WorkflowRetention(age: .seconds(10))
        }
        try await withReceivers(configure: configure) { simulation, receivers in
            let node = try simulation.node(1)
            var job = Job("https://shop.example/")
            try await node.jobs.create(job, id: "first")
            await simulation.advance(by: .seconds(1))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(1))
            job.after = ["first"]
            try await node.jobs.create(job, id: "second")
            await simulation.advance(by: .seconds(20))
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(5))
            #expect(receivers.arrivals.count == 2)
        }
    }

    @Test(
        "a node that was frozen or cut off sends no job that was cancelled meanwhile", arguments: [false, true],
        [false, true])
    func staleOwner(isFrozen: Bool, isByLeader: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.jobs.atOnce = 1
            if isByLeader { $0.jobs.sender = .leader }
        }
        try await withReceivers(takes: .seconds(8), configure: configure) { simulation, receivers in
            let node = try simulation.node(3)
            for _ in 0..<24 { try await node.jobs.create(Job("https://shop.example/")) }
            if isFrozen { simulation.pause(1) } else { simulation.partition([1], from: [2, 3]) }
            await simulation.advance(by: .seconds(12))
            _ = try await node.bulk.wait(for: node.bulk.start(BulkRequest(.cancel, jobs: JobFilter())).id)
            await simulation.advance(by: .seconds(1))
            let sent = receivers.arrivals.count
            if isFrozen { simulation.resume(1) }
            await simulation.advance(by: .seconds(20))
            simulation.heal()
            await simulation.advance(by: .seconds(10))
            #expect(receivers.arrivals.count == sent)
        }
    }

    @Test("the policy 'cancel' sends only the last of the occurrences that a hold has delayed")
    func supersededOccurrences() async throws {
        try await withReceivers(nodes: 1, takes: .seconds(2)) { simulation, receivers in
            let node = try simulation.node(1)
            var job = Job("https://shop.example/report", .every(seconds: 10))
            job.overlap = .cancel
            try await node.jobs.create(job, id: "r")
            await simulation.advance(by: .seconds(1))
            try await node.holdFleet()
            await simulation.advance(by: .seconds(42))
            try await node.resumeFleet()
            await simulation.advance(by: .seconds(4))
            #expect(receivers.arrivals.count == 1)
        }
    }

    @Test("a hold or a cancellation interrupts the requests that a leader sends for others", arguments: [false, true])
    func interruptedAtLeader(holds: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = { $0.jobs.sender = .leader }
        try await withReceivers(takes: .seconds(25), configure: configure) { simulation, receivers in
            let node = try simulation.node(1)
            for id in 0..<3 { try await node.jobs.create(Job("https://shop.example/"), id: "\(id)") }
            await simulation.advance(by: .seconds(1))
            #expect(receivers.running == 3)
            if holds { try await node.holdFleet() } else { for id in 0..<3 { try await node.jobs.cancel("\(id)") } }
            await simulation.advance(by: .seconds(holds ? 12 : 1))
            #expect(receivers.running == 0)
        }
    }

    @Test("a pause of a recurring job is refused while all nodes are drained")
    func allDrained() async throws {
        try await withReceivers(nodes: 1) { simulation, _ in
            let node = try simulation.node(1)
            try await node.jobs.create(Job("https://shop.example/report", .every(seconds: 10)), id: "r")
            try await node.drainNode(NodeID(1))
            await simulation.advance(by: .seconds(15))
            let error = await #expect(throws: WorkflowError.self) { try await node.jobs.pause("r") }
            #expect(error?.message.contains("all nodes are drained") == true)
        }
    }

    @Test("the requests that have waited for a quorum keep their rate", arguments: [false, true])
    func rateAfterOutage(isByLeader: Bool) async throws {
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.jobs.perSecondEach = 1
            if isByLeader { $0.jobs.sender = .leader }
        }
        try await withReceivers(nodes: 3, configure: configure) { simulation, receivers in
            for number in 0..<75 {
                try await simulation.node(1).jobs.create(Job("https://shop.example/\(number)"), id: "j\(number)")
            }
            for node in [2, 3] { simulation.crash(node) }
            await simulation.advance(by: .seconds(25))
            for node in [2, 3] { simulation.restart(node) }
            for _ in 0..<20 {
                let before = receivers.arrivals.count
                await simulation.advance(by: .seconds(1))
                #expect(receivers.arrivals.count - before <= 8)
            }
            #expect(receivers.arrivals.count > 12)
        }
    }
}
