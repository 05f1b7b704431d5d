import FlotillaRaft

/// Knows how long the log's small writes take lately, and so whether the loop may wait for the next one: on a fast disk
/// waking the log's thread, and being woken by it, takes as long as the write.
struct WritePace {
    /// Larger batches go to the thread, so that the loop prepares the next one meanwhile.
    static let bytesMax = 8 << 10
    /// Disks whose writes take longer on average are left to the thread.
    static let meanMax: Duration = .microseconds(500)
    /// A disk that has taken so long once may do so again, and heartbeats would wait for it.
    static let stall: Duration = .milliseconds(50)
    static let distrust: Duration = .seconds(600)

    /// A disk has to show that it is fast.
    private var meanNanoseconds = nanoseconds(meanMax * 4)
    private var stalledAt: ContinuousClock.Instant?
    /// How many bytes the log takes before it has to grow, or to look at the disk.
    var room = 0

    mutating func note(from start: ContinuousClock.Instant, to end: ContinuousClock.Instant) {
        meanNanoseconds += (Self.nanoseconds(end - start) - meanNanoseconds) / 16
        if end - start >= Self.stall { stalledAt = end }
        if let time = stalledAt, end - time >= Self.distrust { stalledAt = nil }
    }

    /// Whether the batch only overwrites a few blocks, so that the file system has no metadata to write.
    func isSmall(_ batch: LogBatch) -> Bool {
        var left = min(room, Self.bytesMax)
        for write in batch.writes {
            left -= write.entries.reduce(LogHeads.writeSizeBound) { $0 + $1.payload.count + LogHeads.entrySizeBound }
            guard left >= 0, write.snapshot == nil, !write.isRemoved else { return false }
        }
        return true
    }

    var isFast: Bool { stalledAt == nil && meanNanoseconds <= Self.nanoseconds(Self.meanMax) }

    /// A `Duration` multiplies and divides by generic code, which would take a hundredth of a lonely commit's time.
    private static func nanoseconds(_ duration: Duration) -> Double {
        let (seconds, attoseconds) = duration.components
        return Double(seconds) * 1e9 + Double(attoseconds) / 1e9
    }
}

extension DiskLog {
    /// See `WritePace.room`.
    var roomAtHand: Int {
        guard shortage == nil, unwritten.isEmpty, let last = segments.last, last.end - preludeEnd < segmentSizeLimit
        else {
            return 0
        }
        let inFile = Int(last.fileBytes) - Int(last.end) - LogFormat.reservedBytes - LogFormat.sealBytes
        return min(inFile, Int(growth) - Int(clamping: unmeasuredBytes), payloadFileLimit)
    }
}
