import FlotillaActors
package import FlotillaRaft
package import FlotillaValues

// Which node owns which run. Every replica decides this when it applies a command, so all choose the same.
//
// No command assigns more than a portion. The runs that are left stay orphans or parked until the leader's next
// `AssignRuns`. An orphan's old epoch stays valid until then, so it never has two owners.

extension WorkflowState {
    package typealias Tenure = AssignmentIndex.Tenure

    /// How many runs `LoseExecutor` and `RegisterExecutor` assign. All replicas must use the same number.
    package static let inlineAssignmentsMax = 256

    /// Whether a node owns a run now. It does not own an orphan or a dormant run.
    package func isOwned(_ run: borrowing Run, by node: NodeID) -> Bool {
        run.status == .running && !run.isDormant && run.owner == node && executors[node]?.tenure == run.tenure
    }

    /// Whether a node owns a run, or serves its worker for the grace period of a pause.
    package func isExecuted(_ run: borrowing Run, by node: NodeID) -> Bool {
        if isOwned(run, by: node) { return true }
        guard run.lease != nil, let owner = run.pausedOwner else { return false }
        return owner.node == node && isLive(owner)
    }

    package func isLive(_ owner: Run.PausedOwner) -> Bool {
        executors[owner.node].map { $0.isAlive && $0.registration == owner.registration } == true
    }

    /// The sequence numbers of the runs that a node owns.
    package func runs(ownedBy node: NodeID) -> AssignmentIndex.Sequences {
        executors[node].flatMap { assignments.owned[Tenure(node, $0)] } ?? AssignmentIndex.Sequences()
    }

    // MARK: One run

    /// Gives a run to a live node that has its type, or parks it if there is none. A queued run stays queued.
    package mutating func assign(_ sequence: UInt64) {
        guard let key = startOrder[sequence], let (type, chosen) = runs.read(key, { placement(of: $0, key) })
        else { preconditionFailure("run \(sequence) is gone") }
        transition(key) { run in
            run.upgrade(to: type)
            if run.isQueued {
                (run.status, run.owner) = (.running, nil)
            } else if chosen != nil, run.gate?.awaitsNode == true, run.cancellation == nil {
                run.returnToQueue()
            } else if let chosen {
                run.assign(to: chosen)
            } else {
                (run.status, run.owner) = (.parked, nil)
            }
        }
    }

    /// Takes a running run from its owner and assigns it again.
    mutating func reassign(_ sequence: UInt64, at time: Int64) {
        if let key = startOrder[sequence] {
            update(key) { $0.noteInterruption(at: time) }
            if runs.read(key, { $0.gate?.mayRenewGracePeriod == true && !$0.isDormant }) == true {
                transition(key) { $0.gate?.renewGracePeriod() }
            }
        }
        assign(sequence)
    }

    /// The same for a run whose owner was lost, and may have been on hold.
    private mutating func reassignOrphan(_ sequence: UInt64, at time: Int64) {
        let isIdle =
            timeoutClock.isHeld
            && startOrder[sequence].flatMap { key in runs.read(key) { mayBeExecuting($0, key) } } == false
        guard !isIdle else { return assign(sequence) }
        noteLostExecution(of: sequence, at: time)
        reassign(sequence, at: time)
    }

    /// Has a live node record the steps that a paused run's worker is finishing.
    /// - Returns: false if there is no such run or node.
    mutating func reassignPaused(_ address: RunAddress, lease: UInt64, _ context: ApplyContext) -> Bool {
        let key = RunKey(context.namespace, address.workflowID)
        let node = runs.read(key) { run -> NodeID? in
            guard run.pausedOwner != nil, run.lease?.id == lease, run.epoch == context.ownerEpoch else { return nil }
            return leastLoadedNode(for: run.type)?.node
        }
        guard let node = node ?? nil, let registration = executors[node]?.registration else { return false }
        let tenure = executors[node]?.tenure ?? 0
        transition(key) { run in
            (run.pausedOwner, run.tenure) = (Run.PausedOwner(node: node, registration: registration), tenure)
            run.epoch += 1
        }
        return true
    }

    /// Gives a dormant run or an orphan an owner now, because its function has something to react to.
    mutating func wake(_ key: RunKey, at time: Int64) {
        let sequence = runs.read(key) { run -> UInt64? in
            guard run.status == .running, let owner = run.owner, !isOwned(run, by: owner) else { return nil }
            return run.sequence
        }
        if let sequence = sequence ?? nil { reassignOrphan(sequence, at: time) }
    }

    /// The type and the owner that a run gets if it is assigned now.
    func placement(of run: Run, _ key: RunKey) -> (type: WorkflowType, tenure: Tenure?) {
        let type = newerType(ofObject: run, key) ?? run.type
        guard run.isDormant else { return (type, leastLoadedNode(for: type)) }
        // The choice ignores load, so that a description can name the node before the run wakes.
        let able = executors.filter { $0.value.canRun(type) }.map { Tenure($0.key, $0.value) }
        guard !able.isEmpty else { return (type, nil) }
        return (type, able.first { $0.node == run.owner } ?? able[Int(run.sequence % UInt64(able.count))])
    }

    /// The live node with the type that owns the fewest runs, and the lowest ID among equals.
    func leastLoadedNode(for type: WorkflowType) -> Tenure? {
        var best: (tenure: Tenure, count: Int)?
        for (node, executor) in executors where executor.isAlive {
            let tenure = Tenure(node, executor)
            let count = assignments.owned[tenure]?.count ?? 0
            if count < best?.count ?? .max, executor.capabilities.contains(type) { best = (tenure, count) }
        }
        return best?.tenure
    }

    /// Whether a live node can run such runs.
    func isServed(_ need: AssignmentIndex.Need) -> Bool {
        executors.contains { $0.value.canRun(need.type) } || need.isObject && newestServedType(after: need.type) != nil
    }

    // MARK: Many runs

    /// Takes the runs from a node that was lost or has registered again, and starts to assign them.
    /// - Parameters:
    ///   - kept: sequence numbers of runs that stay.
    ///   - types: the types that the node has registered.
    mutating func endTenure(
        of node: NodeID, keeping kept: [UInt64] = [], registering types: Set<WorkflowType> = [], _ context: ApplyContext
    ) {
        guard context.featureLevel >= FeatureLevel.release3 else {
            // Older members assign everything at once, and all replicas must agree.
            let kept = Set(kept)
            for (sequence, _) in runs(ownedBy: node).elements where !kept.contains(sequence) {
                reassign(sequence, at: context.time)
            }
            if !types.isEmpty { assignAllParked(having: types) }
            return
        }
        let owned = runs(ownedBy: node)
        let keys = Set(kept).sorted().compactMap { owned[$0] == nil ? nil : startOrder[$0] }
        let tenure = (executors[node]?.tenure ?? 0) &+ 1
        executors[node]?.tenure = tenure
        for key in keys { transition(key) { $0.tenure = tenure } }
        assignWaiting(limit: Self.inlineAssignmentsMax, wakingUntil: nil, at: context.time)
    }

    private mutating func assignAllParked(having types: Set<WorkflowType>) {
        for sequence in assignments.parked.values.flatMap({ $0.elements.map(\.key) }).sorted() {
            guard let key = startOrder[sequence], let run = runs.outline(key),
                types.contains(newerType(ofObject: run, key) ?? run.type)
            else { continue }
            assign(sequence)
        }
    }

    /// The orphans and the parked runs that a live node can run, in the order in which they are assigned.
    package func unassigned(limit: Int) -> (orphans: [UInt64], parked: [UInt64]) {
        func first(_ count: Int, of sets: [AssignmentIndex.Sequences]) -> [UInt64] {
            sets.reduce(into: []) { $0 += $1.elements(after: 0, limit: count - $0.count).map(\.key) }
        }
        let ended = assignments.owned.filter { executors[$0.key.node]?.tenure != $0.key.number }
        let orphans = first(limit, of: ended.sorted { $0.key < $1.key }.map(\.value))
        let served = assignments.parked.filter { isServed($0.key) }
        return (orphans, first(limit - orphans.count, of: served.sorted { $0.key < $1.key }.map(\.value)))
    }

    /// Assigns up to `limit` runs: orphans first, then parked runs, then dormant runs that are due.
    mutating func assignWaiting(limit: Int, wakingUntil due: Int64?, at time: Int64) {
        let (orphans, parked) = unassigned(limit: limit)
        for sequence in orphans { reassignOrphan(sequence, at: time) }
        for sequence in parked { assign(sequence) }
        guard let due else { return }
        for _ in orphans.count + parked.count..<limit {
            guard let first = assignments.firstWake, first.time <= due else { return }
            fire(first, at: due)
        }
    }

    /// Assigns up to `limit` orphans, and then those of the chosen runs that are still parked or due.
    mutating func assign(_ chosen: [UInt64], afterOrphans limit: Int, at time: Int64) {
        for sequence in unassigned(limit: limit).orphans { reassignOrphan(sequence, at: time) }
        for sequence in chosen {
            guard let key = startOrder[sequence], let run = runs.outline(key) else { continue }
            if run.status == .parked {
                if isServed(AssignmentIndex.Need(run, key)) { assign(sequence) }
            } else if run.isDormant, run.wakeAt <= time {
                fire(AssignmentIndex.Wake(time: run.wakeAt, sequence: sequence), at: time)
            }
        }
    }

    private mutating func fire(_ wake: AssignmentIndex.Wake, at time: Int64) {
        if let key = startOrder[wake.sequence] {
            if wake.isPunctual(at: time) { changes.punctual.insert(key) }
            if wake.isLate(at: time) { changes.late.append(key) }
        }
        assign(wake.sequence)
    }
}

extension WorkflowState.Executor {
    package func canRun(_ type: WorkflowType) -> Bool { isAlive && capabilities.contains(type) }
}

extension Run {
    mutating func assign(to owner: AssignmentIndex.Tenure) {
        (status, self.owner, tenure, wakeAt) = (.running, owner.node, owner.number, 0)
        epoch += 1
    }
}

// MARK: What users see

// A dormant run looks like any waiting run: it shows the node that will run it, and is parked if there is none. That is
// derived on demand, so losing a node changes no dormant run.

extension WorkflowState {
    /// A run with the status and the owner that users see.
    package func visibleRun(_ key: RunKey) -> Run? { runs[key].map { visible($0, key) } }

    /// The summary that users see. It needs no disk.
    package func info(of key: RunKey) -> WorkflowInfo? {
        runs.outline(key).map { WorkflowInfo(visible($0, key), key: key) }
    }

    private func visible(_ run: Run, _ key: RunKey) -> Run {
        var run = run
        run.shiftTimeout(by: timeoutClock.lag)
        // The deadline depends on when the hold ends.
        if timeoutClock.isHeld, run.gate?.phase == .admitted { run.gate?.dueAt = 0 }
        if let gate = run.gate, run.isQueued {
            let obstacle = obstacle(of: run, gate)
            run.gate?.obstacle = obstacle
        }
        guard run.isDormant else { return run }
        run.owner = placement(of: run, key).tenure?.node
        if run.owner == nil { run.status = .parked }
        return run
    }

    /// The needs of the dormant runs that look parked.
    var unservedNeeds: Set<AssignmentIndex.Need> { Set(assignments.dormant.keys.filter { !isServed($0) }) }

    /// The number of runs by type and by the status that users see.
    package var visibleCounts: [WorkflowType: [WorkflowStatus: Int]] {
        var counts = typeCounts
        for need in unservedNeeds {
            let count = assignments.dormant[need]?.count ?? 0
            counts[need.type]?[.running, default: 0] -= count
            counts[need.type]?[.parked, default: 0] += count
        }
        return counts
    }
}
