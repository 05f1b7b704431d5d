import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// The failures that a body was told, and the errors that they became on their way out. If the body throws, the trail
/// says which records a retry must forget. Replay rebuilds it, so nothing of it is stored until the run fails.
struct FailureTrail {
    private struct Entry {
        /// Retained, so that no other error gets its address.
        let error: any Error
        /// When the earliest failure behind the error was told.
        var order: Int
        var redo: RetryPlan
        /// The error comes from undo steps, which a retry may redo although their scope is compensated.
        var isOfUndo = false
    }

    private var entries: [Entry] = []
    private var byAddress: [UInt: Int] = [:]
    private var byDescription: [WorkflowFailure: Int] = [:]
    /// Whether the body has made no call since the last entry.
    private var isLastUnanswered = false
    /// - `timeout`: the expired timer that cancelled the call, if one did.
    private var cancelled: [(order: Int, redo: RetryPlan, timeout: StepKey?)] = []
    private var expiredTimers: Set<StepKey> = []
    private var compensations: [(order: Int, firstStep: CompensationScope.FirstStep?)] = []
    private var rejectingHandlers: [String] = []
    /// When the body made its latest call, other than cleanup.
    private var lastCall = 0
    /// When a branch has thrown an error of its own, by the start of that error's text.
    private var ownErrors: [ByteText: Int] = [:]
    private var clock = 0

    mutating func tick() -> Int {
        clock += 1
        return clock
    }

    mutating func noteCall(isCleanup: Bool) {
        isLastUnanswered = false
        if !isCleanup { lastCall = tick() }
    }

    /// The branches around the one that has thrown an error may throw it again.
    mutating func noteOwnError(_ text: String) {
        let key = Self.start(of: text)
        if ownErrors[key, default: 0] <= lastCall { ownErrors[key] = tick() }
    }

    private static func start(of text: String) -> ByteText {
        ByteText(String(decoding: text.utf8.prefix(100).prefix { $0 != UInt8(ascii: "\n") }, as: UTF8.self))
    }

    /// The sender of an update has got an error as its answer, so no retry redoes the calls of its handler.
    mutating func noteRejection(byHandler prefix: String) {
        rejectingHandlers.append(prefix)
        isLastUnanswered = false
    }

    var unansweredError: (any Error)? { isLastUnanswered ? entries.last?.error : nil }

    /// The body is told of a recorded failure as `error`.
    mutating func note(_ error: any Error, redo: RetryPlan) { add(Entry(error: error, order: tick(), redo: redo)) }

    /// A call has ended because its branch was cancelled.
    mutating func noteCancelled(_ redo: RetryPlan) {
        cancelled.append((tick(), redo, BranchScope.current.timeouts.last(where: expiredTimers.contains)))
    }

    mutating func noteExpiry(of timer: StepKey, as error: any Error) {
        expiredTimers.insert(timer)
        note(error, redo: RetryPlan(timers: [timer]))
    }

    var hasCompensated: Bool { !compensations.isEmpty }

    mutating func noteCompensation(from firstStep: CompensationScope.FirstStep?) {
        compensations.append((tick(), firstStep))
    }

    /// `error` stands for other errors, so a retry after it redoes what they would, and `redo`.
    mutating func join(_ error: any Error, causes: [any Error], redo: RetryPlan = RetryPlan(), isOfUndo: Bool = false) {
        var joined = Entry(error: error, order: tick(), redo: redo, isOfUndo: isOfUndo)
        for index in Set(causes.compactMap(index(of:))).sorted() {
            joined.order = min(joined.order, entries[index].order)
            joined.redo.add(entries[index].redo)
            joined.isOfUndo = joined.isOfUndo || entries[index].isOfUndo
        }
        add(joined)
    }

    /// `error` has hidden the failures of other branches, which nothing has handled. Those that were compensated stay.
    mutating func join(siblings: [any Error], to error: any Error) {
        let undoneAt = compensations.last?.order ?? 0
        func isPlain(_ error: any Error) -> Bool {
            guard let index = byAddress[SwiftRuntime.identity(of: error)] else { return false }
            return !entries[index].isOfUndo && entries[index].order > undoneAt
        }
        guard isPlain(error) else { return }
        let causes = [error] + siblings.filter { isPlain($0) && ($0 as? WorkflowError)?.code != .outcomeUnknown }
        join(error, causes: causes)
    }

    /// Returns what a retry does after the body has thrown `error`.
    /// - Parameter mayBeOwn: whether an error without a failed call behind it counts as the cause of cancellations.
    func plan(after error: any Error, mayBeOwn: Bool) -> RetryPlan {
        func isRejected(_ call: StepKey) -> Bool {
            rejectingHandlers.contains { call.name.text.utf8.contains($0.utf8) }
        }
        var plan = planOfAllBranches(after: error, mayBeOwn)
        plan.steps.removeAll(where: isRejected)
        plan.interruptedSteps.removeAll(where: isRejected)
        plan.timers.removeAll(where: isRejected)
        plan.children.removeAll { isRejected($0.key) }
        return plan
    }

    private func planOfAllBranches(after error: any Error, _ mayBeOwn: Bool) -> RetryPlan {
        let index = mutated(.retriesHandledFailure) ? entries.indices.last : index(of: error)
        let cause = index.map { entries[$0] }
        if let cause, cause.isOfUndo { return cause.redo }
        // An error of the body's own may have been thrown anywhere, so every compensation counts.
        let undone = compensations.filter { $0.order > cause?.order ?? 0 }
        guard undone.isEmpty else {
            var plan = RetryPlan()
            plan.isCompensated = true
            plan.forkStep = undone.compactMap(\.firstStep).min { $0.order < $1.order }?.step
            return plan
        }
        guard cause != nil || mayBeOwn else { return RetryPlan() }
        let start = cause?.order ?? min(lastCall, ownErrors[Self.start(of: "\(WorkflowFailure(error))")] ?? .max)
        // What a timeout cancelled is redone only if that timeout starts over. Outer calls end last.
        var (plan, timers) = (cause?.redo ?? RetryPlan(), Set(cause?.redo.timers ?? []))
        for call in cancelled.reversed() where call.order > start && call.timeout.map(timers.contains) != false {
            plan.add(call.redo)
            timers.formUnion(call.redo.timers)
        }
        // The code may have cancelled some of these on purpose. It cancels a plain step again before that starts.
        return cause == nil ? RetryPlan(steps: plan.steps, timers: plan.timers) : plan
    }

    private mutating func add(_ entry: Entry) {
        byAddress[SwiftRuntime.identity(of: entry.error)] = entries.count
        byDescription[WorkflowFailure(entry.error)] = entries.count
        entries.append(entry)
        isLastUnanswered = true
    }

    /// Finds the entry behind an error: the same error, else an equal one, else the failure that the code wrapped in an
    /// error of its own without doing anything else.
    private func index(of error: any Error) -> Int? {
        byAddress[SwiftRuntime.identity(of: error)] ?? byDescription[WorkflowFailure(error)]
            ?? (isLastUnanswered ? entries.indices.last : nil)
    }
}

extension RunExecution {
    /// Notes the error of a step, or of a record that looks like one, for a later retry.
    func noteFailure(_ error: any Error, of step: StepKey, _ failure: WorkflowFailure? = nil) {
        let isBranchCancelled = Task.isCancelled
        if let failure, failure != .cancelledStep, failure != .interruptedStep, isContinuing {
            warn(ReplayMarker(.uncleaned, RecordKey(.step, step)))
        }
        state.withLock { state in
            if failure == .interruptedStep {
                state.failures.noteCancelled(RetryPlan(interruptedSteps: [step]))
            } else if isBranchCancelled {
                state.failures.noteCancelled(RetryPlan(steps: [step]))
            } else {
                state.failures.note(error, redo: RetryPlan(steps: [step]))
            }
        }
    }

    /// Notes that `error` stands for several failures, all of which a retry redoes.
    package func joinFailures(_ causes: [any Error], as error: any Error) -> any Error {
        state.withLock { $0.failures.join(error, causes: causes) }
        return error
    }

    package func joinSiblings(_ siblings: [any Error], to error: any Error) {
        if followsRelease4 { state.withLock { $0.failures.join(siblings: siblings, to: error) } }
    }

    /// Notes the first step of each enclosing `compensating` scope, which is where a fork would start it over.
    func noteOutcome(of step: StepKey, in scope: BranchScope) {
        guard let compensation = scope.compensation else { return }
        compensation.note(CompensationScope.FirstStep(order: state.withLock { $0.failures.tick() }, step: step))
    }
}
