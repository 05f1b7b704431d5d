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

    /// Stands for a copy in few bytes.
    private struct Place {
        var keyHash: Int
        var startedAt: Int64
        var group: GroupID
        var sequence: UInt64
    }

    package private(set) var state = WorkflowState()
    private var expected = ExpectedHistory()
    /// The histories of the copies that were kept.
    private var histories: Set<CheckpointRun> = []

    package typealias Progress = @Sendable (_ done: Int, _ total: Int) -> Void

    /// - Parameter storedHistory: the history of the runs that are in `spill`.
    package init(
        _ groups: [GroupID: WorkflowState], into target: GroupID = .common, spill: RunSpill? = nil,
        storedHistory: ExpectedHistory = ExpectedHistory(), progress: Progress = { _, _ in }
    ) throws {
        expected = storedHistory
        for (_, source) in groups.sorted(by: { $0.key < $1.key }) {
            state.knownTypes.formUnion(source.knownTypes)
            state.rememberedIDs.merge(source.rememberedIDs, ignoring: source.slotsWithStaleIDs(among: groups.values))
        }
        state.timeoutClock.heldSince = groups.values.compactMap(\.timeoutClock.heldSince).min()
        var unstorable = 0
        let places = Self.latestCopies(in: groups)
        for (done, place) in places.enumerated() {
            if done > 0, done.isMultiple(of: 5_000) { progress(done, places.count) }
            guard let source = groups[place.group], var copy = Self.copy(at: place, in: source) else { continue }
            if let entry = source.runs.stored[sequence: place.sequence] {
                let rows = spill?.store?().map { RowSource(RunSpill.scratch(for: place.group), in: $0) }
                if let rows { copy.run = Boxed(try rows.run(entry.reference)) }
            } else {
                expected.expect(copy.run.value, copy.key, in: copy.group)
            }
            enter(copy, lag: copy.isFrozen ? 0 : source.timeoutClock.lag)
            guard let spill, state.idle.bytes - unstorable > spill.cacheBytes else { continue }
            try spill.drain(&state, as: target)
            unstorable = state.idle.bytes
        }
        for (group, source) in groups.sorted(by: { $0.key < $1.key }) where !source.runs.stored.isEmpty {
            try spill?.write([.removeRows(RunSpill.scratch(for: group), [0..<UInt64.max])])
        }
        expected.keep(histories)
        state.changes = WorkflowChanges()
    }

    /// One copy of each workflow ID, in the order of their starts.
    private static func latestCopies(in groups: [GroupID: WorkflowState]) -> [Place] {
        var places: [Place] = []
        for (group, source) in groups {
            func add(_ key: RunKey, _ run: borrowing Run) {
                places.append(
                    Place(keyHash: key.hashValue, startedAt: run.startedAt, group: group, sequence: run.sequence))
            }
            source.runs.visitOutlines(add)
            for (id, transfer) in source.transfers.outgoing
            where groups[id.target]?.transfers.inboxes[group]?.hasImported(id.number) != true {
                add(transfer.key, transfer.run)
            }
        }
        places.sort { ($0.keyHash, $0.group, $0.sequence) < ($1.keyHash, $1.group, $1.sequence) }
        var (kept, rest) = ([Place](), places[...])
        kept.reserveCapacity(places.count)
        while let first = rest.first {
            let rivals = rest.prefix { $0.keyHash == first.keyHash }
            rest = rest.dropFirst(rivals.count)
            var latest: [RunKey: (copy: Copy, place: Place)] = [:]
            for place in rivals where rivals.count > 1 {
                guard let copy = groups[place.group].flatMap({ copy(at: place, in: $0) }) else { continue }
                if latest[copy.key].map({ copy.supersedes($0.copy) }) ?? true { latest[copy.key] = (copy, place) }
            }
            if rivals.count == 1 { kept.append(first) } else { kept += latest.values.map(\.place) }
        }
        kept.sort { ($0.startedAt, $0.group, $0.sequence) < ($1.startedAt, $1.group, $1.sequence) }
        return kept
    }

    /// Has only the outline of a stored run.
    private static func copy(at place: Place, in source: WorkflowState) -> Copy? {
        if let key = source.startOrder[place.sequence], let run = source.runs.outline(key) {
            return Copy(key: key, run: Boxed(run), group: place.group, isFrozen: false)
        }
        return source.transfers.outgoing.values.first { $0.run.sequence == place.sequence }.map {
            Copy(key: $0.key, run: Boxed($0.run), group: place.group, isFrozen: true)
        }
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
