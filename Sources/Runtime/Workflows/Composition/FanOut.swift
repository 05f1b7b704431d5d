import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// One call of `map` or `branches`: it starts the branches and decides when they are done.
struct FanOut {
    static let itemsPrefix = "$items/"

    private let execution: RunExecution
    private let key: StepKey
    private let concurrency: Int?
    private let failures: Int?
    private let successes: Int?
    private let isInStep: Bool

    init(_ execution: RunExecution, _ name: String, concurrency: Int?, failures: Int?, successes: Int?) throws {
        try execution.checkName(name)
        for (what, number) in [("a concurrency", concurrency), ("a number of successes", successes)] {
            guard let number, number < 1 else { continue }
            throw WorkflowError(.invalidInput, "\(what) must be at least 1, got \(number)")
        }
        let (name, step) = (BranchScope.name(name), execution.enclosingStep)
        key = step?.count("$map/\(name)") ?? execution.count(name, counter: .maps)
        (self.execution, isInStep) = (execution, step != nil)
        (self.concurrency, self.failures, self.successes) = (concurrency, failures, successes)
    }

    private var itemsKey: StepKey { StepKey(Self.itemsPrefix + key.name.text, key.occurrence) }

    /// Pauses the run if a replay passes other items, because their indexes would get the wrong records.
    func check(_ items: any Encodable) async throws {
        guard execution.semantics == .v2, !isInStep, let bytes = try? JSONCoding.encodeOrdered(items) else { return }
        let (step, digest) = (itemsKey, BranchScope.digest(bytes))
        guard try await execution.value(at: step, { _ in digest }) != digest else { return }
        let difference = "map \(key) got other items, or another order, than it recorded"
        let remedy = "pass a set or a dictionary as it is, not as an array"
        guard execution.followsRelease4 else {
            throw execution.mismatch("\(difference); \(remedy)", at: RecordKey(.step, step))
        }
        guard execution.recorded.isChecked(execution.recorded.steps[step]?.recordedAt ?? .max) else { return }
        throw execution.pause(
            difference, remedy: "roll back or \(remedy)", accepting: "gives each item the records of its index")
    }

    /// Labels the elements of an unordered collection by their keys, in an order that every replay agrees on.
    static func sorted<Items: Sequence, Key: Encodable>(
        _ items: Items, by key: (Items.Element) -> Key
    ) throws -> [(label: String, item: Items.Element)] {
        var labelled = try items.map { (label: try BranchScope.text(ofKey: key($0)), item: $0) }
        labelled.sort { ByteText($0.label) < ByteText($1.label) }
        for (a, b) in zip(labelled, labelled.dropFirst()) where a.label == b.label {
            throw WorkflowError(.invalidInput, "two different keys of a map are both encoded as \(a.label)")
        }
        guard Key.self is any Comparable.Type else { return labelled }
        return labelled.sorted { (key($0.item) as? any Comparable)?.precedes(key($1.item)) ?? false }
    }

    func run<Item: Sendable, Value: Sendable>(
        _ items: [(label: String, item: Item)], _ body: @escaping @Sendable (Item) async throws -> Value
    ) async throws -> BranchResults<Value> {
        var results = [Result<Value, any Error>?](repeating: nil, count: items.count)
        if !isInStep {
            execution.state.withLock {
                guard !$0.unclaimed.isEmpty else { return }
                $0.movedBranches.add(
                    key, labels: items.map(\.label), hasItems: execution.recorded.steps[itemsKey] != nil)
            }
        }
        let observation = execution.executor.observation
        let listens =
            execution.semantics == .v2 && !isInStep && !BranchScope.current.isShielded
            && (observation == nil || observation == .owed)
        var (next, succeeded, failed, isCancelled) = (0, 0, 0, false)
        let end = try await withThrowingTaskGroup(of: Keyed<Int, Result<Value, any Error>>.self) {
            group -> BranchResults<Value>.End in
            defer { group.cancelAll() }
            func begin() {
                guard next < items.count else { return }
                if listens, execution.isCancelled { isCancelled = true }
                guard !isCancelled else { return }
                let (index, item, prefix) = (next, items[next].item, "\(key)[\(items[next].label)]/")
                next += 1
                group.addTask {
                    await BranchScope.with({ $0.prefix = prefix }) {
                        do { return Keyed(index, .success(try await body(item))) } catch {
                            return Keyed(index, .failure(error))
                        }
                    }
                }
            }
            if let end: BranchResults<Value>.End = self.end(of: items.count, 0, 0), execution.semantics == .v2 {
                return end
            }
            for _ in 0..<min(concurrency ?? items.count, items.count) { begin() }
            while let branch = try await group.next() {
                results[branch.key] = branch.value
                switch branch.value {
                case .success: succeeded += 1
                case .failure(let error) where execution.isCancelled && execution.isCancellation(error):
                    guard execution.semantics == .v2 else { throw error }
                    if Task.isCancelled { throw error }
                    if listens || !(error is CancellationError) { isCancelled = true } else { failed += 1 }
                case .failure:
                    // The branches were stopped with the caller.
                    if execution.isOver || Task.isCancelled { throw CancellationError() }
                    failed += 1
                }
                // The other branches hear of the run's cancellation themselves, and finish their steps and cleanup.
                guard !isCancelled else { continue }
                if let end: BranchResults<Value>.End = self.end(of: items.count, succeeded, failed) { return end }
                begin()
            }
            return .completed
        }
        guard !isCancelled else {
            if listens { execution.noteObservation() }
            throw RunExecution.cancelled
        }
        execution.restore(observation)
        if failures ?? 0 > 0 || successes != nil, !isInStep {
            let failed = items.indices.filter { if case .failure? = results[$0] { true } else { false } }
            try checkFailures(failed.map { (items[$0].label, results[$0]) })
        }
        let outcome = BranchResults(results: results, end: end)
        if end == .tooManyFailed, !isInStep, let first = outcome.errors.first {
            _ = execution.joinFailures(outcome.errors, as: first)
        }
        return outcome
    }

    private static let recordedFailuresMax = 1_000

    /// Pauses the run if a replay tolerates the failure of a branch that had succeeded. The function would not throw, so
    /// nothing else would show that.
    private func checkFailures<Value>(_ failed: [(label: String, result: Result<Value, any Error>?)]) throws {
        guard execution.followsRelease4 else { return }
        let marker = ReplayMarker(.tolerated, RecordKey(.step, key)).key
        guard let record = execution.recorded.steps[marker] else {
            if !execution.isDryRun, failed.count <= Self.recordedFailuresMax {
                execution.submit(failed.map(\.label), as: marker)
            }
            return
        }
        guard execution.recorded.isChecked(record.recordedAt) else { return }
        let known: Set<String> = try execution.decode(record.value, "the failures of map \(key)")
        guard case (let label, .failure(let error)?)? = failed.first(where: { !known.contains($0.label) }) else {
            return
        }
        throw execution.pause(
            "the branch '\(label)' of map \(key) has failed during replay, and had not before: "
                + "\(WorkflowFailure(error))".cut(600),
            accepting: "lets the error take effect")
    }

    /// - Returns: nil while the remaining branches go on.
    private func end<Value>(of count: Int, _ succeeded: Int, _ failed: Int) -> BranchResults<Value>.End? {
        let needsSuccesses = successes != nil && execution.semantics == .v2
        if failed > failures ?? (needsSuccesses ? .max : 0) { return .tooManyFailed }
        guard let successes else { return nil }
        if needsSuccesses, count - failed < successes { return .tooManyFailed }
        return succeeded >= successes && succeeded + failed < count ? .enoughSucceeded : nil
    }
}

extension Comparable {
    fileprivate func precedes(_ other: Any) -> Bool { (other as? Self).map { self < $0 } ?? false }
}
