import FlotillaActors
import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues

@Suite("Releases of services")
struct ServiceReleaseTests {
    private typealias World = ServiceWorld

    private func spec(
        _ version: UInt32, _ instances: Int = 4, _ strategy: ReleasePolicy.Strategy = .rolling, least: Int? = nil
    ) -> ServiceSpec {
        var spec = ServiceSpec(name: "a", version: version, instances: instances)
        (spec.release.strategy, spec.release.minAvailable) = (strategy, least)
        return spec
    }

    /// Steps of a second, each checked, until the release is done.
    /// - Returns: how many instances of the new version were ready after each step.
    private func follow(_ world: inout World, least: Int, most: Int) throws -> [Int] {
        var new: [Int] = []
        for _ in 0..<200 {
            try world.plan()
            let living = world.state.services.instances(of: "a").filter(\.isLiving)
            #expect(living.count { $0.phase == .ready } >= least && living.count <= most, "\(living)")
            try world.pass(time: 1_000_000_000)
            let release = try #require(world.state.services.releases["a"])
            new.append(world.ready("a").count { $0.revision == release.revision })
            if release.isDone { return new }
        }
        Issue.record("the release does not end: \(world.state.services.instances)")
        return new
    }

    @Test("a rolling release replaces one after the other, each watched, and never has fewer ready than it is told")
    func rolling() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1))
        #expect(try follow(&world, least: 0, most: 4).last == 4)
        try world.want(spec(2))
        let new = try follow(&world, least: 3, most: 4)
        #expect(world.versions("a") == [2, 2, 2, 2])
        #expect(new.firstIndex(of: 2).map { $0 >= 10 } == true, "the first was watched for ten seconds: \(new)")
        try world.want(spec(3, least: 4))
        _ = try follow(&world, least: 4, most: 5)
        #expect(world.versions("a") == [3, 3, 3, 3])
        try world.want(spec(4, least: 1))
        #expect(try follow(&world, least: 1, most: 4).contains(3), "three at a time")
    }

    @Test("no instance ends for a version that no node has, and the reason is told")
    func unknownVersion() throws {
        for (instances, least) in [(1, nil), (4, 0), (4, 4)] as [(Int, Int?)] {
            var world = try World(nodes: 3)
            try world.want(spec(1, instances))
            _ = try follow(&world, least: 0, most: instances)
            try world.want(spec(10, instances, least: least))
            try world.pass(steps: 5)
            #expect(world.versions("a") == Array(repeating: 1, count: instances))
            #expect(world.planner?.troubles["a"]?.contains("have not registered a version 10") == true)
            world.lose(try #require(world.ready("a").first).node)
            try world.pass(steps: 5)
            #expect(world.versions("a") == Array(repeating: 1, count: instances))
        }
    }

    @Test("a service that has room for some of its instances only changes its version as well")
    func tooManyInstances() throws {
        var world = try World(nodes: 5)
        for version in [UInt32(1), 2] {
            var spec = spec(version, 10)
            (spec.placement.apart, spec.release.watch) = (["a"], .seconds(1))
            try world.want(spec)
            for _ in 0..<40 {
                try world.pass()
                if version == 2 { #expect(world.ready("a").count >= 4) }
            }
            #expect(world.versions("a") == Array(repeating: version, count: 5))
            #expect(world.planner?.troubles["a"]?.contains("apart") == true)
            #expect(world.state.services.releases["a"]?.isDone == true)
        }
    }

    @Test("a canary is one instance until it has been watched; then come the others")
    func canary() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1))
        _ = try follow(&world, least: 0, most: 4)
        try world.want(spec(2, 4, .canary, least: 2))
        let new = try follow(&world, least: 2, most: 4)
        #expect(new.prefix(10).allSatisfy { $0 == 1 } && new.last == 4, "\(new)")
    }

    @Test("blue and green stand side by side, and the old ones end together")
    func blueGreen() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1))
        _ = try follow(&world, least: 0, most: 4)
        try world.want(spec(2, 4, .blueGreen))
        var seen: Set<[UInt32]> = []
        for _ in 0..<30 {
            try world.pass(time: 1_000_000_000)
            seen.insert(
                world.state.services.endpoints(of: "a").compactMap { world.state.services.spec(of: $0)?.version })
        }
        #expect(seen == [[1, 1, 1, 1], [2, 2, 2, 2]], "callers see one version at a time")
    }

    @Test("a version that fails is taken back by itself, and the blueprint says so")
    func turningBack() throws {
        for strategy in [ReleasePolicy.Strategy.rolling, .canary, .blueGreen] {
            var world = try World(nodes: 3)
            try world.want(spec(1))
            _ = try follow(&world, least: 0, most: 4)
            world.broken = [WorkflowType("a", version: 2)]
            try world.want(spec(2, 4, strategy))
            let revision = try #require(world.state.services.blueprint(named: "default")).revision
            _ = try follow(&world, least: 3, most: 8)
            let services = world.state.services
            #expect(world.versions("a") == [1, 1, 1, 1], "\(strategy)")
            #expect(services.spec(of: "a")?.version == 1 && services.releases["a"]?.note.contains("no queue") == true)
            #expect(try #require(services.blueprint(named: "default")).revision > revision)
        }
    }

    @Test("an atomic blueprint goes back as a whole where one of its services fails")
    func atomicBlueprint() throws {
        for isAtomic in [true, false] {
            var world = try World(nodes: 3)
            world.broken = [WorkflowType("c", version: 1)]
            func want(_ specs: ServiceSpec...) throws {
                let known = world.state.services.blueprint(named: "default")?.revision ?? 0
                var blueprint = Blueprint(name: "default", revision: known, services: specs)
                blueprint.isAtomic = isAtomic
                try world.apply([.changeServices(.apply(blueprint))])
            }
            let b = ServiceSpec(name: "b", version: 1, instances: 2)
            try want(spec(1), b)
            try world.pass(steps: 3)
            try want(spec(2), ServiceSpec(name: "c", version: 1, instances: 1))
            try world.pass(steps: 30)
            #expect(world.versions("a") == Array(repeating: isAtomic ? 1 : 2, count: 4))
            #expect(world.ready("b").count == (isAtomic ? 2 : 0) && world.ready("c").isEmpty)
            let services = world.state.services
            #expect(services.instances(of: "c").isEmpty == isAtomic, "else it is tried again")
            if isAtomic { #expect(services.releases["a"]?.note.contains("c version 1 was taken back") == true) }
        }
    }

    @Test("too many failures at work take a version back as well, and one is chance")
    func failureShare() throws {
        for (failed, isBack) in [(UInt64(1), false), (2, true)] {
            var world = try World(nodes: 3)
            try world.want(spec(1))
            _ = try follow(&world, least: 0, most: 4)
            try world.want(spec(2))
            try world.pass(steps: 2)
            let new = try #require(world.ready("a").last)
            var observation = world.observation
            observation.outcomes = [new.number: ServiceOutcome(succeeded: 100, failed: failed)]
            let changes = ServicePlanner(world.state, observation).changes
            let isUndone = changes.contains { if case .steer(_, .undo, _, _) = $0 { true } else { false } }
            #expect(isUndone == isBack, "\(failed) of \(100 + failed): \(changes)")
        }
    }

    @Test("a paused release stays as it is, also where an instance is lost, and goes on or back when it is told to")
    func steering() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1))
        _ = try follow(&world, least: 0, most: 4)
        try world.want(spec(2))
        try world.pass(steps: 2)
        func steer(_ step: ServiceChange.ReleaseStep) throws {
            try world.apply([.changeServices(.steer(service: "a", step, reason: "an operator"))])
        }
        try steer(.pause)
        #expect(world.versions("a").sorted() == [1, 1, 1, 2])
        try world.pass(steps: 20)
        #expect(world.versions("a").sorted() == [1, 1, 1, 2])
        let new = try #require(world.ready("a").last?.node)
        world.lose(new)
        try world.pass(steps: 3)
        #expect(world.versions("a") == [1, 1, 1, 1])
        try steer(.resume)
        _ = try follow(&world, least: 3, most: 4)
        #expect(world.versions("a") == [2, 2, 2, 2])
        try steer(.undo)
        _ = try follow(&world, least: 3, most: 4)
        #expect(world.versions("a") == [1, 1, 1, 1])
        #expect(world.state.services.blueprint(named: "default")?["a"]?.version == 1)
    }

    @Test("what an operator goes back to stays, also where an instance of it fails")
    func undone() throws {
        var world = try World(nodes: 3)
        for version in [UInt32(1), 2] {
            try world.want(spec(version))
            _ = try follow(&world, least: version == 1 ? 0 : 3, most: 4)
        }
        try world.apply([.changeServices(.steer(service: "a", .undo, reason: "it loses mails"))])
        try world.pass()
        let back = try #require(world.ready("a").last { world.state.services.spec(of: $0)?.version == 1 })
        try world.apply([
            .changeServices(.report(instance: back.number, phase: .failed, address: nil, starts: 3, reason: "no queue"))
        ])
        _ = try follow(&world, least: 2, most: 4)
        #expect(world.versions("a") == [1, 1, 1, 1])
        #expect(world.state.services.releases["a"]?.note == "it loses mails")
    }

    @Test("the rollback of a finished rollout watches each instance before it replaces the next")
    func watchedRollback() throws {
        var world = try World(nodes: 3)
        for version in [UInt32(1), 2] {
            try world.want(spec(version))
            _ = try follow(&world, least: 0, most: 4)
        }
        try world.apply([.changeServices(.steer(service: "a", .undo, reason: ""))])
        let restored = try follow(&world, least: 3, most: 4)
        #expect(restored.firstIndex(of: 2).map { $0 >= 10 } == true, "\(restored)")
    }

    @Test("the rollback of a canary rollout starts no further instance of the rejected version")
    func canaryRollback() throws {
        var world = try World(nodes: 3)
        for version in [UInt32(1), 2] {
            try world.want(spec(version, 4, .canary))
            _ = try follow(&world, least: 0, most: 4)
        }
        let last = world.state.services.lastInstance
        try world.apply([.changeServices(.steer(service: "a", .undo, reason: ""))])
        try world.plan()
        world.lose(try #require(world.ready("a").last).node)
        try world.plan()
        let services = world.state.services
        let placed = services.instances.filter { $0.number > last }.map { services.spec(of: $0)?.version }
        #expect(placed.count > 1 && placed.allSatisfy { $0 == 1 }, "\(placed)")
    }

    @Test("one instance is replaced with a gap, and never two of them")
    func single() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 1))
        _ = try follow(&world, least: 0, most: 1)
        try world.want(spec(2, 1))
        _ = try follow(&world, least: 0, most: 1)
        #expect(world.versions("a") == [2])
    }

    @Test("a canary stays one instance when several are missing")
    func canaryWithMore() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 2))
        try world.pass(steps: 3)
        try world.want(spec(2, 5, .canary))
        try world.pass(steps: 2)
        #expect(world.versions("a").sorted() == [1, 1, 1, 1, 2])
    }

    @Test("a paused blue-green rollout keeps the old instances")
    func pausedBlueGreen() throws {
        var world = try World(nodes: 3)
        for version in [UInt32(1), 2] {
            try world.want(spec(version, 2, .blueGreen))
            try world.pass(steps: 2)
        }
        for (step, versions) in [(.pause, [1, 1, 2, 2]), (.resume, [2, 2])] as [(ServiceChange.ReleaseStep, [UInt32])] {
            try world.apply([.changeServices(.steer(service: "a", step, reason: ""))])
            try world.pass(steps: 20)
            #expect(world.versions("a") == versions)
        }
    }

    @Test("a replacement that fails is tried on another node")
    func failingReplacement() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 2))
        try world.pass(steps: 3)
        let used = world.ready("a").map(\.node)
        world.brokenNodes = Set(world.state.nodes.keys).subtracting(used)
        try world.drain(used[0])
        try world.pass(steps: 20)
        #expect(world.ready("a").map(\.node) == [used[1], used[1]])
    }

    @Test(
        "an atomic blueprint does not roll back to a version whose rollout was unfinished", arguments: [UInt32(1), 3])
    func atomicHotfix(atomicFrom: UInt32) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        world.broken = [WorkflowType("a", version: 3)]
        for version in [UInt32(1), 2, 3] {
            let known = world.state.services.blueprint(named: "default")?.revision ?? 0
            var blueprint = Blueprint(name: "default", revision: known, services: [spec(version, 4, .canary)])
            blueprint.isAtomic = version >= atomicFrom
            try world.apply([.changeServices(.apply(blueprint))])
            try world.pass(steps: version == 3 ? 30 : 2)
        }
        #expect(world.versions("a") == [1, 1, 1, 1])
    }

    /// Applies atomic blueprints, of which only the first settles. Version 2 of `a` fails.
    private func rolledBack(_ applies: [ServiceSpec]...) throws -> World {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        world.broken = [WorkflowType("a", version: 2)]
        for specs in applies {
            let known = world.state.services.blueprint(named: "default")?.revision ?? 0
            var blueprint = Blueprint(name: "default", revision: known, services: specs)
            blueprint.isAtomic = true
            try world.apply([.changeServices(.apply(blueprint))])
            if known == 0 { try world.pass(steps: 10) }
        }
        try world.pass(steps: 30)
        return world
    }

    @Test("an atomic rollback scales up neither a singleton nor a stopped version", arguments: [0, 1])
    func atomicSize(instances: Int) throws {
        let world = try rolledBack([spec(1, instances)], [spec(2, 2)], [spec(2, 3)])
        #expect(world.versions("a") == Array(repeating: 1, count: instances))
    }

    @Test("an atomic rollback restores what the restored version depends on")
    func atomicDependency() throws {
        var old = spec(1, 1)
        old.after = ["b"]
        let other = ServiceSpec(name: "b", version: 1, instances: 2)
        #expect(try rolledBack([old, other], [spec(2, 1), other], [spec(2, 1)]).versions("a") == [1])
    }

    @Test("a singleton whose node is lost runs again while its rollout to several instances is paused")
    func pausedSingleton() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 1))
        try world.pass(steps: 3)
        try world.want(spec(2, 3))
        try world.apply([.changeServices(.steer(service: "a", .pause, reason: ""))])
        let lost = try #require(world.ready("a").first)
        try world.apply([.changeServices(.forget(instance: lost.number))])
        try world.pass(steps: 5)
        #expect(world.versions("a") == [1] && world.ready("a").first?.lease != nil)
    }

    @Test(
        "a rollout waits for the services that it comes after, and for their rollouts", arguments: [1, 2],
        [ReleasePolicy.Strategy.rolling, .canary, .blueGreen])
    func dependency(instances: Int, strategy: ReleasePolicy.Strategy) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        func want(_ version: UInt32, after other: UInt32, count: Int = 2) throws {
            var dependent = spec(version, instances, strategy)
            if version > 1 { dependent.after = ["b"] }
            try world.want(dependent, ServiceSpec(name: "b", version: other, instances: count))
        }
        for version in [UInt32(1), 2] {
            try want(version, after: 1, count: 0)
            try world.pass(steps: 20)
        }
        #expect(Set(world.versions("a")) == [1] && world.planner?.troubles["a"]?.hasSuffix("it waits for b") == true)
        if instances > 1 {
            world.lose(try #require(world.ready("a").first).node)
            try world.pass(steps: 3)
            #expect(world.versions("a") == [1, 1])
        }
        try want(2, after: 1)
        try world.pass(steps: 60)
        #expect(Set(world.versions("a")) == [2])
        try want(3, after: 2)
        for _ in 0..<100 {
            try world.pass(time: 1_000_000_000)
            #expect(!world.versions("a").contains(3) || world.versions("b") == [2, 2])
        }
        #expect(Set(world.versions("a")) == [3])
    }

    @Test("scaling down during a rollout stops the instances that are not ready first")
    func scaledDown() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 2))
        try world.pass(steps: 3)
        for instances in [4, 2] {
            try world.want(spec(2, instances))
            try world.plan()
        }
        #expect(!world.ready("a").isEmpty)
    }

    @Test("a canary that waits for the node of an old instance stops no other one")
    func canaryWithoutCapacity() throws {
        var world = try World(nodes: 3)
        for version in [UInt32(1), 2] {
            var apart = spec(version, 3, .canary, least: 0)
            apart.placement.apart = ["a"]
            try world.want(apart)
            if version == 1 { try world.pass(steps: 3) } else { try world.plan() }
        }
        #expect(world.versions("a") == [1, 1])
    }

    @Test("rollouts in two blueprints that wait for each other are a problem")
    func mutualWait() throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        for version in [UInt32(1), 2] {
            for (name, other) in [("a", "b"), ("b", "a")] {
                var spec = ServiceSpec(name: name, version: version, instances: 2)
                if version == 2 { spec.after = [other] }
                let known = world.state.services.blueprint(named: name)?.revision ?? 0
                try world.apply([.changeServices(.apply(Blueprint(name: name, revision: known, services: [spec])))])
            }
            try world.pass(steps: 5)
        }
        #expect(world.planner?.troubles["a"]?.hasSuffix("wait for each other") == true)
    }

    @Test("the old version of a paused rollout does not wait for a dependency of the new one", arguments: [1, 2])
    func pausedDependency(instances: Int) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        try world.want(spec(1, instances))
        try world.pass(steps: 3)
        var next = spec(2, instances)
        next.after = ["b"]
        try world.want(next, ServiceSpec(name: "b", version: 1, instances: 0))
        try world.apply([.changeServices(.steer(service: "a", .pause, reason: ""))])
        for lost in world.ready("a") { try world.apply([.changeServices(.forget(instance: lost.number))]) }
        try world.pass(steps: 5)
        #expect(world.versions("a") == Array(repeating: 1, count: instances))
    }

    @Test(
        "a fix replaces the instance of a superseded rollout first",
        arguments: [ReleasePolicy.Strategy.canary, .rolling])
    func superseded(strategy: ReleasePolicy.Strategy) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        for version in UInt32(1)...4 {
            var slow = spec(version, 3, strategy)
            slow.release.watch = .seconds(600)
            try world.want(slow)
            try world.pass(steps: 3)
            #expect(world.versions("a").sorted() == [1, 1, version])
        }
    }

    @Test("scaling down does not end the watch of a blue-green rollout")
    func scaledGreens() throws {
        var world = try World(nodes: 3)
        for (version, instances) in [(UInt32(1), 4), (2, 4), (2, 3)] {
            var slow = spec(version, instances, .blueGreen)
            slow.release.watch = .seconds(600)
            try world.want(slow)
            try world.pass(steps: 3)
        }
        #expect(world.versions("a").sorted() == [1, 1, 1, 2, 2, 2])
    }

    @Test("a rollback keeps the size that was set during an unfinished restart", arguments: [0, 1, 6])
    func scaledRestart(instances: Int) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        world.broken = [WorkflowType("a", version: 2)]
        try world.want(spec(1, 3))
        try world.pass(steps: 3)
        for step in [ServiceChange.ReleaseStep.restart, .pause] {
            try world.apply([.changeServices(.steer(service: "a", step, reason: ""))])
        }
        for wanted in [spec(1, instances), spec(2, 3)] {
            try world.want(wanted)
            try world.pass(steps: 30)
        }
        #expect(world.versions("a") == Array(repeating: 1, count: instances))
    }

    @Test("a canary starts no second copy of a version that was a singleton")
    func canaryOfSingleton() throws {
        var world = try World(nodes: 3)
        try world.want(spec(1, 1))
        try world.pass(steps: 3)
        try world.want(spec(2, 3, .canary))
        for _ in 0..<30 {
            try world.pass()
            #expect(world.versions("a").count { $0 == 1 } <= 1)
        }
        #expect(world.versions("a") == [2, 2, 2])
    }

    @Test("a canary does not restart a version that was scaled to zero")
    func canaryOfStopped() throws {
        var world = try World(nodes: 3)
        for spec in [spec(1, 3), spec(1, 0), spec(2, 3, .canary)] {
            try world.want(spec)
            try world.pass(steps: 3)
        }
        #expect(world.versions("a") == [2])
        try world.pass(steps: 20)
        #expect(world.versions("a") == [2, 2, 2])
    }

    @Test("scaling to zero does not finish a paused rollout")
    func pausedAtZero() throws {
        var world = try World(nodes: 3)
        for spec in [spec(1, 3), spec(2, 3), spec(2, 0), spec(2, 3)] {
            if spec.instances == 0 { try world.apply([.changeServices(.steer(service: "a", .pause, reason: ""))]) }
            try world.want(spec)
            try world.pass(steps: 3)
        }
        #expect(world.versions("a") == [1, 1, 1])
    }

    @Test("an atomic rollback keeps what an operator has changed meanwhile", arguments: ["scale", "replace", "undo"])
    func atomicWithChanges(change: String) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        world.broken = [WorkflowType("a", version: 2)]
        func want(_ version: UInt32, _ name: String, _ own: UInt32, _ instances: Int) throws {
            let known = world.state.services.blueprint(named: "default")?.revision ?? 0
            let specs = ["a", "b"].map { ServiceSpec(name: $0, version: version, instances: 2) }
            var blueprint = Blueprint(
                name: "default", revision: known,
                services: specs + [ServiceSpec(name: name, version: own, instances: instances)])
            blueprint.isAtomic = true
            try world.apply([.changeServices(.apply(blueprint))])
        }
        for version in [UInt32(1), 2] {
            try want(1, "c", version, 2)
            try world.pass(steps: 20)
        }
        try want(2, "c", 2, 2)
        switch change {
        case "scale": for instances in [0, 3] { try want(2, "c", 2, instances) }
        case "replace": try want(2, "d", 1, 2)
        default: try world.apply([.changeServices(.steer(service: "c", .undo, reason: ""))])
        }
        try world.pass(steps: 30)
        let expected: [String: [UInt32]] = ["scale": [2, 2, 2], "replace": [], "undo": [1, 1]]
        #expect(world.versions("a") == [1, 1] && world.versions("b") == [1, 1])
        #expect(world.versions("c") == expected[change])
        #expect(world.ready("d").count == (change == "replace" ? 2 : 0))
    }

    @Test("the old version runs while the new one fits on no node", arguments: [1, 3], [false, true])
    func unplaceable(instances: Int, byLabel: Bool) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        for node in world.state.nodes.keys.sorted() { try world.offer(node, processors: 2_000) }
        try world.want(spec(1, 3))
        try world.pass(steps: 3)
        var next = spec(2, instances)
        if byLabel { next.placement.labels = [NodeLabel("gpu", "yes")] } else { next.placement.processors = 9_000 }
        try world.want(next)
        for isHeld in [false, true, false] {
            try world.apply([.setHold(isHeld)])
            try world.pass(steps: 5)
            #expect(world.versions("a") == Array(repeating: 1, count: isHeld ? 0 : instances))
        }
        #expect(world.planner?.troubles["a"] != nil)
    }

    @Test("a blue-green rollback sends no traffic to the rejected version")
    func rejectedGreens() throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        for (version, count) in [(UInt32(1), 2), (2, 3)] {
            try world.want(spec(version, count, .blueGreen))
            try world.pass(steps: 2)
        }
        try world.apply([.changeServices(.steer(service: "a", .undo, reason: ""))])
        let services = world.state.services
        #expect(services.endpoints(of: "a").map { services.spec(of: $0)?.version } == [1, 1])
    }

    @Test("an instance keeps its failures while its node stops a hung start")
    func slowStop() throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        var hung = spec(1, 1)
        hung.timeouts.stop = .seconds(300)
        try world.want(hung)
        try world.plan()
        let number = try #require(world.state.services.instances.first).number
        try world.apply([
            .changeServices(.report(instance: number, phase: .starting, address: nil, starts: 1, reason: "late"))
        ])
        for phase in [ServiceInstance.Phase.starting, .stopping] {
            world.now += 300_000_000_000
            try world.plan()
            #expect(world.state.services[number]?.phase == phase)
        }
    }

    @Test(
        "applying an earlier spec during a hold starts no instance of the current one",
        arguments: [[], [ServiceChange.ReleaseStep.restart], [.restart, .undo]], [[UInt32(1), 2], [1, 2, 3], [2, 1]])
    func revertedInHold(steps: [ServiceChange.ReleaseStep], versions: [UInt32]) throws {
        var world = try World(nodes: 3, level: FeatureLevel.release4)
        for version in versions {
            try world.want(spec(version, 3, .canary))
            try world.pass(steps: 30)
        }
        for step in steps { try world.apply([.changeServices(.steer(service: "a", step, reason: ""))]) }
        for isHeld in [true, false] {
            try world.apply([.setHold(isHeld)])
            try world.want(spec(versions[0], 3, .canary))
            try world.pass(steps: 2)
        }
        #expect(world.versions("a") == Array(repeating: versions[0], count: 3))
    }
}
