import FlotillaActors
import FlotillaIO
public import FlotillaValues

/// Something that a run is waiting for. It is derived from the history, so every node reports the same.
public struct WorkflowWait: Hashable, Codable, Sendable {
    /// The kind of a wait.
    public enum Reason: String, Codable, Sendable {
        /// A step has failed. It will be retried at `until`, or is being retried now.
        case retry
        /// A sleep, which ends at `until`.
        case sleep
        /// A signal that has not arrived.
        case signal
        /// An update that has not arrived.
        case update
        /// An awakeable that has not been completed.
        case awakeable
        /// A condition that the workflow's state does not satisfy yet.
        case condition
        /// A child that has not finished. `name` is its workflow ID.
        case child
        /// A message to another run that has not been delivered. `name` is that run's workflow ID.
        case delivery
        /// The run is paused.
        case paused
        /// No live node has registered the run's workflow type and version.
        case noNode
    }

    /// The kind of the wait.
    public var reason: Reason
    /// The name of the step, sleep or other call. For `paused`, the reason for the pause. For `noNode`, the workflow
    /// type.
    public var name: String
    /// Which use of the name this is, counted from 0.
    public var occurrence: UInt64 = 0
    /// The time when the wait began, or nil if that is not recorded.
    public var since: Int64?
    /// The wait's deadline, or nil if it has none.
    public var until: Int64?
    /// The number of failed attempts of the step.
    public var attempts: Int?
    /// The failure of the step's last attempt.
    public var failure: WorkflowFailure?
    /// True for the retry of an undo step, and otherwise nil.
    package var isUndo: Bool?

    package init(_ reason: Reason, _ name: String, _ occurrence: UInt64 = 0, since: Int64? = nil, until: Int64? = nil) {
        self.reason = reason
        self.name = name
        self.occurrence = occurrence
        self.since = since
        self.until = until
    }
}

extension WorkflowWait: CustomStringConvertible {
    public var description: String {
        let limit = until.map { ", at the latest until \(WallTime(nanoseconds: $0).rfc3339)" } ?? ""
        switch reason {
        case .retry:
            let next = until.map { ", next attempt at \(WallTime(nanoseconds: $0).rfc3339)" } ?? ""
            return "step '\(name)' has failed \(attempts ?? 0) times\(next): \(failure?.description ?? "")"
        case .sleep: return "sleeps until \(WallTime(nanoseconds: until ?? 0).rfc3339) ('\(name)')"
        case .signal: return "waits for signal '\(name)'\(limit)"
        case .update: return "waits for update '\(name)'\(limit)"
        case .awakeable: return "waits for awakeable '\(name)' to be completed\(limit)"
        case .condition: return "waits for condition '\(name)'\(limit)"
        case .child: return "waits for child '\(name)'"
        case .delivery: return "its message to '\(name)' has not been delivered"
        case .paused: return "is paused" + (name.isEmpty ? "" : ": \(name)")
        case .noNode: return "no live node has \(name); start a node that registers it"
        }
    }
}

extension Run {
    /// All that it waits for, what concerns the whole run first; empty for one that has ended, and for one that
    /// computes.
    ///
    /// A wait that a branch of the body has given up, because its task was cancelled, stands there until the run ends.
    package var waits: [WorkflowWait] {
        guard !status.isFinished else { return [] }
        var waits: [WorkflowWait] = []
        if status == .paused {
            waits.append(WorkflowWait(.paused, interventionReason ?? "", since: intervention?.requestedAt))
        }
        if status == .parked { waits.append(WorkflowWait(.noNode, "\(type)")) }
        for (key, attempts) in attempts.sorted() {
            guard let nextAt = attempts.nextAt else { continue }
            var wait = WorkflowWait(
                .retry, key.name.text, key.occurrence, since: attempts.failedAt, until: nextAt)
            wait.attempts = Int(attempts.effort.attempt)
            wait.failure = attempts.failure
            if !attempts.fingerprint.isMultiple(of: 2) { wait.isUndo = true }
            waits.append(wait)
        }
        for (key, timer) in timers.sorted() where !timer.hasFired {
            waits.append(
                WorkflowWait(.sleep, key.name.text, key.occurrence, since: timer.startedAt, until: timer.deadline))
        }
        for (key, ask) in messages?.asks.sorted() ?? [] where ask.outcome == nil {
            if let wait = wait(for: key, ask) { waits.append(wait) }
        }
        for (_, child) in relations?.children.sorted() ?? [] where child.end == nil {
            waits.append(WorkflowWait(.child, child.workflowID, since: child.startedAt))
        }
        for (_, message) in relations?.outbox.elements ?? [] where message.step != nil {
            waits.append(WorkflowWait(.delivery, message.workflowID, since: message.createdAt))
        }
        return waits
    }

    private func wait(for key: StepKey, _ ask: RunMessages.Ask) -> WorkflowWait? {
        if let box = Mailbox(key.name) {
            let reason: WorkflowWait.Reason =
                switch box.kind {
                case .signal: .signal
                case .update: .update
                case .awakeable: .awakeable
                }
            return WorkflowWait(reason, box.name, key.occurrence, since: ask.recordedAt, until: messages?.end(of: key))
        }
        guard let condition = ConditionKey(ask: key), steps[condition.step] == nil else { return nil }
        return WorkflowWait(
            .condition, condition.name, key.occurrence, since: ask.recordedAt, until: ask.deadline)
    }
}

/// How a condition is recorded: its wait beside the asks for messages, its value like a step's.
package struct ConditionKey {
    package var name: String
    package var occurrence: UInt64

    private static let prefix = "condition/"

    package init(_ name: String, _ occurrence: UInt64) { (self.name, self.occurrence) = (name, occurrence) }

    /// - Returns: nil unless it is a condition's.
    package init?(ask: StepKey) {
        guard ask.name.text.hasPrefix(Self.prefix) else { return nil }
        self.init(String(ask.name.text.dropFirst(Self.prefix.count)), ask.occurrence)
    }

    /// - Returns: nil unless it is what a condition is recorded as.
    package init?(step: StepKey) {
        guard step.name.text.hasPrefix("$" + Self.prefix) else { return nil }
        self.init(String(step.name.text.dropFirst(Self.prefix.count + 1)), step.occurrence)
    }

    package var ask: StepKey { StepKey(Self.prefix + name, occurrence) }
    package var step: StepKey { StepKey("$" + Self.prefix + name, occurrence) }
}
