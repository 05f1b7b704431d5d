import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Messages that came before an overdue deadline. A live function would have had the time in between to handle them, so
/// the deadline waits while the function is busy. Replays are not affected, because a timer may always fire late.
struct Backlog {
    /// The longest delay for one message. The function may be busy with something else.
    static let allowanceMax: Int64 = 60_000_000_000

    /// The calls up to this number precede the messages.
    let lastEarlierCall: UInt64
    var mailboxes: Set<ByteText> = []
    /// The time of the message that the function handles, or of the one after it. Earlier deadlines do not wait.
    var time = Int64.min
    /// The delay that the latest messages have earned, which is not yet part of `end`.
    var allowance: Int64 = 0
    /// When the deadlines stop waiting. Nil while no alarm is needed for that.
    var end: Int64?
    /// A deadline has been let through, because its wait may precede that for a message.
    var hasSkipped = false

    func holds(_ call: PendingCall) -> Bool {
        if let wait = call.traits.overdue { return wait.deadline >= time }
        // An older wait that falls due meanwhile must not end before the overdue ones.
        return call.kind == .wait && call.number <= lastEarlierCall
    }
}

extension ReplayScheduler {
    /// The function is about to handle a message that no earlier execution has received.
    mutating func addToBacklog(_ message: Inbox.Waiting) {
        guard let deadline = overdueDeadline(from: message.time) else { return }
        var grown = backlog ?? Backlog(lastEarlierCall: lastNumber)
        grown.mailboxes.insert(message.mailbox)
        grown.time = max(grown.time, message.time)
        grown.allowance = max(grown.allowance, min(deadline &- message.time, Backlog.allowanceMax))
        backlog = grown
    }

    /// Looks for a timely message that the function is not waiting for yet.
    /// - Returns: whether there is a new backlog.
    mutating func openBacklog() -> Bool {
        guard backlog == nil, hasOverdueWait, let message = inbox.earliest() else { return false }
        addToBacklog(message)
        return backlog != nil
    }

    var holdsAllOverdueWaits: Bool { backlog.map { $0.time <= overdue.first?.key.time ?? .max } ?? false }

    /// Call this when the function is idle.
    /// - Returns: whether the alarm has to be set again.
    mutating func updateBacklog(at now: Int64) -> Bool {
        guard var current = backlog, isSettled else { return false }
        let own = inbox.earliest(in: current.mailboxes)
        let next = own ?? inbox.earliest()
        // No deadline can be recorded before a late message once a step has ended, so such a deadline fires first.
        current.time = max(current.time, next?.time ?? .min)
        let isBusy = hasWork(for: current, hasMore: next != nil) || next != nil && skipDeadlines(&current)
        let end = max(current.end ?? now, now &+ exchange(&current.allowance, with: 0))
        current.end = end
        let isNeeded = overdueDeadline(from: current.time) != nil && isBusy
        if isNeeded, end <= now { misorderedMailbox = own?.mailbox }
        backlog = isNeeded && end > now ? current : nil
        return true
    }

    /// Lets the overdue waits before the next timeout end, or else all but the last.
    /// - Returns: false if no deadline is left to hold.
    private func skipDeadlines(_ backlog: inout Backlog) -> Bool {
        guard let first = overdueDeadline(from: backlog.time) else { return false }
        let later = overdue.elements.filter { $0.key.time > first }
        guard let held = later.first(where: { calls[$0.value]?.traits.hasExpired == true }) ?? later.last else {
            return false
        }
        backlog.time = held.key.time
        if !exchange(&backlog.hasSkipped, with: true) {
            backlog.allowance = max(backlog.allowance, min(held.key.time &- first, Backlog.allowanceMax))
        }
        return true
    }

    private func overdueDeadline(from time: Int64) -> Int64? {
        overdue.elements(after: Deadline(time: time, number: 0), limit: 1).first?.key.time
    }

    private func hasWork(for backlog: Backlog, hasMore: Bool) -> Bool {
        calls.members.contains { key, call in
            if call.kind != .wait || expected.contains(key) { return true }
            if call.traits.overdue != nil { return !backlog.holds(call) }
            guard call.number > backlog.lastEarlierCall else { return false }
            return key.kind == .sleep ? hasMore : key.kind != .receipt && ConditionKey(step: key.key) == nil
        }
    }
}

extension RunExecution {
    func warnIfMisordered() {
        guard let mailbox = state.withLock({ $0.scheduler.misorderedMailbox.take() }).flatMap({ Mailbox($0) }) else {
            return
        }
        warn(ReplayMarker(.misordered, RecordKey(.step, StepKey(mailbox.name, 0))))
    }
}
