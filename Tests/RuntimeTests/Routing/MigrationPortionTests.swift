import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaRouting
@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Moving many runs and slots", .timeLimit(.minutes(5)))
struct MigrationPortionTests {
    /// Three clusters by the default policy. The first has all slots, and this many runs.
    private func world(runs: UInt64, seed: UInt64 = 1, lossShare: Int? = nil) async throws -> MemoryWorld {
        let world = try MemoryWorld(clusters: 3, seed: seed, lossShare: lossShare)
        try world.upgrade()
        try await world.settle()
        var first = world[world.group(1)]
        for number in 0..<runs { #expect(try first.start("w\(number)", run: number + 1).refusal == nil) }
        world[first.group] = first
        return world
    }

    private func keys(in bench: TransferBench) -> [RunKey] { bench.state.startOrder.elements.map(\.value) }

    @Test("a drain sends every run to the home of its ID, in portions, whatever is lost")
    func drain() async throws {
        for seed in Simulation.seeds(3) {
            let world = try await world(runs: 1_200, seed: seed, lossShare: 8)
            let first = world.group(1)
            try world.manage(.drainCluster(ManagementBench.cluster(1), into: nil))
            try world.moveSlots(of: 1, to: [2, 3])
            let migrator = RunMigrator(world, attention: PendingGroups())
            for _ in 0..<200 where world[first].state.transfers.sealEpoch == nil {
                _ = await migrator.round(first)
                #expect(world[first].state.transfers.outgoing.count <= ExportScan.frozenMax, "seed \(seed)")
            }
            #expect(world[first].state.transfers.sealEpoch == 1, "seed \(seed)")
            #expect(world.proposals < 200, "seed \(seed): runs share their round trips")
            #expect(world.groups.map(\.state.runs.count).reduce(0, +) == 1_200, "seed \(seed)")
            for bench in world.groups {
                #expect(
                    keys(in: bench).allSatisfy { world.view.slots.home(of: $0)?.home == bench.group }, "seed \(seed)")
                #expect(bench.state.transfers.addresses.count == 0 && bench.state.check() == nil, "seed \(seed)")
            }
        }
    }

    @Test("a drain goes on to the other homes while one is down, and finishes when it is back")
    func homeIsDown() async throws {
        let world = try await world(runs: 900)
        let (first, second, third) = (world.group(1), world.group(2), world.group(3))
        try world.manage(.drainCluster(ManagementBench.cluster(1), into: nil))
        try world.moveSlots(of: 1, to: [2, 3])
        let down = world[second]
        world.remove(second)
        let migrator = RunMigrator(world, attention: PendingGroups())
        for _ in 0..<30 { _ = await migrator.round(first) }
        #expect(keys(in: world[first]).allSatisfy { world.view.slots.home(of: $0)?.home == second })
        #expect(world[third].state.runs.count > 400)
        world[second] = down
        try await world.settle()
        #expect(world[second].state.runs.count + world[third].state.runs.count == 900)
    }

    @Test("an order moves exactly its number of runs, first those whose home is the target", arguments: [100, 500])
    func order(count: Int) async throws {
        let world = try await world(runs: 600)
        let (one, two, target) = (ManagementBench.cluster(1), ManagementBench.cluster(2), world.group(2))
        try world.moveSlots(of: 1, to: [2, 3])
        try world.manage(.reportWorkflows(ManagementBench.counts(of: one, world.view, active: 600)))
        let atHome = keys(in: world[world.group(1)]).count { world.view.slots.home(of: $0)?.home == target }
        try world.manage(.moveRuns(from: one, to: two, count: count))
        try await world.settle()
        try await world.settle()
        let moved = keys(in: world[target])
        #expect(moved.count == count)
        #expect(moved.count { world.view.slots.home(of: $0)?.home == target } == min(count, atHome))
    }

    @Test("one step of the search looks at a bounded number of runs, and the next one continues behind them")
    func boundedSearch() async throws {
        let count = UInt64(ExportScan.window) + 1
        let world = try await world(runs: count)
        let (one, two) = (ManagementBench.cluster(1), ManagementBench.cluster(2))
        var first = world[world.group(1)]
        for number in 0..<count - 1 { try first.end("w\(number)", run: number + 1) }
        try world.moveSlots(of: 1, to: [2])
        try world.manage(.reportWorkflows(ManagementBench.counts(of: one, world.view, active: 1)))
        try world.manage(.moveRuns(from: one, to: two, count: 1))
        let cluster = try #require(world.view.clusters[one])
        let (none, next) = ExportScan().advanced(in: first.state, of: cluster, world.view)
        #expect(none.isEmpty)
        #expect(try #require(next).advanced(in: first.state, of: cluster, world.view).exports.count == 1)
    }

    @Test("a home with many IDs closes only a portion of its slots at a time")
    func slotPortions() async throws {
        let world = try await world(runs: 0)
        let (first, second) = (world.group(1), world.group(2))
        let count = 3 * RunMigrator<MemoryWorld>.closedIDsMax
        let entries = (0..<count).map { number in
            TransferOperation.HandoverEntry(
                key: RunKey("default", "w\(number)"),
                address: Transfers.Address(runID: RunID(high: 7, low: UInt64(number)), group: world.group(3), epoch: 1))
        }
        try world[first].apply(.handOver(epoch: 2, entries))
        try world.moveSlots(of: 1, to: [2])
        _ = await RunMigrator(world, attention: PendingGroups()).round(first)
        #expect(world[second].state.transfers.slots.heldCount == RunKey.slotCount / 3)
        #expect(world[first].state.transfers.slots.closed.isEmpty, "the other slots are still open")
        try await world.settle()
        #expect(world[second].state.transfers.addresses.count == count)
    }
}
