package import FlotillaIO

/// A value that the branches and query handlers of a running workflow function share.
///
/// The value is not recorded: the function recomputes it during replay. Each change re-evaluates the run's conditions.
public final class RunVariable<Value: Sendable>: Sendable {
    private let state: Lock<Value>
    private let watchers: VariableWatchers

    package init(_ value: Value, _ watchers: VariableWatchers) {
        state = Lock(value)
        self.watchers = watchers
    }

    /// The current value. You can read it from any thread.
    public var value: Value { state.withLock { $0 } }

    /// Modifies the value, and re-evaluates conditions before it returns.
    ///
    /// `body` must be short and must not access run variables.
    @discardableResult
    public func update<Result>(_ body: (inout Value) throws -> Result) rethrows -> Result {
        defer { watchers.tell() }
        return try state.withLock { try body(&$0) }
    }

    /// Replaces the value, and re-evaluates conditions before it returns.
    public func set(_ value: Value) { update { $0 = value } }
}

/// Those who look again when a variable of a run changes.
package final class VariableWatchers: Sendable {
    private let state = Lock(Registrations<@Sendable () -> Void>())

    package func add(_ bell: Promise<Void>, _ look: @escaping @Sendable () -> Void) {
        state.withLock { $0.add(look, of: bell) }
    }

    package func remove(_ bell: Promise<Void>) { state.withLock { $0.remove(bell) } }

    /// On the caller's thread; the looks may read variables.
    package func tell() {
        for look in state.withLock({ $0.values }) { look() }
    }
}

extension WorkflowContext {
    /// Creates a variable that branches, conditions and query handlers can share.
    public func variable<Value: Sendable>(_ value: Value) -> RunVariable<Value> {
        RunVariable(value, execution.watchers)
    }

    /// Waits until `predicate` returns a value, and records that value.
    ///
    /// The predicate is evaluated immediately, and again after every change to a variable of this run. A replay gets
    /// the recorded value without waiting. After the call, rely only on the returned value, because the variables may
    /// have changed again.
    /// - Parameters:
    ///   - name: the condition's name. Concurrent conditions need different names.
    ///   - predicate: a short closure that depends only on the run's variables.
    /// - Throws: `WorkflowError` with `duplicateStep` or `resultTooLarge`, and once with `cancelled`;
    ///   `CancellationError`.
    public func condition<Value: Codable & Sendable>(
        _ name: String, _ predicate: @escaping @Sendable () -> Value?
    ) async throws -> Value {
        guard let value = try await execution.condition(name, within: nil, predicate) else {
            preconditionFailure("condition '\(name)' without a limit came to its limit")
        }
        return value
    }

    /// Waits until `predicate` returns a value or a timeout expires. The deadline survives a failover.
    /// - Returns: nil if the timeout expires. That outcome is recorded too.
    public func condition<Value: Codable & Sendable>(
        _ name: String, within limit: Duration, _ predicate: @escaping @Sendable () -> Value?
    ) async throws -> Value? {
        try await execution.condition(name, within: limit, predicate)
    }

    /// Waits until `predicate` returns true. It still holds when this method returns.
    public func condition(_ name: String, _ predicate: @escaping @Sendable () -> Bool) async throws {
        _ = try await execution.condition(name, within: nil, holds: predicate) { predicate() ? true : nil }
    }

    /// Waits until `predicate` returns true or a timeout expires.
    /// - Returns: true if the predicate holds, and false if the timeout has expired.
    public func condition(
        _ name: String, within limit: Duration, _ predicate: @escaping @Sendable () -> Bool
    ) async throws -> Bool {
        try await execution.condition(name, within: limit, holds: predicate) { predicate() ? true : nil } ?? false
    }
}
