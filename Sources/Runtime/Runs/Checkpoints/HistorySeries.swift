package import FlotillaActors
package import FlotillaValues

/// The records that a run's state expects in the store, under one name.
package struct HistorySeries: Sendable {
    package var name: ByteText
    /// The number of the first record, or less.
    package var first: UInt64 = 0
    /// The number behind the last record.
    package var end: UInt64
    /// Set for a step, which may have no record at some numbers.
    var archive: StepArchive?

    package init(name: ByteText, first: UInt64 = 0, end: UInt64) {
        (self.name, self.first, self.end) = (name, min(first, end), end)
    }

    package init(step: ByteText, _ archive: StepArchive) {
        (name, end) = (StepArchive.series(of: step), archive.end)
        self.archive = archive
    }

    var count: UInt64 { archive?.count ?? end - first }

    /// The first expected number that is not below `number`.
    package func next(from number: UInt64) -> UInt64? {
        if let archive { return archive.first(from: number) }
        return max(number, first) < end ? max(number, first) : nil
    }

    /// Reads at least one record. Blocks.
    /// - Throws: `damaged` if an expected record is missing, so that no reader takes a gap for a step that has not run.
    package func records(
        of run: CheckpointRun, from start: UInt64, limit: Int, bytesMax: Int, in store: any CheckpointStore
    ) throws(LogError) -> [CheckpointRecord] {
        let key = CheckpointKey(run: run, name: name)
        let limit = min(limit, Int(clamping: end - min(start, end)))
        let records = try store.history(of: key, from: start, limit: limit, bytesMax: bytesMax).filter {
            $0.sequence < end
        }
        var expected = next(from: start) ?? start
        guard !records.isEmpty else { throw CheckpointJournal.missing(expected, of: key, end) }
        for record in records {
            guard record.sequence <= expected else { throw CheckpointJournal.missing(expected, of: key, end) }
            expected = next(from: record.sequence + 1) ?? end
        }
        return records
    }
}
