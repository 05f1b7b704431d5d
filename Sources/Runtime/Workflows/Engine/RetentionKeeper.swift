import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// Says what a group's leader is to propose so that runs do not stay for ever after their end, nor their large values in
/// memory: one portion at a time, and the next once that one is applied.
package final class RetentionKeeper: Sendable {
    private struct Asked {
        var oldest: FinishPosition
        var time: MonotonicTime
    }

    private let retention: WorkflowRetention
    private let portion: Int
    private let bytesInMemory: UInt64
    private let asked = Lock<[GroupID: Asked]>([:])
    private let askedToArchive = Lock<[GroupID: Asked]>([:])

    /// - Parameters:
    ///   - portion: how many runs one command removes.
    ///   - bytesInMemory: how much a group keeps there of what is large of runs that have ended.
    package init(_ retention: WorkflowRetention, portion: Int, bytesInMemory: Int) {
        self.retention = retention
        self.portion = portion
        self.bytesInMemory = UInt64(max(0, bytesInMemory))
    }

    /// The machine's loop only.
    package func duty(in machine: WorkflowStateMachine, of group: GroupID, now: MonotonicTime, wallNow: WallTime)
        -> LeaderDuty
    {
        guard let oldest = machine.state.finished.first?.key else {
            asked.withLock { $0[group] = nil }
            return .nothing
        }
        guard machine.state.firstExpired(by: retention, at: wallNow.nanoseconds) != nil else {
            asked.withLock { $0[group] = nil }
            guard let age = retention.age else { return .nothing }
            let (due, isNever) = oldest.finishedAt.addingReportingOverflow(age.clampedNanoseconds)
            return isNever ? .nothing : .later(due)
        }
        guard ask(for: oldest, of: group, asked, now) else { return .asked }
        return .ask(WorkflowOperation.pruneFinished(keeping: retention, limit: UInt32(portion)).encoded)
    }

    /// Has large values leave the memory of the group's members. The machine's loop only.
    package func archiving(in machine: WorkflowStateMachine, of group: GroupID, now: MonotonicTime) -> LeaderDuty {
        guard UInt64(machine.state.archivableBytes) > bytesInMemory, let oldest = machine.state.archivable.first?.key
        else {
            askedToArchive.withLock { $0[group] = nil }
            return .nothing
        }
        guard ask(for: oldest, of: group, askedToArchive, now) else { return .asked }
        return .ask(WorkflowOperation.archiveEnded(keptBytes: bytesInMemory).encoded)
    }

    /// - Returns: whether nobody has asked a moment ago.
    private func ask(
        for oldest: FinishPosition, of group: GroupID, _ asked: Lock<[GroupID: Asked]>, _ now: MonotonicTime
    ) -> Bool {
        asked.withLock { asked in
            if let last = asked[group], last.oldest == oldest, last.time.duration(to: now) < LeaderDuty.retryInterval {
                return false
            }
            asked[group] = Asked(oldest: oldest, time: now)
            return true
        }
    }

    /// The group is led by another node, or has nothing to remove.
    package func forget(_ group: GroupID) {
        asked.withLock { $0[group] = nil }
        askedToArchive.withLock { $0[group] = nil }
    }
}
