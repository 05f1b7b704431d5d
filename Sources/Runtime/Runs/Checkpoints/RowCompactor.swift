import FlotillaIO
import FlotillaRaft

/// A range of rows, and the bytes of those that are in use.
package struct RowSpan: Sendable {
    var rows: Range<UInt64>
    var bytes: UInt64
}

/// Gives the space of deleted rows back. RocksDB compacts only as it is written to, which a full disk prevents.
///
/// A compaction takes seconds, so it has a thread of its own while there is work.
final class RowCompactor: Sendable {
    private struct Work {
        var spans: [GroupID: ArraySlice<RowSpan>] = [:]
        var isRunning = false
    }

    /// Less waste than this, plus a quarter, is not worth a rewrite.
    private static let slackBytes: UInt64 = 8 << 20

    private let work = Lock(Work())
    /// Held during a compaction.
    private let database: Lock<RocksDatabase?>
    private let family: Int

    init(_ database: RocksDatabase, family: Int) { (self.database, self.family) = (Lock(database), family) }

    /// Replaces the group's earlier spans.
    func add(_ spans: [RowSpan], of group: GroupID) {
        let isRunning = work.withLock { work in
            work.spans[group] = spans.isEmpty ? nil : spans[...]
            return exchange(&work.isRunning, with: true)
        }
        guard !isRunning else { return }
        let hasStarted = runOnNewThread(name: "flotilla-tidy") { [self] in
            while let (group, span) = takeNext() {
                database.withLock {
                    $0?.compact(
                        from: group.key(ofRow: span.rows.lowerBound), before: group.key(ofRow: span.rows.upperBound),
                        in: family, ifLargerThan: span.bytes + span.bytes / 4 + Self.slackBytes)
                }
            }
        }
        if !hasStarted { work.withLock { $0.isRunning = false } }
    }

    private func takeNext() -> (GroupID, RowSpan)? {
        work.withLock { work in
            guard let group = work.spans.keys.first, let span = work.spans[group]?.popFirst() else {
                work.isRunning = false
                return nil
            }
            if work.spans[group]?.isEmpty == true { work.spans[group] = nil }
            return (group, span)
        }
    }

    /// Waits for the current compaction.
    func stop() {
        work.withLock { $0.spans = [:] }
        database.withLock { $0 = nil }
    }
}
