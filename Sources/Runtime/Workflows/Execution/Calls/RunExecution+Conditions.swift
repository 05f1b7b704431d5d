import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension RunExecution {
    /// Waits until `predicate` returns a value, and records that value.
    /// - Parameter isBuiltIn: no deploy can edit the predicate, so it counts even against a record.
    /// - Parameter holds: evaluates the predicate again when the function is about to continue. If another branch has
    ///   made it false by then, the wait resumes.
    /// - Returns: nil if the time is over.
    package func condition<Value: Codable & Sendable>(
        _ name: String, within limit: Duration?, isBuiltIn: Bool = false, holds: (() async throws -> Bool)? = nil,
        _ predicate: @escaping @Sendable () -> Value?
    ) async throws -> Value? {
        try checkName(name)
        try checkOutsideStep("condition '\(name)'")
        let name = BranchScope.name(name)
        try begin("condition", name, counter: .conditions)
        defer { finish("condition", name) }
        var (left, deadline) = (limit, Int64?.none)
        while true {
            let condition = count(name, counter: .conditions)
            try checkUnmet(condition.name)
            try checkExpired(condition, limit: limit)
            if deadline == nil, let limit {
                let end = environment.loop.wallNow.nanoseconds.addingReportingOverflow(limit.clampedNanoseconds)
                deadline =
                    recorded.messages?.asks[ConditionKey(name, condition.occurrence).ask]?.deadline
                    ?? (end.overflow ? .max : end.partialValue)
            }
            // A value that is recorded twice is to be checked again. Earlier versions recorded it once, and did not.
            let copies = holds != nil && followsRelease4 ? 2 : 1
            // A stale record is that of an earlier condition, which the code has dropped.
            let step = ConditionKey(name, condition.occurrence).step
            let isStale = isStale(RecordKey(.step, step)) || mayFollowRetriedFailure(step)
            let (hasHeld, observer) = (Lock(isStale || isBuiltIn), Promise<Void>())
            let observe: @Sendable () -> Void = { if predicate() != nil { hasHeld.withLock { $0 = true } } }
            if holds != nil {
                watchers.add(observer, observe)
                observe()
            }
            defer { watchers.remove(observer) }
            let values = try await wait(for: condition, within: left, copies: copies, predicate)
            if values.count > 1, holds != nil, !hasHeld.withLock({ $0 }) { try noteUnmet(condition) }
            guard values.count > 1, hasHeld.withLock({ $0 }), try await holds?() == false else { return values.first }
            left = deadline.map { .nanoseconds(max(0, $0 &- environment.loop.wallNow.nanoseconds)) }
        }
    }

    /// Whether a condition may have held only because of the cleanup after a failure, such as a released lock.
    private func mayFollowRetriedFailure(_ step: StepKey) -> Bool {
        guard let time = recorded.steps[step]?.recordedAt else { return false }
        // No record has the time of a handler's own error.
        if let message = BranchScope.current.handledMessage, recorded.isMarked(.unfinished, message) { return true }
        return state.withLock { $0.matcher.retries.contains { $0.failedAt < time && time < $0.retriedAt } }
    }

    private func checkExpired(_ condition: StepKey, limit: Duration?) throws {
        let key = ConditionKey(condition.name.text, condition.occurrence)
        if let value = recorded.steps[key.step]?.value, try readable(value) != Array("[]".utf8) { return }
        try checkDeadline(of: key.ask, limit: limit)
        let next = ConditionKey(condition.name.text, condition.occurrence + 1).step
        try checkExpired(RecordKey(.step, key.step), as: key.ask, next: RecordKey(.step, next), limit: limit)
    }

    /// - Returns: the recorded list, which is empty if the time was over.
    private func wait<Value: Codable & Sendable>(
        for condition: StepKey, within limit: Duration?, copies: Int, _ predicate: @escaping @Sendable () -> Value?
    ) async throws -> [Value] {
        let key = ConditionKey(condition.name.text, condition.occurrence)
        let record = RecordKey(.step, key.step)
        let isFound = Lock(false)
        let take: @Sendable (Value?) -> Void = { [self] value in
            guard let value,
                isFound.withLock({ isFound in
                    defer { isFound = true }
                    return !isFound
                })
            else { return }
            // The record would end the wait too early when the patch returns.
            guard mayStart({ try checkPassedPatch("passes the condition \(condition)") }) else { return }
            state.withLock { if $0.scheduler.backlog != nil { $0.scheduler.expected.insert(record) } }
            submit(Array(repeating: value, count: copies), as: key.step)
        }
        let watcher = Promise<Void>()
        defer { watchers.remove(watcher) }
        var traits = PendingCall.Traits(
            overdue: try overdue(condition: key), mayBeOver: { isFound.withLock { $0 } || predicate() != nil })
        if limit == nil {
            traits.giveUp = { [self] error in
                guard !isFound.withLock({ exchange(&$0, with: true) }) else { return }
                submitFailure(failure(error, StepEffort(), nil), of: key.step)
            }
        }
        let reply = try await schedule(record, .wait, traits: traits) { [self] in
            watchers.add(watcher) { take(predicate()) }
            // A deadline that has passed fires on the loop, and must not overtake a value that is there already.
            let first = predicate()
            wait(record, as: key.ask, within: limit) { if first == nil { self.submit([Value](), as: key.step) } }
            take(first)
        }
        switch reply {
        case .outcome(.value(let bytes)):
            let values: [Value] = try recordedValue(bytes, of: record, "condition \(condition)")
            try check(.condition, named: condition.name.text, recorded: try readable(bytes), as: values)
            return values
        case .outcome(.failure(let failed)): throw error(of: failed, at: key.step)
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }
}
