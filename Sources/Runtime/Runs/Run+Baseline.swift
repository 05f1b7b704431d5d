import FlotillaActors
package import FlotillaValues

// A replay pauses if its code leaves the path of the history. After an accepted difference, a retry or a fork, that is
// intended, so the history up to then is exempt.

extension Run {
    /// An inner record, which earlier versions of workers and of the replay check ignore.
    package static let baselineKey = StepKey(InnerKey.text("accepted"), 0)

    /// Records up to this time do not count as differences.
    package var replayBaseline: Int64 { steps[Self.baselineKey]?.recordedAt ?? .min }

    /// Whether an operator has accepted a difference in the code. A retry and a fork redo calls of unchanged code.
    package var isBaselineOfOperator: Bool { steps[Self.baselineKey]?.value == Array("true".utf8) }

    /// Whether a retry has set the latest baseline.
    package var isBaselineOfRetry: Bool { firstRetriedFailureAt != nil }

    /// The value of a baseline that a retry has set.
    private var firstRetriedFailureAt: Int64? {
        steps[Self.baselineKey].flatMap { Int64(String(decoding: $0.value, as: UTF8.self)) }
    }

    /// Whether the latest acceptance belongs to the pause at `time`, because the run has made no step in between.
    package func hasAccepted(pauseAt time: Int64) -> Bool {
        let baseline = replayBaseline
        var isAccepted = isBaselineOfOperator && time < baseline
        steps.visit { key, step in
            if RecordKey(.step, key).isEffect, time < step.startedAt, step.recordedAt < baseline { isAccepted = false }
        }
        return isAccepted
    }

    /// The time before which records count despite the baseline, because only retries have set that.
    package var checkedUntil: Int64 { steps[Self.baselineKey] == nil ? .max : firstRetriedFailureAt ?? .min }

    static let droppedRecordsName = ByteText(InnerKey.text("dropped records"))

    /// Lists the records that the code left unclaimed under the current baseline.
    package var droppedRecordsKey: StepKey { StepKey(Self.droppedRecordsName.text, UInt64(clamping: replayBaseline)) }

    /// The start of the reason of each pause for a difference between code and history.
    package static let differencePrefix = "nondeterminism: "

    var isPausedForDifference: Bool {
        status == .paused && intervention?.reason.hasPrefix(Self.differencePrefix) == true
    }

    mutating func acceptHistory(byOperator: Bool = false, _ context: ApplyContext) {
        guard context.featureLevel >= FeatureLevel.release4 else { return }
        record(Array("\(byOperator)".utf8), as: Self.baselineKey, context)
    }

    /// The fingerprint of a step that has begun, or 0.
    package func fingerprint(of step: StepKey) -> UInt64 {
        steps[step]?.fingerprint ?? progress[step]?.fingerprint ?? attempts[step]?.fingerprint ?? 0
    }

    /// The fingerprint that a step had when a retry forgot it, unless the step has begun again since.
    package func forgottenFingerprint(of step: StepKey) -> UInt64? {
        guard let marker = steps[ReplayMarker(.redone, RecordKey(.step, step)).key], steps[step] == nil,
            marker.value.first == UInt8(ascii: "\""), attempts[step] == nil, progress[step]?.begunAt ?? 0 == 0,
            !isArchived(step)
        else { return nil }
        return UInt64(String(decoding: marker.value.dropFirst().dropLast(), as: UTF8.self), radix: 16)
    }

    /// Exempts only the records after a retried failure. The deploy that fixes it may differ before it, too.
    mutating func acceptHistory(afterFailureAt time: Int64?, redoing steps: [StepKey], _ context: ApplyContext) {
        guard let time, context.featureLevel >= FeatureLevel.release4 else { return acceptHistory(context) }
        // The value says whether the markers list all steps that are redone.
        record(Array("\(steps.count <= Self.redoneStepsMax)".utf8), as: ReplayMarker.retried(at: time).key, context)
        markRedone(steps, context)
        markWrites(afterFailureAt: time, context)
        record(Array("\(min(time, checkedUntil))".utf8), as: Self.baselineKey, context)
    }

    private static let redoneStepsMax = 100

    /// Keeps the keys and the fingerprints of the steps that a retry forgets, unless they are too many.
    mutating func markRedone(_ steps: [StepKey], _ context: ApplyContext) {
        guard context.featureLevel >= FeatureLevel.release4, steps.count <= Self.redoneStepsMax else { return }
        for step in steps {
            let value = JSONText.string(String(fingerprint(of: step), radix: 16)).bytes
            record(value, as: ReplayMarker(.redone, RecordKey(.step, step)).key, context)
        }
    }

    /// Marks the checkpoints and streams that a failure's handler may have written to.
    /// - Parameter time: nil for an error of the function's own, which may precede the last values of each stream.
    mutating func markWrites(afterFailureAt time: Int64?, _ context: ApplyContext) {
        guard context.featureLevel >= FeatureLevel.release4, checkpoints.count > 0 else { return }
        let outcomes = OutcomeTimes(of: self)
        let end = time ?? outcomes.last(before: .max)
        for (name, latest) in checkpoints.sorted() {
            let start = time == nil && StreamKey.isStream(name) ? outcomes.last(before: latest.recordedAt) : end
            let marker = ReplayMarker(.written, RecordKey(.step, StepKey(name.text, latest.count)))
            guard latest.recordedAt > start, steps[marker.key] == nil else { continue }
            record(Array("\(start)".utf8), as: marker.key, context)
        }
    }
}

extension ReplayMarker {
    static let restarted = ReplayMarker(.restarted, RecordKey(.step, StepKey("timeouts", 0)))
    /// A retry has reopened a run that was stopped from outside, perhaps on its way to a failure.
    static let reopened = ReplayMarker(.restarted, RecordKey(.step, StepKey("function", 0)))
    static let spared = ReplayMarker(.spared, RecordKey(.step, StepKey("function", 0)))

    package static func retried(at time: Int64) -> ReplayMarker {
        ReplayMarker(.retried, RecordKey(.step, StepKey("failure", UInt64(clamping: time))))
    }
}

extension Run.Step {
    /// No earlier than the start of the last attempt.
    package var startedAt: Int64 { recordedAt &- effort.duration }
}
