import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The library's end of a conversation with its host: the executions that run there, and the work that it owes.
final class HostLink: Sendable {
    /// The target of the calls that the host's work makes.
    enum Origin: Sendable {
        case step(WorkflowContext, StepContext, BranchScope)
        case instance(HostedInstance)
        /// An object's method, which is short and makes no calls.
        case handler
        /// The same for a query, whose failure is not recorded.
        case query
    }

    private struct Work {
        let origin: Origin
        let execution: UInt64
        let waiter: UnsafeContinuation<Frame, any Error>
        var isAborted = false
        var hasTimedOut = false

        var endsWithHost: Bool { if case .query = origin { true } else { isAborted } }
    }

    private struct State {
        var executions: [UInt64: HostedExecution] = [:]
        var lastExecution: UInt64 = 0
        var works: [UInt32: Work] = [:]
        /// The open attempts that have had to wait for a thread, by execution.
        var queued: [UInt64: Set<UInt32>] = [:]
        /// The attempts whose code has outlived their answers.
        var abandoned: [UInt32: (workflowID: String, steps: AbandonedSteps)] = [:]
        var lastWork: UInt32 = 0
        var isShuttingDown = false
        var isClosed = false
    }

    let pipe: HostPipe
    /// The methods of the newest version of each object that the host defines.
    let objectMethods = Lock<[String: (version: UInt32, names: Set<String>)]>([:])
    private let state = Lock(State())

    init(_ pipe: HostPipe) { self.pipe = pipe }

    // MARK: Executions

    /// - Returns: nil if the host is gone.
    func add(_ make: (_ number: UInt64) -> HostedExecution) -> HostedExecution? {
        let (hosted, isShuttingDown) = state.withLock { state -> (HostedExecution?, Bool) in
            guard !state.isClosed else { return (nil, false) }
            state.lastExecution += 1
            let hosted = make(state.lastExecution)
            state.executions[state.lastExecution] = hosted
            return (hosted, state.isShuttingDown)
        }
        if isShuttingDown { hosted?.execution.noteShutdown() }
        return hosted
    }

    func remove(_ number: UInt64) { _ = state.withLock { $0.executions.removeValue(forKey: number) } }

    subscript(execution number: UInt64) -> HostedExecution? { state.withLock { $0.executions[number] } }

    /// The host has sent `stop`. The failure of a step may be its next frame, before the node has begun to drain.
    func noteShutdown() {
        let executions = state.withLock { state in
            state.isShuttingDown = true
            return Array(state.executions.values)
        }
        for hosted in executions { hosted.execution.noteShutdown() }
    }

    /// The host is gone. Its executions stop as if the node had crashed, and nothing waits for its answers once it is
    /// cancelled. Work does not fail before that, since the failure would be recorded.
    func close() {
        let (executions, aborted) = state.withLock { state in
            state.isClosed = true
            let aborted = state.works.filter(\.value.endsWithHost).sorted { $0.key < $1.key }
            for (number, _) in aborted { state.works[number] = nil }
            return (state.executions.sorted { $0.key < $1.key }, aborted)
        }
        pipe.abandon()
        for (_, hosted) in executions { _ = hosted.execution.halt(.lost) }
        for (_, work) in aborted { work.waiter.resume(throwing: CancellationError()) }
    }

    // MARK: Work

    /// Sends work to the host, and waits for its answer. Cancellation sends `abort`, and the wait continues, as it does
    /// for a Swift closure.
    /// - Returns: the `done` frame.
    func perform(
        _ frame: Frame, for origin: Origin, abortFlags: @Sendable () -> Frame.Flags = { [] }
    ) async throws -> Frame {
        let number = state.withLock { state in
            repeat {
                state.lastWork &+= 1
            } while state.lastWork == 0 || state.works[state.lastWork] != nil || state.abandoned[state.lastWork] != nil
            return state.lastWork
        }
        var frame = frame
        frame.call = number
        let answer = try await withTaskCancellationHandler {
            try await withUnsafeThrowingContinuation { waiter in
                let work = Work(origin: origin, execution: frame.execution, waiter: waiter)
                let isClosed = state.withLock { state in
                    state.works[number] = work
                    // Under the lock, so that its `abort` cannot overtake it.
                    if !state.isClosed { pipe.send(frame) }
                    return state.isClosed
                }
                if Task.isCancelled || isClosed && work.endsWithHost { abort(number, abortFlags()) }
            }
        } onCancel: {
            abort(number, abortFlags())
        }
        guard answer.kind == .failed else { return answer }
        if answer.flags.contains(.unstarted) { throw AttemptNotStarted() }
        var error = ErrorJSON.error(answer.payload)
        // Released callers could send any options here.
        if var own = error as? WorkflowError, let delay = try? answer.options("retryAfter").duration("retryAfter") {
            own.chosenBackoff = delay
            error = own
        }
        if case .step(_, let step, _) = origin { step.heart.errorStack = ErrorJSON.stack(in: answer.payload) }
        var isPermanent = answer.flags.contains(.permanent)
        if case .step(_, let step, _) = origin, let problem = step.heart.permanentProblem {
            isPermanent = isPermanent || WorkflowFailure(error).message.contains(problem.prefix(100))
        }
        throw isPermanent ? (error as? WorkflowError)?.permanent ?? error : error
    }

    private func abort(_ number: UInt32, _ flags: Frame.Flags) {
        let abandoned = state.withLock { state -> Work? in
            guard !state.isClosed else { return state.works.removeValue(forKey: number) }
            let hasTimedOut = flags.contains(.timedOut)
            guard let work = state.works[number], !work.isAborted || hasTimedOut && !work.hasTimedOut else {
                return nil
            }
            if case .step(_, let step, _) = work.origin {
                step.heart.onTimeout = { [weak self] in self?.abort(number, .timedOut) }
            }
            state.works[number]?.hasTimedOut = hasTimedOut
            state.works[number]?.isAborted = true
            pipe.send(Frame(kind: .abort, flags: flags, call: number))
            // A query has no effect to wait for.
            if case .query = work.origin { return state.works.removeValue(forKey: number) }
            return nil
        }
        abandoned?.waiter.resume(throwing: CancellationError())
    }

    func noteQueued(_ number: UInt32) {
        state.withLock { state in
            if let work = state.works[number] { state.queued[work.execution, default: []].insert(number) }
        }
        recall(number)
    }

    func recallQueuedAttempts(of execution: UInt64) {
        for number in state.withLock({ $0.queued[execution] ?? [] }).sorted() { recall(number) }
    }

    private func recall(_ number: UInt32) {
        guard case .step(_, let step, _)? = origin(of: number), step.heart.execution.shouldRecall(step.heart.step)
        else { return }
        pipe.send(Frame(kind: .recall, call: number))
    }

    /// Takes a `done` or `failed` frame.
    func answer(_ frame: Frame) {
        let work = state.withLock { state -> Work? in
            if let (id, steps) = state.abandoned.removeValue(forKey: frame.call) { steps.remove(id) }
            guard !state.isClosed, let work = state.works.removeValue(forKey: frame.call) else { return nil }
            if frame.flags.contains(.abandoned), case .step(_, let step, _) = work.origin {
                let execution = step.heart.execution
                let (id, steps) = (execution.key.workflowID.text, execution.environment.context.abandonedSteps)
                state.abandoned[frame.call] = (id, steps)
                steps.add(id)
            }
            if state.queued[work.execution]?.remove(frame.call) != nil, state.queued[work.execution]?.isEmpty == true {
                state.queued[work.execution] = nil
            }
            return work
        }
        work?.waiter.resume(returning: frame)
    }

    func origin(of work: UInt32) -> Origin? { state.withLock { $0.works[work]?.origin } }

    /// The host's open turns and work. Reading it takes linear time, so only simulations do.
    var activity: (isInTurn: Bool, isWorking: Bool) {
        let (executions, works) = state.withLock { ($0.executions.values, $0.works.values) }
        var activity = (isInTurn: executions.contains(where: \.isInTurn), isWorking: false)
        for work in works {
            switch work.origin {
            case .handler, .query: activity.isInTurn = true
            case .step: activity.isWorking = true
            case .instance(let instance): activity.isWorking = activity.isWorking || work.isAborted || !instance.isReady
            }
        }
        return activity
    }
}
