import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Notices a deploy that swaps the calls of concurrent branches, if those share a name and have no fingerprint. Entering
/// a scope lets the other branches run, so an added timeout is enough for that.
///
/// A marker is recorded only where the direction changes, so a fan-out costs one record.
struct BranchOrder {
    enum Verdict {
        case record(ReplayMarker)
        case swapped
    }

    private struct Call {
        var branch: [UInt32]
        var position: Int64
        var direction: ReplayMarker.Kind?
        /// Whether the history has that direction.
        var isRecorded = false
    }

    private static let changesMax = 100

    var hasBranches = false
    private var latest: [ByteText: Call] = [:]
    private var changes = 0

    /// - Parameter hasRecord: an earlier execution has made this call.
    mutating func note(_ key: StepKey, by branch: [UInt32], at position: Int64, hasRecord: Bool, in run: Run)
        -> Verdict?
    {
        guard changes < Self.changesMax else { return nil }
        let previous = latest[key.name] ?? Call(branch: branch, position: position)
        var call = previous
        (call.branch, call.position) = (branch, position)
        defer { latest[key.name] = call }
        guard branch != previous.branch else { return nil }
        let isAscending = previous.branch.lexicographicallyPrecedes(branch)
        let marker = ReplayMarker(isAscending ? .ascending : .descending, RecordKey(.step, key))
        let opposite = ReplayMarker(isAscending ? .descending : .ascending, marker.call)
        if run.isChecked(run.steps[opposite.key]?.recordedAt) { return .swapped }
        // Recorded outcomes between two calls fix their order.
        guard position == previous.position, marker.kind != previous.direction else { return nil }
        let recordedAt = run.steps[marker.key]?.recordedAt
        (call.direction, call.isRecorded) = (marker.kind, run.isChecked(recordedAt))
        changes += 1
        guard recordedAt == nil else { return nil }
        // A running step may have no record, but the step before it has ended only after both calls.
        let previousEnd = key.occurrence > 0 ? run.steps[StepKey(key.name.text, key.occurrence - 1)]?.recordedAt : nil
        if previous.isRecorded, hasRecord || marker.call.isEffect && run.isChecked(previousEnd) { return .swapped }
        // The order in a history without markers is unknown.
        let isOld = hasRecord || previousEnd != nil || run.isArchived(key)
        return isOld && !previous.isRecorded ? nil : .record(marker)
    }
}

extension RunExecution {
    private static let branchDepthMax = 8

    /// Runs a branch of a hosted function. Swift's tasks have no such numbers.
    /// - Parameter numbers: identify the branch within the current one, and ascend with the order of starts.
    package func inBranch<Value>(_ numbers: [UInt32], _ body: () async throws -> Value) async rethrows -> Value {
        if !numbers.isEmpty { state.withLock { $0.branchOrder.hasBranches = true } }
        return try await BranchScope.with({ $0.path = Array(($0.path + numbers).prefix(Self.branchDepthMax)) }, body)
    }

    /// Decides whether a call without a fingerprint may take the record at its position.
    func checkBranch(of call: RecordKey) throws {
        guard state.withLock({ $0.branchOrder.hasBranches }), !call.key.hasKey, followsRelease4 else { return }
        let key = call.kind == .step ? call.key : StepKey("$\(call.kind)/\(call.key.name)", call.key.occurrence)
        let branch = BranchScope.current.path
        let verdict = state.withLock { state in
            let (position, hasRecord) = (state.scheduler.waitedUntil, state.unclaimed.has(call))
            return state.branchOrder.note(key, by: branch, at: position, hasRecord: hasRecord, in: recorded)
        }
        switch verdict {
        case nil: break
        case .record(let marker)?: record(marker)
        case .swapped?:
            throw pause(
                "concurrent branches call '\(call.key.name)' in another order than recorded, for example because one "
                    + "has got a timeout, a saga or a shield", remedy: "roll back, or guard the change with 'patched'",
                accepting: "gives each branch the other's record")
        }
    }
}
