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
    private static let samplesMax = 256

    private let work = Lock(Work())
    /// Held during a compaction.
    private let running = Lock(())
    private let database: RocksDatabase
    private let family: Int

    init(_ database: RocksDatabase, family: Int) { (self.database, self.family) = (database, family) }

    /// Estimates the size of deleted ranges from a sample. Blocks.
    func noteDeleted(_ ranges: [KeyRange]) {
        guard !ranges.isEmpty else { return }
        let step = (ranges.count - 1) / Self.samplesMax + 1
        let bytes = stride(from: 0, to: ranges.count, by: step).reduce(0) { $0 + size(of: ranges[$1]) }
        let waste = work.withLock { work -> UInt64? in
            work.waste.bytes += bytes * UInt64(step)
            guard work.waste.bytes - work.waste.checked > Self.slackBytes / 8 else { return nil }
            work.waste.checked = work.waste.bytes
            return work.waste.bytes
        }
        if let waste, waste > Self.slackBytes + size(of: ([0], Array(repeating: 0xFF, count: 32))) / 5 { request() }
    }

    private func size(of range: KeyRange) -> UInt64 { database.size(from: range.start, before: range.end, in: family) }

    func request() { work.withLock { $0.isDue = true } }

    /// Ends a pause, and begins a compaction if one is due.
    func resume() {
        let mustStart = work.withLock { work in
            work.isPaused = false
            return work.isDue && !exchange(&work.isRunning, with: true)
        }
        guard mustStart else { return }
        let hasStarted = runOnNewThread(name: "flotilla-tidy") { [self] in
            running.withLock { _ in while takeTurn() { database.compact(family) } }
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
