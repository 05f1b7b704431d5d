package import FlotillaActors
package import FlotillaValues
import Synchronization

/// A group's runs. A run is either resident, in memory, or stored, on disk. All replicas agree on which.
///
/// Each resident run has storage of its own: a table has more places than members, and a run takes some hundred bytes.
package struct RunMap: Sendable {
    /// Counts the runs that were looked up, so that a check can tell how much work a command was.
    private final class Meter: Sendable {
        let count = Atomic(0)
    }

    private var runs = BucketedMap<RunKey, Boxed<Run>>()
    /// Boxed, because many calls copy the map.
    private var storage = Boxed(StoredRuns())
    var stored: StoredRuns {
        _read { yield storage.value }
        _modify { yield &storage.value }
    }

    // These are the replica's own.
    private let meter = Meter()
    var pin: RowPin?
    /// The stored runs that the next commands need.
    var prefetched = LoadedRuns()
    /// The runs that the current batch has stored. Its observer may still look at them.
    var justStored = LoadedRuns()
    var reader: RunReader?

    package init() {}

    /// How often a run was looked up by its key, in this map and in its copies.
    package var lookups: Int { meter.count.load(ordering: .relaxed) }

    /// Only the loop's lookups matter, so it need not be an atomic increment.
    private func noteLookup() { meter.count.store(lookups &+ 1, ordering: .relaxed) }

    package var count: Int { runs.count + stored.count }
    package var storedCount: Int { stored.count }

    package func contains(_ key: RunKey) -> Bool { resident(key) != nil || stored[key] != nil }

    /// A resident run, or the outline of a stored one. See RunOutline.swift.
    package func outline(_ key: RunKey) -> Run? { resident(key)?.value ?? stored[key]?.outline }

    package subscript(key: RunKey) -> Run? { shared(key)?.value }

    /// Lends a run to `body`, which costs less than a copy of its many parts.
    package func read<Result>(_ key: RunKey, _ body: (borrowing Run) -> Result) -> Result? {
        guard let run = shared(key) else { return nil }
        return body(run.value)
    }

    /// A run for the price of one reference; a change while that is held copies the run.
    ///
    /// A stored run must have been prefetched, or the caller must be in `WorkflowStateMachine.attempt`.
    package func shared(_ key: RunKey) -> Boxed<Run>? {
        if let run = resident(key) { return run }
        guard let entry = stored[key] else { return nil }
        if !isLoaded(entry), let reader, reader.isAttempting { return reader.run(entry) }
        return whole(entry)
    }

    /// Nil also for a stored run. A run that a node executes is never stored.
    package func resident(_ key: RunKey) -> Boxed<Run>? {
        noteLookup()
        return runs[key]
    }

    func isLoaded(_ entry: StoredRuns.Entry) -> Bool { prefetched[entry.row] != nil || justStored[entry.row] != nil }

    func whole(_ entry: StoredRuns.Entry) -> Boxed<Run> {
        if let run = prefetched[entry.row] ?? justStored[entry.row] { return run }
        // Only a bug gets here. A stalled loop is better than a replica that diverges.
        pin?.journal.noteBlockingRead()
        guard let run = try? pin?.source.run(entry.reference) else {
            preconditionFailure("run \(entry.key) was not prefetched, and cannot be read")
        }
        return Boxed(run)
    }

    /// Makes a segment of resident runs.
    /// - Returns: the rows to write.
    mutating func store(_ keys: some Sequence<RunKey>) -> [StoredRow] {
        let taken = keys.compactMap { key in runs.remove(key).map { (key: key, run: $0) } }
        let rows = stored.add(taken)
        for (row, member) in zip(rows, taken) { justStored[row.number] = member.run }
        return rows
    }

    /// Adds or replaces.
    package mutating func insert(_ run: Run, for key: RunKey) { runs.insert(Boxed(run), for: key) }

    /// Changes a resident run in its place.
    /// - Returns: what `body` returned, or nil if there is no such run.
    package mutating func update<Result, Failure: Error>(
        _ key: RunKey, _ body: (inout Run) throws(Failure) -> Result
    ) throws(Failure) -> Result? {
        noteLookup()
        return try runs.update(key) { box throws(Failure) in try body(&box.value) }
    }

    /// - Returns: the resident run that was removed; nil if there is none.
    package mutating func remove(_ key: RunKey) -> Run? { runs.remove(key)?.value }

    /// Calls `body` with every resident run and every outline, in no order, without collecting them.
    package func visitOutlines(_ body: (RunKey, borrowing Run) -> Void) {
        runs.visit { key, box in body(key, box.value) }
        stored.visit { body($0.key, $0.outline) }
    }

    func visitResident(_ body: (Boxed<Run>) -> Void) { runs.visit { body($1) } }

    /// The resident runs by descending sequence number, without copying them. Not for a loop.
    func newestFirst() -> [(key: RunKey, value: Boxed<Run>)] {
        runs.members.sorted { $0.value.value.sequence > $1.value.value.sequence }
    }

    /// The resident runs by ascending sequence number. Takes time in proportion to the map: not for a loop.
    package func inStartOrder() -> some RandomAccessCollection<(key: RunKey, run: Run)> {
        runs.members.map { (sequence: $0.value.value.sequence, key: $0.key, run: $0.value) }
            .sorted { $0.sequence < $1.sequence }
            .lazy.map { (key: $0.key, run: $0.run.value) }
    }
}
