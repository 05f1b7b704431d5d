import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

/// Says what a group's leader is to propose so that runs do not stay for ever after their end, nor their large values in
/// memory: one portion at a time, and the next once that one is applied.
package final class RetentionKeeper: Sendable {
    /// The first things that a command would remove. They change when it is applied.
    private struct Oldest: Equatable {
        var run: FinishPosition?
        var failedRun: FinishPosition?
        var id: RememberedID?
    }

    private struct Asked {
        var oldest: Oldest
        var time: MonotonicTime
    }

    private let policy: RetentionPolicy
    private let portion: Int
    private let bytesInMemory: UInt64
    private let asked = Lock<[GroupID: Asked]>([:])
    private let askedToArchive = Lock<[GroupID: Asked]>([:])

    /// - Parameters:
    ///   - portion: how many runs one command removes.
    ///   - bytesInMemory: how much a group keeps there of what is large of runs that have ended.
    package init(_ policy: RetentionPolicy, portion: Int, bytesInMemory: Int) {
        self.policy = policy
        self.portion = portion
        self.bytesInMemory = UInt64(max(0, bytesInMemory))
    }

    /// The machine's loop only.
    /// - Parameter level: the fleet's feature level.
    package func duty(
        in machine: WorkflowStateMachine, of group: GroupID, level: UInt32, now: MonotonicTime, wallNow: WallTime
    ) -> LeaderDuty {
        let (finished, ids) = (machine.state.finished, machine.state.rememberedIDs)
        let remembers = level >= FeatureLevel.release3
        let times =
            remembers
            ? [finished.next(by: policy)?.due, ids.nextDue(cap: policy.rememberedIDsMax)]
            : [finished.next(by: policy.finished)?.due]
        let next = times.compactMap(\.self).min()
        guard let due = next, due <= wallNow.nanoseconds else {
            asked.withLock { $0[group] = nil }
            return next.map(LeaderDuty.later) ?? .nothing
        }
        let oldest = Oldest(run: finished.others.first?.key, failedRun: finished.failed.first?.key, id: ids.first)
        guard ask(for: oldest, of: group, asked, now) else { return .asked }
        let operation: WorkflowOperation =
            remembers
            ? .applyRetention(
                policy, limit: UInt32(portion), asOf: wallNow.nanoseconds,
                knowsClientIDs: level >= FeatureLevel.release4)
            : .pruneFinished(keeping: policy.finished, limit: UInt32(portion))
        return .ask(operation.encoded)
    }

    /// Has large values leave the memory of the group's members. The machine's loop only.
    package func archiving(in machine: WorkflowStateMachine, of group: GroupID, now: MonotonicTime) -> LeaderDuty {
        guard UInt64(machine.state.archivableBytes) > bytesInMemory, let oldest = machine.state.archivable.first?.key
        else {
            askedToArchive.withLock { $0[group] = nil }
            return .nothing
        }
        guard ask(for: Oldest(run: oldest), of: group, askedToArchive, now) else { return .asked }
        return .ask(WorkflowOperation.archiveEnded(keptBytes: bytesInMemory).encoded)
    }

    /// - Returns: whether nobody has asked a moment ago.
    private func ask(
        for oldest: Oldest, of group: GroupID, _ asked: Lock<[GroupID: Asked]>, _ now: MonotonicTime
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
