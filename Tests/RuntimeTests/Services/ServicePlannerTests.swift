import FlotillaRaft
import FlotillaSimulation
import Testing

@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues

@Suite("Where services run")
struct ServicePlannerTests {
    private typealias World = ServiceWorld

    @Test("bin packing fills one node after another, and empties the last one first")
    func binPacking() throws {
        var world = try ServiceWorld(nodes: 3)
        world.allocation = .binPack
        for node in world.state.nodes.keys { try world.offer(node, processors: 3_000) }
        for (instances, spread) in [(5, [3, 2, 0]), (3, [3, 0, 0])] {
            var spec = ServiceSpec(name: "a", version: 1, instances: instances)
            spec.placement.processors = 1_000
            try world.want(spec)
            try world.pass(steps: 5)
            #expect(world.spread("a") == spread)
        }
    }

    @Test("ten instances on three nodes are four, three and three, and the next service goes on where they are fewer")
    func counts() throws {
        var world = try World(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 10))
        try world.pass()
        #expect(world.spread("a") == [4, 3, 3])
        try world.want(
            ServiceSpec(name: "a", version: 1, instances: 10), ServiceSpec(name: "b", version: 1, instances: 2))
        try world.pass()
        #expect(world.spread("b") == [0, 1, 1])
        #expect(world.state.services.instances(of: "b").allSatisfy { !$0.reason.isEmpty })
    }

    @Test("a lost node's instances start elsewhere at once, and when it is back nothing moves")
    func loss() throws {
        var world = try World(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 6))
        try world.pass()
        world.lose(NodeID(2))
        try world.pass()
        #expect(world.spread("a") == [3, 0, 3])
        try world.pass()
        world.restore(NodeID(2))
        let count = world.changeCount
        try world.pass(steps: 3)
        #expect(world.spread("a") == [3, 0, 3] && world.changeCount == count)
    }

    @Test("with fewer instances wanted those go that leave the others even, and a removed service ends")
    func fewer() throws {
        var world = try World(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 10))
        try world.pass()
        try world.want(ServiceSpec(name: "a", version: 1, instances: 5))
        try world.pass()
        #expect(world.spread("a").sorted() == [1, 2, 2])
        try world.want()
        try world.pass()
        #expect(world.state.services.instanceCount == 0)
    }

    @Test("a node that comes takes its part where reconciling is aggressive, and nothing moves where it is not")
    func evening() throws {
        for way in [ServicePlacement.Reconciling.conservative, .aggressive] {
            var world = try World(nodes: 2) { [NodeLabel("zone", "\($0)")] }
            var (a, b) = (
                ServiceSpec(name: "a", version: 1, instances: 6), ServiceSpec(name: "b", version: 1, instances: 2)
            )
            a.placement.spread = "zone"
            (a.placement.reconciling, b.placement.reconciling) = (way, way)
            try world.want(a, b)
            try world.pass(steps: 10)
            try world.add(3, labels: [NodeLabel("zone", "3")])
            try world.pass(steps: 20)
            let isAggressive = way == .aggressive
            #expect(world.spread("a") == (isAggressive ? [2, 2, 2] : [3, 3, 0]))
            #expect(world.spread("b").reduce(0, +) == 2)
            let count = world.changeCount
            try world.pass(steps: 5)
            #expect(world.changeCount == count, "it comes to rest")
        }
    }

    @Test("what others are to be near does not move for the nodes' load, since they would follow and change it")
    func followed() throws {
        var world = try World(nodes: 3)
        var (a, b) = (
            ServiceSpec(name: "a", version: 1, instances: 2), ServiceSpec(name: "b", version: 1, instances: 2)
        )
        (a.placement.reconciling, b.placement.near) = (.aggressive, ["a"])
        try world.want(a, b)
        try world.pass(steps: 20)
        let count = world.changeCount
        try world.pass(steps: 20)
        #expect(world.changeCount == count && world.spread("a") == world.spread("b"))
    }

    @Test("instances are even over zones first, then over the nodes of each")
    func zones() throws {
        // Zone a has one node, b three.
        var world = try World(nodes: 4) { [NodeLabel("zone", $0 == 1 ? "a" : "b")] }
        var spec = ServiceSpec(name: "a", version: 1, instances: 6)
        spec.placement.spread = "zone"
        try world.want(spec)
        try world.pass()
        #expect(world.spread("a") == [3, 1, 1, 1])
        #expect(world.ready("a").contains { $0.reason.contains("zone=a") })
    }

    @Test("labels, neighbours and room say where an instance can be, and what lacks is told")
    func rules() throws {
        var world = try World(nodes: 3) { $0 == 3 ? [NodeLabel("disk", "ssd")] : [] }
        var a = ServiceSpec(name: "a", version: 1, instances: 2)
        a.placement.labels = [NodeLabel("disk", "ssd")]
        var b = ServiceSpec(name: "b", version: 1, instances: 2)
        b.placement.near = ["a"]
        var c = ServiceSpec(name: "c", version: 1, instances: 3)
        c.placement.apart = ["a", "c"]
        try world.want(a, b, c)
        try world.pass(steps: 2)
        #expect(world.spread("a") == [0, 0, 2] && world.spread("b") == [0, 0, 2])
        #expect(world.spread("c") == [1, 1, 0], "one on each node, and none beside a")
        #expect(world.planner?.troubles.keys.sorted() == ["c"])
        #expect(world.planner?.troubles["c"]?.contains("apart") == true)
        for node in 1...3 { try world.offer(NodeID(UInt64(node)), processors: 2_000, memory: 1_000) }
        var d = ServiceSpec(name: "d", version: 1, instances: 4)
        (d.placement.processors, d.placement.memory) = (1_500, 100)
        try world.want(d)
        try world.pass(steps: 2)
        #expect(world.spread("d") == [1, 1, 1])
        #expect(world.planner?.troubles["d"]?.contains("free CPU") == true)
    }

    @Test("a drained node goes on until others are ready in its place")
    func draining() throws {
        var world = try World(nodes: 3)
        try world.want(
            ServiceSpec(name: "a", version: 1, instances: 3), ServiceSpec(name: "b", version: 1, instances: 1))
        try world.pass()
        let single = try #require(world.ready("b").first?.node)
        try world.drain(single)
        try world.plan()
        #expect(world.ready("a").count == 3, "none has ended yet")
        try world.pass(steps: 3)
        #expect(world.ready("a").count == 3 && world.ready("b").count == 1)
        #expect(world.state.services.instances(on: single).isEmpty)
    }

    @Test("one instance is placed elsewhere only when its lease has ended")
    func single() throws {
        var world = try World(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 1))
        try world.pass()
        let first = try #require(world.ready("a").first)
        #expect(first.lease == .seconds(1))
        var observation = world.observation
        observation.lost = [first.node]
        let waiting = ServicePlanner(world.state, observation)
        #expect(waiting.changes.isEmpty && waiting.troubles["a"]?.contains("lease") == true)
        observation.givenUp = [first.number]
        let moving = ServicePlanner(world.state, observation)
        #expect(moving.changes.first == .forget(instance: first.number) && moving.changes.count == 2)
        guard case .place(let placement)? = moving.changes.last else {
            Issue.record("\(moving.changes)")
            return
        }
        #expect(placement.node != first.node && placement.lease == .seconds(1))
    }

    @Test("of several instances none stays where one alone is wanted, and the next begins when all have ended")
    func fromManyToOne() throws {
        var world = try World(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 3))
        try world.pass()
        try world.want(ServiceSpec(name: "a", version: 1, instances: 1))
        try world.plan()
        #expect(world.state.services.instances(of: "a").allSatisfy { $0.phase == .stopping })
        try world.pass(steps: 2)
        #expect(world.ready("a").map(\.lease) == [.seconds(1)])
        try world.want(ServiceSpec(name: "a", version: 1, instances: 2))
        let only = try #require(world.ready("a").first?.number)
        try world.pass(steps: 2)
        #expect(world.ready("a").count == 2 && world.ready("a").first?.number == only)
    }

    @Test(
        "a service with a range has more instances while they are busy, fewer when they are not, and rests in between")
    func ranges() throws {
        var world = try World(nodes: 3)
        var spec = ServiceSpec(name: "a", version: 1, instances: 1)
        spec.instancesMost = 5
        try world.want(spec)
        try world.pass(steps: 6)
        #expect(world.ready("a").count == 1 && world.ready("a").first?.lease == nil)
        var sizes: [Int] = []
        // So much work, in instances that are busy all the time.
        for work in [0.7, 1.5, 9, 1.5, 0.1] {
            for _ in 0..<12 {
                let load = work / Double(world.ready("a").count)
                world.outcomes = Dictionary(
                    uniqueKeysWithValues: world.ready("a").map { ($0.number, ServiceOutcome(load: load)) })
                try world.pass()
            }
            sizes.append(world.ready("a").count)
        }
        #expect(sizes == [1, 2, 5, 3, 1])
        #expect(world.state.services.blueprint(named: "default")?["a"] == spec, "it says what is described")
    }

    @Test("a service that has outgrown the fleet shrinks when its load drops")
    func outgrown() throws {
        var world = try World(nodes: 3)
        var spec = ServiceSpec(name: "a", version: 1, instances: 2)
        (spec.instancesMost, spec.placement.apart) = (5, ["a"])
        try world.want(spec)
        for (load, size) in [(1.0, 3), (0.0, 2)] {
            for _ in 0..<18 {
                for instance in world.ready("a") { world.outcomes[instance.number] = ServiceOutcome(load: load) }
                try world.pass()
            }
            #expect(world.ready("a").count == size)
        }
    }

    @Test("pauses go by the leader's own clock, however far the group's time is ahead")
    func clocks() throws {
        var world = try World(nodes: 2)
        world.broken = [WorkflowType("a", version: 1)]
        try world.want(ServiceSpec(name: "a", version: 1, instances: 1))
        try world.pass()
        let failed = try #require(world.state.services.instances.first)
        var observation = ServiceObservation(now: 0)
        observation.seen = [ServiceObservation.Moment(instance: failed.number, time: failed.since): 0]
        let waiting = ServicePlanner(world.state, observation)
        #expect(waiting.changes.isEmpty && waiting.nextLook == 1_000_000_000)
        observation.now = 1_000_000_000
        #expect(ServicePlanner(world.state, observation).changes.count == 1)
    }

    @Test("an instance of which its node says nothing any more is replaced")
    func silence() throws {
        var world = try World(nodes: 2)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 2))
        try world.plan()
        let first = try #require(world.state.services.instances.first)
        try world.apply([.changeServices(.forget(instance: first.number + 1))])
        world.now += 100_000_000_000
        #expect(ServicePlanner(world.state, world.observation).changes.count == 1, "only what is missing")
        world.now += 100_000_000_000
        try world.plan()
        let relief = try #require(world.state.services.instances.first { $0.relieved == first.number })
        #expect(relief.node != first.node && relief.reason.contains("in time"))
        try world.apply([.changeServices(.stop(instance: first.number, reason: "by hand"))])
        world.now += 100_000_000_000
        try world.plan()
        #expect(world.state.services[first.number] == nil)
    }

    @Test("what fails is tried elsewhere, each time after a longer pause, and the reason is told")
    func failures() throws {
        var world = try World(nodes: 3)
        world.broken = [WorkflowType("a", version: 1)]
        try world.want(ServiceSpec(name: "a", version: 1, instances: 1))
        var nodes: [NodeID] = []
        var times: [Int64] = []
        for _ in 0..<400 {
            let known = world.state.services.lastInstance
            try world.pass(time: 100_000_000)
            guard world.state.services.lastInstance > known else { continue }
            nodes.append(try #require(world.state.services.instances(of: "a").first).node)
            times.append(world.now)
        }
        #expect(Set(nodes.prefix(3)).count == 3 && Array(nodes.prefix(3)) == Array(nodes.dropFirst(3).prefix(3)))
        let pauses = zip(times.dropFirst(), times).map { ($0 - $1) / 1_000_000_000 }
        #expect(pauses == [1, 2, 4, 8, 16])
        #expect(world.planner?.troubles["a"]?.contains("no queue") == true)
        #expect(try #require(world.planner?.nextLook) > world.now)
    }

    @Test("a service begins when those that it comes after are ready")
    func order() throws {
        var world = try World(nodes: 2)
        var a = ServiceSpec(name: "a", version: 1, instances: 2)
        a.after = ["b"]
        try world.want(a, ServiceSpec(name: "b", version: 1, instances: 2))
        try world.plan()
        #expect(world.state.services.instances(of: "a").isEmpty && world.planner?.troubles["a"] == "it waits for b")
        try world.pass(steps: 2)
        #expect(world.ready("a").count == 2)
    }
}
