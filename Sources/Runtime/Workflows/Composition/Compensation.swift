import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Collects the undo steps that compensate for a failed part of a workflow (the saga pattern).
public final class CompensationScope: Sendable {
    fileprivate struct Undo: Sendable {
        var name: String
        var key: Result<String, any Error>?
        var policy: RetryPolicy
        var runs = StepRuns.atLeastOnce
        var isTransactional = false
        var arguments: [UInt8]?
        /// The keyed step right before its registration.
        var follows: ByteText?
        /// See `UndoPosition`.
        var rank: UInt64 = 0
        /// Its arguments only name the item or the keyed step that it belongs to.
        var isClosure = true
        var headers = BranchScope.current.headers
        var body: @Sendable (StepContext) async throws -> Void
    }

    /// The first step of a scope whose outcome the body was told.
    struct FirstStep {
        var order: Int
        var step: StepKey
    }

    private let undos = Lock<[Undo]>([])
    private let registered = Lock<[String: UInt64]>([:])
    private let outer: CompensationScope?
    private let prefix: String
    fileprivate let firstStep = Lock<FirstStep?>(nil)
    /// The latest step of the scope, if that has a key.
    private let keyedStep = Lock<ByteText?>(nil)

    fileprivate init(in branch: BranchScope) { (outer, prefix) = (branch.compensation, branch.prefix) }

    /// The items of a map register their undo steps in any order, so the item tells closures of one name apart.
    private func arguments(ofUndoIn branch: BranchScope) -> [UInt8]? {
        branch.prefix == prefix ? nil : Array(branch.prefix.utf8)
    }

    private func add(_ undo: Undo) {
        var undo = undo
        if undo.key == nil, undo.arguments == nil { undo.follows = keyedStep.withLock { $0 } }
        undos.withLock { [undo] in $0.append(undo) }
        if undo.key == nil, undo.arguments == nil { registered.withLock { [undo] in $0[undo.name, default: 0] += 1 } }
    }

    func note(_ step: FirstStep) {
        firstStep.withLock { $0 = $0 ?? step }
        keyedStep.withLock { $0 = step.step.hasKey ? step.step.name : nil }
        outer?.note(step)
    }

    /// Registers an undo step, which runs if the scope throws.
    ///
    /// Call this method before the step that it compensates, unless that step cannot fail after its effect.
    /// - Parameters:
    ///   - name: the name of the undo step, which is recorded like any other step.
    ///   - retry: the undo step's retry policy. The default retries until the step succeeds.
    public func undo(
        _ name: String, retry: RetryPolicy = RetryPolicy(attempts: nil),
        _ body: @escaping @Sendable (StepContext) async throws -> Void
    ) {
        add(Undo(name: name, policy: retry, arguments: arguments(ofUndoIn: .current), body: body))
    }

    /// Registers a keyed undo step. Use it in a loop over a dictionary or a set, as with `WorkflowContext.step`.
    public func undo(
        _ name: String, key: some Encodable, retry: RetryPolicy = RetryPolicy(attempts: nil),
        _ body: @escaping @Sendable (StepContext) async throws -> Void
    ) {
        let key = Result { try BranchScope.text(ofKey: key) }
        add(Undo(name: name, key: key, policy: retry, body: body))
    }

    /// Registers an undo step of a function in another language.
    /// - Parameter key: as `BranchScope.text(ofKey:)` returns it.
    package func undo(
        hosted name: String, key: Result<String, any Error>?, retry: RetryPolicy, runs: StepRuns,
        isTransactional: Bool, arguments: [UInt8]?, in branch: BranchScope?,
        _ body: @escaping @Sendable (StepContext) async throws -> Void
    ) {
        let isClosure = arguments == nil
        let arguments = arguments ?? branch.flatMap(self.arguments(ofUndoIn:))
        add(
            Undo(
                name: name, key: key, policy: retry, runs: runs, isTransactional: isTransactional, arguments: arguments,
                isClosure: isClosure, headers: branch?.headers ?? [:], body: body)
        )
    }

    /// Drops the undo steps of this scope and of those around it, because their work has succeeded.
    func commit() {
        _ = take()
        outer?.commit()
    }

    /// The number of undo steps of each name in this scope and those around it.
    private var registeredCounts: [String: UInt64] {
        registered.withLock { $0 }.merging(outer?.registeredCounts ?? [:], uniquingKeysWith: +)
    }

    /// The last first; once.
    fileprivate func take() -> [Undo] {
        var taken = undos.withLock { exchange(&$0, with: []) }
        // A loop over a dictionary has another order in each replay, so its steps' keys tell its undo steps apart.
        let counts = Dictionary(taken.map { ($0.name, 1) }, uniquingKeysWith: +)
        var ranks = taken.isEmpty ? [:] : outer?.registeredCounts ?? [:]
        for (index, undo) in taken.enumerated() {
            if counts[undo.name] != 1, let step = undo.follows { taken[index].arguments = Array(step.text.utf8) }
            guard undo.key == nil else { continue }
            taken[index].rank = ranks[undo.name] ?? 0
            ranks[undo.name] = taken[index].rank + 1
        }
        return taken.reversed()
    }
}

extension WorkflowContext {
    /// Runs a part of a workflow, and compensates if it throws.
    ///
    /// Compensation follows an error, a cancelled run, a failed sibling, a lost race or a timeout. The undo steps run
    /// in reverse order, shielded from cancellation. Each is recorded, so the next owner continues after a failover. A
    /// terminated run does not compensate.
    ///
    /// ```swift
    /// try await context.compensating { scope in
    ///     scope.undo("refund") { try await payments.refund(order, key: $0.idempotencyKey) }
    ///     _ = try await context.step("charge") { try await payments.charge(order, key: $0.idempotencyKey) }
    ///     try await context.step("ship") { try await warehouse.ship(order, key: $0.idempotencyKey) }
    /// }
    /// ```
    /// - Throws: the error of `body`, after all undo steps have run; `WorkflowError` with `compensationFailed` if an
    ///   undo step failed permanently. The other undo steps still run in that case.
    public func compensating<Result>(
        _ body: (CompensationScope) async throws -> Result
    ) async throws -> Result {
        let scope = CompensationScope(in: .current)
        let start = execution.state.withLock { $0.scheduler.position.ofWaits }
        do {
            return try await BranchScope.with({ $0.compensation = scope }, { try await body(scope) })
        } catch {
            // The execution is stopping on this node, and the next one compensates.
            guard !execution.isOver else { throw error }
            let isBranchCancelled = error is CancellationError || Task.isCancelled
            if isBranchCancelled, execution.semantics == .v1 || mutated(.skipsCancelledCompensation) { throw error }
            if execution.enclosingStep == nil {
                try execution.checkUndoSteps(since: start, after: error, hasBegun: false)
            }
            let undos = scope.take()
            throw undos.isEmpty ? error : try await compensate(undos, of: scope, since: start, after: error)
        }
    }

    /// - Returns: the error that the scope throws.
    private func compensate(
        _ undos: [CompensationScope.Undo], of scope: CompensationScope, since start: Int64, after error: any Error
    ) async throws -> any Error {
        let isRecorded = execution.enclosingStep == nil
        if isRecorded {
            let firstStep = scope.firstStep.withLock { $0 }
            execution.state.withLock { state in
                if !Task.isCancelled { state.failures.join(error, causes: [error]) }
                state.failures.noteCompensation(from: firstStep)
            }
        }
        let failures =
            execution.semantics == .v2
            ? try await shielded { try await run(undos, since: start, after: error) }
            : try await run(undos, since: start, after: error)
        guard !failures.isEmpty else {
            // Joined again, so that the error is still recognized if the caller wraps it.
            return isRecorded && !Task.isCancelled ? execution.joinFailures([error], as: error) : error
        }
        let messages = failures.map { ($0 as? WorkflowError)?.message ?? "\($0)" }
        let failed: any Error = WorkflowError(
            .compensationFailed, "not undone after \(WorkflowFailure(error)): " + messages.joined(separator: "; "),
            failure: WorkflowFailure(withCauseOf: error))
        // A cancelled branch's error reaches nobody.
        logger.log(.error, "\(failed)")
        if isRecorded { execution.state.withLock { $0.failures.join(failed, causes: failures, isOfUndo: true) } }
        return failed
    }

    /// - Returns: the errors of the undo steps that failed.
    private func run(_ undos: [CompensationScope.Undo], since start: Int64, after cause: any Error) async throws
        -> [any Error]
    {
        var failures: [any Error] = []
        for undo in inRecordedOrder(undos) {
            // The check for removed steps waits for the end of the history, which may lie among the undo steps.
            let isUnchecked = execution.enclosingStep == nil && execution.followsRelease4 && execution.hasRecordAhead
            do {
                try await withHeaders(undo.headers) { try await run(undo, after: cause) }
            } catch {
                guard !execution.isOver, execution.semantics == .v2 || (error as? WorkflowError)?.code == .stepFailed
                else { throw error }
                failures.append(error)
            }
            if isUnchecked { try execution.checkUndoSteps(since: start, after: cause, hasBegun: true) }
        }
        return failures
    }

    /// A loop over a set registers its undo steps in another order in each replay. Those that have begun go first, or
    /// another one would continue an interrupted one with its idempotency key.
    private func inRecordedOrder(_ undos: [CompensationScope.Undo]) -> [CompensationScope.Undo] {
        guard execution.enclosingStep == nil, execution.recorded.replayBaseline == .min else { return undos }
        var ordered = undos
        let movable = undos.indices.filter { undos[$0].isClosure && undos[$0].key == nil && undos[$0].arguments != nil }
        for (name, slots) in Dictionary(grouping: movable, by: { undos[$0].name }) {
            guard Set(slots.map { undos[$0].arguments }).count == slots.count else { continue }
            let times = slots.map { execution.time(ofUndo: BranchScope.name(name), undos[$0].arguments ?? []) }
            for (slot, source) in zip(slots, zip(times, slots).sorted { $0 < $1 }) {
                ordered[slot] = undos[source.1]
                ordered[slot].rank = undos[slot].rank
            }
        }
        return ordered
    }

    private func run(_ undo: CompensationScope.Undo, after cause: any Error) async throws {
        // Branches that are cancelled together undo at the same time, often with one name.
        let call = StepCall(
            name: undo.name, key: try undo.key?.get(), policy: undo.policy, runs: undo.runs,
            isTransactional: undo.isTransactional, mayOverlap: execution.semantics == .v2,
            arguments: undo.arguments, undoCause: cause,
            undoPosition: UndoPosition(rank: undo.rank, followsKey: undo.follows != nil))
        do {
            try await step(call, discarding: undo.body)
        } catch let error as WorkflowError where error.code == .cancelled && execution.semantics == .v1 {
            // It was asked to end only now, and is about to. That is told once, so the step runs this time.
            try await step(call, discarding: undo.body)
        }
    }
}
