import FlotillaIO
import FlotillaRaft
import FlotillaValues

/// The history that some runs must have, to check that a backup holds all of it. Not for a loop.
package struct ExpectedHistory: Sendable {
    /// For each series that is still incomplete, the number after its last record.
    private var missing: [CheckpointKey: UInt64] = [:]

    package init() {}

    mutating func expect(_ run: Run, _ key: RunKey, in group: GroupID) {
        guard run.hasHistory else { return }
        let owner = run.checkpointRun(key, in: group)
        for series in run.historySeries where series.end > 0 {
            missing[CheckpointKey(run: owner, name: series.name)] = series.end
        }
    }

    package mutating func note(_ change: CheckpointChange) {
        guard case .append(let key, let record) = change, let end = missing[key] else { return }
        if record.sequence >= end - 1 { missing[key] = nil }
    }

    /// The workflow IDs of the runs whose history has not been seen to its end.
    package var incompleteRuns: [String] { Set(missing.keys.map(\.run.run.workflowID.text)).sorted() }
}
