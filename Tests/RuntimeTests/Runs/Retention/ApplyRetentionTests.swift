import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

@Suite("Retention at apply", .timeLimit(.minutes(5)))
struct ApplyRetentionTests {
    private static let none = WorkflowRetention(count: 0)
    private static let removeAll = WorkflowOperation.applyRetention(
        RetentionPolicy(finished: none, failed: none, idWindow: .seconds(10)), limit: 100)

    private func key(_ id: String) -> RunKey { RunKey("default", id) }

    /// Runs that have ended in this order. Those whose IDs begin with "f" have failed.
    private func bench(_ ids: [String]) throws -> Bench {
        var bench = Bench()
        try bench.apply([Bench.register(1)])
        for id in ids {
            bench.time += 1
            try bench.apply([Bench.start(id)])
            let failure = WorkflowFailure(type: "t", message: "m")
            let end: WorkflowOperation =
                id.hasPrefix("f")
                ? .finishRun(Bench.address(id), .failure(failure)) : .finishRun(Bench.address(id), .success([]))
            try bench.apply([end], epoch: 1)
        }
        return bench
    }

    private func left(_ bench: Bench) -> [String] {
        bench.machine.state.startOrder.elements.map(\.value.workflowID.text)
    }

    @Test("successes do not evict failures, which have their own age and count")
    func failures() throws {
        var bench = try bench(["f1", "f2", "f3", "a", "b", "c"])
        let policy = RetentionPolicy(
            finished: WorkflowRetention(age: .seconds(1), count: 1),
            failed: WorkflowRetention(age: .seconds(5), count: 2))
        try bench.apply([.applyRetention(policy, limit: 100)])
        #expect(left(bench) == ["f2", "f3", "c"])
        bench.time = 2_000_000_000
        try bench.apply([.applyRetention(policy, limit: 100)])
        #expect(left(bench) == ["f2", "f3"] && bench.machine.state.check() == nil)
        bench.time = 6_000_000_000
        try bench.apply([.applyRetention(policy, limit: 100)])
        #expect(left(bench) == [])
    }

    @Test(
        "the IDs of client libraries make room for others first, and only in a fleet that knows them",
        arguments: [false, true])
    func clientIDs(areKnown: Bool) throws {
        let generated = (1...4).map { ClientID.make($0, $0 << 40) }
        var bench = try bench(["order"] + generated)
        let policy = RetentionPolicy(finished: Self.none, failed: Self.none, rememberedIDsMax: 2)
        try bench.apply([.applyRetention(policy, limit: 1, knowsClientIDs: areKnown)])
        bench.time += 2_000_000_000
        try bench.apply([.applyRetention(policy, limit: 100, knowsClientIDs: areKnown)])
        let ids = bench.machine.state.rememberedIDs
        #expect(ids.count == 2 && ids.contains(key("order"), at: bench.time) == areKnown)
        #expect(ids.isWindowCutShort(at: bench.time) != areKnown)
        #expect(!ClientID.names("00000000-0000-8001-8000-010000000000"))
    }

    @Test("the operation of released versions counts failures with the others, frees the IDs and adds no bytes")
    func released() throws {
        var bench = try bench(["a", "f1", "b", "f2"])
        try bench.apply([.pruneFinished(keeping: WorkflowRetention(count: 2), limit: 100)])
        #expect(left(bench) == ["b", "f2"])
        var reader = ProtobufReader(bench.machine.snapshotView().serialize())
        while let field = try reader.next() {
            #expect(field <= 5)
            try reader.skip()
        }
        #expect(try bench.apply([Bench.start("a", run: 2)]).result?.turnedDown == nil)
    }

    @Test("a removed ID is turned down for its whole window, however often it is started, and is free afterwards")
    func window() throws {
        var bench = try bench(["a"])
        bench.time = 1_000_000_000
        try bench.apply([Self.removeAll])
        for time: Int64 in [1_000_000_000, 9_000_000_000, 10_999_999_999] {
            bench.time = time
            #expect(try bench.apply([Bench.start("a", run: 2, input: "\(time)")]).result?.turnedDown == .conflict)
        }
        bench.time = 11_000_000_000
        #expect(try bench.apply([Bench.start("a", run: 2)]).result?.runID == RunID(high: 7, low: 2))
    }

    @Test("a prune frees an ID that is only remembered, and no other")
    func prune() throws {
        var bench = try bench(["a", "b"])
        try bench.apply([Self.removeAll])
        #expect(try bench.apply([.pruneRun(workflowID: "a")]).result?.prunedCount == 1)
        #expect(try bench.apply([.pruneRun(workflowID: "a")]).refusal == .noSuchRun)
        #expect(try bench.apply([Bench.start("a", run: 2)]).result?.turnedDown == nil)
        #expect(try bench.apply([Bench.start("b", run: 3)]).result?.turnedDown == .conflict)
    }

    @Test("a restore remembers the IDs of all groups")
    func restore() throws {
        var (one, other) = (try bench(["a"]), try bench(["b"]))
        try one.apply([Self.removeAll])
        try other.apply([Self.removeAll])
        let ids = try MergedRuns([GroupID(20): one.machine.state, GroupID(21): other.machine.state]).state.rememberedIDs
        #expect(ids.contains(key("a"), at: one.time) && ids.contains(key("b"), at: one.time))
    }

    @Test("generated IDs and former executions are not remembered, but a UUID that the caller chose is")
    func generated() throws {
        let own = RunID(high: 7, low: 1)
        let chosen = RunID(high: 7, low: 2).description
        var bench = try bench([own.description, GeneratedID(group: .underTest, runID: own).text, "a~1", chosen])
        #expect(try bench.apply([Self.removeAll]).result?.prunedCount == 4)
        let ids = bench.machine.state.rememberedIDs
        #expect(ids.count == 1 && ids.contains(key(chosen), at: bench.time))
    }

    @Test("a run that is removed away from home is remembered there, and a repeated release does not undo a prune")
    func awayFromHome() throws {
        var (home, away) = (try TransferBench(20, slots: [key("a").slot]), try TransferBench(21))
        let run = RunID(high: 7, low: 1)
        _ = try home.reserve("a", run: 1, at: 21)
        _ = try away.start("a", .reserved(epoch: 1))
        try away.end("a")
        try away.bench.apply([Self.removeAll])
        away = try away.restarted()
        // The home still has the reservation, which `notReserved` would let the caller replace.
        #expect(try away.start("a", .reserved(epoch: 1)).result?.turnedDown == .conflict)
        #expect(try away.bench.apply([.pruneRun(workflowID: "a")]).refusal == .notHome)
        let release = TransferOperation.clearAddress(
            workflowID: "a", run, expiry: away.state.rememberedIDs.undeliveredExpiry(of: run, key("a")))
        try home.apply(release)
        try away.apply(.confirmRelease(workflowID: "a", run))
        #expect(away.state.rememberedIDs.isBlank)
        #expect(try home.reserve("a", run: 2, at: 21, instead: 1, of: 21).result?.turnedDown == .conflict)
        #expect(try home.bench.apply([.pruneRun(workflowID: "a")]).result?.prunedCount == 1)
        try home.apply(release)
        #expect(try home.start("a", run: 2).result?.runID == RunID(high: 7, low: 2))
    }

    @Test("a slot that comes back brings its IDs and addresses only after its earlier release, which would drop them")
    func slotComesBack() throws {
        let slot = key("a").slot
        let ids = [RememberedID(fingerprint: .init(key("a")), expiry: 100)]
        var home = try TransferBench(20, slots: [slot])
        try home.apply(.closeSlots([slot], epoch: 2, home: GroupID(21), instead: nil))
        #expect(try home.apply(.handOverIDs(epoch: 3, ids)).refusal == .notHome)
        let address = Transfers.Address(runID: RunID(high: 7, low: 1), group: GroupID(21), epoch: 1)
        let addresses = WorkflowOperation.transfer(.handOver(epoch: 3, [.init(key: key("a"), address: address)]))
        #expect(try home.bench.apply([addresses], level: FeatureLevel.release3).refusal == .notHome)
        for operation in [.releaseSlots([slot], epoch: 2), TransferOperation.handOverIDs(epoch: 3, ids)] {
            #expect(try home.apply(operation).refusal == nil)
        }
        try home.apply(.releaseSlots([slot], epoch: 2))
        try home.apply(.openSlots([slot], epoch: 3))
        #expect(try home.start("a").result?.turnedDown == .conflict)
    }

    private func isRemembered(_ id: String, afterRestoring groups: TransferBench...) throws -> Bool {
        try MergedRuns(Dictionary(uniqueKeysWithValues: groups.map { ($0.group, $0.state) }))
            .state.rememberedIDs.contains(key(id), at: 0)
    }

    /// Group 20 has closed the slot of the remembered ID "a", and group 21 has got the ID but has not opened the slot.
    private func unfinishedHandover() throws -> (old: TransferBench, new: TransferBench) {
        let slot = key("a").slot
        var (old, new) = (try TransferBench(20, slots: [slot]), try TransferBench(21))
        _ = try old.start("a")
        try old.end("a")
        try old.bench.apply([Self.removeAll])
        try old.apply(.closeSlots([slot], epoch: 2, home: new.group, instead: nil))
        try new.apply(.handOverIDs(epoch: 2, HandoverSource(old.state, of: old.group).rememberedIDs(in: [slot])))
        return (old, new)
    }

    @Test("a group that is sealed in the middle of a handover does not bring a pruned ID back, even through a backup")
    func sealedDuringHandover() throws {
        let slot = key("a").slot
        var (old, new) = try unfinishedHandover()
        try new.apply(.seal(epoch: 1))
        #expect(try new.apply(.openSlots([slot], epoch: 2)).refusal == .sealed)
        #expect(try isRemembered("a", afterRestoring: old, new))
        try old.apply(.openSlots([slot], epoch: 3))
        #expect(try old.bench.apply([.pruneRun(workflowID: "a")]).result?.prunedCount == 1)
        #expect(try !isRemembered("a", afterRestoring: old, new))
        #expect(try new.start("a", run: 2, .reserved(epoch: 3)).refusal == .sealed)
        #expect(try old.start("a", run: 2).result?.runID == RunID(high: 7, low: 2))
    }

    @Test("a backup does not bring a pruned ID back from a former home that has not released its slot")
    func prunedBeforeRelease() throws {
        var (old, new) = try unfinishedHandover()
        #expect(try isRemembered("a", afterRestoring: old, try TransferBench(21)))
        try new.apply(.openSlots([key("a").slot], epoch: 2))
        #expect(try isRemembered("a", afterRestoring: old, new))
        #expect(try new.bench.apply([.pruneRun(workflowID: "a")]).result?.prunedCount == 1)
        #expect(try !isRemembered("a", afterRestoring: old, new))
        #expect(try old.start("a", run: 2).result?.runID == nil)
    }

    @Test("a run that is removed while its slot is on the way to its own group is remembered there")
    func duringHandover() throws {
        let (slot, run) = (key("a").slot, RunID(high: 7, low: 1))
        var (old, new) = (try TransferBench(20, slots: [slot]), try TransferBench(21))
        _ = try old.reserve("a", run: 1, at: 21)
        _ = try new.start("a", .reserved(epoch: 1))
        try new.end("a")
        try new.apply(.handOver(epoch: 2, HandoverSource(old.state, of: old.group).entries(in: [slot])))
        try new.bench.apply([Self.removeAll])
        try new.apply(.openSlots([slot], epoch: 2))
        #expect(try new.start("a", run: 2).result?.turnedDown == .conflict)
        let expiry = new.state.rememberedIDs.undeliveredExpiry(of: run, key("a"))
        try new.apply(.clearAddress(workflowID: "a", run, expiry: expiry))
        try new.apply(.confirmRelease(workflowID: "a", run))
        #expect(try new.start("a", run: 2).result?.turnedDown == .conflict)
    }
}
