import FlotillaActors
import FlotillaIO
import FlotillaRaft
import FlotillaSimulation
import FlotillaValues
import Testing

@testable import FlotillaFeatures
@testable import FlotillaNode
@testable import FlotillaServices
@testable import RuntimeTestSupport

/// What bodies did, over all nodes of a simulation.
private final class Witness: Sendable {
    struct Life: Sendable {
        var number: UInt64
        var node: Int
        var version: Int
        var hasEnded = false
    }
    private let lives = Lock<[Life]>([])

    var all: [Life] { lives.withLock { $0 } }
    var running: [Life] { all.filter { !$0.hasEnded } }

    /// Runs until it is cancelled, and takes a while for its end.
    func service(_ name: String, version: Int = 1, takes: Duration = .milliseconds(20)) -> FleetService {
        FleetService(name, version: version) { [self] service in
            let index = lives.withLock { lives in
                lives.append(Life(number: service.number, node: Int(service.node.rawValue), version: version))
                return lives.count - 1
            }
            defer { lives.withLock { $0[index].hasEnded = true } }
            try await service.clock.sleep(for: takes)
            await service.ready(at: "\(service.host):80\(service.node.rawValue)")
            try await service.clock.sleep(for: .seconds(1_000_000))
        }
    }
}

extension SimulatedCluster {
    /// Waits until so many instances of a service are ready, as the first running node has heard.
    func until(_ name: String, isReady count: Int, within limit: Duration = .seconds(60)) async throws {
        try await wait(until: "\(count) instances of \(name) are ready", within: limit) {
            guard let number = runningNodes.first else { return false }
            let status = try await node(number).services.status().first { $0.name == name }
            return status?.ready == count && status?.wanted == count
        }
    }
}

/// Services on whole nodes, in virtual time.
@Suite("Services of a fleet", .timeLimit(.minutes(5)))
struct ServiceSimulationTests {
    @Test("a node's settings select the allocation strategy, and limit the time to apply a blueprint")
    func settings() async throws {
        let witness = Witness()
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.services.allocation = .binPack
            $0.services.blueprintTimeout = .seconds(2)
        }
        try await withSimulation(seed: 1, services: [witness.service("web")], configure: configure) { simulation in
            let (services, blueprint) = (
                try simulation.node(1).services, ["services": ["web": ["instances": 3]]] as JSONValue
            )
            let revision = try await services.apply(blueprint)
            try await simulation.until("web", isReady: 3)
            #expect(try await services.apply(blueprint) == revision)
            #expect(witness.all.count == 3 && Set(witness.running.map(\.node)).count == 1)
            simulation.crash(2)
            simulation.crash(3)
            let error = await #expect(throws: GroupError.self) { try await services.apply(["services": [:]]) }
            #expect(error?.message.contains("within 2s") == true)
        }
    }

    @Test("what is applied runs, spread over the nodes, and others find it")
    func applies() async throws {
        let witness = Witness()
        try await withSimulation(seed: 1, services: [witness.service("web")]) { simulation in
            let node = try simulation.node(1)
            let revision = try await node.services.apply(["services": ["web": ["instances": 3]]])
            try await simulation.until("web", isReady: 3)
            #expect(revision > 0 && Set(witness.running.map(\.node)) == [1, 2, 3])
            let endpoints = try await node.services.endpoints(of: "web")
            #expect(endpoints.map(\.address).sorted() == ["sim-1:801", "sim-2:802", "sim-3:803"])
            #expect(Set(endpoints.map(\.instance)) == Set(witness.running.map(\.number)))
            // What is wanted no more ends.
            try await node.services.apply(["services": [:]])
            try await simulation.wait(until: "all have ended") { witness.running.isEmpty }
            #expect(try await node.services.status().isEmpty)
        }
    }

    @Test("another node starts what a killed one ran", arguments: Simulation.seeds(3))
    func failover(seed: UInt64) async throws {
        let witness = Witness()
        try await withSimulation(seed: seed, services: [witness.service("web")]) { simulation in
            try await simulation.node(1).services.apply(["services": ["web": ["instances": 2]]])
            try await simulation.until("web", isReady: 2)
            let victim = try #require(witness.running.first)
            simulation.crash(victim.node)
            try await simulation.wait(until: "another one runs in its place") {
                let others = witness.running.filter { $0.node != victim.node }
                return others.count == 2
            }
            try await simulation.until("web", isReady: 2)
            #expect(!witness.all.filter { $0.number != victim.number }.contains { $0.node == victim.node })
            simulation.restart(victim.node)
            await simulation.advance(by: .seconds(20))
            // Nothing flaps: the one that came back has nothing, or keeps nothing that is elsewhere.
            #expect(witness.running.filter { $0.number == victim.number }.isEmpty)
            #expect(witness.running.count == 2)
        }
    }

    @Test("a body that ends by itself is started again, and one that always does is tried elsewhere")
    func restarts() async throws {
        let starts = Lock<[UInt64: Int]>([:])
        let service = FleetService("shaky", version: 1) { service in
            let count = starts.withLock { starts in
                starts[service.node.rawValue, default: 0] += 1
                return starts[service.node.rawValue]!
            }
            struct Broken: Error {}
            guard service.node == NodeID(3) || count < 0 else { throw Broken() }
            await service.ready()
            try await service.clock.sleep(for: .seconds(1_000_000))
        }
        try await withSimulation(seed: 4, services: [service]) { simulation in
            try await simulation.node(1).services.apply(["services": ["shaky": ["instances": 1]]])
            try await simulation.until("shaky", isReady: 1, within: .seconds(600))
            let status = try #require(try await simulation.node(1).services.status().first)
            #expect(status.instances.filter { $0.phase == .ready }.map(\.node) == [3])
            #expect(starts.withLock { $0.filter { $0.key != 3 }.values.allSatisfy { $0 >= InstanceRun.startsMax } })
        }
    }

    @Test("of a single service no second instance begins before the first has ended", arguments: Simulation.seeds(4))
    func single(seed: UInt64) async throws {
        let (witness, overlaps) = (Witness(), Lock(0))
        let service = FleetService("poller", version: 1) { service in
            if !witness.running.isEmpty { overlaps.withLock { $0 += 1 } }
            try await witness.service("poller").body(service)
        }
        try await withSimulation(seed: seed, services: [service]) { simulation in
            try await simulation.node(1).services.apply(["services": ["poller": [:]]])
            try await simulation.until("poller", isReady: 1)
            for _ in 0..<3 {
                let first = try #require(witness.running.first)
                let others = simulation.nodes.filter { $0 != first.node }
                simulation.partition([first.node], from: others)
                try await simulation.wait(until: "it runs on the side of the majority") {
                    witness.running.contains { $0.node != first.node }
                }
                #expect(!witness.running.contains { $0.number == first.number })
                simulation.heal()
                // Nothing flaps: it stays where it is.
                let second = try #require(witness.running.first)
                await simulation.advance(by: .seconds(10))
                #expect(witness.running.map(\.number) == [second.number] && second.number > first.number)
            }
            #expect(overlaps.withLock { $0 } == 0, "seed \(seed)")
        }
    }

    @Test("a node that stops gives its instances to others first")
    func stops() async throws {
        let witness = Witness()
        try await withSimulation(seed: 5, services: [witness.service("web")]) { simulation in
            try await simulation.node(1).services.apply(["services": ["web": ["instances": 2]]])
            try await simulation.until("web", isReady: 2)
            let stopped = try #require(witness.running.last).node
            await simulation.stop(stopped)
            #expect(!witness.running.contains { $0.node == stopped })
            try await simulation.until("web", isReady: 2)
            #expect(witness.running.count == 2)
        }
    }

    @Test("a version that keeps crashing during its rollout is rolled back, and its output outlives it")
    func slowCrashes() async throws {
        let crashing = FleetService("web", version: 2) { service in
            await service.ready()
            service.logger.info("about to crash", ["in": "11s"])
            try await service.clock.sleep(for: .seconds(11))
        }
        try await withSimulation(seed: 6, services: [Witness().service("web"), crashing]) { simulation in
            let services = try simulation.node(1).services
            try await services.apply(["services": ["web": ["instances": 2]]])
            try await simulation.wait(until: "it is stable") { try await services.status().first?.state == .stable }
            try await services.apply(["services": ["web": ["version": 2, "instances": 3, "release": ["watch": "60s"]]]])
            try await simulation.wait(until: "it is rolled back", within: .seconds(60)) {
                try await services.status().first?.isRolledBack == true
            }
            try await simulation.until("web", isReady: 2)
            for node in simulation.nodes {
                let lines = try await simulation.node(node).services.logs(of: "web").lines.map(\.text)
                #expect(lines.contains("about to crash in=11s") && lines.contains("flotilla: its function returned"))
            }
            try await simulation.wait(until: "it is stable") { try await services.status().first?.state == .stable }
            let error = await #expect(throws: NodeError.self) { try await services.undo("web") }
            #expect(error?.message.contains("was already rolled back") == true)
            simulation.crash(3)
            #expect(try await services.logs(of: "web").missingNodes == [3])
        }
    }

    @Test("singletons keep their leases on slow links if the failure timeout allows for them")
    func slowLinks() async throws {
        let (witness, names) = (Witness(), ["a", "b", "c"])
        let configure: @Sendable (inout NodeConfiguration) -> Void = {
            $0.executorFailureTimeout = .seconds(4)
            $0.groups.electionTicks = 40
            $0.groups.failureTimeout = .milliseconds(1_200)
        }
        let services = names.map { witness.service($0) }
        try await withSimulation(seed: 1, services: services, configure: configure) { simulation in
            await simulation.advance(by: .seconds(2))
            simulation.conditions = LinkConditions(delay: .milliseconds(120)...(.milliseconds(125)))
            try await simulation.node(1).services.apply(["services": ["a": [:], "b": [:], "c": [:]]])
            for name in names { try await simulation.until(name, isReady: 1) }
            await simulation.advance(by: .seconds(20))
            #expect(witness.all.count == 3 && Set(witness.running.map(\.node)).count == 3)
        }
    }

    @Test("a restart replaces every instance, although a node is lost on the way", arguments: 1...3)
    func restart(lost: Int) async throws {
        let witness = Witness()
        try await withSimulation(seed: 7, services: [witness.service("web")]) { simulation in
            let services = try simulation.node(lost % 3 + 1).services
            try await services.apply(["services": ["web": ["instances": 3, "release": ["watch": "1s"]]]])
            try await simulation.wait(until: "it is stable") { try await services.status().first?.state == .stable }
            try await services.restart("web")
            #expect(try await services.status().first?.state == .restarting)
            simulation.crash(lost)
            try await simulation.wait(until: "it is stable") { try await services.status().first?.state == .stable }
            #expect(try await services.status().first?.instances.allSatisfy { $0.number > 3 } == true)
        }
    }

    @Test("without a quorum, neither a singleton nor the instances of lost nodes count as ready", arguments: 1...3)
    func withoutQuorum(survivor: Int) async throws {
        let witness = Witness()
        try await withSimulation(seed: 7, services: [witness.service("one"), witness.service("web")]) { simulation in
            let services = try simulation.node(survivor).services
            try await services.apply(["services": ["one": ["instances": 1], "web": ["instances": 3]]])
            await simulation.advance(by: .seconds(20))
            #expect(try await services.status().map(\.ready) == [1, 3])
            for node in 1...3 where node != survivor { simulation.crash(node) }
            await simulation.advance(by: .seconds(20))
            #expect(try await services.status().map(\.ready) == [0, 1])
            #expect(try await services.status().map(\.state) == [.degraded, .degraded])
        }
    }

    @Test("two services with one name and version are a mistake that the node's start names")
    func twice() async throws {
        let one = FleetService("web", version: 1) { _ in }
        let error = await #expect(throws: NodeError.self) {
            try await withNode(.init(listen: "127.0.0.1:0", data: .memory), workflows: [], services: [one, one]) { _ in
            }
        }
        #expect(error?.message.contains("registered twice") == true)
    }
}
