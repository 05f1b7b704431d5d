import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaFleet
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Rollouts in the management state")
struct ServiceRolloutStateTests {
    private struct Fleet {
        var state = ManagementState()
        var release: ServiceRelease? { state.services.releases["a"] }

        init(level: UInt32 = FeatureLevel.release3) { state.featureLevel = level }

        mutating func change(_ change: ServiceChange) throws {
            let operation = ManagementOperation.changeServices(change)
            #expect(try ManagementOperation(operation.encoded) == operation)
            _ = try state.change(change, time: 1)
            #expect(state.services.violation == nil)
            #expect(try ManagementState(decoding: state.serialize()).services.releases == state.services.releases)
        }

        mutating func apply(_ specs: ServiceSpec...) throws {
            let revision = state.services.blueprints["default"]?.revision ?? 0
            try change(.apply(Blueprint(name: "default", revision: revision, services: specs)))
        }

        mutating func steer(_ steps: ServiceChange.ReleaseStep...) throws {
            for step in steps { try change(.steer(service: "a", step, reason: "")) }
        }
    }

    private func program(_ version: UInt32, memory: UInt64 = 0, instances: Int = 2) -> ServiceSpec {
        var spec = ServiceSpec(name: "a", version: version, instances: instances)
        (spec.program, spec.placement.memory) = (ServiceProgram(words: ["web"]), memory)
        return spec
    }

    @Test("a program's new memory limit starts a rollout, but not while older nodes apply the same command")
    func memory() throws {
        for level in [FeatureLevel.release2, FeatureLevel.release3] {
            var fleet = Fleet(level: level)
            try fleet.apply(program(1, memory: 100))
            try fleet.steer(.finish)
            try fleet.apply(program(1, memory: 200))
            #expect(fleet.release?.isWatched == (level == FeatureLevel.release3))
        }
    }

    @Test("a rollback restores the whole spec, and only the version and program while there are older nodes")
    func wholeSpec() throws {
        for level in [FeatureLevel.release2, FeatureLevel.release3] {
            var fleet = Fleet(level: level)
            var bad = program(2, memory: 20, instances: 5)
            (bad.placement.labels, bad.timeouts.start) = ([NodeLabel("gpu", "yes")], .seconds(1))
            try fleet.apply(program(1, memory: 200))
            try fleet.steer(.finish)
            try fleet.apply(bad)
            try fleet.steer(.undo)
            bad.version = 1
            #expect(fleet.release?.described == (level == FeatureLevel.release3 ? program(1, memory: 200) : bad))
            #expect(fleet.release?.cause == (level == FeatureLevel.release3 ? .rollback : .change))
        }
    }

    @Test("a rollback creates no dependency cycle")
    func cycle() throws {
        var fleet = Fleet()
        var (a, b) = (program(1, memory: 200), ServiceSpec(name: "b", version: 1, instances: 1))
        a.after = ["b"]
        try fleet.apply(a, b)
        try fleet.steer(.finish)
        b.after = ["a"]
        try fleet.apply(program(2), b)
        try fleet.steer(.undo)
        #expect(fleet.release?.described == program(1, memory: 200))
    }

    @Test("a version that is applied during a rollback falls back to the restored one", arguments: [false, true])
    func duringRollback(wasFinished: Bool) throws {
        var fleet = Fleet()
        try fleet.apply(program(1))
        try fleet.steer(.finish)
        try fleet.apply(program(2))
        if wasFinished { try fleet.steer(.finish) }
        try fleet.steer(.undo)
        try fleet.apply(program(3))
        #expect(fleet.release?.isWatched == true)
        try fleet.steer(.undo)
        #expect(fleet.release?.described == program(1))
    }

    @Test("an earlier version that is applied again is watched like a new one")
    func reverted() throws {
        var fleet = Fleet()
        for version: UInt32 in [1, 2, 1] {
            try fleet.apply(program(version))
            #expect(fleet.release?.isWatched == (fleet.state.services.lastRevision > 1))
            try fleet.steer(.finish)
        }
    }

    @Test(
        "a restart does not take the previous version's place as the target of a rollback",
        arguments: [[.restart, .finish], [.restart, .undo], [.restart, .restart, .finish]]
            as [[ServiceChange.ReleaseStep]])
    func restart(steps: [ServiceChange.ReleaseStep]) throws {
        var fleet = Fleet()
        for version: UInt32 in [1, 2] {
            try fleet.apply(program(version))
            try fleet.steer(.finish)
        }
        for step in steps { try fleet.steer(step) }
        #expect(fleet.release?.described == program(2) && fleet.release?.isWatched == false)
        try fleet.steer(.undo)
        #expect(fleet.release?.described == program(1))
        try fleet.steer(.pause)
        #expect(throws: ManagementRefused.self) { try fleet.steer(.restart) }
    }

    @Test("what older nodes cannot read is refused until all are upgraded")
    func gates() throws {
        var (moved, timed) = (program(1), program(1))
        moved.program?.directory = "/srv"
        timed.program?.timing.delay = .seconds(1)
        var (old, new) = (Fleet(level: FeatureLevel.release2), Fleet())
        try old.apply(program(1))
        let before = old.state.serialize()
        for spec in [moved, timed, program(1, instances: 0)] {
            #expect(throws: ManagementRefused.self) { try old.apply(spec) }
            try new.apply(spec)
        }
        #expect(throws: ManagementRefused.self) { try old.steer(.restart) }
        #expect(old.state.serialize() == before)
    }

    @Test("a version that is applied again during its rollback is watched")
    func reappliedInRollback() throws {
        var fleet = Fleet(level: FeatureLevel.release4)
        for version: UInt32 in [1, 2] {
            try fleet.apply(program(version))
            try fleet.steer(.finish)
        }
        try fleet.steer(.undo)
        try fleet.apply(program(2))
        #expect(fleet.release?.cause == .change && fleet.release?.isWatched == true)
    }
}
