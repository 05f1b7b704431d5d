import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaRouting
import FlotillaRuns
import FlotillaSimulation
import Glibc
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Disks that are full or rot, under whole nodes.
@Suite struct ClusterDiskTests {
    /// Each step's result is a large part of what a log grows by at a time.
    private static let writing = Workflow("writing", version: 1) {
        (count: Int, context: WorkflowContext) async throws -> Int in
        for number in 1...count {
            _ = try await context.step("step \(number)") { _ in String(repeating: "x", count: 8_000) }
        }
        return count
    }

    private static func isFull(_ node: Node) async throws -> Bool {
        try await node.status().warnings.contains { $0.contains("No space left") }
    }

    @Test(
        "a full disk is named and refuses what is new; its node reads on, and goes on by itself when there is room",
        arguments: [false, true])
    func fullDisk(copiesOnWrite: Bool) async throws {
        try await withSimulations(seeds: 2, workflows: [Self.writing]) { simulation in
            let run = try await simulation.submit(Self.writing, id: "a", input: 12)
            for number in simulation.nodes {
                try simulation.disk(number).copiesOnWrite = copiesOnWrite
                try simulation.disk(number).capacity = 0
            }
            // The last one may have room in its log for all that comes from the others then.
            try await simulation.wait(until: "a majority has full disks") {
                var count = 0
                for number in simulation.nodes where try await Self.isFull(simulation.node(number)) { count += 1 }
                return count >= 2
            }
            let error = await #expect(throws: WorkflowError.self) {
                _ = try await simulation.node(2).start(Self.writing, id: "b", input: 1)
            }
            #expect(error?.code == .diskFull, "\(error!)")
            _ = try await simulation.node(2).describe("a")
            for number in simulation.nodes { try simulation.disk(number).capacity = nil }
            #expect(try await run.result() == 12)
            for number in simulation.nodes { #expect(try await !Self.isFull(simulation.node(number))) }
            #expect(try await simulation.submit(Self.writing, id: "b", input: 1).result() == 1)
        }
    }

    @Test("a disk that has no room for what is written and synced costs nothing, also when the power fails afterwards")
    func fullAtSync() async throws {
        try await withSimulations(seeds: 6, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            for round in 0..<12 {
                let disk = try simulation.disk(round % 3 + 1)
                disk.failNext(round.isMultiple(of: 2) ? .sync : .write, count: 1 + round % 5, errno: ENOSPC)
                #expect(try await simulation.submit(Self.writing, id: "run-\(round)", input: 3).result() == 3)
            }
            for node in simulation.nodes { simulation.crash(node, dropUnsynced: true) }
            for node in simulation.nodes { simulation.restart(node) }
            try await simulation.untilFormed()
            for round in 0..<12 {
                #expect(try await simulation.node(round % 3 + 1).result(of: "run-\(round)", as: Int.self) == 3)
            }
        }
    }

    /// - Returns: why a run does not start; nil if it does.
    private static func refusal(_ simulation: SimulatedCluster, _ node: Int, _ id: String) async throws
        -> WorkflowError?
    {
        do {
            _ = try await simulation.node(node).start(writing, id: id, input: 12)
            return nil
        } catch let error as WorkflowError {
            return error
        }
    }

    @Test(
        "while commands wait for a majority whose disks are full the third node refuses further ones, until there is room"
    )
    func fullMajority() async throws {
        try await withSimulations(seeds: 4, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            for number in [1, 2] { try simulation.disk(number).capacity = 0 }
            _ = try await simulation.submit(Self.writing, id: "fills", input: 12)
            await simulation.advance(by: .seconds(10))
            // By what waits in vain it finds out.
            async let waiting = Self.refusal(simulation, 3, "waits")
            await simulation.advance(by: .seconds(5))
            let refusal = try await Self.refusal(simulation, 3, "comes late")
            #expect(refusal?.code == .diskFull && refusal?.message.contains("free space") == true, "\(refusal!)")
            for number in [1, 2] { try simulation.disk(number).capacity = nil }
            try await simulation.wait(until: "it takes what is new", within: .seconds(30)) {
                try await Self.refusal(simulation, 3, "last") == nil
            }
            _ = try await waiting
        }
    }

    @Test("who asks one thing at a time waits in vain once, and is refused at once from then on, until there is room")
    func oneAtATime() async throws {
        try await withSimulations(seeds: 4, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            for number in [1, 2] { try simulation.disk(number).capacity = 0 }
            _ = try await simulation.submit(Self.writing, id: "fills", input: 12)
            await simulation.advance(by: .seconds(40))
            _ = try await Self.refusal(simulation, 3, "first")
            let before = simulation.world.now
            for number in 0..<3 {
                let refusal = try await Self.refusal(simulation, 3, "later-\(number)")
                #expect(refusal?.code == .diskFull, "\(refusal.map { "\($0)" } ?? "it was taken")")
            }
            #expect(before.duration(to: simulation.world.now) < .seconds(1))
            for number in [1, 2] { try simulation.disk(number).capacity = nil }
            try await simulation.wait(until: "it takes what is new", within: .seconds(30)) {
                try await Self.refusal(simulation, 3, "last") == nil
            }
        }
    }

    @Test("a follower whose disk is full is unready, and leaves its runs and its reads to the other nodes")
    func fullFollower() async throws {
        try await withSimulations(seeds: 2, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            try simulation.disk(3).capacity = 0
            let node = try simulation.node(1)
            for number in 0..<9 { try await node.start(Self.writing, id: "r\(number)", input: 12) }
            for number in 0..<9 {
                #expect(try await node.result(of: "r\(number)", as: Int.self, timeout: .seconds(30)) == 12)
            }
            // The leader stops sending once enough entries are unacknowledged.
            #expect(try await node.start(Self.writing, id: "last", input: 60).result() == 60)
            #expect(try await Self.isFull(simulation.node(3)))
            #expect(try await !simulation.node(3).status().ready)
            #expect(try await simulation.node(3).status().warnings.contains { $0.contains("a prune does not reach") })
            let router = try await simulation.node(3).running().router
            #expect(throws: WorkflowError.self) { try router.checkIsolation() }
            #expect(try await simulation.node(3).result(of: "last", as: Int.self) == 60)
            try simulation.disk(3).capacity = nil
            try await simulation.wait(until: "it takes runs again", within: .seconds(60)) {
                try await node.running().core.hosted[.common]?.withState {
                    ($0 as? WorkflowStateMachine)?.state.executors[NodeID(3)]?.isAlive
                } == true
            }
        }
    }

    @Test("a majority with slow disks makes the third node report an overload, and no full disk")
    func slowMajority() async throws {
        try await withSimulations(seeds: 4, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            for number in [2, 3] { try simulation.disk(number).completionDelay = .seconds(8) ... .seconds(8) }
            async let waiting = Self.refusal(simulation, 1, "waits")
            await simulation.advance(by: .seconds(5))
            for number in [2, 3] { try simulation.disk(number).completionDelay = .zero ... .zero }
            #expect(try await Self.refusal(simulation, 1, "comes late")?.code == .overloaded)
            #expect(try await waiting == nil)
        }
    }

    @Test("what comes right behind a long election is not refused for the sake of disks")
    func election() async throws {
        try await withSimulations(seeds: 8, workflows: [Self.writing]) { simulation in
            try await simulation.untilFormed()
            simulation.partition([1], from: [2, 3])
            simulation.partition([2], from: [3])
            async let early = Self.refusal(simulation, 2, "early")
            await simulation.advance(by: .seconds(8))
            simulation.heal()
            for number in 0..<60 {
                let refusal = try await Self.refusal(simulation, 1 + number % 3, "run-\(number)")
                #expect(refusal?.code != .diskFull, "\(refusal!)")
            }
            #expect(try await early?.code != .diskFull)
        }
    }

    /// What the flips of one sweep came to.
    private struct Tally: CustomStringConvertible {
        var positions = 0
        var refused = 0
        var recovering = 0
        var unchanged = 0
        var description: String {
            "\(positions) of \(positions) positions: \(refused) refused, \(recovering) recovering, "
                + "\(unchanged) without effect"
        }
    }

    @Test(
        "a bit of a node's log rots while it is down: it says what to do, or its peers make it whole",
        arguments: [true, false])
    func rot(isClosed: Bool) async throws {
        let tally = Lock(Tally())
        try await withSimulations(seeds: 4, workflows: [Self.writing]) { simulation in
            #expect(try await simulation.submit(Self.writing, id: "a", input: 3).result() == 3)
            let disk = try simulation.disk(3)
            for _ in 0..<8 {
                try await simulation.untilFormed()
                if isClosed { await simulation.stop(3) } else { simulation.crash(3) }
                let segments = disk.files.filter { $0.hasSuffix(".seg") }
                let path = segments[Int(simulation.world.random(below: UInt64(segments.count)))]
                let bytes = try #require(disk.contents(of: path))
                let end = try #require(bytes.lastIndex { $0 != 0 }) + 1
                // Near the end twice as often: there damage can be a write that was never completed.
                let first = simulation.world.random(below: 2) == 0 ? max(0, end - 300) : 0
                let offset = first + Int(simulation.world.random(below: UInt64(end - first)))
                let bit = UInt8(simulation.world.random(below: 8))
                #expect(disk.flipBit(bit, at: offset, of: path))
                simulation.restart(3)
                let isBack = try await Self.isBack(simulation)
                tally.withLock {
                    $0.positions += 1
                    switch isBack {
                    case nil: $0.refused += 1
                    case true?: $0.recovering += 1
                    case false?: $0.unchanged += 1
                    }
                }
                guard isBack == nil else { continue }
                let failure = try #require(simulation.takeFailure(of: 3))
                let message = "\(failure)"
                #expect(message.contains(path.split(separator: "/").last!) || message.contains(".seg"), "\(message)")
                #expect(
                    message.contains("byte") && message.contains("remove this node")
                        || message.contains("run the version of Flotilla"), "\(message)")
                #expect(disk.flipBit(bit, at: offset, of: path))
                simulation.restart(3)
            }
            try await simulation.untilFormed()
            try await simulation.untilConverged()
            #expect(try await simulation.node(3).result(of: "a", as: Int.self) == 3)
        }
        let result = tally.withLock { $0 }
        print("rot in whole nodes, closed \(isClosed): \(result)")
        #expect(result.refused + result.recovering > 0)
    }

    /// Waits until node 3 has decided what to make of its log.
    /// - Returns: nil if it refused it, else whether it was recovering at first.
    private static func isBack(_ simulation: SimulatedCluster) async throws -> Bool? {
        var wasRecovering = false
        var isRefused = false
        try await simulation.wait(until: "node 3 is back or has refused its log") {
            guard simulation.runningNodes.contains(3) else {
                isRefused = true
                return true
            }
            guard let status = try? await simulation.node(3).status() else { return false }
            let signs = ["is recovering from damage", "holds damaged entries"]
            if status.warnings.contains(where: { line in signs.contains { line.contains($0) } }) {
                wasRecovering = true
            }
            return status.ready
        }
        return isRefused ? nil : wasRecovering
    }
}
