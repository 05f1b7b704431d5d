import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// One attempt at a step, within its limits.

extension RunExecution {
    /// One attempt, within its time. A body that returns a value although its time was over has done its work.
    /// - Parameter observesCancellation: whether the cancellation of the run cancels the attempt.
    package func outcome(
        of body: (StepContext) async throws -> [UInt8], _ context: StepContext, _ policy: RetryPolicy?,
        until deadline: Int64?, observesCancellation: Bool
    ) async -> Result<[UInt8], any Error> {
        do {
            return try await executor.leaving(for: environment.context.pool) {
                await outcomeInPlace(
                    of: body, context, policy, until: deadline, observesCancellation: observesCancellation)
            }
        } catch {
            return .failure(error)
        }
    }

    /// The same for a caller that is not on the run's executor.
    func outcomeInPlace(
        of body: (StepContext) async throws -> [UInt8], _ context: StepContext, _ policy: RetryPolicy?,
        until deadline: Int64?, observesCancellation: Bool
    ) async -> Result<[UInt8], any Error> {
        let left = deadline.map { Duration.nanoseconds(max(0, $0 - environment.loop.wallNow.nanoseconds)) }
        let limits = AttemptLimits(
            attempt: policy?.attemptTimeout, heartbeat: policy?.heartbeatTimeout, total: left,
            start: environment.loop.now)
        guard !limits.isEmpty || observesCancellation else {
            do { return .success(try await body(context)) } catch { return .failure(error) }
        }
        guard limits.attempt.map({ $0 > .zero }) ?? true, left != .zero else {
            let doubt = recorded.interruptedAt == 0 ? "" : "; an interrupted attempt may have had its effect"
            return .failure(WorkflowError(.stepTimedOut, "attempt \(context.attempt) came too late to begin" + doubt))
        }
        func watched(_ body: @escaping Attempt) async -> Result<[UInt8], any Error> {
            await self.watched(
                body, context, limits, observesCancellation: observesCancellation)
        }
        return await withoutActuallyEscaping(body, do: watched)
    }

    package typealias Attempt = nonisolated(nonsending) (StepContext) async throws -> [UInt8]

    /// Lends the body to a task that can be cancelled without the caller's. Only that task uses it, and the caller
    /// waits for its end.
    private struct Lent: @unchecked Sendable {
        let body: Attempt
    }

    private func watched(
        _ body: @escaping Attempt, _ context: StepContext, _ limits: AttemptLimits,
        observesCancellation: Bool
    ) async -> Result<[UInt8], any Error> {
        let lent = Lent(body: body)
        return await withTaskGroup(of: AttemptEnd.self) { group in
            group.addTask {
                do { return .body(.success(try await lent.body(context))) } catch { return .body(.failure(error)) }
            }
            func watch(_ end: @escaping @Sendable () async throws -> WorkflowError) {
                group.addTask {
                    do { return .stopped(try await end()) } catch { return .stopped(error) }
                }
            }
            if !limits.isEmpty { watch { try await self.timeout(of: context, limits) } }
            if observesCancellation { watch { try await self.cancellation() } }
            let first = await group.next()
            group.cancelAll()
            switch first {
            case .stopped(let error)?:
                // A host abandons a stuck thread only at a timeout. No child task, because it must outlive a cancellation.
                let timer =
                    limits.isEmpty || !isForeign
                    ? nil
                    : Task {
                        _ = try await self.timeout(of: context, limits)
                        context.heart.onTimeout?()
                    }
                defer { timer?.cancel() }
                for await case .body(.success(let value)) in group { return .success(value) }
                return .failure(error)
            case .body(let outcome)?:
                await group.waitForAll()
                return outcome
            case nil: preconditionFailure("the body is a task of the group")
            }
        }
    }

    private struct AttemptLimits {
        var attempt: Duration?
        var heartbeat: Duration?
        /// What is left of the step's time for all attempts.
        var total: Duration?
        var start: MonotonicTime

        var isEmpty: Bool { attempt == nil && heartbeat == nil && total == nil }
    }

    private enum AttemptEnd: Sendable {
        case body(Result<[UInt8], any Error>)
        case stopped(any Error)
    }

    /// Waits until the run is to end.
    private func cancellation() async throws -> WorkflowError {
        let request = Promise<Void>()
        cancel.wake(request)
        defer { cancel.forget(request) }
        try await request.wait()
        return Self.cancelled
    }

    /// Waits until the attempt has taken too long, or has told nothing for too long.
    private func timeout(of context: StepContext, _ limits: AttemptLimits) async throws -> WorkflowError {
        let (loop, heartbeatLimit) = (environment.loop, limits.heartbeat)
        let totalEnd = limits.total.map { limits.start.advanced(by: $0) }
        while true {
            let now = loop.now
            var (limit, end) = (limits.attempt, limits.attempt.map { context.heart.startedAt.advanced(by: $0) })
            if let totalEnd, end.map({ totalEnd < $0 }) ?? true { (limit, end) = (limits.total, totalEnd) }
            if let limit, let end, now >= end {
                return WorkflowError(.stepTimedOut, "attempt \(context.attempt) took longer than \(limit)")
            }
            let silentAt = heartbeatLimit.map { context.heart.silentSince.advanced(by: $0) }
            if let heartbeatLimit, let silentAt, now >= silentAt {
                return WorkflowError(
                    .stepTimedOut, "attempt \(context.attempt) sent no heartbeat for \(heartbeatLimit)")
            }
            guard let next = [end, silentAt].compactMap(\.self).min() else { preconditionFailure("no limit") }
            // The end moves with the clock while the step waits for its owner, however little time is left.
            try await loop.sleep(for: max(.milliseconds(1), now.duration(to: next)))
        }
    }
}
