import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaActors
@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues

@Suite("Random fleets with services", .timeLimit(.minutes(5)))
struct ServicePropertyTests {
    private typealias World = ServiceWorld

    private static let names = ["a", "b", "c", "d"]

    @Test(
        "whatever happens, each plan is whole, and what is wanted runs once nothing happens any more",
        arguments: [FeatureLevel.release2, FeatureLevel.release3])
    func convergence(level: UInt32) throws {
        for seed in Simulation.seeds(30) {
            var world = try World(seed: seed, nodes: 5, level: level) { [NodeLabel("zone", "\($0 % 2)")] }
            for _ in 0..<60 {
                try happen(&world)
                try world.pass(time: .random(in: 100_000_000...4_000_000_000, using: &world.random))
            }
            world.broken = []
            for node in world.lost { world.restore(node) }
            for node in world.state.nodes.keys.sorted() { try world.drain(node, false) }
            for service in world.state.services.releases.keys.sorted() {
                try world.apply([.changeServices(.steer(service: service, .resume, reason: ""))])
            }
            try world.pass(steps: 400)
            check(world)
            let count = world.changeCount
            try world.pass(steps: 3)
            #expect(world.changeCount == count, "seed \(seed): it does not come to rest")
        }
    }

    private func check(_ world: World) {
        let services = world.state.services
        // A rollback can bring back a dependency on a service that was since removed, or scaled to zero.
        let isBlocked = services.releases.values.contains {
            $0.wanted.after.contains { services.spec(of: $0)?.instances ?? 0 == 0 }
        }
        guard !isBlocked else { return }
        for (name, release) in services.releases {
            let versions = world.versions(name)
            #expect(
                versions == Array(repeating: release.wanted.version, count: release.wanted.instances)
                    && services.instances(of: name).count == versions.count && release.isDone,
                "seed \(world.seed): \(name) is to be \(release.wanted), and is \(services.instances(of: name))")
        }
        for status in ServiceStatus.all(of: world.state, world.observation) {
            #expect(status.state == (status.wanted == 0 ? .stopped : .stable), "seed \(world.seed): \(status)")
        }
        #expect(world.planner?.troubles.isEmpty == true, "seed \(world.seed): \(world.planner?.troubles ?? [:])")
        for instance in services.instances {
            #expect(services.releases[instance.service] != nil, "seed \(world.seed): \(instance) is not wanted")
        }
    }

    private func happen(_ world: inout World) throws {
        let node = NodeID(.random(in: 1...5, using: &world.random))
        let name = Self.names.randomElement(using: &world.random) ?? "a"
        switch Int.random(in: 0..<16, using: &world.random) {
        case 0, 1: if world.lost.count < 3 { world.lose(node) }
        case 2...4: world.restore(node)
        case 5: try world.drain(node)
        case 6, 7: try world.drain(node, false)
        case 8...10: try replaceBlueprint(&world)
        case 11: world.broken.insert(WorkflowType(name, version: .random(in: 1...3, using: &world.random)))
        case 12: world.broken = []
        case 13, 14:
            let steps = [ServiceChange.ReleaseStep.pause, .resume, .resume, .undo, .undo, .restart, .restart]
            let step = steps.randomElement(using: &world.random) ?? .resume
            // Refused where there is nothing to steer.
            try? world.apply([.changeServices(.steer(service: name, step, reason: "chance"))])
        default: break
        }
    }

    private func replaceBlueprint(_ world: inout World) throws {
        var specs: [ServiceSpec] = []
        for name in Self.names where Int.random(in: 0..<5, using: &world.random) > 0 {
            var spec = ServiceSpec(
                name: name, version: .random(in: 1...3, using: &world.random),
                instances: .random(
                    in: (world.state.featureLevel < FeatureLevel.release3 ? 1 : 0)...6, using: &world.random))
            if Bool.random(using: &world.random) { spec.placement.spread = "zone" }
            let strategies = [ReleasePolicy.Strategy.rolling, .canary, .blueGreen]
            spec.release.strategy = strategies.randomElement(using: &world.random) ?? .rolling
            if !spec.isSingle, Bool.random(using: &world.random) {
                spec.release.minAvailable = .random(in: 0...spec.instances, using: &world.random)
            }
            if Int.random(in: 0..<3, using: &world.random) == 0 { spec.placement.reconciling = .aggressive }
            if Int.random(in: 0..<4, using: &world.random) == 0 {
                // Each on a node of its own, with room for as many new ones.
                (spec.placement.apart, spec.instances, spec.release.minAvailable) = (
                    [name], min(spec.instances, 2), nil
                )
            }
            // What comes before has a lower name, so that nobody waits in a circle.
            if let other = specs.last, other.instances > 0, Int.random(in: 0..<4, using: &world.random) == 0 {
                spec.after = [other.name]
            }
            specs.append(spec)
        }
        let revision = world.state.services.blueprint(named: Blueprint.defaultName)?.revision ?? 0
        var blueprint = Blueprint(name: Blueprint.defaultName, revision: revision, services: specs)
        blueprint.isAtomic = Int.random(in: 0..<3, using: &world.random) == 0
        try world.apply([.changeServices(.apply(blueprint))])
    }
}
