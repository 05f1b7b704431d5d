import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension RunExecution {
    /// Waits until `predicate` returns a value, and records it like a step's: as a list, empty where the time was
    /// over.
    package func condition<Value: Codable & Sendable>(
        _ name: String, within limit: Duration?, _ predicate: @escaping @Sendable () -> Value?
    ) async throws -> Value? {
        try checkName(name)
        try checkOutsideStep("condition '\(name)'")
        let name = BranchScope.name(name)
        try begin("condition", name, counter: .conditions)
        defer { finish("condition", name) }
        let condition = count(name, counter: .conditions)
        let key = ConditionKey(name, condition.occurrence)
        let record = RecordKey(.step, key.step)
        let isFound = Lock(false)
        // A value that is there for a moment counts.
        let look: @Sendable () -> Void = { [self] in
            guard let value = predicate(),
                isFound.withLock({ isFound in
                    defer { isFound = true }
                    return !isFound
                })
            else { return }
            submit([value], as: key.step)
        }
        let watcher = Promise<Void>()
        defer { watchers.remove(watcher) }
        let reply = try await schedule(record, .wait) { [self] in
            watchers.add(watcher, look)
            wait(record, as: key.ask, within: limit) { self.submit([Value](), as: key.step) }
            look()
        }
        switch reply {
        case .outcome(.value(let bytes)):
            let values: [Value] = try recordedValue(bytes, of: record, "condition \(condition)")
            return values.first
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }
}
