import FlotillaActors
import FlotillaIO
import FlotillaRaft

/// Keeps the rows of one state on disk, and those of all later states. Each copy of a state holds the last pin before it.
final class RowPin: Sendable {
    let manifest: RowManifest
    let group: GroupID
    let journal: CheckpointJournal
    let source: RowSource

    fileprivate init(_ manifest: RowManifest, _ group: GroupID, _ journal: CheckpointJournal) {
        (self.manifest, self.group, self.journal) = (manifest, group, journal)
        source = journal.rows(of: group)
    }

    /// Blocks.
    func load(_ rows: [RowReference]) throws(LogError) -> LoadedRuns {
        var runs = LoadedRuns()
        for row in rows where runs[row.number] == nil { runs[row.number] = Boxed(try source.run(row)) }
        return withExtendedLifetime(self) { runs }
    }
}

/// Stored runs that were read, by row.
typealias LoadedRuns = [UInt64: Boxed<Run>]

/// Deletes a replica's rows once neither a snapshot nor a reader can need them.
final class RowPins: Sendable {
    private struct Held {
        weak var pin: RowPin?
        /// Set while the replica may restart from the snapshot at that index.
        var snapshot: (index: LogIndex, pin: RowPin)?
    }

    /// The row with the manifest of the last deletion. It is written with it, so a crash leaks no rows.
    private static let sweptRow: UInt64 = 1 << RowManifest.rowBits

    /// The oldest first.
    private let held = Lock<[Held]>([])
    private let isStopped = Lock(false)

    /// Nothing may be deleted then, because the replica's successor may need any row.
    var hasStopped: Bool { isStopped.withLock { $0 } }

    /// The replica has every run that a later state has in the segments before this one.
    var completeBefore: UInt64 { held.withLock { $0.last?.pin?.manifest.next ?? 0 } }

    func pin(_ manifest: RowManifest, at index: LogIndex, _ group: GroupID, _ journal: CheckpointJournal) -> RowPin {
        let pin = RowPin(manifest, group, journal)
        held.withLock { $0.append(Held(pin: pin, snapshot: (index, pin))) }
        return pin
    }

    func releaseSnapshots(before index: LogIndex) {
        let oldest = held.withLock { held in
            for place in held.indices where held[place].snapshot?.index ?? index < index { held[place].snapshot = nil }
            held.removeAll { $0.pin == nil }
            return held.compactMap(\.pin).first
        }
        guard let oldest, oldest.manifest.next > 0 else { return }
        oldest.journal.tidy { [self] store throws(LogError) in
            // The pin is chosen only now. A waiting sweep that held one would keep its rows from the next sweep.
            guard let pin = held.withLock({ $0.compactMap(\.pin).first }), !hasStopped else { return }
            try Self.sweep(store, upTo: pin)
        }
    }

    func stop() {
        isStopped.withLock { $0 = true }
        held.withLock { $0 = [] }
    }

    private static func sweep(_ store: any CheckpointStore, upTo pin: RowPin) throws(LogError) {
        var reader = ProtobufReader(try store.row(sweptRow, of: pin.group) ?? [])
        let garbage = pin.manifest.garbage(since: (try? RowManifest(from: &reader)) ?? RowManifest())
        guard !garbage.isEmpty else { return }
        var writer = ProtobufWriter()
        pin.manifest.write(to: &writer)
        try store.apply([
            .removeRows(pin.group, garbage), .putRows(pin.group, [StoredRow(number: sweptRow, bytes: writer.bytes)]),
        ])
    }
}
