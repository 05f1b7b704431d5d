import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Makes replay deterministic. Whenever the function is idle, the scheduler delivers the earliest recorded outcome
/// among its pending calls. A call without an outcome starts only when no outcome can be delivered. So every
/// execution observes the same outcomes in the same order.
struct ReplayScheduler {
    struct Deadline: Comparable {
        var time: Int64
        var number: UInt64
        static func < (a: Deadline, b: Deadline) -> Bool { (a.time, a.number) < (b.time, b.number) }
    }

    /// Updated in place, because copying a call costs more than everything else that is done with it.
    private(set) var calls = BucketedMap<RecordKey, PendingCall>()
    private(set) var watchers = CallWatchers()
    private(set) var lastNumber: UInt64 = 0
    private var lastWaiter: UInt64 = 0
    /// The calls whose outcomes can be delivered.
    private var ready = OrderedMap<EventPosition, RecordKey>()
    /// The calls that have no outcome and have not started.
    private var new = OrderedMap<UInt64, RecordKey>()
    private var deadlines = OrderedMap<Deadline, RecordKey>()
    private(set) var overdue = OrderedMap<Deadline, RecordKey>()
    var backlog: Backlog?
    /// A message to this mailbox and an overdue deadline are delivered against the order of their times.
    var misorderedMailbox: ByteText?
    /// The latest outcome is a message that no earlier execution has received.
    private var hasNewMessage = false
    /// The number of calls with `Traits.hasExpired`.
    private var expiredTimeouts = 0
    /// The number of waits with `Traits.hasResult`, and those of them that have not started.
    private var completedChildren = 0
    private var untakenChildren = OrderedMap<UInt64, RecordKey>()
    private var undoStarts = UndoStarts()
    private(set) var lostSteps = LostSteps()
    /// The number of delivered timers, messages and other waits. Unlike a step, each may be meant to interrupt one.
    private(set) var deliveredWaits = 0
    /// The number of reads and writes that nothing may overtake, such as that of an outcome from the archive.
    private var openReads = 0
    /// The number of calls of the kind `record`.
    private var openRecords = 0
    /// Outcomes that were recorded during this execution, before the function made their calls.
    private var early: [RecordKey: RecordedOutcome] = [:]
    /// Records that the function has submitted and is about to wait for. Another thread may apply them first.
    var expected: Set<RecordKey> = []
    var inbox: Inbox
    var cancellation: CancellationState
    /// A message after this time must not overtake the cancellation that was requested before this execution.
    var lateMessagesAfter: Int64?
    private let endOfHistory: Int64
    /// The cancellation is being recorded before such a message.
    private var isBackdating = false
    /// No call starts, because the execution is a dry run.
    private let isReplay: Bool
    private let semantics: SemanticsVersion
    /// No step starts while the running ones finish. Nothing is delivered, except for timers during a shutdown.
    var isFrozen = false
    /// No step starts, because the program knows of a shutdown whose grace period has yet to begin.
    var isShuttingDown = false
    /// The time of the latest delivered outcome.
    private(set) var deliveredUntil = Int64.min
    /// The same for steps and waits alone. Other records may be written behind, before their time is known.
    private(set) var waitedUntil = Int64.min
    var position: HistoryPosition
    /// Whether the function has made a call since the latest delivery, and whether the history has one of those calls.
    private var hasCallInTurn = true
    var hasOldCallInTurn = false
    /// No message is delivered, because the function has passed its state to the next execution.
    var isHoldingMessages = false
    /// The function has announced its continuation, and only cleans up.
    var isContinuing = false

    init(_ recorded: Run, cancellation: CancellationState, isReplay: Bool) {
        inbox = Inbox(recorded.messages)
        position = HistoryPosition(recorded)
        self.cancellation = cancellation
        self.isReplay = isReplay
        lateMessagesAfter = recorded.cancellation.map { request in
            // An execution that was alive may have got a message just before it heard of the request.
            let doubtfulUntil = min(recorded.interruptedAt, request.requestedAt &+ OverdueWait.tolerance)
            // A cancellation before an acceptance would count as accepted.
            return max(request.requestedAt, doubtfulUntil, recorded.startedAt, recorded.replayBaseline &+ 1)
        }
        semantics = recorded.semantics
        endOfHistory = recorded.lastPlace
    }
}

// MARK: Calls

extension ReplayScheduler {
    /// Adds a call of the function.
    /// - Parameters:
    ///   - known: its outcome, if that is in the history.
    ///   - isLast: the function has nothing else to do, so the reply need not wait until it is idle.
    /// - Returns: nil if the caller has to wait.
    mutating func add(
        _ key: RecordKey, _ kind: PendingCall.Kind, _ known: RecordedOutcome?, isLast: Bool,
        _ work: (@Sendable () -> Void)?, watcher: PendingCall.Watcher? = nil,
        traits: PendingCall.Traits = PendingCall.Traits()
    ) -> PendingCall.Reply? {
        if cancellation.position != nil { cancellation.version1.reach(key) }
        hasCallInTurn = true
        var known = known ?? (early.isEmpty ? nil : early.removeValue(forKey: key))
        if key.kind == .receipt { known = inbox.wait(key.key) }
        var traits = traits
        traits.isLost = traits.isLost && known == nil
        traits.followsNewMessage = hasNewMessage && kind == .step && !Task.isCancelled
        traits.followsTimelyMessage = traits.followsNewMessage && overdue.first != nil
        let mayBeLate = key.kind == .receipt && (traits.overdue != nil || overdue.first != nil)
        if isLast, openReads == 0, !cancellation.isPending, !isFrozen, !isHoldingMessages, !mayBeLate {
            if let known, ready.first.map({ known.place < $0.key }) ?? true {
                if case .receipt(let receipt) = known.outcome {
                    inbox.take(receipt, for: key.key)
                    leaveMailbox(key.key)
                }
                noteDelivery(at: known.place, kind)
                if case .receipt(.message) = known.outcome { hasNewMessage = !inbox.hasReceipt(key.key) }
                return .outcome(known.outcome)
            }
            // An earlier call that may pause the run is admitted first.
            if known == nil, kind == .step, ready.first == nil, !isReplay, key.key != .continuation || !isContinuing,
                traits.madeAt == nil || new.first == nil, undoStarts.isEmpty, !isShuttingDown, expiredTimeouts == 0,
                lostSteps.isEmpty, !traits.isLost
            {
                insert(key, kind, traits, nil, nil, nil, .started)
                return .begin
            }
        }
        if !calls.contains(key) { insert(key, kind, traits, known, work, watcher) }
        return nil
    }

    /// Whether no call, read or cancellation is pending.
    var hasNothingPending: Bool { calls.count == 0 && openReads == 0 && !cancellation.isPending }
    var isEmpty: Bool { hasNothingPending && !isFrozen }

    var hasDeliveredAll: Bool { ready.first == nil && openReads == 0 && !isFrozen }

    /// Whether the scheduler has delivered all that it may deliver now.
    var isSettled: Bool { openReads == 0 && (ready.first == nil || isFrozen || isHoldingMessages) }

    /// The position, if the function only waits for calls that it made before it.
    var positionWithoutCalls: Int64? {
        // The function continues at the same position after a record or a read.
        guard openRecords == 0, openReads == 0 else { return nil }
        return hasCallInTurn || isFrozen || calls.count == 0 || new.first != nil || !undoStarts.isEmpty
            ? nil : waitedUntil
    }

    /// The function has continued past a new record, whose position is not known yet.
    mutating func noteDelivery(after time: Int64) {
        deliveredUntil = max(deliveredUntil, time == .max ? time : time + 1)
    }

    private mutating func noteDelivery(at place: EventPosition, _ kind: PendingCall.Kind = .wait) {
        (hasCallInTurn, hasOldCallInTurn) = (false, false)
        if kind != .record { hasNewMessage = false }
        if kind == .wait { deliveredWaits += 1 }
        guard place.time != .max else { return }
        deliveredUntil = max(deliveredUntil, place.time)
        if kind != .record { waitedUntil = max(waitedUntil, place.time) }
        position.advance(to: place, kind)
    }

    /// Offers a mailbox's next message to the call that waits after this one.
    private mutating func leaveMailbox(_ call: StepKey) {
        guard let next = inbox.remove(call), let outcome = inbox.outcome(of: next) else { return }
        resolve(RecordKey(.receipt, next), outcome)
    }

    private mutating func insert(
        _ key: RecordKey, _ kind: PendingCall.Kind, _ traits: PendingCall.Traits, _ known: RecordedOutcome?,
        _ work: (@Sendable () -> Void)?, _ watcher: PendingCall.Watcher?, _ phase: PendingCall.Phase = .new
    ) {
        lastNumber += 1
        let call = PendingCall(
            number: lastNumber, kind: kind, traits: traits, phase: phase, outcome: known, work: work, watcher: watcher)
        calls.insert(call, for: key)
        if kind == .record { openRecords += 1 }
        if traits.hasExpired { expiredTimeouts += 1 }
        if traits.hasResult, kind == .wait {
            completedChildren += 1
            untakenChildren.insert(key, for: lastNumber)
        }
        if let wait = traits.overdue { overdue.insert(key, for: Deadline(time: wait.deadline, number: lastNumber)) }
        if traits.isNewUndo, known == nil { undoStarts.insert(key, number: lastNumber) }
        if traits.isLost { lostSteps.insert(key, number: lastNumber) }
        if let watcher, known == nil { watchers.insert(watcher, of: lastNumber) }
    }

    mutating func makeWaiterID() -> UInt64 {
        lastWaiter += 1
        return lastWaiter
    }

    /// Suspends a caller until its call has a reply.
    /// - Returns: false if the call is no longer pending.
    mutating func attach(_ waiter: PendingCall.Waiter, _ id: UInt64, to key: RecordKey, listens: Bool? = nil) -> Bool {
        let queue = calls.update(key) { $0.attach(waiter, id, listens: listens ?? $0.traits.listens) }
        guard let queue else { return false }
        switch queue {
        case .none: break
        case .ready(let place): ready.insert(key, for: place)
        case .new(let number): new.insert(key, for: number)
        }
        return true
    }

    /// The caller's task was cancelled. A wait ends immediately and consumes nothing; other calls continue.
    /// - Returns: the caller to resume.
    mutating func cancel(_ key: RecordKey, waiter id: UInt64) -> PendingCall.Waiter? {
        guard let call = calls[key], call.kind == .wait, let index = call.waiters.firstIndex(where: { $0.id == id })
        else { return nil }
        if call.waiters.count == 1 { abandon(key) } else { calls.update(key) { _ = $0.waiters.remove(at: index) } }
        return call.waiters[index].waiter
    }

    /// Removes a cancelled call. The function may wait for the same child again.
    private mutating func abandon(_ key: RecordKey) {
        if let outcome = remove(key)?.outcome, ChildKey.isEnd(key.key) { early[key] = outcome }
    }

    @discardableResult
    mutating func remove(_ key: RecordKey) -> PendingCall? {
        guard let call = calls.remove(key) else { return nil }
        if let outcome = call.outcome { ready.remove(outcome.place) }
        new.remove(call.number)
        if call.kind == .record { openRecords -= 1 }
        if call.traits.hasExpired { expiredTimeouts -= 1 }
        if call.traits.hasResult, call.kind == .wait {
            completedChildren -= 1
            untakenChildren.remove(call.number)
        }
        if let wait = call.traits.overdue { overdue.remove(Deadline(time: wait.deadline, number: call.number)) }
        if call.traits.isNewUndo { undoStarts.remove(call.number) }
        if call.traits.isLost { lostSteps.remove(call.number) }
        if let watcher = call.watcher { watchers.remove(watcher, of: call.number) }
        if key.kind == .receipt { leaveMailbox(key.key) }
        if case .waiting(let time?) = call.phase { deadlines.remove(Deadline(time: time, number: call.number)) }
        return call
    }

    /// Removes all calls, and returns their callers in call order.
    mutating func removeAll() -> [PendingCall.Waiter] {
        let waiters = calls.members.map(\.value).sorted { $0.number < $1.number }.flatMap { $0.waiters.map(\.waiter) }
        (calls, ready, new, deadlines) = (BucketedMap(), OrderedMap(), OrderedMap(), OrderedMap())
        (watchers, overdue, openRecords, expiredTimeouts) = (CallWatchers(), OrderedMap(), 0, 0)
        (completedChildren, untakenChildren, backlog, lostSteps) = (0, OrderedMap(), nil, LostSteps())
        return waiters
    }

    mutating func noteRecordedStart(ofUndo step: RecordKey) {
        if let number = calls[step]?.number { undoStarts.remove(number) }
    }

    /// The function is about to make a call that an earlier execution has started.
    mutating func noteOldCall(_ call: RecordKey) { undoStarts.noteOldCall(call, after: lastNumber) }

    /// Returns such a call if the function has made it after a new undo step.
    func oldCall(afterUndo step: RecordKey) -> RecordKey? {
        calls[step].flatMap { undoStarts.oldCall(after: $0.number) }
    }

    mutating func beginRead() { openReads += 1 }
    mutating func endRead() { openReads -= 1 }
}

// MARK: Events

extension ReplayScheduler {
    /// An outcome or a message was recorded.
    mutating func resolve(_ key: RecordKey, _ outcome: RecordedOutcome) {
        if !expected.isEmpty, expected.remove(key) != nil { return resolveEarly(key, outcome) }
        var (key, outcome) = (key, outcome)
        if key.kind == .message {
            guard let receiver = inbox.add(key.key, outcome) else { return }
            (key, outcome) = (RecordKey(.receipt, receiver), inbox.outcome(of: receiver) ?? outcome)
        }
        guard let (number, watcher, hasWaiters) = calls.update(key, { $0.resolve(outcome) }) ?? nil else { return }
        new.remove(number)
        if let watcher { watchers.remove(watcher, of: number) }
        if hasWaiters { ready.insert(key, for: outcome.place) }
    }

    /// An overdue wait has ended before the message that it would have got.
    mutating func replaceOutcome(of key: RecordKey, by outcome: RecordedOutcome) {
        if let old = calls.update(key, { $0.outcome.take() }) ?? nil { ready.remove(old.place) }
        resolve(key, outcome)
    }

    /// The same as `resolve` for a call that an earlier execution started, and that this one may not have reached yet.
    mutating func resolveEarly(_ key: RecordKey, _ outcome: RecordedOutcome) {
        if calls.contains(key) { resolve(key, outcome) } else { early[key] = outcome }
    }

    /// Lets a call wait for an event or a deadline.
    /// - Returns: whether the alarm has to be set again.
    mutating func wait(
        _ key: RecordKey, until: Int64?, isToBeAnnounced: Bool = false, due: (@Sendable () -> Void)? = nil
    ) -> Bool {
        guard let call = calls[key] else { return false }
        if case .waiting(let time?) = call.phase { deadlines.remove(Deadline(time: time, number: call.number)) }
        calls.update(key) { ($0.phase, $0.due, $0.isToBeAnnounced) = (.waiting(until: until), due, isToBeAnnounced) }
        guard let until else { return false }
        let deadline = Deadline(time: until, number: call.number)
        deadlines.insert(key, for: deadline)
        return deadlines.first?.key == deadline || backlog != nil
    }

    var hasCallsToStart: Bool { nextToStart.map { $0.value.key != .continuation } ?? false }

    var hasOverdueWait: Bool { overdue.first != nil }

    /// Whether an overdue deadline has to wait, because a child may have ended before it.
    var isCatchingUp: Bool {
        guard !hasCallsToStart, hasOverdueWait else { return hasCallsToStart }
        return !isSettled || expected.contains { ChildKey.isEnd($0.key) && calls.contains($0) }
    }

    /// An expired timeout fires before a new step starts, which it might otherwise abort halfway.
    private var nextToStart: (key: UInt64, value: RecordKey)? {
        guard expiredTimeouts > 0, !holdsAllOverdueWaits else { return new.first }
        return new.elements.first { _, key in
            guard let call = calls[key], call.kind == .step else { return true }
            return !call.traits.listens || call.traits.isNewUndo || call.traits.isInDoubt || call.traits.madeAt != nil
                || call.traits.followsTimelyMessage
        }
    }

    /// Whether a step runs again beside an expired timeout, which would abort it before its result can show an effect.
    func isInDoubtAfterTimeout(_ step: RecordKey, hasFired: Bool) -> Bool {
        // No earlier owner has run a step that a deploy has added.
        (expiredTimeouts > 0 || hasFired) && !position.isAdded(step)
            && calls[step].map { $0.traits.isInDoubt && $0.traits.hasGracePeriod } == true
    }

    var checksOfWaits: [@Sendable () -> Bool] {
        calls.members.compactMap { key, call in
            // A wait for a child looks for its end when it starts.
            if case .waiting = call.phase, ChildKey.isEnd(key.key), !expected.contains(key) { return nil }
            return call.traits.mayBeOver
        }
    }

    /// Returns the earliest deadline after this one that does not wait for the backlog.
    private func nextDeadline(after previous: Deadline? = nil) -> (key: Deadline, value: RecordKey)? {
        guard let backlog else { return deadlines.first }
        var next = previous.map { deadlines.elements(after: $0, limit: 1).first } ?? deadlines.first
        while let (deadline, key) = next, calls[key].map(backlog.holds) == true {
            next = deadlines.elements(after: deadline, limit: 1).first
        }
        return next
    }

    var alarmTime: Int64? {
        let next = nextDeadline()?.key.time
        guard let end = backlog?.end else { return next }
        return min(end, next ?? .max)
    }

    /// Returns the work of the waits whose deadlines have passed.
    mutating func takeDue(at time: Int64) -> [@Sendable () -> Void] {
        var due: [@Sendable () -> Void] = []
        if let end = backlog?.end, end <= time { backlog?.end = nil }
        var previous: Deadline?
        while let (deadline, key) = nextDeadline(after: previous), deadline.time <= time {
            previous = deadline
            deadlines.remove(deadline)
            calls.update(key) { call in
                call.phase = .started
                if let work = call.due.take() { due.append(work) }
            }
        }
        return due
    }

    /// Returns the work that records the young waits, ahead of their deadlines.
    mutating func takeAnnouncements() -> [@Sendable () -> Void] {
        deadlines.elements.compactMap { _, key in
            calls.update(key) { $0.isToBeAnnounced && $0.outcome == nil ? $0.due.take() : nil } ?? nil
        }
    }

    /// Queues the next attempt of a step whose backoff is over.
    mutating func retry(_ key: RecordKey) {
        let number = calls.update(key) { call -> UInt64? in
            (call.phase, call.due) = (.new, nil)
            // Without a waiter, `attach` queues it.
            return call.waiters.isEmpty || call.outcome != nil ? nil : call.number
        }
        if let number = number ?? nil { new.insert(key, for: number) }
    }

    /// Ends a step's backoff early, if the step is in one.
    mutating func endBackoff(_ key: RecordKey) {
        guard let call = calls[key], case .waiting(let time?) = call.phase else { return }
        deadlines.remove(Deadline(time: time, number: call.number))
        retry(key)
    }

    /// Whether a pause or a shutdown has a step to wait for.
    var hasStepsToFinish: Bool {
        var found = false
        calls.visit { _, call in found = found || call.isRunningStep && call.traits.hasGracePeriod }
        return found
    }

    mutating func endGracePeriod(of step: RecordKey) { calls.update(step) { $0.traits.hasGracePeriod = false } }

    func isSentRequest(_ step: RecordKey) -> Bool {
        calls[step].map { $0.traits.awaitsDispatch && $0.traits.hasGracePeriod } ?? false
    }

    mutating func grantGracePeriod(to step: RecordKey) {
        if !isFrozen { calls.update(step) { $0.traits.hasGracePeriod = true } }
    }

    /// Whether a step has begun an attempt that is not recorded.
    var hasRunningStep: Bool {
        var found = false
        calls.visit { _, call in found = found || call.isRunningStep }
        return found
    }

    var hasRunningLocalStep: Bool {
        calls.members.contains { $0.value.isRunningStep && !$0.value.traits.awaitsDispatch }
    }

    mutating func exemptFromSweeps(_ step: RecordKey) { calls.update(step) { $0.sweeps = 2 } }

    /// Returns the steps that were running at the previous call too, each once, and whether others may follow.
    mutating func takeSlowSteps() -> (slow: [StepKey], hasMore: Bool) {
        var candidates: [RecordKey] = []
        calls.visit { key, call in
            if call.kind == .step, call.sweeps < 2, key.key != .continuation { candidates.append(key) }
        }
        let slow = candidates.filter { key in
            calls.update(key) { call in
                if case .new = call.phase { return false }
                call.sweeps += 1
                return call.sweeps == 2 && call.isRunningStep
            } ?? false
        }
        return (slow.map(\.key).sorted(), slow.count < candidates.count)
    }

    /// The calls without an outcome, in call order.
    var unresolved: [RecordKey] {
        calls.members.filter { $0.value.outcome == nil }.sorted { $0.value.number < $1.value.number }.map(\.key)
    }

    /// Whether the function has calls, and all of them wait for an event or a deadline.
    var isWaiting: Bool {
        var isWaiting = calls.count > 0 && openReads == 0
        calls.visit { _, call in if case .waiting = call.phase {} else { isWaiting = false } }
        return isWaiting
    }

    /// Whether a call that a deploy has added is pending, and so may lead to further records.
    var hasAddedCall: Bool {
        position.added.contains { calls.contains($0) || calls.contains(RecordKey(.receipt, $0.key)) }
    }

    var hasAddedUndo: Bool { position.added.contains { calls[$0]?.traits.undoCause != nil } }

    /// Whether all calls only wait, and the earliest of their deadlines.
    var waiting: (onlyWaits: Bool, until: Int64?) {
        guard calls.count > 0, openReads == 0, backlog == nil else { return (false, nil) }
        // Nothing would wake a run that is evicted between its cancellation and the delivery to the function.
        guard !cancellation.isPending || semantics == .v1 && cancellation.version1.listener(among: calls) == nil
        else { return (false, nil) }
        var onlyWaits = true
        calls.visit { _, call in
            guard onlyWaits, !mutated(.restsBesideSteps) else { return }
            if case .waiting = call.phase, call.outcome == nil, !call.isToBeAnnounced { return }
            onlyWaits = false
        }
        return onlyWaits ? (true, deadlines.first?.key.time) : (false, nil)
    }
}

// MARK: When the function is idle

extension ReplayScheduler {
    /// - Parameter deliversTimers: even while the function is frozen.
    mutating func next(deliversTimers: Bool = false) -> Action {
        cancellation.noteIdle()
        guard !isFrozen else { return nextWhileFrozen(deliversTimers: deliversTimers) }
        guard openReads == 0, !isBackdating || !cancellation.isBeingRecorded else { return .none }
        defer { cancellation.version1.lastIdleCall = lastNumber }
        let first = isHoldingMessages ? ready.elements.first { !isHeld($0.value) } : ready.first
        if let position = cancellation.position, first.map({ position < $0.key }) ?? true,
            let action = deliverCancellation(at: position)
        {
            return action
        }
        if let first, overdue.first != nil, let action = expireWait(before: first.key) { return action }
        if let first, cancellation.isRequested, isLate(first.key),
            let action = recordCancellation(at: first.key.time - 1)
        {
            isBackdating = cancellation.isBeingRecorded
            return action
        }
        if let (_, key) = mutated(.tellsOutOfOrder) ? ready.elements.last ?? first : first { return deliver(key) }
        guard !isReplay else { return .settled }
        if cancellation.isRequested, completedChildren > 0 {
            guard let (number, key) = untakenChildren.first else { return .none }
            return begin(key, number)
        }
        if cancellation.isRequested, case let time = timeBeforeNewMessages, let action = recordCancellation(at: time) {
            isBackdating = time != nil && cancellation.isBeingRecorded
            return action
        }
        guard !cancellation.isBeingRecorded, let (number, key) = isContinuing ? nextCleanup : nextToStart,
            !undoStarts.delays(number), !isShuttingDown || calls[key]?.kind != .step
        else { return .none }
        if !lostSteps.isEmpty, undoStarts.isEmpty, let traits = calls[key]?.traits, traits.runsAtMostOnce,
            !traits.isLost
        {
            return lostSteps.unstarted.first.map { begin($0.value, $0.key) } ?? .none
        }
        return begin(key, number)
    }

    /// A message may be committed while an old cancellation is being recorded. The record then gets this time.
    private var timeBeforeNewMessages: Int64? {
        guard let lateMessagesAfter, calls.members.contains(where: { $0.key.kind == .receipt }) else { return nil }
        return max(lateMessagesAfter, deliveredUntil, endOfHistory) &+ 1
    }

    /// Whether all that can be delivered are messages that came after the cancellation, and that no execution has received.
    private func isLate(_ first: EventPosition) -> Bool {
        guard let lateMessagesAfter, !isReplay, completedChildren == 0, first.time > lateMessagesAfter,
            first.time < .max,
            deliveredUntil < first.time - 1
        else { return false }
        return ready.elements.allSatisfy { $0.value.kind == .receipt && !inbox.hasReceipt($0.value.key) }
    }

    /// Picks a wait whose deadline precedes a message that no execution has received.
    private mutating func expireWait(before message: EventPosition) -> Action? {
        guard message.kind == .receipt, !inbox.hasReceipt(message.key), deliveredUntil < message.time - 1,
            case .receipt(.message)? = calls[RecordKey(.receipt, message.key)]?.outcome?.outcome
        else { return nil }
        let cancelledAt = cancellation.isRequested && isLate(message) ? lateMessagesAfter : nil
        let limit = min(message.time - OverdueWait.tolerance, cancelledAt ?? .max)
        while let (deadline, key) = overdue.first, deadline.time < limit {
            overdue.remove(deadline)
            guard let call = calls[key], let wait = call.traits.overdue else { continue }
            switch call.phase {
            case .new: break
            case .waiting where backlog?.holds(call) == true && call.outcome?.place.kind != .step: break
            // A wait that has started may be recording its end already.
            case .waiting, .started:
                if call.traits.hasExpired || key.kind == .receipt { misorderedMailbox = message.key.name }
                continue
            }
            if let backlog, let next = inbox.earliest(in: backlog.mailboxes), next.time <= deadline.time {
                misorderedMailbox = next.mailbox
            }
            beginRead()
            return .expire(key, wait, at: max(deadline.time, deliveredUntil + 1))
        }
        return nil
    }

    /// The continuation starts last. It does not wait for a branch that no cancellation has reached.
    private var nextCleanup: (key: UInt64, value: RecordKey)? {
        if let other = new.elements.first(where: { $0.value.key != .continuation }) { return other }
        var isBusy = false
        calls.visit { key, call in
            if case .waiting = call.phase, call.traits.listens { return }
            isBusy = isBusy || key.key != .continuation
        }
        return isBusy ? nil : new.first
    }

    private func isHeld(_ call: RecordKey) -> Bool { isContinuing ? call.isCarriedOver : call.kind == .receipt }

    /// In call order.
    var shieldedReceives: [RecordKey] {
        calls.members.filter { $0.key.isCarriedOver && !$0.value.traits.listens }
            .sorted { $0.value.number < $1.value.number }.map(\.key)
    }

    /// The pending waits in call order, if the function continues as new and only a message could wake it.
    var waitsThatBlockContinuation: [(key: RecordKey, traits: PendingCall.Traits)] {
        guard isContinuing, openReads == 0, !isFrozen, !cancellation.isPending,
            calls[RecordKey(.step, .continuation)]?.isRunningStep != true
        else { return [] }
        let waits = calls.members.filter { $0.key.key != .continuation }
        guard waits.allSatisfy({ $0.key.isCarriedOver || $0.value.traits.giveUp != nil && $0.value.outcome == nil })
        else { return [] }
        return waits.sorted { $0.value.number < $1.value.number }.map { ($0.key, $0.value.traits) }
    }

    /// Only records still start, because a running step's own writes may be queued behind them.
    private mutating func nextWhileFrozen(deliversTimers: Bool) -> Action {
        // A job ends with its request. Left open, a delivered one could be cancelled.
        if openReads == 0, !cancellation.isPending, let first = ready.first, isSentRequest(first.value) {
            return deliver(first.value)
        }
        // A timeout has to reach the step that it cancels, and so do the outcomes before it.
        if deliversTimers, openReads == 0, !cancellation.isPending, !isHoldingMessages, let first = ready.first,
            ready.elements.contains(where: { $0.value.kind == .sleep }), hasStepsToFinish
        {
            return deliver(first.value)
        }
        guard let (number, key) = new.elements.first(where: { calls[$0.value]?.kind == .record }) else {
            return hasStepsToFinish ? .none : .drained
        }
        return begin(key, number)
    }

    private mutating func begin(_ key: RecordKey, _ number: UInt64) -> Action {
        new.remove(number)
        if completedChildren > 0 { untakenChildren.remove(number) }
        if !lostSteps.isEmpty { lostSteps.noteStart(number) }
        return calls.update(key) { $0.begin() } ?? .none
    }

    private mutating func deliver(_ key: RecordKey) -> Action {
        if key.kind == .receipt, case .receipt(let receipt)? = calls[key]?.outcome?.outcome {
            inbox.take(receipt, for: key.key)
        }
        guard let call = remove(key), let outcome = call.outcome else {
            preconditionFailure("\(key) has no outcome to deliver")
        }
        noteDelivery(at: outcome.place, call.kind)
        if case .receipt(.message) = outcome.outcome {
            hasNewMessage = !inbox.hasReceipt(key.key)
            if hasNewMessage, let (deadline, wait) = overdue.first {
                // A plain sleep may belong to an unrelated branch.
                let isLimit = wait.kind != .sleep || backlog != nil || expiredTimeouts > 0
                if isLimit, deadline.time < outcome.place.time - OverdueWait.tolerance {
                    misorderedMailbox = key.key.name
                }
                addToBacklog((key.key.name, outcome.place.time))
            }
        }
        return .deliver(call.waiters.map(\.waiter), .outcome(outcome.outcome))
    }

    private mutating func recordCancellation(at time: Int64? = nil) -> Action? {
        guard semantics != .v1 else {
            guard let key = cancellation.version1.choose(among: calls) else { return nil }
            cancellation.beginRecording(runningSteps: nil)
            return .recordVersion1Cancellation(key)
        }
        // A continuation that is under way carries the request over to the next execution.
        if case .started? = calls[RecordKey(.step, .continuation)]?.phase { return Action.none }
        let steps = runningSteps
        cancellation.beginRecording(runningSteps: steps)
        return .recordCancellation(runningSteps: steps, at: time)
    }

    /// The steps that a cancellation lets finish: those that run here, and those that an earlier owner may have run.
    private var runningSteps: [StepKey] {
        calls.members.filter { _, call in
            guard call.traits.listens else { return false }
            if call.traits.keepsRetrying { return call.outcome == nil }
            if case .new = call.phase { return call.traits.isInDoubt && call.outcome == nil }
            return call.isRunningStep
        }.map(\.key.key).sorted()
    }

    /// Ends every wait, backoff and unstarted step whose caller listens, in call order.
    private mutating func deliverCancellation(at position: EventPosition) -> Action? {
        guard semantics != .v1 else {
            guard cancellation.version1.hasReachedCall, let key = cancellation.version1.listener(among: calls)
            else { return nil }
            cancellation.deliver()
            return .deliver(remove(key)?.waiters.map(\.waiter) ?? [], .cancelled)
        }
        cancellation.deliver()
        noteDelivery(at: position)
        var cancelled: [PendingCall.Waiter] = []
        for (key, call) in calls.members.sorted(by: { $0.value.number < $1.value.number }) {
            let listeners = call.waiters.filter(\.listens)
            guard !listeners.isEmpty, call.kind == .wait || cancellation.runningSteps?.contains(key.key) != true else {
                continue
            }
            if listeners.count == call.waiters.count {
                abandon(key)
            } else {
                calls.update(key) { $0.waiters.removeAll(where: \.listens) }
            }
            cancelled += listeners.map(\.waiter)
            if mutated(.cancelsOneBranch) { break }
        }
        return .deliver(cancelled, .cancelled)
    }
}
