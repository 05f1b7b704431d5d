import FlotillaRaft
import FlotillaValues

extension Run {
    static let cancelledByParent = "its parent has cancelled it"
    static let warningsMax = 20
    package static let droppedCancellationWarning =
        "the function has caught its cancellation and continued as new; unless that is intended, terminate the run, and "
        + "rethrow that error"

    private var relationWarnings: [String] {
        if status == .completed, let parent = relations?.parent, !InternalID.isInternal(parent.workflowID) {
            if relations?.isClosedByParent == true, cancellation?.reason != Self.cancelledByParent {
                return ["it has completed, but its parent ended without that result, and has not compensated for it"]
            }
            if cancellation != nil {
                return ["it has completed despite its cancellation; a cancelled parent may not have compensated for it"]
            }
        }
        guard !status.isFinished, let relations else { return [] }
        var warnings = relations.outbox.elements.compactMap { $0.value.retryWarning }
        if cancellation != nil, steps[ReplayMarker.spared.key] != nil {
            warnings.append("its parent has ended, and the run stays open until it has cleaned up or is terminated")
        }
        return warnings
    }

    /// A step that is interrupted beside a cancelled or failed branch registers no undo.
    private var interruptionWarnings: [String] {
        let hasCompensated = status == .failed && retryPlan?.isCompensated == true
        guard let cancelledAt = hasCompensated ? Int64.min : steps[.endRequest]?.recordedAt else { return [] }
        let interrupted = attempts.sorted().filter { _, failed in
            failed.failedAt > cancelledAt && failed.effort.duration > 0
                && failed.failure.type == WorkflowFailure.cancelledStep.type
        }
        return interrupted.map { "step \($0.key) was cancelled while it ran; it may have had its effect" }
    }

    /// The steps whose current attempts have a recorded start and no outcome.
    var begunSteps: [StepKey] {
        progress.keys.filter { openProgress(of: $0) != nil && steps[$0] == nil && !isArchived($0) }.sorted()
    }

    private var unfinishedStepWarnings: [String] {
        let isPaused = status == .paused && interventionReason?.hasPrefix(Self.differencePrefix) != true
        guard isPaused || status == .terminated || status == .cancelled else { return [] }
        return begunSteps.filter { $0.name.text.utf8.first != UInt8(ascii: "$") }.map {
            "step \($0) has no result, but may have had its effect"
        }
    }

    /// The facts that an operator should know, and that the run's status does not show.
    var warnings: [String] {
        var markers: [(time: Int64, marker: ReplayMarker)] = []
        steps.visit { key, step in if let marker = ReplayMarker(key) { markers.append((step.recordedAt, marker)) } }
        // The first replay after an insertion matches by position, and the next one corrects that.
        let corrected = Set(
            markers.filter { $0.marker.kind == .reserved }.map { ReplayMarker(.edited, $0.marker.call) })
        func warning(_ marker: ReplayMarker) -> String? {
            if marker.kind == .uncollected || marker.kind == .preempted, cancellation == nil { return nil }
            if marker.kind == .uncancelled, status == .cancelled || cancellation == nil { return nil }
            // A retry runs such a handler again.
            if marker.kind == .unfinished, !isBaselineOfOperator, steps[marker.key]?.recordedAt ?? .max < replayBaseline
            {
                return nil
            }
            guard corrected.contains(marker) else { return marker.warning }
            return
                "calls of \(marker.call.kind) '\(marker.call.key.name)' were added, moved or changed among the recorded ones"
        }
        let lost =
            status == .running ? traps?.deaths.count { $0.place == lastPlace && $0.node == DeathReport.worker } ?? 0 : 0
        let suspicion =
            lost < RunTraps.suspiciousDeaths
            ? [] : ["the run has lost \(lost) workers without progress; each worker tries one such suspect at a time"]
        var general = suspicion + relationWarnings + interruptionWarnings + unfinishedStepWarnings
        if status == .cancelled || status == .failed && retryPlan?.isCompensated == true, isBaselineOfOperator {
            general.append("a difference in its code was accepted, so recorded steps may not have been undone")
        }
        // A parent's retry also gives a cancelled child another execution.
        if formerCancellationAt != 0, cancellation == nil, relations?.parent == nil,
            type.name.utf8.first != UInt8(ascii: "$")
        {
            general.append(Self.droppedCancellationWarning)
        }
        let all =
            general
            + unreceivedMessages.map { box, count in
                "the run finished without receiving \(count) of its messages to \(box.kind) '\(box.name)'"
            } + markers.sorted { $0.time < $1.time }.compactMap { warning($0.marker) }
        guard all.count > Self.warningsMax else { return all }
        return all.prefix(Self.warningsMax) + ["and \(all.count - Self.warningsMax) more"]
    }

    package var unreceivedCount: UInt64 { unreceivedMessages.reduce(0) { $0 + $1.count } }

    /// The signals and updates that a finished run never received, by mailbox. A former execution has passed its own on.
    var unreceivedMessages: [(box: Mailbox, count: UInt64)] {
        guard status.isFinished, status != .continued, let messages, messages.waitingCount > 0 else { return [] }
        return messages.boxes.sorted().compactMap { name, box in
            guard let mailbox = Mailbox(name), mailbox.kind != .awakeable, box.takenCount < box.count else {
                return nil
            }
            return (mailbox, box.count - box.takenCount)
        }
    }
}

extension ReplayMarker {
    package var warning: String? {
        switch kind {
        case .added:
            "\(call.kind) \(call.key) was new before the end of the history; if it replaces a recorded call, the "
                + "effect happened twice or the run took another path"
        case .edited, .positional:
            "a call of \(call.kind) '\(call.key.name)' took the record at its position, although its "
                + (call.kind == .sleep ? "duration differs" : "function or arguments differ")
        case .shifted:
            "calls of '\(call.key.name)' were added or removed, so one may have got the value of another; give each a name"
        case .drawn:
            "the value '\(call.key.name)' was new before the end of the history; if it replaces a recorded one, later "
                + "steps got another value than earlier ones"
        case .overtaken:
            "step '\(call.key.name)' was recorded before a message that this code receives first, so it has not handled that"
        case .overlapping:
            "step '\(call.key.name)' was recorded after messages that this code receives later, so its next call "
                + "handles them again"
        case .unread:
            "the function returned without the last messages to '\(call.key.name)' that earlier code had received"
        case .skipped: "the function returned before the recorded call \(call.key), and dropped the rest of the history"
        case .ignoredMember:
            "the code ignores a recorded member of \(call.key.name); if it was renamed, its value is lost"
        case .unwritten:
            "a write to '\(call.key.name)' took the record of an earlier one; if a deploy has removed that one, the "
                + "later value was not stored"
        case .recomputed:
            "the function read checkpoint '\(call.key.name)' after its value was dropped, and got the argument of the "
                + "replayed write; that differs if it is not deterministic, or if a deploy has changed it"
        case .omitted: "this fork lacks what earlier steps wrote to '\(call.key.name)', because that was too large"
        case .rewound:
            "this fork lacks \(call.key) and what follows it in its source; the steps of all branches and handlers run "
                + "again from there, and later messages must be sent again"
        case .undone:
            "this fork keeps the steps from \(call.key) on, which its source has undone; to redo them, fork from that step"
        case .doubtful:
            "the run takes the \(call.key.occurrence == 0 ? "old" : "new") side of the patch '\(call.key.name)'; after a retry "
                + "or a removed call, its history does not show whether it had begun the old side"
        case .misplaced:
            "a deploy or a retry has recorded step \(call.key) out of order, and a fork keeps records by their time; check "
                + "which steps this one has repeated or skipped"
        case .unawaited:
            "cleanup could not wait for '\(call.key.name)', because the next execution receives the messages; wait before "
                + "you continue as new"
        case .cutOff:
            "step \(call.key) has outlasted the grace period; it may have had its effect, or may still have it"
        case .uncollected:
            "the child '\(call.key.name)' has completed, but the cancellation came before its result; an undo step that "
                + "follows that result has not run"
        case .unhandled:
            "step \(call.key) was cancelled before it started, so the message right before it was received and not "
                + "handled; 'workflow history' has its value, and a shield around the handler prevents this"
        case .postponed:
            "step '\(call.key.name)' was recorded before a wait that this code passes first, so the call after that wait "
                + "is skipped; that is right only if the step has moved"
        case .uncancelled:
            "the function has caught its cancellation and has waited for '\(call.key.name)' again; unless that is cleanup, "
                + "rethrow that error, because only a termination stops such a run"
        case .preempted:
            "the cancellation has skipped step \(call.key), which may be cleanup; shield a step that must run"
        case .shadowed:
            "the run takes the old side of the patch '\(call.key.name)', and the code lacks another that the run took; "
                + "that is right if the other was retired, and may be wrong after its rollback"
        case .misordered:
            "a deadline passed while the run was not executing, and a message to '\(call.key.name)' could not be delivered "
                + "on its side of that deadline; 'workflow history' has the times"
        case .unfinished:
            "the handler of \(call.key) was cancelled before it had finished; unless the run was cancelled or has "
                + "failed, wait for the handlers before you return or continue as new"
        case .uncleaned: "the cleanup step \(call.key) has failed, and the run continues as new all the same"
        case .retried, .redone, .restarted, .written, .reserved, .settled, .contested, .dropped, .passed, .replaced,
            .inDoubt,
            .awaited,
            .inexact,
            .stale, .sentEarlier,
            .tolerated, .idle, .received, .batch, .bypassed, .thrown, .suspected, .unpatched, .shielded, .spared,
            .queued, .ascending, .descending, .validated, .unrepeated, .handling, .excused:
            nil
        }
    }
}
