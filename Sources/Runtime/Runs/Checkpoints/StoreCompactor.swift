import FlotillaIO

/// Frees the space of deleted rows and history. RocksDB compacts only as it is written to, which a full disk prevents.
///
/// A compaction can take minutes, so it has a thread of its own.
final class StoreCompactor: Sendable {
    typealias KeyRange = (start: [UInt8], end: [UInt8])

    private struct Work {
        /// About the bytes on disk that were deleted since the last compaction began, and their value at the last check.
        var waste: (bytes: UInt64, checked: UInt64) = (0, 0)
        var isDue = false
        var isPaused = false
        var isRunning = false
    }

    /// Less waste than this, plus a fifth of the store, is not worth a compaction.
    private static let slackBytes: UInt64 = 8 << 20
    /// Each measured range can cost a read.
    private static let samplesMax = 64

    private let work = Lock(Work())
    /// Held during a compaction.
    private let running = Lock(())
    private let database: RocksDatabase
    private let family: Int

    init(_ database: RocksDatabase, family: Int) { (self.database, self.family) = (database, family) }

    /// Estimates the size of ranges from a sample, before they are deleted. Blocks.
    func size(of ranges: [KeyRange]) -> UInt64 {
        let step = ranges.count / Self.samplesMax + 1
        return stride(from: 0, to: ranges.count, by: step).reduce(0) { total, place in
            // RocksDB counts the blocks whose index key is in the range, and that key can be anywhere before the next entry.
            let next = try? database.cursor(in: family, from: ranges[place].end).next()?.key
            return total + UInt64(step)
                * database.size(from: ranges[place].start, before: next ?? ranges[place].end, in: family)
        }
    }

    /// Blocks.
    func noteDeleted(_ bytes: UInt64) {
        let waste = work.withLock { work -> UInt64? in
            work.waste.bytes += bytes
            guard work.waste.bytes - work.waste.checked > Self.slackBytes / 8 else { return nil }
            work.waste.checked = work.waste.bytes
            return work.waste.bytes
        }
        guard let waste else { return }
        let total = database.size(from: [0], before: Array(repeating: 0xFF, count: 32), in: family)
        if waste > Self.slackBytes + total / 5 { request() }
    }

    func request() { work.withLock { $0.isDue = true } }

    /// Ends a pause, and begins a compaction if one is due.
    func resume() {
        let mustStart = work.withLock { work in
            work.isPaused = false
            return work.isDue && !exchange(&work.isRunning, with: true)
        }
        guard mustStart else { return }
        let hasStarted = runOnNewThread(name: "flotilla-tidy") { [self] in
            running.withLock { _ in
                // A pass does not reach a level that RocksDB adds meanwhile. Otherwise the second has little to do.
                while takeTurn() { for _ in 0..<2 { database.compact(family) } }
            }
        }
        if !hasStarted { work.withLock { $0.isRunning = false } }
    }

    private func takeTurn() -> Bool {
        work.withLock { work in
            work.isRunning = work.isDue && !work.isPaused
            if work.isRunning { (work.isDue, work.waste) = (false, (0, 0)) }
            return work.isRunning
        }
    }

    /// Interrupts a compaction, which stays due. The database is then left alone until `resume`. Blocks.
    func pause() {
        let isRunning = work.withLock { work in
            (work.isPaused, work.isDue) = (true, work.isDue || work.isRunning)
            return work.isRunning
        }
        if isRunning { database.withoutCompactions { running.withLock { _ in } } }
    }
}
