package import FlotillaValues

/// The results of branches that ran concurrently.
public struct BranchResults<Value: Sendable>: Sendable {
    /// The reason why the branches ended.
    public enum End: String, Sendable {
        /// All branches finished.
        case completed
        /// The requested number of branches succeeded. The remaining branches were cancelled.
        case enoughSucceeded
        /// More branches failed than are tolerated, or too few were left to reach `until`. The remaining branches were
        /// cancelled.
        case tooManyFailed
    }

    /// The result of each branch, in item order. The result is nil if the branch had not finished.
    public let results: [Result<Value, any Error>?]
    /// The reason why the branches ended.
    public let end: End

    /// The values of the successful branches, in item order.
    public var values: [Value] { results.compactMap { try? $0?.get() } }

    /// The errors of the failed branches, in item order.
    public var errors: [any Error] {
        results.compactMap { result in if case .failure(let error)? = result { error } else { nil } }
    }

    /// Returns `values`, or throws if too many branches failed.
    /// - Throws: the first error if `end` is `tooManyFailed`; `WorkflowError` with `invalidInput` if `until` asked for
    ///   more successes than there were branches.
    public func get() throws -> [Value] {
        if end == .tooManyFailed {
            throw errors.first
                ?? WorkflowError(.invalidInput, "'until' asks for more successes than the \(results.count) branches")
        }
        return values
    }
}

extension WorkflowContext {
    /// Runs `body` for each item in concurrent branches, and waits for the branches.
    ///
    /// ```swift
    /// let thumbnails = try await context.map(photos, concurrency: 4, tolerates: 1) { photo in
    ///     try await context.step("resize") { _ in try await resize(photo) }
    /// }
    /// ```
    /// The names of steps, sleeps and similar calls are scoped to their branch, so every branch can have a step named
    /// "resize". Names that are visible outside the run are shared: signals, updates, checkpoints and streams.
    ///
    /// A branch is identified by its index. If the items are `Encodable`, a digest of them is recorded, and a replay
    /// that passes other items pauses the run.
    /// - Parameters:
    ///   - name: the map's name in the history. Concurrent maps need different names.
    ///   - concurrency: the maximum number of concurrent branches, at least 1. Nil means no limit.
    ///   - failures: the number of branches that may fail before the others are cancelled. Nil means none, or with
    ///     `until`, as many as leave enough branches to reach it.
    ///   - successes: the number of successes after which the other branches are cancelled. Nil waits for all branches.
    /// - Throws: `WorkflowError` with `invalidInput` if a number is out of range, or with `cancelled` if the run is
    ///   cancelled; `CancellationError`. The errors of branches are returned in the results.
    public func map<Item: Sendable, Value: Sendable>(
        _ items: [Item], name: String = "map", concurrency: Int? = nil, tolerates failures: Int? = nil,
        until successes: Int? = nil, _ body: @escaping @Sendable (Item) async throws -> Value
    ) async throws -> BranchResults<Value> {
        let fanOut = try FanOut(execution, name, concurrency: concurrency, failures: failures, successes: successes)
        if Item.self is any Encodable.Type, let items = items as? any Encodable { try await fanOut.check(items) }
        return try await fanOut.run(items.enumerated().map { ("\($0)", $1) }, body)
    }

    /// Runs `body` for each element of a set. A branch is identified by its element, so hash order does not matter.
    ///
    /// Branches start, and results are listed, in ascending order: by `<` if the elements are `Comparable`, else by their
    /// JSON. The other parameters are as for an array.
    public func map<Item: Encodable & Sendable, Value: Sendable>(
        _ items: Set<Item>, name: String = "map", concurrency: Int? = nil, tolerates failures: Int? = nil,
        until successes: Int? = nil, _ body: @escaping @Sendable (Item) async throws -> Value
    ) async throws -> BranchResults<Value> {
        let fanOut = try FanOut(execution, name, concurrency: concurrency, failures: failures, successes: successes)
        return try await fanOut.run(try FanOut.sorted(items) { $0 }, body)
    }

    /// Runs `body` for each entry of a dictionary. A branch is identified by its key, so hash order does not matter.
    ///
    /// ```swift
    /// _ = try await context.map(owed) { person, amount in
    ///     try await context.step("pay") { try await bank.pay(person, amount, key: $0.idempotencyKey) }
    /// }.get()
    /// ```
    /// The keys are ordered like the elements of a set. The other parameters are as for an array.
    public func map<Key: Encodable & Sendable, Item: Sendable, Value: Sendable>(
        _ items: [Key: Item], name: String = "map", concurrency: Int? = nil, tolerates failures: Int? = nil,
        until successes: Int? = nil, _ body: @escaping @Sendable ((key: Key, value: Item)) async throws -> Value
    ) async throws -> BranchResults<Value> {
        let fanOut = try FanOut(execution, name, concurrency: concurrency, failures: failures, successes: successes)
        return try await fanOut.run(try FanOut.sorted(items) { $0.key }, body)
    }

    /// The same for a function in another language, which keeps the items and the results itself.
    /// - Parameters:
    ///   - labels: identify the branches.
    ///   - items: compared in every replay; nil if the branches have keys.
    package func map(
        labels: [String], items: JSONText?, name: String, concurrency: Int?, failures: Int?, successes: Int?,
        _ body: @escaping @Sendable (_ index: Int) async throws -> Void
    ) async throws -> BranchResults<Void> {
        let fanOut = try FanOut(execution, name, concurrency: concurrency, failures: failures, successes: successes)
        if let items { try await fanOut.check(items.canonical) }
        return try await fanOut.run(labels.enumerated().map { ($1, $0) }, body)
    }

    /// Runs different closures as concurrent branches, and waits for them. The parameters are the same as for `map`.
    ///
    /// ```swift
    /// let quotes = try await context.branches(
    ///     until: 2,
    ///     { try await context.step("north") { _ in try await north.quote(order) } },
    ///     { try await context.step("south") { _ in try await south.quote(order) } },
    ///     { try await context.step("west") { _ in try await west.quote(order) } })
    /// ```
    public func branches<Value: Sendable>(
        name: String = "branches", concurrency: Int? = nil, tolerates failures: Int? = nil, until successes: Int? = nil,
        _ bodies: (@Sendable () async throws -> Value)...
    ) async throws -> BranchResults<Value> {
        try await map(bodies, name: name, concurrency: concurrency, tolerates: failures, until: successes) { body in
            try await body()
        }
    }
}
