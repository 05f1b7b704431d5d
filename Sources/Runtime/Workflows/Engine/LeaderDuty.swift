package import FlotillaActors
package import FlotillaIO
package import FlotillaRuns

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
    package func assignmentDuty(now: MonotonicTime, wallNow: WallTime) -> LeaderDuty {
        let (orphans, parked) = state.unassigned(limit: 1)
        let firstWake = state.assignments.firstWake?.time ?? .max
        // A backlog of timers stays dormant while replays queue up, so that a failover never waits behind it. Runs are
        // spread evenly, so this node's queue stands for all.
        let wakes = firstWake <= wallNow.nanoseconds && observer?.queuedRunCount ?? 0 < Self.assignmentPortion
        guard wakes || !orphans.isEmpty || !parked.isEmpty else {
            return firstWake == .max ? .nothing : .later(firstWake)
        }
        if let last = assignmentProposedAt, last.duration(to: now) < LeaderDuty.retryInterval { return .asked }
        assignmentProposedAt = now
        return .ask(WorkflowOperation.assignRuns(limit: UInt32(Self.assignmentPortion), wakes: wakes).encoded)
    }
}
