import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The history that some runs must have, to check that a backup holds all of it. Not for a loop.
package struct ExpectedHistory: Sendable {
    /// The part of a series that has not been seen yet.
    private struct Rest {
        var sequences: Range<UInt64>
        /// How many records it has. Only a series of steps has fewer than it has sequence numbers.
        var count: UInt64
        var archive: StepArchive?
    }

    private var missing: [CheckpointKey: Rest] = [:]

    package init() {}

    mutating func expect(_ run: Run, _ key: RunKey, in group: GroupID) {
        guard run.hasHistory else { return }
        let owner = run.checkpointRun(key, in: group)
        for series in run.historySeries {
            let rest = Rest(sequences: series.first..<series.end, count: series.count, archive: series.archive)
            if rest.count > 0 { missing[CheckpointKey(run: owner, name: series.name)] = rest }
        }
    }

    mutating func keep(_ runs: Set<CheckpointRun>) { missing = missing.filter { runs.contains($0.key.run) } }

    /// Call it for the records of each series in ascending order.
    package mutating func note(_ change: CheckpointChange) {
        guard case .append(let key, let record) = change, var rest = missing[key],
            rest.sequences.contains(record.sequence), rest.archive?.holds(record.sequence) ?? true
        else { return }
        rest.sequences = record.sequence + 1..<rest.sequences.upperBound
        rest.count -= 1
        missing[key] = rest.count == 0 ? nil : rest
    }

    /// The workflow IDs of the runs that lack a record.
    package var incompleteRuns: [String] { Set(missing.keys.map(\.run.run.workflowID.text)).sorted() }
}
