package import FlotillaActors
package import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

/// What a group's leader has to do about one of its background jobs.
package enum LeaderDuty: Sendable {
    /// Nothing, until the group changes.
    case nothing
    /// Look again at this time of the wall clock, in nanoseconds since 1970.
    case later(Int64)
    /// Propose this.
    case ask(Operation)
    /// It was proposed a moment ago.
    case asked

    /// A command that was not applied within this time is proposed again: its leader may have lost its place.
    package static let retryInterval: Duration = .seconds(1)
}

extension WorkflowStateMachine {
    /// How many runs one `AssignRuns` assigns. The leader proposes at most one per tick.
    package static let assignmentPortion = 1_000

    /// Assigns orphans and parked runs, and wakes dormant runs that are due, one portion at a time. Loop only.
    /// - Parameter loadBytes: see `LoadBudget`.
    package func assignmentDuty(now: MonotonicTime, wallNow: WallTime, loadBytes: Int = .max) -> LeaderDuty {
        let (orphans, parked) = state.unassigned(limit: 1)
        let first = state.assignments.firstWake
        let wakes = first.map { $0.time <= wallNow.nanoseconds && hasRoom(for: $0, now, wallNow) } ?? false
        guard wakes || !orphans.isEmpty || !parked.isEmpty else {
            return first.flatMap { $0.time == .max ? nil : .later($0.time) } ?? .nothing
        }
        if let last = assignmentProposedAt, last.duration(to: now) < LeaderDuty.retryInterval { return .asked }
        let time = wallNow.nanoseconds
        wakeBudget.refresh(in: state, bytesMax: loadBytes, at: now)
        let chosen = wakeBudget.assignments(limit: Self.assignmentPortion, wakingUntil: wakes ? time : nil, in: state)
        guard chosen != [] || !orphans.isEmpty else { return .later(time) }
        assignmentProposedAt = now
        return .ask(
            WorkflowOperation.assignRuns(limit: UInt32(Self.assignmentPortion), wakes: wakes, chosen: chosen).encoded)
    }

    /// Ends delays, times runs out and admits queued runs that no other command has admitted. Loop only.
    package func queueDuty(now: MonotonicTime, wallNow: WallTime, isHeld: Bool, loadBytes: Int = .max) -> LeaderDuty {
        let change = isHeld == state.timeoutClock.isHeld ? nil : isHeld
        guard let due = change == nil ? state.queuesDueAt : 0 else { return .nothing }
        guard due <= wallNow.nanoseconds else { return .later(due) }
        if let last = queuesProposedAt, last.duration(to: now) < LeaderDuty.retryInterval { return .asked }
        let time = wallNow.nanoseconds
        gateBudget.refresh(in: state, bytesMax: loadBytes, at: now)
        // During a hold, only the timers that are due at 0 fire.
        let chosen = gateBudget.gates(limit: Self.assignmentPortion, dueBy: isHeld ? 0 : time, in: state)
        guard chosen != [] || change != nil || state.hasReadyQueue(at: time) else { return .later(time) }
        queuesProposedAt = now
        return .ask(
            WorkflowOperation.advanceQueues(limit: UInt32(Self.assignmentPortion), isHeld: change, chosen: chosen)
                .encoded)
    }

    /// Moves idle runs to disk while they exceed the cache, one portion at a time. Loop only.
    package func evictionDuty(
        cacheBytes: Int, retention: WorkflowRetention, now: MonotonicTime, wallNow: WallTime
    ) -> LeaderDuty {
        if let last = evictionProposedAt, last.duration(to: now) < LeaderDuty.retryInterval { return .asked }
        guard
            let runs = eviction.choose(in: state, cacheBytes: cacheBytes, retention: retention, at: wallNow.nanoseconds)
        else { return .nothing }
        guard !runs.isEmpty, checkpoints.acceptsRows() else { return .later(wallNow.nanoseconds &+ 1_000_000_000) }
        noteEviction(cacheBytes: cacheBytes, at: now)
        return .ask(WorkflowOperation.storeRuns(runs).encoded)
    }

    /// Timers stay dormant while the runs that were woken before them queue up, here or on another node.
    private func hasRoom(for wake: AssignmentIndex.Wake, _ now: MonotonicTime, _ wallNow: WallTime) -> Bool {
        // A leader that still replays its log would wake a portion for each old state that it passes.
        guard let queued = observer?.queuedRuns else { return false }
        let (time, most) = (wallNow.nanoseconds, Self.assignmentPortion)
        if wake.isLate(at: time), lateRuns.count(in: state, at: now) >= most { return false }
        return (wake.isPunctual(at: time) ? queued.punctual : queued.all) < most
    }
}
