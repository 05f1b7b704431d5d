import FlotillaIO
import FlotillaRaft

/// Feeds the log store: one batch of all groups is being made durable while the next one fills. There is never a
/// second fsync outstanding. Confined to the scheduler's loop.
struct LogWriter {
    let store: any LogStore
    let worker: any Worker
    let loop: any Loop
    private let writesOnLoop: Bool

    private var filling: [GroupOutput.Write] = []
    /// The disk had no room for what fills; it is tried again when that is asked for.
    private(set) var isStalled = false
    private(set) var isWriting = false
    private(set) var batches: UInt64 = 0
    private(set) var entries: UInt64 = 0
    /// What the store said last; see `LogStore.shortage`.
    let shortage = Lock<LogError?>(nil)
    let knowsRoom: Bool
    let disk: DiskLogStore?

    init(store: any LogStore, worker: any Worker, loop: any Loop, writesOnLoop: Bool) {
        self.writesOnLoop = writesOnLoop
        self.store = store
        self.worker = worker
        self.loop = loop
        disk = store as? DiskLogStore
        knowsRoom = disk?.knowsRoom ?? false
    }

    var isIdle: Bool { !isWriting && filling.isEmpty }

    mutating func add(_ writes: [GroupOutput.Write]) { filling += writes }

    /// Hands the filled batch to the disk unless one is on its way. Core by core, what is in flight is bounded by
    /// `RaftOptions.maxUncommittedBytes`, and so is the batch that fills.
    /// - Parameter completion: called on the loop with the writes that are durable now, or with the failure.
    mutating func startIfIdle(
        then completion: @escaping @Sendable ([GroupOutput.Write], LogError?) -> Void
    ) {
        guard !isWriting, !isStalled, !filling.isEmpty else { return }
        isWriting = true
        var taken: [GroupOutput.Write] = []
        swap(&taken, &filling)
        var batch = LogBatch()
        batch.writes.reserveCapacity(taken.count)
        for write in taken {
            batch.writes.append(write.record)
        }
        if writesOnLoop, store.isQuick(batch) {
            // The pass applies what is committed first, so that those who waited for it work during the write.
            return loop.execute { [store, batch, shortage, taken] in
                completion(taken, Self.write(batch, to: store, shortage))
            }
        }
        let failure = Lock<LogError?>(nil)
        worker.submit(
            { [store, batch, shortage] in
                let error = Self.write(batch, to: store, shortage)
                failure.withLock { $0 = error }
            },
            then: { [taken] in completion(taken, failure.withLock { $0 }) }, on: loop)
    }

    private static func write(_ batch: LogBatch, to store: any LogStore, _ shortage: Lock<LogError?>) -> LogError? {
        defer {
            let found = store.shortage()
            shortage.withLock { $0 = found }
        }
        do throws(LogError) { try store.write(batch) } catch { return error }
        return nil
    }

    /// Has the store look at the disk although nothing is written.
    func lookAtRoom(keeping snapshotBytes: UInt64, then completion: @escaping @Sendable () -> Void) {
        worker.submit(
            { [store, disk, shortage] in
                disk?.lookAtRoom(keeping: snapshotBytes)
                let found = store.shortage()
                shortage.withLock { $0 = found }
            },
            then: completion, on: loop)
    }

    mutating func didComplete(_ writes: [GroupOutput.Write]) {
        isWriting = false
        batches += 1
        for write in writes { entries += UInt64(write.record.entries.count) }
        if mutated(.dropsWritesThatFill) { filling = [] }
    }

    /// The disk is full and nothing was written: these go first when it is tried again.
    mutating func didStall(_ writes: [GroupOutput.Write]) {
        isWriting = false
        isStalled = true
        filling = writes + filling
    }

    mutating func endStall() { isStalled = false }
}
