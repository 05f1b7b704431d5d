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
        grown.time = message.time
        grown.allowance = max(grown.allowance, min(deadline &- message.time, Backlog.allowanceMax))
        backlog = grown
    }

    /// Call this when the function is idle.
    /// - Returns: whether the alarm has to be set again.
    mutating func updateBacklog(at now: Int64) -> Bool {
        guard var current = backlog, isSettled else { return false }
        let next = inbox.earliest(in: current.mailboxes)
        // No deadline can be recorded before a late message once a step has ended, so such a deadline fires first.
        current.time = next?.time ?? current.time
        let end = max(current.end ?? now, now &+ exchange(&current.allowance, with: 0))
        current.end = end
        let isNeeded = overdueDeadline(from: current.time) != nil && isBusy(with: current, hasMore: next != nil)
        if isNeeded, end <= now { misorderedMailbox = next?.mailbox }
        backlog = isNeeded && end > now ? current : nil
        return true
    }

    private func overdueDeadline(from time: Int64) -> Int64? {
        overdue.elements(after: Deadline(time: time, number: 0), limit: 1).first?.key.time
    }

    private func isBusy(with backlog: Backlog, hasMore: Bool) -> Bool {
        calls.members.contains { key, call in
            if expected.contains(key) { return true }
            guard call.number > backlog.lastEarlierCall, call.traits.overdue == nil else { return false }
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
