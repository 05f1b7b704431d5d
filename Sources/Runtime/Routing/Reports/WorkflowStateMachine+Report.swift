package import FlotillaFleet
package import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

extension WorkflowStateMachine {
    /// What management has not heard yet of the runs here, by what it says of the cluster; nil where it knows all.
    /// - Parameter appliedIndex: up to where the state goes.
    package func report(to cluster: ExecutionCluster, in view: ManagementState, appliedIndex: LogIndex)
        -> WorkflowReport?
    {
        activity.forget(through: cluster.reportedThrough)
        guard appliedIndex > cluster.reportedThrough else { return nil }
        return view.countsRuns ? counts(for: cluster, view, appliedIndex) : names(for: cluster, appliedIndex)
    }

    private func counts(
        for cluster: ExecutionCluster, _ view: ManagementState, _ appliedIndex: LogIndex
    ) -> WorkflowReport? {
        var counts = WorkflowReport.Counts()
        for (type, count) in state.unfinishedByType where count > 0 {
            counts.active[ByteText(type.name), default: 0] += count
        }
        counts.exported = state.transfers.outgoingCounts.filter { group, number in
            view.clustersByGroup[group] != nil && number > cluster.exported[group] ?? 0
        }
        // Runs that began and ended between two reports keep the cluster from being idle.
        let hadBurst = counts.active.isEmpty && activity.changed(after: cluster.reportedThrough) != []
        guard hadBurst || counts.active != cluster.activeWorkflows || !counts.exported.isEmpty || !isSealHeard(cluster)
        else { return nil }
        var report = WorkflowReport(
            cluster: cluster.id, incarnation: cluster.incarnation, after: .zero, through: appliedIndex, isWhole: true,
            endedWithin: hadBurst ? 1 : 0, sealEpoch: sealEpoch)
        report.counts = counts
        return report
    }

    private var sealEpoch: UInt64 { state.transfers.sealEpoch ?? 0 }

    private func isSealHeard(_ cluster: ExecutionCluster) -> Bool {
        if case .sealed = cluster.phase { true } else { sealEpoch == 0 }
    }

    /// The format below `FeatureLevel.release3`.
    private func names(for cluster: ExecutionCluster, _ appliedIndex: LogIndex) -> WorkflowReport? {
        let heard = cluster.reportedThrough
        guard let changed = activity.changed(after: heard) else {
            return WorkflowReport(
                cluster: cluster.id, incarnation: cluster.incarnation, after: .zero, through: appliedIndex,
                isWhole: true, started: locatedRuns,
                sealEpoch: sealEpoch)
        }
        var report = WorkflowReport(
            cluster: cluster.id, incarnation: cluster.incarnation, after: heard, through: appliedIndex,
            sealEpoch: sealEpoch)
        for key in changed.sorted() {
            let known = cluster.runs[key]
            let here = state.runs.outline(key).flatMap { $0.status.isFinished ? nil : LocatedRun($0) }
            if let here {
                if here != known { report.started.append(.init(key: key, run: here)) }
            } else if let known {
                // Not yet where it is on its way: it may come back.
                guard state.transfers.frozenRun(key)?.runID != known.runID else { continue }
                report.ended.append(.init(key: key, runID: known.runID, movedTo: activity.target(of: known.runID)))
            } else {
                report.endedWithin += 1
            }
        }
        let isNews = report.count > 0 || report.endedWithin > 0 || !isSealHeard(cluster)
        return isNews ? report : nil
    }

    private var locatedRuns: [WorkflowReport.Started] {
        state.startOrder.elements.compactMap { _, key in
            guard let run = state.runs.outline(key), !run.status.isFinished else { return nil }
            return WorkflowReport.Started(key: key, run: LocatedRun(run))
        }
    }
}

extension LocatedRun {
    package init(_ run: Run) { self.init(runID: run.runID, type: run.type, startedAt: run.startedAt, epoch: run.epoch) }
}
