import FlotillaActors
import FlotillaRaft
package import FlotillaValues

/// Names one of the things that a run records and its body asks for.
package struct RecordKey: Hashable, Comparable, Sendable {
    package var kind: EventPosition.Kind
    package var key: StepKey

    package init(_ kind: EventPosition.Kind, _ key: StepKey) { (self.kind, self.key) = (kind, key) }

    package static func < (a: RecordKey, b: RecordKey) -> Bool { (a.kind.rawValue, a.key) < (b.kind.rawValue, b.key) }
}

/// The outcome of something that a body asked for.
package enum Outcome: Sendable {
    /// The value that is recorded under the key.
    case value([UInt8])
    /// A step that failed for good.
    case failure(StepAttempts)
    case receipt(MessageReceipt)
    /// It has happened, and there is nothing to tell of it.
    case done
}

/// An outcome with its place in the order in which a body is told.
package struct RecordedOutcome: Sendable {
    package var place: EventPosition
    package var outcome: Outcome

    package init(place: EventPosition, outcome: Outcome) {
        self.place = place
        self.outcome = outcome
    }
}

extension Run {
    /// The outcome of something, as far as the state has it: older results of steps and values of checkpoints are in
    /// the history.
    package func outcome(of record: RecordKey) -> RecordedOutcome? {
        let key = record.key
        func found(_ time: Int64, _ outcome: Outcome) -> RecordedOutcome {
            RecordedOutcome(place: EventPosition(time: time, kind: record.kind, key: key), outcome: outcome)
        }
        switch record.kind {
        case .step:
            if let step = steps[key] { return found(step.recordedAt, .value(step.value)) }
            guard let failed = attempts[key], failed.nextAt == nil else { return nil }
            return found(failed.failedAt, .failure(failed))
        case .sleep: return timers[key]?.firedAt.map { found($0, .done) }
        case .checkpoint:
            guard let latest = checkpoints[key.name], latest.count == key.occurrence + 1, !latest.value.isEmpty else {
                return nil
            }
            return found(latest.recordedAt, .value(latest.value))
        case .message:
            return messages?.messages[key].map { message in
                found(
                    message.sentAt,
                    .receipt(
                        .message(key.occurrence, message.content, sender: message.sender, headers: message.headers)))
            }
        case .receipt:
            guard let receipt = messages?.receipt(of: key), let ask = messages?.asks[key] else { return nil }
            return found(ask.recordedAt, .receipt(receipt))
        case .reply: return messages?.messages[key]?.reply.map { found($0.recordedAt, .done) }
        case .awakeable: return messages?.awakeables[key].map { found($0.createdAt, .value($0.secret)) }
        }
    }
}

// MARK: Places

extension Run {
    /// The time that something is recorded with now. No two things of a run share one, so that each life of its body
    /// is told of them in one order; it moves with the run, whose next group may have a slower clock.
    ///
    /// Runs of fleets with older members have the group's times alone, until a command comes that such members do not
    /// know.
    package mutating func place(_ context: ApplyContext) -> Int64 {
        guard context.featureLevel >= FeatureLevel.release2 || lastPlace != 0 else { return context.time }
        if lastPlace == 0 { lastPlace = latestTime }
        let (next, overflow) = lastPlace.addingReportingOverflow(1)
        lastPlace = max(context.time, overflow ? .max : next)
        return lastPlace
    }

    /// The time of the end of an overdue wait, which goes before the messages that came after its deadline.
    mutating func place(_ context: ApplyContext, earlier: Int64?) throws(Refused) -> Int64 {
        guard let earlier else { return place(context) }
        guard startedAt <= earlier, earlier < lastPlace else {
            throw Refused(.wrongState, "the time \(earlier) is not within the history of run \(runID)")
        }
        return earlier
    }

    /// Records what was not computed by a step's body like the result of one.
    mutating func record(_ value: [UInt8], as step: StepKey, _ context: ApplyContext) {
        let place = place(context)
        steps.insert(Step(value: value, epoch: epoch, recordedAt: place, owner: recordingNode ?? NodeID(0)), for: step)
    }

    /// The last time that is on record. It looks at all of them.
    private var latestTime: Int64 {
        var latest = startedAt
        steps.visit { latest = max(latest, $1.recordedAt) }
        archives?.visit { latest = max(latest, $1.lastAt) }
        attempts.visit { latest = max(latest, $1.failedAt) }
        timers.visit { latest = max(latest, $1.firedAt ?? $1.startedAt) }
        checkpoints.visit { latest = max(latest, $1.recordedAt) }
        messages?.messages.visit { latest = max(latest, $1.reply?.recordedAt ?? $1.sentAt) }
        messages?.asks.visit { latest = max(latest, $1.recordedAt) }
        messages?.awakeables.visit { latest = max(latest, $1.createdAt) }
        return latest
    }
}

extension RecordKey {
    /// Whether it is a step or a child of the user's.
    package var isEffect: Bool { kind == .step && (!key.name.text.hasPrefix("$") || ChildKey.isStart(key)) }

    /// Whether it is one of those, a signal to a run, or the cancellation of a child.
    package var isEffectOrSignal: Bool {
        isEffect || kind == .step && (key.name.text.hasPrefix("$signal/") || ChildKey.isCancel(key))
    }
}
