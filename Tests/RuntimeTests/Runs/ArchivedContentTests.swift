import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// What is large of runs that have ended leaves the state, as state machines do it.
@Suite struct ArchivedContentTests {
    private static func large(_ letter: Character, _ bytes: Int = 20_000) -> String {
        "\"" + String(repeating: letter, count: bytes) + "\""
    }

    private static func key(_ id: String, _ name: ByteText) -> CheckpointKey {
        CheckpointKey(
            run: CheckpointRun(group: .underTest, run: RunKey("default", id), runID: Bench.address(id).runID),
            name: name)
    }

    /// Runs that have ended one after the other, with a large input, a large result of a step and a large output.
    private func bench(_ ids: [String]) throws -> Bench {
        var bench = Bench()
        try bench.apply([Bench.register(1)])
        for id in ids {
            bench.time += 10
            try bench.apply([Bench.start(id, input: Self.large("i"))])
            let steps = [("small", "1"), ("large", Self.large("s")), ("$own", Self.large("o"))]
            for (name, value) in steps {
                bench.time += 10
                try bench.apply(
                    [.recordStep(Bench.address(id), StepKey(name, 0), value: Array(value.utf8))], epoch: 1)
            }
            bench.time += 10
            try bench.apply([.finishRun(Bench.address(id), .success(Array(Self.large("r").utf8)))], epoch: 1)
        }
        return bench
    }

    private func archive(_ bench: inout Bench, keeping bytes: UInt64 = 0) throws -> OperationResult? {
        try bench.apply([.archiveEnded(keptBytes: bytes)]).result
    }

    @Test("of those that ended first it leaves before others, until the rest is small enough; runs that go on keep all")
    func order() throws {
        var bench = try bench(["a", "b", "c"])
        try bench.apply([Bench.start("d", input: Self.large("i"))])
        let one = bench.machine.state.archivableBytes / 3
        #expect(one == 3 * 20_002)
        #expect(try archive(&bench, keeping: UInt64(2 * one)) == OperationResult())
        #expect(bench.machine.run("a")?.input == [] && bench.machine.run("a")?.output == [])
        #expect(bench.machine.run("a")?.inputBytes == 20_002 && bench.machine.run("a")?.outputBytes == 20_002)
        #expect(bench.machine.run("a")?.steps.sorted().map(\.key.name) == ["$own", "small"])
        #expect(bench.machine.run("a")?.isArchived(StepKey("large", 0)) == true)
        #expect(bench.machine.run("b")?.input.count == 20_002 && bench.machine.state.archivableBytes == 2 * one)
        #expect(try archive(&bench) == OperationResult() && bench.machine.state.archivableBytes == 0)
        #expect(bench.machine.run("d")?.input.count == 20_002)
        // What is left of a run is not looked at again.
        let hash = bench.machine.stateHash
        #expect(try archive(&bench) == OperationResult() && bench.machine.stateHash == hash)
        #expect(bench.machine.state.check() == nil)
    }

    @Test("the history has it, a snapshot says so, and a member that lags is brought it")
    func history() async throws {
        var bench = try bench(["a"])
        let run = try #require(bench.machine.run("a"))
        _ = try archive(&bench)
        bench.machine.didApplyBatch()
        let state = bench.machine.snapshotView().serialize()
        #expect(state.count < 2 * 20_002, "only the step of Flotilla's own is there")
        let lagging = WorkflowStateMachine()
        let companion = CheckpointCompanion(group: .underTest, journal: lagging.checkpoints)
        func question() throws -> [UInt8]? {
            try companion.question(for: state, formatVersion: WorkflowStateMachine.formatVersion)
        }
        let source = CheckpointCompanion(group: .underTest, journal: bench.machine.checkpoints)
        while let asked = try question() { try companion.take(try source.answer(to: asked)) }
        try lagging.restore(state, formatVersion: WorkflowStateMachine.formatVersion)
        #expect(lagging.stateHash == bench.machine.stateHash)
        // Or the next command would take other runs there.
        #expect(lagging.state.archivableBytes == bench.machine.state.archivableBytes && lagging.state.check() == nil)
        for machine in [bench.machine, lagging] {
            let kept = try #require(machine.run("a"))
            let whole = try await machine.checkpoints.withContent(kept, as: Self.key("a", "").run)
            #expect(whole.input == run.input && whole.output == run.output && whole.content == nil)
        }
    }

    @Test("another start of the id finds the run where its input is the same, and is refused where it is another")
    func starts() throws {
        var bench = try bench(["a"])
        _ = try archive(&bench)
        #expect(try bench.apply([Bench.start("a", run: 2, input: Self.large("i"))]).result?.wasDone == true)
        #expect(try bench.apply([Bench.start("a", run: 2, input: Self.large("j"))]).refusal == .conflict)
        #expect(try bench.apply([Bench.start("a", run: 2, input: "")]).refusal == .conflict)
    }

    @Test("a fork brings the input along, and no more leaves than it can bring")
    func forks() throws {
        var bench = Bench()
        try bench.apply([Bench.register(1)])
        try bench.apply([Bench.start("a", input: Self.large("i", 3 << 20))])
        for number in 0..<3 as Range<UInt64> {
            bench.time += 10
            let value = Array(Self.large("s", 2 << 20).utf8)
            try bench.apply([.recordStep(Bench.address("a"), StepKey("s", number), value: value)], epoch: 1)
        }
        try bench.apply([.finishRun(Bench.address("a"), .success([1]))], epoch: 1)
        _ = try archive(&bench)
        let run = try #require(bench.machine.run("a"))
        #expect(run.inputBytes > 3 << 20 && run.input.isEmpty)
        #expect(run.archivedStepCount == 2 && run.steps.sorted().map(\.key.occurrence) == [2])
        let origin = ForkRun.Origin(source: Bench.address("a"), step: StepKey("s", 2))
        var start = WorkflowOperation.StartRun(
            workflowID: "b", runID: RunID(high: 7, low: 2), type: Bench.type, input: [], contentType: "")
        let archive = ForkArchive(
            series: [ForkArchive.Series(name: "s", end: 2)], before: run.steps[StepKey("s", 2)]?.recordedAt ?? 0)
        let refused = try bench.apply([.fork(ForkRun(origin: origin, start: start, archive: archive))])
        #expect(refused.refusal == .outdatedFork)
        start.input = [7]
        #expect(
            try bench.apply([.fork(ForkRun(origin: origin, start: start, archive: archive))]).result?.runID
                == start.runID)
        #expect(bench.machine.run("b")?.input == [7])
    }

    @Test("a run that is removed takes it along")
    func removal() throws {
        var bench = try bench(["a"])
        _ = try archive(&bench)
        bench.machine.didApplyBatch()
        func records() throws -> Int {
            try bench.machine.checkpoints.withStore { store throws(LogError) in
                var count = 0
                for name in ["$input", "$output", "$step/large"] as [ByteText] {
                    count += try store.history(of: Self.key("a", name), from: 0, limit: 9, bytesMax: .max).count
                }
                return count
            }
        }
        #expect(try records() == 3)
        try bench.apply([.pruneRun(workflowID: "a")])
        bench.machine.didApplyBatch()
        #expect(try records() == 0)
    }

    @Test("the operation comes out of its encoding as it went in")
    func coding() throws {
        let operation = WorkflowOperation.archiveEnded(keptBytes: 5)
        #expect(try WorkflowOperation(operation.encoded) == operation)
        #expect(operation.subject == nil)
    }
}
