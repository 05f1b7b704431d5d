import FlotillaActors
import FlotillaIO
import FlotillaValues

// What a fork keeps from `FeatureLevel.release4` on, besides the outcomes before its step.

extension Run {
    /// Keeps what a replay needs to match the inherited records in the same way.
    mutating func inheritReplayState(of source: Run, before moment: Int64) {
        source.steps.visit { key, step in
            guard key.isReplayState, step.recordedAt < moment || !key.isAgentDecision else { return }
            switch ReplayMarker(key)?.kind {
            case .inDoubt?, .awaited?, .skipped?, .stale?, .tolerated?, .idle?, .received?, .batch?, .shielded?,
                .queued?,
                .spared?, .recomputed?, .unwritten?, .cutOff?, .sentEarlier?, .uncollected?, .unhandled?, .ascending?,
                .descending?, .uncancelled?, .preempted?, .shadowed?, .misordered?, .validated?:
                return
            case .added?, .bypassed?, .edited?, .shifted?, .drawn?, .ignoredMember?, .overtaken?, .overlapping?,
                .postponed?, .unfinished?, .handling?:
                if step.recordedAt >= moment { return }
            case .redone? where step.recordedAt >= moment:
                // With the fingerprint, an earlier equal call of the fork would take this key.
                var marker = step
                marker.value = Array("true".utf8)
                steps.insert(marker, for: key)
                return
            default: break
            }
            steps.insert(step, for: key)
        }
    }

    /// The time of the latest step, child or signal of the user's.
    var lastEffectAt: Int64 {
        var latest = Int64.min
        steps.visit {
            if RecordKey(.step, $0).isEffectOrSignal {
                latest = max(latest, $1.recordedAt)
            }
        }
        attempts.visit { if RecordKey(.step, $0).isEffect { latest = max(latest, $1.failedAt) } }
        return latest
    }

    /// The time at which the first step has ended after a moment, or `max`.
    func firstStepAt(after moment: Int64) -> Int64 {
        var first = Int64.max
        func note(_ time: Int64) { if time > moment { first = min(first, time) } }
        steps.visit { if !InnerKey.isInner($0) { note($1.recordedAt) } }
        attempts.visit { if $1.nextAt == nil { note($1.failedAt) } }
        return first
    }

    /// Returns when the timeout that cancelled a step has expired. A fork from that step must not inherit the expiry.
    /// The history does not say which timeouts enclose a step, so any counts that has expired while it ran.
    /// - Returns: nil if something else has happened since, which a fork from that time would lose or repeat.
    func expiry(thatCancelled step: StepKey, _ archive: ForkArchive?) -> Int64? {
        let cancellation = WorkflowFailure.cancelledStep.type
        // The record of a running step's start comes about a second late.
        func start(_ tried: StepAttempts) -> Int64 { min(tried.startedAt, tried.failedAt &- tried.effort.duration) }
        let own: (start: Int64, end: Int64)
        if let result = steps[step] {
            // A step may ignore its cancellation, as a thread does.
            own = (result.recordedAt &- result.effort.duration, result.recordedAt)
        } else if let tried = attempts[step], tried.nextAt == nil, tried.failure.type == cancellation {
            own = (start(tried), tried.failedAt)
        } else {
            return nil
        }
        var (expiries, latest) = ([Int64](), max(own.start, archive?.lastStepAt(before: own.end) ?? .min))
        func note(_ time: Int64?) { if let time, time < own.end { latest = max(latest, time) } }
        timers.visit { key, timer in
            guard Timer.isTimeout(timer.fingerprint, name: key.name) else { return note(timer.firedAt) }
            if let time = timer.firedAt, time <= own.end { expiries.append(time) }
        }
        steps.visit { if RecordKey(.step, $0).isEffectOrSignal { note($1.recordedAt) } }
        attempts.visit { key, other in
            guard key != step, RecordKey(.step, key).isEffect, other.failure != .cancelledStep else { return }
            // An at-most-once step beside it must not run again, even if its interruption was recorded later.
            let wasInterrupted = other.failure.type == cancellation && start(other) < own.end
            note(wasInterrupted ? min(other.failedAt, own.end &- 1) : other.failedAt)
        }
        messages?.messages.visit { _, message in
            note(message.takenAt)
            note(message.reply?.recordedAt)
        }
        // Nested timeouts may expire together, and the first would cancel the step again.
        return expiries.filter { $0 > latest }.min()
    }

    /// Gives the open timeouts their whole time again, as a retry does. Otherwise they would expire at once.
    mutating func restartTimeouts(of source: Run, _ context: ApplyContext) {
        for (key, timer) in timers.sorted()
        where timer.firedAt == nil && Timer.isTimeout(timer.fingerprint, name: key.name) {
            // A source that is a fork, or was retried after its timeout, has restarted it too.
            let start = [source.startedAt, source.restartedAt].filter { $0 < timer.deadline }.reduce(
                timer.startedAt, max)
            timers.update(key) {
                $0.deadline = max($0.deadline, context.time(after: max(0, $0.deadline &- start)))
            }
        }
    }

    /// Returns a step whose record may be on another side of a moment than its call. A deploy's added step is recorded
    /// late, and the cleanup of a retried failure early.
    func stepOutOfOrder(around moment: Int64) -> StepKey? {
        var (found, failures) = ([StepKey](), [Range<Int64>]())
        steps.visit { key, step in
            guard let marker = ReplayMarker(key) else { return }
            if marker.kind == .added, marker.call.isEffect, steps[marker.call.key]?.recordedAt ?? .min >= moment {
                found.append(marker.call.key)
            } else if marker.kind == .retried, step.recordedAt < moment {
                failures.append(min(Int64(clamping: key.occurrence), step.recordedAt)..<step.recordedAt)
            }
        }
        steps.visit { key, step in
            if failures.contains(where: { $0.contains(step.recordedAt) }), RecordKey(.step, key).isEffect {
                found.append(key)
            }
        }
        return found.min()
    }

    /// Limits the markers of a retry to the values that the fork has inherited, so that a replay skips none of its own.
    mutating func fitRetriedWrites() {
        for (key, step) in steps.members.filter({ ReplayMarker($0.key) != nil }).sorted(by: { $0.key < $1.key }) {
            guard let marker = ReplayMarker(key) else { continue }
            let count = checkpoints[marker.call.key.name]?.count ?? 0
            if marker.kind == .unrepeated, count <= key.occurrence { steps.remove(key) }
            guard marker.kind == .written, count < key.occurrence else { continue }
            steps.remove(key)
            if case let fitted = StepKey(key.name.text, count), count > 0, steps[fitted] == nil {
                steps.insert(step, for: fitted)
            }
        }
    }

    /// Marks a checkpoint, so that no step takes an older value, or none, for the one that the fork lacks.
    fileprivate mutating func noteOmitted(_ name: ByteText, of source: Run, before end: Int64, _ context: ApplyContext)
    {
        var (turn, start, functionWrites) = (UInt64(0), UInt64(0), UInt64(0))
        while let marker = source.steps[.writer(of: name, turn)], marker.recordedAt < end {
            let number = max(start, UInt64(String(decoding: marker.value, as: UTF8.self)) ?? 0)
            if turn.isMultiple(of: 2) { functionWrites += number - start }
            (turn, start) = (turn + 1, number)
        }
        if turn > 0 { record(Array("\(functionWrites)".utf8), as: .omitted(name), context) }
    }

    /// Keeps the children that were started before the moment, so that they do not run again. A child that did not
    /// complete is started again if the fork may wait for it, unless the function had seen its end.
    mutating func inheritChildren(of source: Run, _ address: RunAddress, before moment: Int64, _ context: ApplyContext)
    {
        let parent = JSONValue.array([.string(address.workflowID), .string("\(address.runID)")]).canonicalBytes
        for (key, start) in source.steps.members.filter({ ChildKey.isStart($0.key) }).sorted(by: { $0.key < $1.key }) {
            let started = source.steps[ChildKey.restart(of: key)] == nil ? key : ChildKey.restart(of: key)
            let isKept =
                steps[key] != nil || start.recordedAt < moment && inherit(started, of: source, context)
            guard isKept else {
                steps.remove(.parent(ofInherited: key))
                continue
            }
            steps.insert(start, for: key)
            if steps[.parent(ofInherited: key)] == nil { record(parent, as: .parent(ofInherited: key), context) }
        }
    }

    /// Takes over the end of a child that the function had not seen yet.
    /// - Returns: false if the child has to start again.
    private mutating func inherit(_ started: StepKey, of source: Run, _ context: ApplyContext) -> Bool {
        let child = source.relations?.children[started]
        guard let end = source.steps[ChildKey.end(of: started)]?.value ?? child?.end else {
            // A finished run has forgotten its children. If it was stopped, they were most likely stopped with it.
            return child.map { $0.policy == .abandon } ?? ![.cancelled, .terminated].contains(source.status)
        }
        guard Self.isCompletion(end) else { return false }
        var ended = RunRelations.Child(
            workflowID: child?.workflowID ?? "", policy: .abandon, execution: execution, startedAt: context.time)
        ended.end = end
        withRelations { $0.children.insert(ended, for: started) }
        return true
    }
}

extension ForkArchive {
    func lastStepAt(before moment: Int64) -> Int64 {
        series.lazy.flatMap(\.records).map(\.recordedAt).filter { $0 < moment }.max() ?? .min
    }
}

extension WorkflowState {
    /// Copies the series that steps wrote to, up to the last inherited step. Later values are written again.
    mutating func inheritValues(
        _ archive: ForkArchive, of source: Run, before moment: Int64, in run: inout Run, _ key: RunKey,
        _ context: ApplyContext
    ) {
        guard !archive.values.isEmpty || !archive.omitted.isEmpty else { return }
        var end = archive.lastStepAt(before: moment)
        run.steps.visit { if !InnerKey.isInner($0) { end = max(end, $1.recordedAt) } }
        run.attempts.visit { end = max(end, $1.failedAt) }
        for name in archive.omitted { run.noteOmitted(name, of: source, before: end, context) }
        let owner = run.checkpointRun(key, in: context.group)
        for series in archive.values {
            let records = series.records.enumerated().prefix { $1.sequence == $0 && $1.recordedAt < end }.map(\.element)
            guard let last = records.last else { continue }
            let dropped = records.last { $0.value.isEmpty }.map { $0.sequence + 1 } ?? 0
            run.checkpoints.insert(
                Run.Checkpoint(
                    count: last.sequence + 1, value: last.value, recordedAt: last.recordedAt, dropped: dropped),
                for: series.name)
            let place = CheckpointKey(run: owner, name: series.name)
            for record in records {
                changes.checkpoints.append(.append(place, record))
                run.noteEmitter(of: record.value, in: series.name, at: record.recordedAt)
            }
            for marker in (0...).lazy.map({ StepKey.writer(of: series.name, $0) }) {
                guard let step = source.steps[marker], step.recordedAt < last.recordedAt else { break }
                run.steps.insert(step, for: marker)
            }
        }
    }
}
