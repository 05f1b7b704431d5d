import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaActors
@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import FlotillaWorkflows
@testable import RuntimeTestSupport

/// Copies of data directories that are started beside the original, or put back.
@Suite struct DataCopyTests {
    private static let go = WorkflowSignal<Int>("go")
    private static let order = Workflow<Int, [UInt64]>("order", version: 1) { _, context in
        let first = try await context.step("first") { $0.fencingToken }
        _ = try await context.receive(go)
        return [first, try await context.step("second") { $0.fencingToken }]
    }

    private func withFleet(_ body: @escaping @Sendable (SimulatedCluster) async throws -> Void) async throws {
        try await withSimulations(seeds: 3, workflows: [Self.order], body)
    }

    private func isReady(_ simulation: SimulatedCluster, _ number: Int) async throws -> Bool {
        try await simulation.node(number).status().ready
    }

    private func finish(_ id: String, on node: Node) async throws -> [UInt64] {
        try await node.signal(id, Self.go, 1)
        return try await node.result(of: id, as: [UInt64].self, timeout: .seconds(30))
    }

    @Test("two copies that formed a majority elsewhere never take over the original, even after it has restarted")
    func forkedMajority() async throws {
        try await withFleet { simulation in
            for number in 1...3 { await simulation.stop(number) }
            let copies = try [2, 3].map { try simulation.disk($0).copy() }
            for number in 1...3 { simulation.restart(number) }
            try await simulation.untilFormed()
            _ = try await simulation.submit(Self.order, id: "production", input: 0)
            try await simulation.untilConverged()
            for number in 1...3 { await simulation.stop(number) }
            let originals = try [2, 3].map { try simulation.disk($0).copy() }

            // The copies get more boots, more writes and higher terms than the originals.
            for (number, copy) in zip([2, 3], copies) { try simulation.disk(number).replace(with: copy) }
            for round in 0..<4 {
                for number in [2, 3] where round > 0 { await simulation.stop(number) }
                for number in [2, 3] { simulation.restart(number) }
                for run in 0..<10 { _ = try await simulation.submit(Self.order, id: "test-\(round)-\(run)", input: 0) }
            }
            simulation.restart(1)
            await simulation.advance(by: .seconds(20))
            #expect(try await !isReady(simulation, 1))
            #expect(simulation.eventLog.contains("node 2 runs on an old copy of its data"))

            for (number, original) in zip([2, 3], originals) {
                await simulation.stop(number)
                try simulation.disk(number).replace(with: original)
            }
            for number in [2, 3] { simulation.restart(number) }
            try await simulation.untilFormed()
            try await simulation.untilConverged()
            #expect(try await simulation.node(1).list().runs.map(\.workflowID) == ["production"])
        }
    }

    @Test("a rescued copy is a fleet of its own with higher fencing tokens, and never dials the original")
    func rescue() async throws {
        try await withFleet { simulation in
            _ = try await simulation.submit(Self.order, id: "both", input: 0)
            await simulation.advance(by: .seconds(1))
            await simulation.stop(3)
            let process = simulation.world.start(NodeID(3))
            _ = try StorageRescue.run(
                on: "/data", files: process.fileSystem, isForced: true, time: process.loop.wallNow, random: 7)
            process.end(.killed)
            _ = try await simulation.node(1).start(Self.order, id: "later", input: 0)
            simulation.configure = { $0.join = [] }
            simulation.restart(3)
            await simulation.advance(by: .seconds(15))

            let (original, rescued) = (try simulation.node(1), try simulation.node(3))
            #expect(try await rescued.status().ready)
            #expect(try await rescued.status().cluster == original.status().cluster)
            #expect(try await rescued.list().runs.map(\.workflowID) == ["both"])
            #expect(try await original.list().runs.map(\.workflowID) == ["both", "later"])
            let (theirs, mine) = (try await finish("both", on: original), try await finish("both", on: rescued))
            #expect(mine[0] == theirs[0] && mine[1] > theirs[1] + 1 << 40)

            // The original dials its node 3. Once that has ended, nothing is dialed at all.
            #expect(simulation.eventLog.contains("a restore or a rescue has separated them"))
            for number in [1, 2] { simulation.crash(number) }
            await simulation.advance(by: .seconds(1))
            let dialed = try await rescued.running().core.counters().transport.connectionsClosed
            await simulation.advance(by: .seconds(10))
            #expect(try await rescued.running().core.counters().transport.connectionsClosed == dialed)
        }
    }

    @Test("copies that were taken node by node and all put back work, with everything that the newest one has")
    func rollingCopies() async throws {
        try await withFleet { simulation in
            var copies: [DiskCopy] = []
            for number in 1...3 {
                for run in 0..<5 { _ = try await simulation.submit(Self.order, id: "\(number)-\(run)", input: 0) }
                try await simulation.untilConverged()
                await simulation.stop(number)
                copies.append(try simulation.disk(number).copy())
                simulation.restart(number)
                try await simulation.untilFormed()
            }
            for number in 1...3 { await simulation.stop(number) }
            for (number, copy) in zip(1...3, copies) {
                try simulation.disk(number).replace(with: copy)
                simulation.restart(number)
            }
            // As `flotilla node run` does.
            var restarted: Set<Int> = []
            try await simulation.wait(until: "the older copies have restarted") {
                for number in 1...3 {
                    guard let error = simulation.takeFailure(of: number) else { continue }
                    #expect((error as? NodeError)?.needsRestart == true && restarted.insert(number).inserted)
                    simulation.restart(number)
                }
                return restarted == [1, 2]
            }
            try await simulation.untilFormed()
            for number in 1...3 {
                let node = try simulation.node(number)
                _ = try await node.start(Self.order, id: "new-\(number)", input: 0)
                for run in 0..<5 { #expect(try await finish("\(number)-\(run)", on: node).count == 2) }
            }
            // They can lead again.
            simulation.crash(3)
            for number in 1...3 { _ = try await simulation.submit(Self.order, id: "last-\(number)", input: 0) }
            try await simulation.untilConverged()
        }
    }

    @Test("one old copy stays refused after all nodes have restarted, and the others work")
    func oneOldCopy() async throws {
        try await withFleet { simulation in
            await simulation.stop(3)
            let old = try simulation.disk(3).copy()
            simulation.restart(3)
            try await simulation.untilFormed()
            for number in 1...3 { await simulation.stop(number) }
            try simulation.disk(3).replace(with: old)
            for number in 1...3 { simulation.restart(number) }
            await simulation.advance(by: .seconds(20))
            #expect(try await !isReady(simulation, 3))
            #expect(simulation.eventLog.contains("node 3 runs on an old copy of its data"))
            _ = try await simulation.node(1).start(Self.order, id: "a", input: 0)
            #expect(try await finish("a", on: simulation.node(2)).count == 2)
        }
    }
}
