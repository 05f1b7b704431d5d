import FlotillaActors
import FlotillaIO
import FlotillaRaft
import Testing

@testable import FlotillaRuns
@testable import FlotillaValues
@testable import RuntimeTestSupport

/// Drives a machine as its group does: it loads before it applies, and fails the test if the loop would have read a row.
final class PagedBench {
    let store: any CheckpointStore
    private(set) var machine: WorkflowStateMachine
    private(set) var loads = 0
    private var index: UInt64 = 0
    var time: Int64 = 1_000_000_000

    var state: WorkflowState { machine.state }

    init(store: any CheckpointStore = MemoryCheckpointStore(), worker: any Worker = CallerWorker()) {
        self.store = store
        let journal = CheckpointJournal(
            worker: worker, rowWorker: CallerWorker(), loop: CallerLoop(), logger: .silent,
            onBlockingRead: { Issue.record("a run was not prefetched") }, makeStore: { store })
        machine = WorkflowStateMachine(group: .underTest, checkpoints: journal)
    }

    @discardableResult
    func apply(_ operation: WorkflowOperation, epoch: UInt64 = 0) throws -> Answer {
        index += 1
        let request = RequestID(client: .init(replica: ReplicaID(1), boot: 1), sequence: index, acknowledgedBelow: 0)
        let command = Command(
            kind: .workflow, featureLevel: FeatureLevel.newest, request: request, timestamp: time, ownerEpoch: epoch,
            operations: [operation.encoded])
        defer { machine.didApplyBatch() }
        if let answer = try machine.applyIfLoaded(command, at: LogIndex(index), time: time) { return answer }
        let outcome = Lock<Result<PagedStateMachine.Change, LogError>?>(nil)
        machine.load(for: [(command, LogIndex(index), time)]) { result in outcome.withLock { $0 = result } }
        try outcome.withLock { $0 }?.get()(machine)
        loads += 1
        return try #require(try machine.applyIfLoaded(command, at: LogIndex(index), time: time))
    }

    /// Adds completed runs `r1`, `r2` and so on, each with two values of a checkpoint, and stores them.
    func fill(_ numbers: ClosedRange<UInt64>, input: String = "1") throws {
        if state.knownTypes.isEmpty { try apply(Bench.register(1)) }
        for number in numbers {
            let address = Bench.address("r\(number)", run: number)
            try apply(Bench.start("r\(number)", run: number, input: input))
            for count: UInt64 in 0..<2 {
                try apply(.setCheckpoint(address, StepKey("c", count), value: [49]), epoch: 1)
            }
            try apply(.finishRun(address, .success([50])), epoch: 1)
        }
        try apply(.storeRuns(Array(numbers)))
    }

    /// Takes a snapshot that the log then names.
    @discardableResult
    func snapshot() -> [UInt8] {
        index += 1
        machine.retainSnapshot(at: LogIndex(index))
        defer { machine.releaseSnapshots(before: LogIndex(index)) }
        return machine.snapshotView().serialize()
    }

    func restart(from snapshot: [UInt8]) throws {
        machine = WorkflowStateMachine(group: .underTest, checkpoints: machine.checkpoints)
        try machine.decoder(snapshot, WorkflowSnapshot.formatVersion)(machine)
        machine.retainSnapshot(at: LogIndex(index))
        machine.didApplyBatch()
    }

    /// The state as a backup has it, which does not show where the runs are.
    func backup() throws -> [UInt8] {
        var (pieces, history) = (SnapshotPieces(WorkflowSnapshot(state, machine.checkpoints)), ExpectedHistory())
        var bytes: [UInt8] = []
        while let piece = try pieces.next(bytesMax: 1_000, of: .underTest, expecting: &history) { bytes += piece.bytes }
        let whole = try WorkflowSnapshot.state(from: bytes, formatVersion: WorkflowSnapshot.formatVersion)
        return WorkflowSnapshot(whole, machine.checkpoints).serialize()
    }

    /// The number of rows on disk.
    func rowCount() throws -> Int {
        try (0..<RowManifest.row(state.runs.stored.manifest.next, slot: 0)).count {
            try store.row($0, of: .underTest) != nil
        }
    }

    func list(_ filter: WorkflowFilter, _ order: ListOrder) throws -> [ListedRun] {
        var (runs, position): ([ListedRun], UInt64) = ([], order == .oldest ? 0 : .max)
        while true {
            let page = try RunSearch(filter, in: state)
                .list(in: state, namespace: "default", order: order, after: position, limit: 7)
            runs += page.runs
            if page.isAtEnd { return runs }
            position = page.position
        }
    }
}
