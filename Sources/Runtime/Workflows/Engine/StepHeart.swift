import FlotillaActors
package import FlotillaIO
import FlotillaRuns
package import FlotillaValues

/// An attempt at a step, as far as its body tells that it goes on.
package final class StepHeart: Sendable {
    private struct State {
        var beatAt: MonotonicTime
        /// Calls that have not returned: what they wait for is no silence of the body.
        var callCount = 0
        /// In JSON, how far the body is; nil where this attempt has not said that.
        var told: [UInt8]?
        /// How often it told that, and which time is on record.
        var toldCount = 0
        var recordedCount = 0
        /// `told` is valid only together with the attempt's failure.
        var needsFailure = false
        var isRecording = false
        /// Nothing is recorded before.
        var recordsAgainAt: MonotonicTime
        var hasEnded = false
        var hasTimer = false
        var decodingProblem: String?
        var permanentProblem: String?
        var errorStack: String?
        var streams = AttemptStreams()
        var onTimeout: (@Sendable () -> Void)?
        /// Nil while the attempt waits for a thread of its host.
        var startedAt: MonotonicTime?
        /// How often the attempt has used each name for a call inside the step.
        var innerCounts: [ByteText: UInt64] = [:]
        /// Since when the step has had an open call, and no answer.
        var blockedSince: MonotonicTime?

        /// The first second of a call counts, or a loop of emits would never time out.
        func start(at now: MonotonicTime) -> MonotonicTime? {
            startedAt?.advanced(by: blockedSince.map { max(.zero, $0.duration(to: now) - .seconds(1)) } ?? .zero)
        }
    }

    package let execution: RunExecution
    package let step: StepKey
    private let attempt: Int
    /// In JSON, how far the attempt before was; nil where it did not say that, or there was none.
    package let progressBefore: [UInt8]?
    private let state: Lock<State>

    package init(_ execution: RunExecution, _ step: StepKey, attempt: Int, progressBefore: [UInt8]?) {
        self.execution = execution
        self.step = step
        self.attempt = attempt
        self.progressBefore = progressBefore
        let now = execution.environment.loop.now
        state = Lock(State(beatAt: now, recordsAgainAt: now, startedAt: now))
    }

    /// The message of the error that the attempt got for a recorded value that does not decode.
    package var decodingProblem: String? {
        get { state.withLock { $0.decodingProblem } }
        set { state.withLock { $0.decodingProblem = newValue } }
    }

    /// The message of the last error that a hosted attempt got and that no retry can cure. Hosts do not carry that flag.
    package var permanentProblem: String? {
        get { state.withLock { $0.permanentProblem } }
        set { state.withLock { $0.permanentProblem = newValue } }
    }

    /// The stack of the error that a hosted attempt has failed with.
    package var errorStack: String? {
        get { state.withLock { $0.errorStack } }
        set { state.withLock { $0.errorStack = newValue } }
    }

    func withStreams<Result>(_ body: (inout AttemptStreams) -> Result) -> Result {
        state.withLock { body(&$0.streams) }
    }

    /// Called if an attempt that was cancelled reaches its timeout.
    package var onTimeout: (@Sendable () -> Void)? {
        get { state.withLock { $0.onTimeout } }
        set { state.withLock { $0.onTimeout = newValue } }
    }

    /// Made when it is asked for: most steps have no use for it.
    package var idempotencyKey: String { "\(execution.executionName)/\(step.name)/\(step.occurrence)" }

    /// Tells that the body goes on, and records how far it is if the last time that was recorded is long enough ago.
    /// - Parameters:
    ///   - progress: nil leaves it as it is.
    ///   - isUrgent: records it in any case.
    package func beat(_ progress: [UInt8]?, isUrgent: Bool = false) async throws {
        try Task.checkCancellation()
        let now = execution.environment.loop.now
        let interval = execution.environment.limits.progressInterval
        let due: (value: [UInt8], count: Int)? = try state.withLock { state in
            guard !state.hasEnded else {
                throw WorkflowError(.contextEnded, "step \(step) reported progress after attempt \(attempt) had ended")
            }
            state.beatAt = now
            if let progress {
                state.told = progress
                state.toldCount += 1
            }
            guard let told = state.told, state.recordedCount < state.toldCount, !state.isRecording,
                isUrgent || now >= state.recordsAgainAt
            else { return nil }
            state.recordsAgainAt = now.advanced(by: interval)
            state.isRecording = true
            return (told, state.toldCount)
        }
        guard let due else { return recordLater() }
        defer {
            state.withLock { state in
                state.isRecording = false
                state.beatAt = execution.environment.loop.now
            }
        }
        _ = try await excusing { try await execution.propose(operation(recording: due.value)) }
        state.withLock { $0.recordedCount = max($0.recordedCount, due.count) }
    }

    /// Waits for the run's owner. That time is no silence of the step, and an outage does not use up its attempt.
    func excusing<Value>(_ call: () async throws -> Value) async rethrows -> Value {
        let loop = execution.environment.loop
        let start = loop.now
        state.withLock { state in
            state.callCount += 1
            state.blockedSince = state.blockedSince ?? start
        }
        defer {
            let now = loop.now
            state.withLock { state in
                state.callCount -= 1
                state.beatAt = min(now, state.beatAt.advanced(by: start.duration(to: now)))
                (state.startedAt, state.blockedSince) = (state.start(at: now), state.callCount > 0 ? now : nil)
            }
        }
        return try await call()
    }

    /// Records throttled progress after the interval, because no further heartbeat may come.
    private func recordLater() {
        guard state.withLock({ $0.recordedCount < $0.toldCount && !exchange(&$0.hasTimer, with: true) }) else { return }
        let (loop, interval) = (execution.environment.loop, execution.environment.limits.progressInterval)
        loop.execute { [weak self] in
            _ = loop.schedule(at: loop.now.advanced(by: interval)) { [weak self] in
                // The codec may compress and encrypt.
                if let self { loop.executeOnPool { self.recordThrottled() } }
            }
        }
    }

    private func recordThrottled() {
        let now = execution.environment.loop.now
        let (isOver, due) = state.withLock { state -> (Bool, (value: [UInt8], count: Int)?) in
            state.hasTimer = false
            guard !state.hasEnded, !state.needsFailure, let told = state.told, state.recordedCount < state.toldCount
            else { return (true, nil) }
            guard !state.isRecording, now >= state.recordsAgainAt else { return (false, nil) }
            state.recordsAgainAt = now.advanced(by: execution.environment.limits.progressInterval)
            return (false, (told, state.toldCount))
        }
        guard !isOver, !execution.isOver else { return }
        guard let due else { return recordLater() }
        guard let operation = try? operation(recording: due.value),
            state.withLock({ !$0.hasEnded && !$0.isRecording && $0.recordedCount < due.count })
        else { return }
        execution.submit(
            operation, refused: { _ in },
            done: { [self] _ in state.withLock { $0.recordedCount = max($0.recordedCount, due.count) } })
    }

    /// Keeps how far the body is for the next attempt, on record with the failure of this one and not before.
    package func note(_ progress: [UInt8]) {
        state.withLock { state in
            (state.told, state.needsFailure) = (progress, true)
            state.toldCount += 1
        }
    }

    /// Records the last heartbeat of an attempt whose failure will not be recorded.
    func flush() async throws {
        guard let progress = unrecordedProgress, !state.withLock({ $0.needsFailure }) else { return }
        _ = try await execution.proposeUncancellably(operation(recording: progress))
    }

    private func operation(recording progress: [UInt8]) throws -> WorkflowOperation {
        .recordProgress(
            execution.address, step, attempt: UInt32(clamping: attempt),
            value: try execution.environment.codec.encode(progress))
    }

    /// Records how far an attempt had come that a pause or a termination has interrupted. It does not wait.
    fileprivate func recordLast(_ progress: [UInt8]) throws {
        let environment = execution.environment
        guard environment.context.featureLevel.agreed >= FeatureLevel.release3, let node = execution.recorded.owner
        else { return }
        let last = WorkflowOperation.RecordLastProgress(
            address: execution.address, step: step, value: try environment.codec.encode(progress),
            attempt: UInt32(clamping: attempt), node: node)
        execution.forward(.recordLastProgress(last)) { _ in }
    }

    /// Returns the next occurrence of a name among the calls inside this attempt.
    func countInner(_ name: String) -> UInt64 {
        state.withLock { state in
            defer { state.innerCounts[ByteText(name), default: 0] += 1 }
            return state.innerCounts[ByteText(name)] ?? 0
        }
    }

    /// The attempt is over.
    package func end() { state.withLock { $0.hasEnded = true } }

    /// How far this attempt is, or else the one before was.
    package var progress: [UInt8]? { state.withLock { $0.told } ?? progressBefore }

    /// What it told and did not record.
    package var unrecordedProgress: [UInt8]? {
        state.withLock { $0.recordedCount < $0.toldCount ? $0.told : nil }
    }

    /// The wait for a thread counts toward neither the attempt's timeout nor that of its heartbeats.
    package func setQueued(_ isQueued: Bool) {
        let now = execution.environment.loop.now
        state.withLock { ($0.startedAt, $0.beatAt) = (isQueued ? nil : now, now) }
    }

    /// The current time while the attempt is queued.
    var startedAt: MonotonicTime {
        let now = execution.environment.loop.now
        return state.withLock { $0.start(at: now) } ?? now
    }

    /// Since when nothing was heard of it.
    package var silentSince: MonotonicTime {
        state.withLock { $0.callCount > 0 || $0.startedAt == nil ? execution.environment.loop.now : $0.beatAt }
    }
}

extension RunExecution {
    /// - Parameter last: of the attempt before; nil where another owner made that, or there was none.
    package func heart(of step: StepKey, attempt: Int, after last: StepHeart? = nil) throws -> StepHeart {
        let before =
            try last?.progress ?? recorded.progress[step].flatMap { $0.value.isEmpty ? nil : try readable($0.value) }
        return StepHeart(self, step, attempt: attempt, progressBefore: before)
    }
}

extension StepContext {
    /// Reports that the step is still running.
    ///
    /// You can call this method as often as you like. `RetryPolicy.heartbeatTimeout` is the maximum time between two
    /// calls.
    /// - Throws: `CancellationError` if the attempt was cancelled, for example because it timed out or the run is
    ///   stopping on this node; `WorkflowError` with `contextEnded` if the attempt has already ended.
    public func heartbeat() async throws { try await heart.beat(nil) }

    /// Reports that the step is still running, and saves its progress.
    ///
    /// The next attempt reads the progress with `lastProgress`, even on another node. Progress is recorded at most once
    /// a second (`WorkflowLimits.progressInterval`), and when the attempt fails. If the node crashes, progress that was
    /// not yet recorded is lost.
    /// - Throws: the errors of `heartbeat()`; `WorkflowError` with `unencodable`, or with `resultTooLarge` if the
    ///   progress exceeds `WorkflowLimits.progressBytesMax`.
    public func heartbeat<Progress: Codable & Sendable>(_ progress: Progress) async throws {
        try await tell(progress, isUrgent: false)
    }

    /// The same for what must be on record when this returns. Not beside another call of these.
    package func record<Progress: Codable & Sendable>(_ progress: Progress) async throws {
        try await tell(progress, isUrgent: true)
    }

    private func tell<Progress: Codable & Sendable>(_ progress: Progress, isUrgent: Bool) async throws {
        let bytes = try encodeValue(progress, "the progress of a step")
        guard bytes.count <= WorkflowLimits.progressBytesMax else {
            throw WorkflowError(
                .resultTooLarge,
                "the progress of a step takes \(bytes.count) bytes, the limit is \(WorkflowLimits.progressBytesMax)")
        }
        try await heart.beat(bytes, isUrgent: isUrgent)
    }

    /// The same without a command of its own: it is recorded with the failure of the attempt, and lost without one.
    package func noteProgress<Progress: Encodable>(_ progress: Progress) throws {
        heart.note(try encodeValue(progress, "the progress of a step"))
    }

    /// The same for an attempt that was cancelled. It is recorded only if the run is paused or terminated.
    package func noteLastProgress<Progress: Encodable>(_ progress: Progress) throws {
        try heart.recordLast(try encodeValue(progress, "the progress of a step"))
    }

    /// Returns the last known progress of an earlier attempt, or nil if none was reported.
    /// - Throws: `WorkflowError` with `undecodableResult`.
    public func lastProgress<Progress: Codable & Sendable>(as type: Progress.Type = Progress.self) throws -> Progress? {
        guard let bytes = heart.progressBefore else { return nil }
        do {
            let progress = try JSONCoding.decode(type, from: bytes)
            try heart.execution.check(
                .progress, named: heart.step.name.text, recorded: bytes, as: progress, isInStep: true)
            return .some(progress)
        } catch {
            let problem = "the progress of the previous attempt is not a \(type): \(error)"
            heart.decodingProblem = problem
            throw WorkflowError(.undecodableResult, problem)
        }
    }
}
