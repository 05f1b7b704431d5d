import FlotillaRaft
import Testing

@testable import FlotillaFleet
@testable import FlotillaServices
@testable import FlotillaValues

@Suite("The status of services, and waiting for it")
struct ServiceStatusTests {
    private func status(_ world: ServiceWorld) throws -> ServiceStatus {
        try #require(ServiceStatus.all(of: world.state, world.observation).first)
    }

    /// - Returns: the states that the service passes through until it rests.
    private func states(_ world: inout ServiceWorld) throws -> [ServiceStatus.State] {
        var states: [ServiceStatus.State] = []
        for _ in 0..<40 {
            let state = try status(world).state
            if state != states.last { states.append(state) }
            try world.pass()
        }
        return states
    }

    @Test("a crash loop is a problem without gaps, until an instance stays up", arguments: [3, 200] as [Int64])
    func crashLoop(lifetime: Int64) throws {
        var world = try ServiceWorld(nodes: 1)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 1))
        func report(_ phase: ServiceInstance.Phase, _ reason: String = "", then seconds: Int64) throws {
            try world.plan()
            let instance = world.state.services.instances[0]
            let starts = instance.starts + (phase == .ready ? 1 : 0)
            try world.apply([
                .changeServices(
                    .report(instance: instance.number, phase: phase, address: nil, starts: starts, reason: reason))
            ])
            world.now += seconds * 1_000_000_000
        }
        for start in 1...12 {
            try report(.ready, then: lifetime)
            if start < 3 || start > 5 { #expect(try (status(world).problem != nil) == (start > 5), "start \(start)") }
            try report(lifetime < 10 && start.isMultiple(of: 3) ? .failed : .starting, "it exited with 1", then: 30)
            try world.plan()
            #expect(try status(world).problem != nil)
        }
        try report(.ready, then: 300)
        #expect(try status(world).problem == nil)
        try report(.starting, CrashLoop.nodeRestarted, then: 1)
        try report(.ready, then: 1)
        #expect(try status(world).problem == nil)
    }

    @Test("a healthy node that allows no programs is not called lost")
    func noPrograms() throws {
        var world = try ServiceWorld(nodes: 1)
        var spec = ServiceSpec(name: "a", version: 1, instances: 1)
        spec.program = ServiceProgram(words: ["true"])
        try world.want(spec)
        var state = world.state
        state.services.offers = [:]
        let problem = ServiceStatus.all(of: state, world.observation).first?.problem
        #expect(problem == "it cannot be placed: 1 node does not allow programs (see --programs)")
    }

    @Test("a blueprint gets a warning for what will not fit, and none for a rollout on full nodes")
    func forecast() throws {
        var world = try ServiceWorld(nodes: 1)
        try world.offer(NodeID(1), processors: 2_000)
        func warnings() -> [String] {
            PlacementForecast.warnings(for: Blueprint.defaultName, world.state, world.observation)
        }
        var (first, second) = (
            ServiceSpec(name: "a", version: 1, instances: 2), ServiceSpec(name: "b", version: 1, instances: 1)
        )
        (first.placement.processors, first.placement.near) = (1_000, ["b"])
        try world.want(first, second)
        #expect(warnings().isEmpty)
        try world.pass(steps: 10)
        (first.version, second.version) = (2, 2)
        try world.want(first, second)
        #expect(warnings().isEmpty)
        first.instances = 3
        try world.want(first, second)
        #expect(
            warnings() == ["a: 2 of 3 instances fit; it cannot be placed: 1 node has too little free CPU or memory"])
    }

    @Test("the state follows a start, a restart, a failed rollout and scaling to zero", arguments: [1, 3])
    func lifecycle(instances: Int) throws {
        var world = try ServiceWorld(nodes: 3)
        try world.want(ServiceSpec(name: "a", version: 1, instances: instances))
        #expect(try states(&world) == [.starting, .stable])
        let before = world.ready("a").map(\.number)
        try world.apply([.changeServices(.steer(service: "a", .restart, reason: ""))])
        #expect(try status(world).ready == 0, "the instances have the desired version, but are to be replaced")
        #expect(try states(&world) == [.restarting, .stable])
        #expect(Set(before).isDisjoint(with: world.ready("a").map(\.number)))
        world.broken = [WorkflowType("a", version: 2)]
        try world.want(ServiceSpec(name: "a", version: 2, instances: instances))
        let seen = try states(&world)
        #expect(seen.prefix(2) == [.rollingOut, .rollingBack] && seen.last == .stable)
        #expect(try status(world).isRolledBack)
        try world.want(ServiceSpec(name: "a", version: 1, instances: 0))
        #expect(try states(&world) == [.stopping, .stopped] && world.state.services.instanceCount == 0)
    }

    @Test("instances that must move and cannot are a problem, although they are ready")
    func stuck() throws {
        var world = try ServiceWorld(nodes: 1)
        var spec = ServiceSpec(name: "a", version: 1, instances: 2)
        try world.want(spec)
        try world.pass(steps: 10)
        spec.placement.labels = [NodeLabel("gpu", "yes")]
        try world.want(spec)
        #expect(try states(&world) == [.degraded] && status(world).problem?.contains("gpu") == true)
    }

    @Test("waiting ends with the rollout, and fails with a rollback or a failed instance")
    func waiting() {
        var wait = RolloutWait(services: ["a"], removed: ["b"], blueprint: ("shop", 7))
        func verdict(_ state: String, revision: Int64 = 7, phase: String = "ready", removed: JSONValue = [])
            -> RolloutWait.Verdict
        {
            let instance: JSONValue = ["phase": .string(phase), "current": true, "node": 2, "trouble": "it exited"]
            let service: JSONValue = [
                "name": "a", "state": .string(state), "ready": 1, "wanted": 2, "instances": [instance], "note": "why",
                "rolledBack": .bool(state == "rollingBack"),
            ]
            return wait.verdict([
                "services": [service], "blueprints": [["name": "shop", "revision": .integer(revision)]],
                "removed": removed,
            ])
        }
        #expect(verdict("stable") == .settled && verdict("stopped", removed: [["name": "other"]]) == .settled)
        #expect(verdict("stable", removed: [["name": "b"]]) == .pending("b: stopping"))
        #expect(verdict("stable", revision: 6) != .settled)
        #expect(verdict("rollingOut", phase: "failed") == .pending("a: rollingOut, 1 of 2 ready"))
        #expect(verdict("degraded", phase: "failed") == .failed("a failed on node 2: it exited"))
        #expect(
            verdict("rollingBack", revision: 8) == .failed("revision 7 of shop was rolled back or replaced\na: why"))
        (wait.blueprint, wait.failsOnRollback) = (nil, true)
        #expect(verdict("rollingBack") == .failed("a: why"))
    }
}
