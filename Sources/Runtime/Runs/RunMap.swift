package import FlotillaActors
package import FlotillaValues
import Synchronization

/// A group's runs. Each has storage of its own: a table has more places than members, and a run takes some hundred bytes.
package struct RunMap: Sendable {
    /// Counts the runs that were looked up, so that a check can tell how much work a command was.
    private final class Meter: Sendable {
        let count = Atomic(0)
    }

    private var runs = BucketedMap<RunKey, Boxed<Run>>()
    private let meter = Meter()

    package init() {}

    /// How often a run was looked up by its key, in this map and in its copies.
    package var lookups: Int { meter.count.load(ordering: .relaxed) }

    /// Only the loop's lookups matter, so it need not be an atomic increment.
    private func noteLookup() { meter.count.store(lookups &+ 1, ordering: .relaxed) }

    package var count: Int { runs.count }

    package subscript(key: RunKey) -> Run? { shared(key)?.value }

    /// Lends a run to `body`, which costs less than a copy of its many parts.
    package func read<Result>(_ key: RunKey, _ body: (borrowing Run) -> Result) -> Result? {
        guard let run = shared(key) else { return nil }
        return body(run.value)
    }

    /// A run for the price of one reference; a change while that is held copies the run.
    package func shared(_ key: RunKey) -> Boxed<Run>? {
        noteLookup()
        return runs[key]
    }

    /// Adds or replaces.
    package mutating func insert(_ run: Run, for key: RunKey) { runs.insert(Boxed(run), for: key) }

    /// Changes a run in its place.
    /// - Returns: what `body` returned, or nil if there is no such run.
    package mutating func update<Result, Failure: Error>(
        _ key: RunKey, _ body: (inout Run) throws(Failure) -> Result
    ) throws(Failure) -> Result? {
        noteLookup()
        return try runs.update(key) { box throws(Failure) in try body(&box.value) }
    }

    /// - Returns: the run that was removed; nil if there is none.
    package mutating func remove(_ key: RunKey) -> Run? { runs.remove(key)?.value }

    /// Calls `body` with every run, in no order, without collecting them.
    package func visit(_ body: (RunKey, borrowing Run) -> Void) { runs.visit { key, box in body(key, box.value) } }

    /// All runs by descending sequence number, without copying them. Not for a loop.
    func newestFirst() -> [(key: RunKey, value: Boxed<Run>)] {
        runs.members.sorted { $0.value.value.sequence > $1.value.value.sequence }
    }

    /// All runs by ascending sequence number. Takes time in proportion to the map: not for a loop.
    package func inStartOrder() -> some RandomAccessCollection<(key: RunKey, run: Run)> {
        runs.members.map { (sequence: $0.value.value.sequence, key: $0.key, run: $0.value) }
            .sorted { $0.sequence < $1.sequence }
            .lazy.map { (key: $0.key, run: $0.run.value) }
    }
}
