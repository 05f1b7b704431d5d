package import FlotillaRaft
package import FlotillaValues

/// What a cluster's leader tells management of the runs that began and ended there: hearsay for everybody else, and
/// never what decides.
///
/// A report follows from a stretch of the cluster's log and names it, so that one that is repeated, late or from a
/// former leader changes nothing, and one that was lost is noticed.
package struct WorkflowReport: Hashable, Sendable {
    package struct Started: Hashable, Sendable {
        package var key: RunKey
        package var run: LocatedRun

        package init(key: RunKey, run: LocatedRun) {
            self.key = key
            self.run = run
        }
    }

    package struct Ended: Hashable, Sendable {
        package var key: RunKey
        package var runID: RunID
        /// The group that it has moved to; nil where it ended.
        package var movedTo: GroupID?

        package init(key: RunKey, runID: RunID, movedTo: GroupID? = nil) {
            self.key = key
            self.runID = runID
            self.movedTo = movedTo
        }
    }

    /// Totals at `through`. Their size does not depend on the number of runs.
    package struct Counts: Hashable, Sendable {
        /// The number of unfinished runs of each type. Types without runs are omitted.
        package var active: [ByteText: Int]
        /// The number of the last transfer to each target, if it has changed. Transfers are numbered consecutively, so the
        /// difference from the previous report is the number of runs that left.
        package var exported: [GroupID: UInt64]

        package init(active: [ByteText: Int] = [:], exported: [GroupID: UInt64] = [:]) {
            self.active = active
            self.exported = exported
        }
    }

    package var cluster: ClusterID
    /// Whose log it is: indexes of another one say nothing.
    package var incarnation: UInt64 = 1
    /// Management must have heard of everything up to here, and of nothing behind.
    package var after: LogIndex
    package var through: LogIndex
    /// `started` is all that runs at `through`, whatever was told before.
    package var isWhole = false
    package var started: [Started] = []
    package var ended: [Ended] = []
    /// How many runs began and ended in between, and are not named.
    package var endedWithin: UInt64 = 0
    /// The epoch of the seal in the cluster's log, from the moment that it is there; zero before.
    package var sealEpoch: UInt64 = 0
    /// Replaces `started` and `ended` from `FeatureLevel.release3` on. A report with counts is whole.
    package var counts: Counts?

    package var count: Int { started.count + ended.count }

    package init(
        cluster: ClusterID, incarnation: UInt64 = 1, after: LogIndex, through: LogIndex, isWhole: Bool = false,
        started: [Started] = [], ended: [Ended] = [], endedWithin: UInt64 = 0, sealEpoch: UInt64 = 0
    ) {
        self.cluster = cluster
        self.incarnation = incarnation
        self.after = after
        self.through = through
        self.isWhole = isWhole
        self.started = started
        self.ended = ended
        self.endedWithin = endedWithin
        self.sealEpoch = sealEpoch
    }
}

/// Reports of any number of clusters on their way to the management group: collected for a moment, so that management
/// commits a few entries a second whatever the number of runs.
package struct WorkflowReportBatch: Sendable {
    /// So many named runs are not held back any longer.
    package static let countLimit = 1_000
    /// In nanoseconds. Together with a commit it keeps what a list shows younger than a second.
    package static let delay: Int64 = 500_000_000

    private var reports: [ClusterID: WorkflowReport] = [:]
    private var openedAt: Int64?
    package private(set) var count = 0

    package var isEmpty: Bool { reports.isEmpty }

    /// When to take what is here, in the time that is given to `add`; nil if nothing is.
    package var dueAt: Int64? { openedAt.map { count >= Self.countLimit ? $0 : $0 + Self.delay } }

    /// Adds what a cluster says. What does not follow on what is here replaces it: it comes from a new leader.
    package mutating func add(_ report: WorkflowReport, at now: Int64) {
        openedAt = openedAt ?? now
        let previous = reports[report.cluster]
        if let previous, previous.incarnation > report.incarnation { return }
        count -= previous?.count ?? 0
        var next = report
        if let previous, previous.incarnation == report.incarnation, !report.isWhole, report.after == previous.through {
            next = previous.followed(by: report)
        }
        reports[report.cluster] = next
        count += next.count
    }

    /// Empties the batch: what is to be proposed together, by cluster. A command names no more than `countLimit` runs,
    /// unless one report does.
    package mutating func take() -> [[WorkflowReport]] {
        defer { self = WorkflowReportBatch() }
        var commands: [[WorkflowReport]] = []
        var named = 0
        for report in reports.values.sorted(by: { $0.cluster < $1.cluster }) {
            // One that names nothing still takes room.
            let size = max(1, report.count)
            if commands.isEmpty || named + size > Self.countLimit {
                commands.append([])
                named = 0
            }
            commands[commands.count - 1].append(report)
            named += size
        }
        return commands
    }

    package init(count: Int = 0) {
        self.count = count
    }
}

extension WorkflowReport {
    /// Both as one. A run that began in the first and ended in the second is only counted.
    fileprivate func followed(by next: WorkflowReport) -> WorkflowReport {
        var both = self
        both.through = next.through
        both.endedWithin += next.endedWithin
        both.sealEpoch = max(sealEpoch, next.sealEpoch)
        for ended in next.ended {
            if let begun = both.started.firstIndex(where: { $0.key == ended.key && $0.run.runID == ended.runID }) {
                both.started.remove(at: begun)
                both.endedWithin += 1
            } else {
                both.ended.append(ended)
            }
        }
        both.started += next.started
        return both
    }
}
