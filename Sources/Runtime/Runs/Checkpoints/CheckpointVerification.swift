package import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// Reads all of the history of checkpoints of a node that is stopped, and holds it against the node's snapshots. What is
/// behind a snapshot need not be there: a start of the node applies it again.
package struct CheckpointVerification {
    package private(set) var runs = 0
    package private(set) var keys = 0
    package private(set) var records = 0
    /// What is wrong, and what can be done.
    package private(set) var problems: [LogError] = []
    /// How many runs of a snapshot have no history, because a later command may have removed them.
    package private(set) var uncheckedRuns = 0

    private var path = ""
    /// Of each key the sequence number behind its last record.
    private var ends: [CheckpointKey: UInt64] = [:]
    /// Which numbers have no record; the state says which may have none.
    private var gaps: [CheckpointKey: [Range<UInt64>]] = [:]

    /// Nothing was read.
    package init() {}

    /// Blocks.
    package init(
        of report: StorageReport, _ stored: (ReplicaIdentity, LogIndex) throws(LogError) -> [Entry],
        files: any FileSystem
    ) {
        path = DataDirectory.historyDirectory(of: report.directory)
        do throws(LogError) {
            let store =
                files.exists(path) ? try RocksDBCheckpointStore(directory: report.directory, isReadOnly: true) : nil
            defer { store?.close() }
            try store?.visit { read($0, $1) }
            for group in report.groups where group.replica.kind == .workflow {
                try compare(report, group, stored, files, RowSource(group.replica.group, in: store))
            }
            try store?.verify()
        } catch {
            problems.append(error)
        }
        keys = ends.count
        runs = Set(ends.keys.map(\.run)).count
    }

    private mutating func read(_ bytes: [UInt8], _ value: [UInt8]) {
        records += 1
        guard let (key, sequence) = CheckpointKey.decode(bytes) else {
            return damaged("record \(records) has an invalid key")
        }
        if (try? CheckpointRecord(sequence: sequence, decoding: value)) == nil {
            damaged("record \(sequence) of '\(key.name)' of \(key.run.run) cannot be decoded")
        }
        let end = ends[key] ?? 0
        if end < sequence, end == 0 || StepArchive.isSeries(key.name) {
            gaps[key, default: []].append(end..<sequence)
        } else if end != sequence {
            damaged("records \(end) to \(sequence - 1) of '\(key.name)' of \(key.run.run) are missing")
        }
        ends[key] = sequence + 1
    }

    private mutating func compare(
        _ report: StorageReport, _ group: RecoveredLog.Group, _ stored: StoredEntries, _ files: any FileSystem,
        _ rows: RowSource
    ) throws(LogError) {
        guard let snapshot = try report.state(of: group, files: files) else { return }
        let (state, manifest): (WorkflowState, RowManifest)
        do {
            (state, manifest) = try WorkflowSnapshot.residentState(
                from: snapshot.bytes, formatVersion: snapshot.formatVersion)
        } catch {
            throw LogError(
                .unknownVersion,
                "the snapshot of \(group.replica.group) cannot be read, so the history of checkpoints was not compared "
                    + "with it: \(error)")
        }
        // What is removed leaves at once, and the snapshot still names it.
        let tail = files.exists(path) ? try LogTail(group, stored) : LogTail()
        for (id, run) in state.recordedRuns { compare(run, id) }
        try StoredRuns(manifest, from: rows).visit { entry throws(LogError) in
            compare(try rows.run(entry.reference), entry.key)
        }

        func compare(_ run: Run, _ id: RunKey) {
            let owner = run.checkpointRun(id, in: group.replica.group)
            let all = run.historySeries.map { (series: $0, key: CheckpointKey(run: owner, name: $0.name)) }
            // A restart may have appended the later records again, and not yet repeated the removal.
            let isGone = all.allSatisfy { series, key in
                ends[key] == nil || gaps[key]?.first.map { $0.lowerBound == 0 && $0.upperBound >= series.end } == true
            }
            if !all.isEmpty, isGone, tail.mayRemove(run, id) {
                uncheckedRuns += 1
                return
            }
            compareSteps(of: run, id, owner)
            for (series, key) in all {
                if series.archive == nil, let first = gaps[key]?.first?.upperBound, first > series.first {
                    damaged("records \(series.first) to \(first - 1) of '\(key.name)' of \(id) are missing")
                }
                let end = ends[key] ?? 0
                guard end < series.end else { continue }
                damaged(
                    "'\(series.name)' of \(id) has \(series.end) records by the snapshot at "
                        + "\(group.snapshot?.index.description ?? "0"), and those from \(end) on are missing")
            }
        }
    }

    /// Steps that the state counts on, and that are not there although later ones are.
    private mutating func compareSteps(of run: Run, _ id: RunKey, _ owner: CheckpointRun) {
        for (name, archive) in run.archives?.sorted() ?? [] {
            for gap in gaps[CheckpointKey(run: owner, name: StepArchive.series(of: name))] ?? [] {
                guard let lost = archive.first(from: gap.lowerBound), lost < gap.upperBound else { continue }
                damaged("step \(name)#\(lost) of \(id) is missing")
            }
        }
    }

    private mutating func damaged(_ what: String) { problems.append(.damagedCheckpoints(path, what)) }
}

extension CheckpointKey {
    /// Reads what `bytes(sequence:)` wrote; nil where it did not write this.
    package static func decode(_ bytes: [UInt8]) -> (key: CheckpointKey, sequence: UInt64)? {
        var rest = bytes[...]
        func number() -> UInt64? {
            guard rest.count >= 8 else { return nil }
            defer { rest = rest.dropFirst(8) }
            return rest.prefix(8).reduce(0) { $0 << 8 | UInt64($1) }
        }
        func take(_ count: UInt64) -> [UInt8]? {
            guard count <= UInt64(rest.count) else { return nil }
            defer { rest = rest.dropFirst(Int(count)) }
            return Array(rest.prefix(Int(count)))
        }
        func text() -> String? {
            number().flatMap(take).flatMap { String(validating: $0, as: UTF8.self) }
        }
        guard let group = number(), let namespace = text(), let workflowID = text(),
            let runID = take(16).flatMap({ RunID(bytes: $0) }), let name = text(), let sequence = number(), rest.isEmpty
        else { return nil }
        let run = CheckpointRun(group: GroupID(group), run: RunKey(namespace, workflowID), runID: runID)
        return (CheckpointKey(run: run, name: ByteText(name)), sequence)
    }
}
