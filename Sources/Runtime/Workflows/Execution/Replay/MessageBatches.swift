import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// Notices a deploy that changes how many messages a closure handles. A closure has no arguments to compare, so only
/// the waits before it show that.
struct MessageBatches {
    /// The last wait of a batch, as a `batch` marker stores it.
    struct End: Codable {
        var mailbox: String
        var occurrence: UInt64
        /// The number of messages that the function had got from each mailbox of which earlier code had received more.
        var incomplete: [String: UInt64]?

        init(_ wait: StepKey, incomplete: [String: UInt64]) {
            (mailbox, occurrence) = (wait.name.text, wait.occurrence)
            self.incomplete = incomplete.isEmpty ? nil : incomplete
        }
    }

    /// The last wait before the latest call of each step name.
    private var previous: [ByteText: StepKey] = [:]
    /// The first wait of the next batch, by mailbox.
    private var starts: [ByteText: UInt64] = [:]
    /// The names whose latest call has taken the record of a larger batch.
    var shortened: Set<ByteText> = []

    /// - Returns: whether several waits have ended since the last step, not counting a step that follows each of them.
    mutating func noteCall(of step: StepKey, after wait: StepKey) -> Bool {
        let last = previous.updateValue(wait, forKey: step.name)
        if let last, last.name == wait.name, last.occurrence + 1 == wait.occurrence { return false }
        return wait.occurrence > starts.updateValue(wait.occurrence + 1, forKey: wait.name) ?? 0
    }
}

extension RunExecution {
    /// Call this when the function calls a closure.
    /// - Returns: the end of its batch, if that is to be recorded after the step's result.
    func beginBatch(of step: RecordKey) throws -> MessageBatches.End? {
        guard let wait = state.withLock({ $0.scheduler.position.lastWait }), step.isEffect, !step.key.hasKey,
            followsRelease4
        else { return nil }
        let (isBatch, overlaps) = state.withLock {
            ($0.batches.noteCall(of: step.key, after: wait), $0.batches.shortened.remove(step.key.name) != nil)
        }
        // Only a later call repeats messages. A loop over a set may give each step its own name, in any order.
        if overlaps { try report(ReplayMarker(.overlapping, step), accepting: "gives that call those messages too") }
        let incomplete = recorded.outcome(of: step) == nil && !hasRecordAhead ? incompleteMailboxes : [:]
        return isBatch || !incomplete.isEmpty ? MessageBatches.End(wait, incomplete: incomplete) : nil
    }

    /// The mailboxes of which the function has got some messages, but fewer than earlier code, with that number.
    private var incompleteMailboxes: [String: UInt64] {
        guard let messages = recorded.messages,
            recorded.isBaselineOfOperator || state.withLock({ $0.unclaimed.hasUnclaimed(after: .min) })
        else {
            return [:]
        }
        var counts: [String: UInt64] = [:]
        messages.boxes.visit { name, box in
            let delivered = state.withLock { $0.scheduler.inbox.deliveredCount(in: name) }
            if delivered > 0, delivered < box.takenCount { counts[name.text] = delivered }
        }
        return counts
    }

    /// Pauses a strict run before a new step that lacks messages. No rollback could repeat it with them.
    func checkPassedMessages(before call: RecordKey) throws {
        guard isStrict, call.isEffect, !call.key.hasKey else { return }
        for (name, count) in incompleteMailboxes.sorted(by: <) {
            guard let time = recorded.messages?.messages[StepKey(name, count)]?.takenAt, recorded.isChecked(time)
            else { continue }
            throw pause(
                "in strict mode, this code starts step \(call.key) without the message \(StepKey(name, count)), which "
                    + "the run has received", accepting: "starts the call")
        }
    }

    /// The marker follows the result, because other code may run a step in doubt again with another batch.
    func record(_ end: MessageBatches.End, of step: RecordKey) { submit(end, as: ReplayMarker(.batch, step).key) }

    /// Decides whether a step may take its record.
    func checkBatch(of step: RecordKey, recordedAt time: Int64) throws {
        let position = state.withLock { state -> HistoryPosition? in
            // A call with a fingerprint may be one of a loop over a set, while later records are unclaimed.
            let position = state.scheduler.position
            return position.lastWait != nil
                && (state.matcher.fingerprint(of: step) == 0
                    || !state.matcher.hasJumps && position.added.isEmpty && time < position.ofRepeatedWaits
                        && !state.unclaimed.hasRecord(after: position.ofWaits))
                ? position : nil
        }
        guard let position, let wait = position.lastWait, step.isEffect, !step.key.hasKey,
            recorded.isChecked(time), followsRelease4
        else { return }
        let end: MessageBatches.End? = try recorded.steps[ReplayMarker(.batch, step).key].map {
            try decode($0.value, "the end of a batch")
        }
        let hasMore = end?.incomplete?.contains { name, count in
            state.withLock { $0.scheduler.inbox.deliveredCount(in: ByteText(name)) > count }
        }
        let last = end.flatMap { $0.mailbox == wait.name.text ? $0.occurrence : nil } ?? wait.occurrence
        if wait.occurrence < last {
            state.withLock { _ = $0.batches.shortened.insert(step.key.name) }
            notes?.note(loss: ReplayMarker(.overlapping, step).warning ?? "")
        }
        let isAdded = position.isAdded(step)
        // A loop over a set takes the records of its first steps in any order.
        guard
            time < position.ofRepeatedWaits && position.ofFirstSteps < time || isAdded && last < wait.occurrence
                || hasMore == true
        else { return }
        try report(
            ReplayMarker(.overtaken, step), pauses: isAdded || hasMore == true,
            accepting: "gives the call that record, so that it does not run")
    }

    /// A step that has moved behind a wait looks like the next call of a loop that skips an earlier iteration.
    func checkPostponed(_ step: RecordKey, recordedAt time: Int64) throws {
        // Under a lower concurrency, the items of a map wait for each other.
        guard BranchScope.current.prefix.isEmpty else { return }
        let overtaken = ReplayMarker(.overtaken, step)
        let isPostponed = state.withLock { state in
            let position = state.scheduler.position
            return time < position.ofOrderlyWaits && position.added.isEmpty && !state.matcher.hasJumps
                && !state.markers.contains(overtaken)
        }
        guard isPostponed, !step.key.hasKey, recorded.isChecked(time), recorded.steps[overtaken.key] == nil,
            followsRelease4
        else { return }
        try report(ReplayMarker(.postponed, step), accepting: "gives the call that record, so that it does not run")
    }

    private func report(_ marker: ReplayMarker, pauses: Bool = false, accepting: String) throws {
        guard pauses || isStrict && recorded.steps[marker.key] == nil else {
            notes?.note(loss: marker.warning ?? "")
            return warn(marker)
        }
        throw pause(marker.warning ?? "", accepting: accepting)
    }
}
