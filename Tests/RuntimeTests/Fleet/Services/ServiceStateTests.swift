import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Services in the management state")
struct ServiceStateTests {
    private typealias Bench = ManagementBench

    private func bench() throws -> Bench {
        var bench = try Bench()
        var node = Bench.node(1)
        node.featureLevel = FeatureLevel.release2
        try bench.apply(.registerNode(node), .raiseFeatureLevel(FeatureLevel.release2))
        return bench
    }

    private func blueprint(_ revision: UInt64, _ specs: ServiceSpec..., name: String = "default") -> ManagementOperation
    {
        .changeServices(.apply(Blueprint(name: name, revision: revision, services: specs)))
    }

    private let a = ServiceSpec(name: "a", version: 1, instances: 2)

    /// A service with all that it can have.
    private var rich: ServiceSpec {
        var spec = ServiceSpec(name: "web", version: 3, instances: 4)
        spec.placement.labels = [NodeLabel("disk", "ssd")]
        (spec.placement.spread, spec.placement.near, spec.placement.apart) = ("zone", ["a"], ["b", "web"])
        (spec.placement.processors, spec.placement.memory) = (500, 1 << 30)
        var program = ServiceProgram(words: ["/bin/web", "--port", "{port}"])
        (program.variables, program.health) = (["MODE": "", "B": "2"], .http(path: "/health"))
        spec.program = program
        (spec.release.strategy, spec.release.minAvailable) = (.canary, 0)
        (spec.release.watch, spec.release.failuresMax) = (.seconds(3), 0)
        (spec.timeouts.start, spec.timeouts.stop) = (.seconds(5), .zero)
        spec.after = ["a"]
        return spec
    }

    @Test("who replaces another revision than the newest is refused, and who asks for the same again is not")
    func revisions() throws {
        var bench = try bench()
        #expect(try bench.apply(blueprint(0, a)) == nil)
        let known = try #require(bench.state.services.blueprint(named: "default"))
        #expect(known.revision == 1 && known.changedAt == bench.time)
        var more = a
        more.instances = 5
        #expect(try bench.apply(blueprint(0, more)) == .staleBlueprint)
        #expect(try bench.apply(blueprint(0, a)) == nil, "an answer was lost")
        #expect(try bench.apply(blueprint(1, more)) == nil)
        #expect(bench.state.services.spec(of: "a")?.instances == 5)
        #expect(bench.state.services.releases["a"]?.revision == 1, "the same version runs as before")
        #expect(try bench.apply(blueprint(0, a, name: "other")) == .invalidBlueprint, "a name is in one of them")
        #expect(try bench.apply(blueprint(2)) == nil)
        #expect(bench.state.services.spec(of: "a") == nil)
        #expect(bench.state.services.blueprints.isEmpty, "nothing is left of it")
        #expect(try bench.apply(blueprint(0, a, name: "other")) == nil, "the name is free again")
    }

    @Test("limits hold for all blueprints together")
    func limits() throws {
        var bench = try bench()
        let many = (1...Blueprint.servicesMax).map { ServiceSpec(name: "\(10_000 + $0)", version: 1, instances: 20) }
        func apply(_ specs: [ServiceSpec], _ name: String) throws -> ManagementStateMachine.Refusal? {
            try bench.apply(.changeServices(.apply(Blueprint(name: name, revision: 0, services: specs))))
        }
        #expect(try apply(Array(many.dropLast()), "most") == nil)
        #expect(try apply([a, rich], "more") == .invalidBlueprint)
        var large = a
        large.instances = 21
        #expect(try apply([large], "more") == .invalidBlueprint)
        #expect(try apply([a], "more") == nil)
    }

    @Test("what a manager says of a release that is over, or after another one leads, changes nothing")
    func formerManagers() throws {
        var bench = try bench()
        try bench.apply(blueprint(0, a))
        #expect(try bench.apply(.changeServices(.lead(term: 5))) == nil)
        try bench.apply(.changeServices(.steer(service: "a", .finish, revision: 9, reason: "")))
        #expect(bench.state.services.releases["a"]?.isDone == false)
        try bench.apply(.changeServices(.steer(service: "a", .finish, revision: 1, reason: "")))
        #expect(bench.state.services.releases["a"]?.isDone == true)
        let place = ServiceChange.place(InstancePlacement(service: "a", revision: 1, node: NodeID(1), reason: ""))
        #expect(try bench.apply(.changeServices(.lead(term: 4)), .changeServices(place)) == .formerLeader)
        #expect(bench.state.services.instanceCount == 0)
        #expect(try bench.apply(.changeServices(.lead(term: 5)), .changeServices(place)) == nil)
        #expect(bench.state.services.instanceCount == 1 && bench.state.services.leaderTerm == 5)
    }

    @Test(
        "an atomic blueprint that goes back leaves alone what another one has, and one that was steered by hand stays")
    func restoring() throws {
        for isSteered in [false, true] {
            var bench = try bench()
            var (b, next) = (a, a)
            (b.name, next.version) = ("b", 2)
            func apply(_ specs: [ServiceSpec], _ name: String = "default") throws {
                let revision = bench.state.services.blueprint(named: name)?.revision ?? 0
                var blueprint = Blueprint(name: name, revision: revision, services: specs)
                blueprint.isAtomic = true
                #expect(try bench.apply(.changeServices(.apply(blueprint))) == nil)
            }
            try apply([a, b])
            try bench.apply(.changeServices(.steer(service: "a", .finish, reason: "")))
            try apply([next])
            try apply([b], "other")
            if isSteered { try bench.apply(.changeServices(.steer(service: "a", .undo, reason: "by hand"))) }
            let revision = try #require(bench.state.services.blueprint(named: "default")).revision
            try bench.apply(.changeServices(.restore(blueprint: "default", revision: revision, reason: "r")))
            let services = bench.state.services
            #expect(services.blueprint(named: "default")?.services == [a] && services.violation == nil)
            #expect(services.releases["b"]?.blueprint == "other")
            #expect(services.releases["a"]?.note == (isSteered ? "by hand" : "r"))
        }
    }

    @Test("a blueprint is refused whole, and all that is wrong with it is told with its place")
    func problems() throws {
        var bad = ServiceSpec(name: "b", version: 0, instances: 10_001)
        bad.placement.near = ["b"]
        bad.timeouts.start = .zero
        var program = ServiceProgram(words: [])
        (program.variables, program.health) = (["1A": ""], .http(path: "health"))
        var c = ServiceSpec(name: "c", version: 1, instances: 1)
        c.program = program
        let blueprint = Blueprint(name: "x y", revision: 0, services: [a, a, bad, c])
        #expect(
            blueprint.problems.map(\.place) == [
                "name", "services.a", "services.b.version", "services.b.instances", "services.b.near",
                "services.b.timeouts.start", "services.c.command", "services.c.variables", "services.c.health",
                "services.c.health",
            ])
        var bench = try bench()
        #expect(try bench.apply(.changeServices(.apply(blueprint))) == .invalidBlueprint)
        #expect(bench.state.services.isEmpty)
        var (first, second) = (a, c)
        (first.after, second.after, second.program) = (["c"], ["a"], nil)
        #expect(
            Blueprint(name: "x", revision: 0, services: [first, second]).problems.map(\.message) == [
                "they wait for each other: a, c, a"
            ])
        #expect(Blueprint(name: "x", revision: 0, services: [rich]).problems.isEmpty)
        var many = Blueprint(
            name: "x", revision: 0,
            services: ["a", "b", "c"].map { name in
                ServiceSpec(name: name, version: 1, instances: ServiceSpec.instancesMax)
            })
        #expect(many.problems.map(\.place) == ["services"], "20,000 instances are the most")
        many.services = [a, c, a].map { spec in
            var spec = spec
            spec.program = nil
            return spec
        }
        #expect(many.problems.map(\.place) == ["services.a"], "as no reader of files makes it")
        (first.placement.processors, first.release.watch, first.after) = (.max, .seconds(Int64.max), [])
        #expect(Blueprint(name: "x", revision: 0, services: [first]).problems.count == 2)
    }

    @Test("a fleet with nodes that do not know services has none, and its snapshots are those of before")
    func olderFleet() throws {
        var bench = try Bench(nodes: 3)
        let before = bench.state.serialize()
        #expect(try bench.apply(blueprint(0, a)) == .featureLevelUnsupported)
        #expect(try bench.apply(.changeServices(.offer(on: NodeID(1), ServiceOffer()))) == .featureLevelUnsupported)
        #expect(bench.state.serialize() == before)
    }

    @Test("what is said of an instance that has ended, or that nobody wants any more, changes nothing")
    func staleChanges() throws {
        var bench = try bench()
        try bench.apply(blueprint(0, a))
        func place(_ service: String, _ revision: UInt64, on node: UInt64 = 1, lease: Duration? = nil)
            -> ManagementOperation
        {
            .changeServices(
                .place(
                    InstancePlacement(
                        service: service, revision: revision, node: NodeID(node), lease: lease, reason: "here")))
        }
        try bench.apply(place("a", 1), place("b", 1), place("a", 2), place("a", 1, on: 9))
        #expect(bench.state.services.instances.map(\.number) == [1])
        try bench.apply(place("a", 1, lease: .seconds(1)))
        #expect(bench.state.services.instanceCount == 1, "one that is to be alone comes when the others have ended")
        let report = ServiceChange.report(instance: 1, phase: .ready, address: "host:1", starts: 1, reason: "")
        try bench.apply(.changeServices(report))
        #expect(bench.state.services.endpoints(of: "a").map(\.address) == ["host:1"])
        try bench.apply(.changeServices(.stop(instance: 1, reason: "enough")))
        #expect(bench.state.services.endpoints(of: "a").isEmpty)
        try bench.apply(.changeServices(report))
        #expect(bench.state.services[1]?.phase == .stopping, "its node may have said so before it heard")
        try bench.apply(.changeServices(.ended(instance: 1)), .changeServices(.ended(instance: 1)))
        #expect(try bench.apply(.changeServices(report)) == nil && bench.state.services.instanceCount == 0)
    }

    @Test("all changes and the whole state survive their encoding, and what is unknown stops the group")
    func encoding() throws {
        let offer = ServiceOffer(
            services: [WorkflowType("a", version: 1)], runsPrograms: true, processors: 2_000, memory: 1 << 33)
        let changes: [ServiceChange] = [
            .offer(on: NodeID(1), offer), .apply(Blueprint(name: "default", revision: 0, services: [a, rich])),
            .place(
                InstancePlacement(service: "a", revision: 1, node: NodeID(1), lease: .zero, reason: "r", replaced: nil)),
            .report(instance: 1, phase: .failed, address: nil, starts: 3, reason: "no queue"),
            .place(InstancePlacement(service: "a", revision: 1, node: NodeID(1), reason: "", replaced: 1)),
            .report(instance: 2, phase: .ready, address: "", starts: 1, reason: ""),
            .place(InstancePlacement(service: "a", revision: 1, node: NodeID(1), reason: "", replaced: 2)),
            .steer(service: "a", .pause, reason: "night"), .stop(instance: 2, reason: "moved"),
        ]
        var bench = try bench()
        let others: [ServiceChange] = [
            .resize(service: "a", instances: 3, reason: "r"), .restore(blueprint: "default", revision: 9, reason: "r"),
            .lead(term: 0), .steer(service: "a", .undo, revision: 3, reason: ""), .forget(instance: 0),
            .ended(instance: .max),
        ]
        for change in changes + others {
            let operation = ManagementOperation.changeServices(change)
            #expect(try ManagementOperation(operation.encoded) == operation)
        }
        for change in changes { #expect(try bench.apply(.changeServices(change)) == nil, "\(change)") }
        #expect(bench.state.services[2]?.failures == [NodeID(1)] && bench.state.services[3]?.relieved == 2)
        let bytes = bench.state.serialize()
        let restored = try ManagementState(decoding: bytes)
        #expect(restored.serialize() == bytes && restored.services.instances == bench.state.services.instances)
        #expect(restored.services.releases == bench.state.services.releases)
        #expect(restored.services.blueprints == bench.state.services.blueprints)
        var operation = ManagementOperation.changeServices(.forget(instance: 1)).encoded
        for body in [[], [0x50, 1], operation.body + [0x30, 1]] as [[UInt8]] {
            operation.body = body
            #expect(throws: ApplyError.self) { try ManagementOperation(operation) }
        }
    }

    @Test("the bytes of a blueprint and of an instance's report are those that were written down")
    func goldenBytes() {
        func text(_ change: ServiceChange) -> String {
            ManagementOperation.changeServices(change).encoded.body.map { byte in
                (byte < 16 ? "0" : "") + String(byte, radix: 16)
            }.joined()
        }
        #expect(
            text(.report(instance: 7, phase: .ready, address: "h:1", starts: 1, reason: ""))
                == "3a0b080710021a03683a312001")
        #expect(text(.ended(instance: 7)) == "4007")
        let blueprint = Blueprint(name: "default", revision: 2, services: [rich])
        #expect(
            text(.apply(blueprint)) == "0a89010a0764656661756c7410021a7c0a0377656210031804220b0a046469736b1203737364"
                + "2a047a6f6e653201613a01623a0377656240f40348808080800452330a082f62696e2f7765620a062d2d706f72740a067b70"
                + "6f72747d12060a014212013212060a044d4f444522072f6865616c7468580260006880f882ad167880c8afa0258a01016190"
                + "0101")
    }
}
