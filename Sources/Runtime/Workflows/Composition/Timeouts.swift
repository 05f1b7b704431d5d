import FlotillaIO
import FlotillaRuns
import FlotillaValues

extension WorkflowContext {
    /// Runs `body`, and cancels it if it takes longer than `timeout`. The deadline is recorded, so it survives a failover.
    ///
    /// ```swift
    /// let decision = try await context.withTimeout(.hours(24)) { try await context.receive(approval) }
    /// ```
    /// At the deadline, waits and backoffs inside `body` end immediately and running steps are cancelled. The call returns
    /// when `body` has returned, which includes its compensations. If `body` still returns a value, because its last step
    /// finished anyway, you get that value.
    /// - Parameter name: the timer's name in the history.
    /// - Throws: `WorkflowError` with `timedOut`, or what `body` throws.
    public func withTimeout<Result>(
        _ timeout: Duration, name: String = "timeout", _ body: () async throws -> Result
    ) async throws -> Result {
        try execution.checkName(name)
        return try await execution.withTimeout(timeout, name: name, body)
    }

    /// Runs cleanup that no cancellation interrupts: neither that of the run, nor a timeout, a failed sibling or a lost
    /// race. The cancellation reaches the first call after the shield.
    ///
    /// ```swift
    /// do {
    ///     try await context.sleep(for: .days(7))
    /// } catch {
    ///     try await context.shielded { try await context.step("release") { _ in try await stock.release(order) } }
    ///     throw error
    /// }
    /// ```
    /// Termination and a failover still stop `body`; after a failover, replay continues it.
    public func shielded<Result>(_ body: () async throws -> Result) async throws -> Result {
        try await execution.shielded(body)
    }
}

extension RunExecution {
    fileprivate func withTimeout<Result>(
        _ timeout: Duration, name: String, _ body: () async throws -> Result
    ) async throws -> Result {
        let setting = WorkflowOperation.TimerSetting.after(max(0, timeout.clampedNanoseconds))
        let timer = enclosingStep == nil ? try timerKey(BranchScope.name(name), setting, isTimeout: true) : nil
        let expired: any Error = WorkflowError(.timedOut, "'\(name)' timed out after \(timeout)")
        var hasExpired = false
        do {
            return try await LentClosure.lend(body) { lent in
                await withTaskGroup(of: Bool.self) { group in
                    group.addTask { await self.expires(setting, as: timer) }
                    group.addTask {
                        await BranchScope.with({ if let timer { $0.timeouts.append(timer) } }) { await lent.run() }
                        return false
                    }
                    hasExpired = await group.next() == true
                    if hasExpired, let timer {
                        state.withLock { $0.failures.noteExpiry(of: timer, as: expired) }
                    }
                    group.cancelAll()
                }
            }
        } catch {
            let isTimeout = hasExpired && error is CancellationError && !isOver
            guard let timer else { throw isTimeout ? expired : error }
            // A retry starts the timeout over, or it would expire at once.
            let (redo, isBranchCancelled) = (RetryPlan(timers: [timer]), Task.isCancelled)
            state.withLock { state in
                if isBranchCancelled {
                    state.failures.noteCancelled(redo)
                } else if isTimeout {
                    state.failures.join(expired, causes: [expired])
                } else {
                    state.failures.join(error, causes: [error], redo: redo)
                }
            }
            guard !isTimeout else { throw expired }
            if isCancelled, isCancellation(error), !BranchScope.current.isShielded { noteObservation() }
            throw error
        }
    }

    /// The timer does not listen for the cancellation of the run, which is meant for the body.
    private func expires(_ setting: WorkflowOperation.TimerSetting, as timer: StepKey?) async -> Bool {
        do {
            if let timer {
                try await sleep(setting, as: timer, listens: false)
            } else {
                try await sleepInsideStep(setting)
            }
            return true
        } catch {
            return false
        }
    }

    func shielded<Result>(_ body: () async throws -> Result) async throws -> Result {
        let observation = executor.observation
        defer { restore(observation) }
        let preference: any TaskExecutor = enclosingStep == nil ? executor : environment.context.pool
        return try await BranchScope.with(
            { $0.isShielded = true }, { try await inTask(on: preference, body, onCancel: { _ in }) })
    }

    /// Runs `body` in a task that does not inherit the caller's cancellation. It is cancelled if the execution stops.
    func inTask<Result>(
        on preference: any TaskExecutor, _ body: () async throws -> Result,
        onCancel: @Sendable (Task<Void, Never>) -> Void
    ) async throws -> Result {
        try await LentClosure.lend(body) { lent in
            let task = Task(executorPreference: preference) { await lent.run() }
            let handler = onStop { task.cancel() }
            await withTaskCancellationHandler {
                await task.value
            } onCancel: {
                onCancel(task)
            }
            if let handler { removeStopHandler(handler) }
        }
    }
}

/// Lets another task run a closure that neither escapes nor is sendable, while its caller waits for that task.
final class LentClosure<Result>: @unchecked Sendable {
    // Unchecked: only one task runs it, and the caller touches it again only after that task has ended.
    typealias Body = nonisolated(nonsending) () async throws -> Result

    private var body: Body?
    private var result: Swift.Result<Result, any Error> = .failure(CancellationError())

    /// - Parameter use: has one task call `run`, and returns after that task has ended.
    static func lend(_ body: () async throws -> Result, to use: (LentClosure) async -> Void) async throws -> Result {
        func lending(_ body: @escaping Body) async -> LentClosure {
            let lent = LentClosure()
            lent.body = body
            await use(lent)
            lent.body = nil
            return lent
        }
        return try await withoutActuallyEscaping(body, do: lending).result.get()
    }

    func run() async {
        guard let body else { return }
        do { result = .success(try await body()) } catch { result = .failure(error) }
    }
}
