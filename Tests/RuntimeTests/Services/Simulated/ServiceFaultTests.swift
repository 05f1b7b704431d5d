import Flotilla
import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaNode
@testable import FlotillaRouting
@testable import FlotillaServices
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Services while nodes die, networks part, nodes are drained and versions change, under virtual time.
@Suite("Services under faults", .timeLimit(.minutes(5)))
struct ServiceFaultTests {
    /// When instances of the single service were at work.
    private final class Ledger: Sendable {
        struct Shift: Sendable {
            var instance: UInt64
            var first: UInt64
            var last: UInt64
        }
        private let shifts = Lock<[UInt64: Shift]>([:])
        private let pause = Lock(UInt64(0))
        private let crashes = Lock<[NodeID: Int]>([:])

        /// Code of a process that was killed goes on in a simulation, and counts for nothing.
        func crashes(of node: NodeID) -> Int { crashes.withLock { $0[node] ?? 0 } }
        func noteCrash(of node: NodeID) { crashes.withLock { $0[node, default: 0] += 1 } }

        func note(_ instance: UInt64, at time: UInt64) {
            shifts.withLock { shifts in
                let shift = shifts[instance, default: Shift(instance: instance, first: time, last: time)]
                pause.withLock { $0 = max($0, time - shift.last) }
                shifts[instance] = Shift(instance: instance, first: shift.first, last: time)
            }
        }

        /// Of one instance.
        var longestPause: Duration { .nanoseconds(Int64(pause.withLock { $0 })) }

        /// By their beginnings.
        var all: [Shift] { shifts.withLock { $0.values.sorted { ($0.first, $0.instance) < ($1.first, $1.instance) } } }

        /// Two that were at work at the same time.
        var overlap: (Shift, Shift)? { zip(all, all.dropFirst()).first { $0.last >= $1.first } }
    }

    /// Each in two versions.
    private static func services(_ ledger: Ledger, _ simulation: SimulatedCluster) -> [FleetService] {
        let world = simulation.world
        return [1, 2].flatMap { version in
            [
                FleetService("single", version: version) { service in
                    await service.ready(at: nil)
                    let life = ledger.crashes(of: service.node)
                    // A body that returned would be started again by its killed process, and count as a live one.
                    while true {
                        if life == ledger.crashes(of: service.node) {
                            ledger.note(service.number, at: world.now.nanoseconds)
                        }
                        try await service.clock.sleep(for: .milliseconds(20))
                    }
                },
                FleetService("many", version: version) { service in
                    await service.ready(at: "many:\(service.number)")
                    try await service.clock.sleep(for: .seconds(1_000_000))
                },
            ]
        }
    }

    /// Runs a scenario on five nodes that run both services.
    private static func withServices(
        seed: UInt64, _ ledger: Ledger = Ledger(), _ body: @escaping @Sendable (SimulatedCluster) async throws -> Void
    ) async throws {
        try await withSimulation(seed: seed, nodes: 0, workflows: [], configure: snapshotOften) { simulation in
            for _ in 1...5 { simulation.addNode(workflows: [], services: Self.services(ledger, simulation)) }
            try await simulation.untilFormed()
            try await manage(simulation, [blueprint(0, version: 1)])
            try await untilSettled(simulation)
            try await body(simulation)
        }
    }

    /// Asks nodes until one has it done.
    private static func manage(_ simulation: SimulatedCluster, _ operations: [ManagementOperation]) async throws {
        try await simulation.ask { node in
            do {
                try await node.running().manage(operations)
            } catch let error as GroupError {
                throw WorkflowError(.unavailable, "\(error)")
            }
        }
    }

    private static func untilSettled(_ simulation: SimulatedCluster, within limit: Duration = .seconds(60)) async throws
    {
        try await simulation.wait(until: "eight instances that are ready", within: limit) {
            for number in simulation.runningNodes {
                guard isSettled(try await simulation.node(number).running().directory.state) else { return false }
            }
            return true
        }
    }

    private static func blueprint(_ revision: UInt64, version: UInt32) -> ManagementOperation {
        var specs = [
            ServiceSpec(name: "single", version: version, instances: 1),
            ServiceSpec(name: "many", version: version, instances: 7),
        ]
        for position in specs.indices { specs[position].release.watch = .seconds(1) }
        return .changeServices(.apply(Blueprint(name: Blueprint.defaultName, revision: revision, services: specs)))
    }

    /// Whether all that is wanted runs, and nothing else, on nodes that are to run something.
    private static func isSettled(_ state: ManagementState) -> Bool {
        let services = state.services
        return services.instanceCount == 8
            && services.instances.allSatisfy { instance in
                instance.phase == .ready && instance.revision == services.releases[instance.service]?.revision
                    && state.nodes[instance.node]?.isDraining == false
            }
    }

    @Test("counts are right soon after any faults, and a single service never runs twice")
    func faults() async throws {
        for seed in Simulation.seeds(20) {
            let ledger = Ledger()
            try await Self.withServices(seed: seed, ledger) { simulation in
                for _ in 0..<8 {
                    try await Self.fault(simulation, ledger)
                    await simulation.advance(by: simulation.world.random(in: .zero ... .seconds(3)))
                }
                Self.mend(simulation)
                try await simulation.untilFormed()
                let nodes = simulation.nodes.map {
                    ManagementOperation.drainNode(NodeID(UInt64($0)), isDraining: false)
                }
                try await Self.manage(simulation, nodes)
                // A release replaces seven instances one by one, and watches each for a second.
                try await Self.untilSettled(simulation, within: .seconds(30))
            }
            if let (former, next) = ledger.overlap { Issue.record("seed \(seed): \(former) and \(next) overlap") }
            #expect(!ledger.all.isEmpty, "seed \(seed)")
        }
    }

    private static func fault(_ simulation: SimulatedCluster, _ ledger: Ledger) async throws {
        let running = simulation.runningNodes
        let number = running[Int(simulation.world.random(below: UInt64(running.count)))]
        switch simulation.world.random(below: 8) {
        case 0, 1:
            guard running.count > 3 else { return }
            simulation.crash(number, dropUnsynced: true)
            ledger.noteCrash(of: NodeID(UInt64(number)))
        case 2: if let down = simulation.nodes.first(where: { !running.contains($0) }) { simulation.restart(down) }
        case 3:
            let other = number % 5 + 1
            simulation.partition([number, other], from: simulation.nodes.filter { $0 != number && $0 != other })
        case 4: simulation.heal()
        case 5:
            mend(simulation)
            try await manage(simulation, [.drainNode(NodeID(UInt64(number)), isDraining: true)])
        case 6:
            mend(simulation)
            let services = try await simulation.node(number).running().directory.state.services
            guard let known = services.blueprint(named: Blueprint.defaultName) else { return }
            let version: UInt32 = known.services.first?.version == 1 ? 2 : 1
            // Refused where this node was behind; then nothing changes.
            try? await simulation.node(number).running().manage([blueprint(known.revision, version: version)])
        default: try simulation.node(number).handOverLeadership()
        }
    }

    /// Two of the three nodes that decide may be down or cut off: then nothing can be asked for.
    private static func mend(_ simulation: SimulatedCluster) {
        simulation.heal()
        for number in simulation.nodes where !simulation.runningNodes.contains(number) { simulation.restart(number) }
    }

    @Test("what a node ran is ready elsewhere a fifth of a second after the failure timeout")
    func takeover() async throws {
        for seed in Simulation.seeds(5) {
            try await Self.withServices(seed: seed) { simulation in
                let state = try await simulation.node(1).running().directory.state
                let leader = try await simulation.node(1).running().managementGroup.membership().leader
                let victim = try #require(
                    state.nodes.keys.sorted().first { node in
                        node != leader && !state.services.instances(on: node).isEmpty
                    })
                simulation.crash(Int(victim.rawValue))
                let start = simulation.world.now
                try await Self.untilSettled(simulation, within: .seconds(5))
                let time = start.duration(to: simulation.world.now)
                #expect(time <= .milliseconds(1_250), "seed \(seed): \(time)")
            }
        }
    }

    @Test("a leader that was cut off and comes back replaces nothing that is well")
    func formerLeader() async throws {
        for seed in Simulation.seeds(5) {
            try await Self.withServices(seed: seed) { simulation in
                let leader = try await Self.leader(simulation)
                let others = simulation.nodes.filter { $0 != leader }
                simulation.partition([leader], from: others)
                // So long that the leader takes all others for lost, and they have another one.
                await simulation.advance(by: .seconds(4))
                let before = try await simulation.node(others[0]).running().directory.state.services.instances
                #expect(before.allSatisfy { $0.node != NodeID(UInt64(leader)) }, "seed \(seed)")
                simulation.heal()
                await simulation.advance(by: .seconds(20))
                let after = try await simulation.node(others[0]).running().directory.state.services.instances
                #expect(after.map(\.number) == before.map(\.number), "seed \(seed)")
            }
        }
    }

    @Test("a node that was removed during a partition ends its instances, and gives out no addresses")
    func removedWhileCutOff() async throws {
        try await Self.withServices(seed: 1) { simulation in
            let node = try simulation.node(5)
            let feature = try await node.feature(RunningServices.self)
            simulation.partition([5], from: [1, 2, 3, 4])
            await simulation.advance(by: .seconds(10))
            try await simulation.node(1).removeNode(NodeID(5))
            await simulation.advance(by: .seconds(20))
            #expect(!feature.isIdle)
            simulation.heal()
            try await simulation.wait(until: "its instances have ended", within: .seconds(60)) { feature.isIdle }
            await #expect(throws: WorkflowError.self) { _ = try await feature.fleetServices() }
        }
    }

    @Test("one instance goes on, or soon goes on where it was, when the leader that renewed its lease crashes")
    func crashedLeader() async throws {
        for seed in Simulation.seeds(5) {
            let ledger = Ledger()
            try await Self.withServices(seed: seed, ledger) { simulation in
                let leader = try await Self.leader(simulation)
                let services = try await simulation.node(leader).running().directory.state.services
                let single = try #require(services.instances(of: "single").first)
                guard single.node != NodeID(UInt64(leader)) else { return }
                simulation.crash(leader)
                try await Self.untilSettled(simulation, within: .seconds(5))
                await simulation.advance(by: .seconds(2))
            }
            #expect(ledger.all.count == 1 && ledger.longestPause < .seconds(1), "seed \(seed): \(ledger.longestPause)")
        }
    }

    private static func leader(_ simulation: SimulatedCluster) async throws -> Int {
        let membership = try await simulation.node(1).running().managementGroup.membership()
        return Int(try #require(membership.leader).rawValue)
    }
}
