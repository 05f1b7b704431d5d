import FlotillaActors
import FlotillaIO
package import FlotillaValues

/// Collects the checkpoints that a fork inherits. If they do not fit, their oldest values are dropped, as by `keepLast`.
/// A checkpoint that still does not fit is omitted.
package struct InheritedCheckpoints {
    package private(set) var series: [ForkArchive.Series] = []
    package private(set) var omitted: [ByteText] = []
    package private(set) var room: Int
    /// Only earlier records are read.
    private var before: Int64
    /// The time of the last inherited step. The fork writes later values again.
    private let end: Int64
    /// The next value to drop.
    private var oldest = (series: 0, record: 0)

    package init(of source: Run, for archive: ForkArchive, room: Int) {
        var end = archive.lastStepAt(before: archive.before)
        func note(_ time: Int64) { if time < archive.before { end = max(end, time) } }
        source.steps.visit { if !InnerKey.isInner($0) { note($1.recordedAt) } }
        source.attempts.visit { note($1.failedAt) }
        (self.room, before, self.end) = (room, archive.before, end)
    }

    package mutating func read(_ key: CheckpointKey, count: UInt64, from journal: CheckpointJournal) async throws {
        let (place, unchanged) = (series.count, self)
        series.append(ForkArchive.Series(name: key.name, end: count))
        while !series[place].isCut, case let next = UInt64(series[place].records.count), next < count {
            let page = try await journal.page(of: key, from: next, limit: 256, until: count)
            let earlier = page.prefix { $0.recordedAt < before }
            series[place].isCut = earlier.count < page.count
            series[place].records += earlier
            room = earlier.reduce(room) { $0 - ForkArchive.size(of: $1) }
            if room < 0 { shrink() }
            guard room >= 0 else {
                self = unchanged
                return omitted.append(key.name)
            }
        }
    }

    private mutating func shrink() {
        before = end
        for place in series.indices {
            while let last = series[place].records.last, last.recordedAt >= end {
                room += ForkArchive.size(of: series[place].records.removeLast())
            }
        }
        while room < 0 {
            if oldest.record < series[oldest.series].records.count - 1 {
                room += exchange(&series[oldest.series].records[oldest.record].value, with: []).count
                oldest.record += 1
            } else {
                guard oldest.series < series.count - 1 else { return }
                oldest = (oldest.series + 1, 0)
            }
        }
    }
}
