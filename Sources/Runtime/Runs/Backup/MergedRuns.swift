import FlotillaActors
import FlotillaIO
package import FlotillaRaft
import FlotillaValues

/// The runs of all groups of a backup, as the state of one new group. Not for a loop.
///
/// The groups' states must be those of one instant. Messages between runs then need no care: each is in its sender's
/// outbox until it is delivered, and receivers drop duplicates. Only a run that is moving can be in several groups.
package struct MergedRuns {
    private struct Copy {
        var key: RunKey
        var run: Boxed<Run>
        var group: GroupID
        var isFrozen: Bool

        /// Every move raises a run's epoch.
        func supersedes(_ other: Copy) -> Bool {
            let (mine, theirs) = (run.value, other.run.value)
            guard mine.runID == theirs.runID else {
                return (mine.startedAt, mine.runID) > (theirs.startedAt, theirs.runID)
            }
            return (mine.epoch, isFrozen ? 0 : 1) > (theirs.epoch, other.isFrozen ? 0 : 1)
        }
    }

    package private(set) var state = WorkflowState()
    private var expected = ExpectedHistory()
    /// The histories of the copies that were kept.
    private var histories: Set<CheckpointRun> = []

    package init(_ groups: [GroupID: WorkflowState]) {
        var copies: [RunKey: Copy] = [:]
        func add(_ copy: Copy) {
            if copies[copy.key].map(copy.supersedes) ?? true { copies[copy.key] = copy }
        }
        for (group, source) in groups.sorted(by: { $0.key < $1.key }) {
            state.knownTypes.formUnion(source.knownTypes)
            state.rememberedIDs.merge(source.rememberedIDs, ignoring: source.slotsWithStaleIDs(among: groups.values))
            for (key, run) in source.runs.newestFirst() { add(Copy(key: key, run: run, group: group, isFrozen: false)) }
            for (id, transfer) in source.transfers.outgoing
            where groups[id.target]?.transfers.inboxes[group]?.hasImported(id.number) != true {
                add(Copy(key: transfer.key, run: Boxed(transfer.run), group: group, isFrozen: true))
            }
        }
        let ordered = copies.values.sorted {
            ($0.run.value.startedAt, $0.group, $0.run.value.sequence) < (
                $1.run.value.startedAt, $1.group, $1.run.value.sequence
            )
        }
        state.timeoutClock.heldSince = groups.values.compactMap(\.timeoutClock.heldSince).min()
        for copy in ordered { enter(copy, lag: copy.isFrozen ? 0 : groups[copy.group]?.timeoutClock.lag ?? 0) }
        state.changes = WorkflowChanges()
    }

    private mutating func enter(_ copy: Copy, lag: Int64) {
        var run = copy.run.value
        run.shiftTimeout(by: lag)
        // A bulk operation runs during the new fleet's hold, and may be the mistake that the restore is to undo.
        if InternalID.isBulkOperation(copy.key.workflowID.text), run.status == .running || run.status == .parked {
            (run.status, run.owner, run.wakeAt) = (.paused, nil, 0)
            run.intervention = Run.Request(reason: "restored from a backup", requestedAt: run.startedAt)
        }
        state.startCount += 1
        run.sequence = state.startCount
        // No registered node has tenure 0, so a running run is an orphan, whichever nodes join.
        (run.tenure, run.isListed, run.pausedOwner) = (0, false, nil)
        run.endLease()
        // The former fleet may have run its steps after the backup, so no owner counts as its first.
        run.epoch = max(run.epoch, 1)
        state.restore(run, for: copy.key)
        if run.hasHistory { histories.insert(run.checkpointRun(copy.key, in: copy.group)) }
        expected.expect(run, copy.key, in: copy.group)
    }

    /// Returns a record of the backup's history as the new group stores it, or nil if it belongs to a discarded copy.
    package mutating func adopt(_ change: CheckpointChange, into group: GroupID) -> CheckpointChange? {
        guard case .append(var key, let record) = change, histories.contains(key.run) else { return nil }
        expected.note(change)
        key.run.group = group
        return .append(key, record)
    }

    /// The workflow IDs of the runs whose history has not been adopted to its end.
    package var incompleteRuns: [String] { expected.incompleteRuns }
}

extension Transfers.Inbox {
    /// Whether the group has certainly taken the run. It may have finished and been removed since.
    fileprivate func hasImported(_ number: UInt64) -> Bool {
        number < next && turnedDown[number] == nil
            && IncarnationNumbers.base(below: number) == IncarnationNumbers.base(below: next)
    }
}
