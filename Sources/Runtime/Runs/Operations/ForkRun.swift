import FlotillaActors
package import FlotillaIO
package import FlotillaValues

/// Begins a run with what another one had recorded before a step; see workflow.proto.
package struct ForkRun: Hashable, Sendable {
    /// Which run, and what the new one does again, with all behind it.
    package struct Origin: Hashable, Sendable {
        package var source: RunAddress
        package var step: StepKey

        package init(source: RunAddress, step: StepKey) {
            self.source = source
            self.step = step
        }
    }

    package var origin: Origin
    /// The new run; its type is the source's, and its input as well, which comes along where the state does not have
    /// it.
    package var start: WorkflowOperation.StartRun
    /// Nil where the source has no steps in the history.
    package var archive: ForkArchive?
    /// Replaces the version of the source, from `FeatureLevel.release4` on.
    package var version: UInt32?
    /// The source's `lastPlace` when its history was read, from `FeatureLevel.release4` on. Otherwise 0.
    package var readAt: Int64 = 0

    package init(origin: Origin, start: WorkflowOperation.StartRun, archive: ForkArchive? = nil) {
        self.origin = origin
        self.start = start
        self.archive = archive
    }
}

extension ForkRun: ReplicatedOperation {
    static var number: OperationNumber { .forkRun }
    var subject: String? { start.workflowID }

    func write(to writer: inout ProtobufWriter) {
        origin.write(to: &writer)
        writer.message(5) { start.write(to: &$0) }
        if let archive { writer.message(6) { archive.write(to: &$0) } }
        if let version { writer.varintAlways(7, UInt64(version)) }
        writer.signed(8, readAt)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var origin = OriginFields()
        var start: WorkflowOperation.StartRun?
        var (version, readAt) = (UInt32?.none, Int64(0))
        var archive: ForkArchive?
        while let field = try reader.next() {
            if try origin.read(field, from: &reader) { continue }
            if field == 7 {
                version = try reader.uint32()
                continue
            }
            if field == 8 {
                readAt = try reader.signed()
                continue
            }
            guard field == 5 || field == 6 else { throw reader.unknownField(in: "forkRun") }
            var inner = try reader.message()
            if field == 5 {
                start = try WorkflowOperation.StartRun(from: &inner)
            } else {
                archive = try ForkArchive(from: &inner)
            }
        }
        guard let start else { throw WireError(.invalidValue, "a fork without its start") }
        self.init(origin: try origin.origin(), start: start, archive: archive)
        (self.version, self.readAt) = (version, readAt)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, start.workflowID)
        if let run = state.runs[key] {
            guard run.fork == origin, version ?? run.type.version == run.type.version else {
                throw Refused(
                    .conflict, "workflow id '\(key.workflowID)' belongs to run \(run.runID); choose another id")
            }
            return OperationResult(wasDone: true, runID: run.runID)
        }
        let sourceKey = RunKey(context.namespace, origin.source.workflowID)
        guard let source = state.runs[sourceKey] else { throw state.absence(of: sourceKey) }
        guard source.runID == origin.source.runID else {
            throw Refused(
                .noSuchRun, "there is no run \(origin.source.runID) of workflow id '\(sourceKey.workflowID)'")
        }
        var start = start
        (start.type, start.contentType) = (source.type, source.contentType)
        if let version { start.type = WorkflowType(source.type.name, version: version) }
        if source.content?.inputBytes == nil {
            start.input = source.input
        } else if start.input.isEmpty {
            throw Refused(.outdatedFork, "what '\(sourceKey.workflowID)' was started with has left memory; try again")
        }
        if context.featureLevel >= FeatureLevel.release4 { try state.checkFormerIDs(of: key, before: source.execution) }
        var moment = try source.moment(of: origin.step, sourceKey, archive)
        if context.featureLevel >= FeatureLevel.release4 {
            moment = source.expiry(thatCancelled: origin.step, archive) ?? moment
        }
        // The archive lacks what later steps have written, so the fork runs them again.
        if readAt != 0, moment > readAt { moment = min(moment, source.firstStepAt(after: readAt)) }
        guard source.archives == nil || archive?.covers(source, before: moment) ?? false else {
            throw Refused(.outdatedFork, "workflow '\(sourceKey.workflowID)' has gone on meanwhile; try again")
        }
        if let problem = try state.admit(start, key, context) { return OperationResult(turnedDown: problem) }
        state.startCount += 1
        var run = source.forked(before: moment, with: start, sequence: state.startCount, at: context.time)
        if context.featureLevel >= FeatureLevel.release4 {
            run.inheritReplayState(of: source, before: moment)
            run.steps.insert(StartFacts(of: source, id: origin.source.workflowID).record, for: StartFacts.key)
            run.inheritPositions(archive, before: moment, context)
            run.inheritChildren(of: source, origin.source, before: moment, context)
            if let messages = source.messages {
                let archivedAt = archive?.lastStepAt(before: moment) ?? .min
                let lastStepAt = max(run.lastEffectAt, archivedAt)
                let startedAt =
                    source.attempts[origin.step]?.startedAt ?? (source.steps[origin.step]?.recordedAt ?? moment)
                    &- (source.steps[origin.step]?.effort.duration ?? 0)
                let step = max(OutcomeTimes(of: run).last(before: moment), archivedAt)..<moment
                run.messages?.dropAnswers(after: startedAt, during: step, toAwakeablesAfter: lastStepAt)
                run.messages?.inheritAnswers(from: messages, before: moment, lastStepAt: lastStepAt)
            }
            run.restartTimeouts(of: source, context)
            if let step = source.stepOutOfOrder(around: moment) {
                run.record(Array("true".utf8), as: ReplayMarker(.misplaced, RecordKey(.step, step)).key, context)
            }
            if let other = source.otherWork(after: origin.step, at: moment) { run.mark(.rewound, other, context) }
            if let undone = source.retryPlan?.forkStep, run.steps[undone] != nil {
                run.record(Array("true".utf8), as: ReplayMarker(.undone, RecordKey(.step, undone)).key, context)
            }
        }
        run.fork = origin
        // The fork redoes calls in the middle of what it inherits, such as checkpoints and a step before a receipt.
        run.acceptHistory(context)
        run.note(.fork, context)
        state.addArchive(archive, before: moment, to: &run, key, context)
        if let archive { state.inheritValues(archive, of: source, before: moment, in: &run, key, context) }
        run.fitRetriedWrites()
        if case .reserved = start.placement { run.isListed = true }
        state.restore(run, for: key)
        state.assign(run.sequence)
        return OperationResult(runID: start.runID)
    }
}

extension ForkRun.Origin {
    package func write(to writer: inout ProtobufWriter) { writer.write(source, step) }

    package init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = OriginFields()
        while let field = try reader.next() {
            guard try fields.read(field, from: &reader) else { throw reader.unknownField(in: "the origin of a fork") }
        }
        self = try fields.origin()
    }
}

private struct OriginFields {
    var (workflowID, name, occurrence) = ("", "", UInt64(0))
    var runID: RunID?

    /// - Returns: false for another field.
    mutating func read(_ field: Int, from reader: inout ProtobufReader) throws(WireError) -> Bool {
        switch field {
        case 1: workflowID = try reader.string()
        case 2: runID = try reader.withBytes(RunID.init(raw:))
        case 3: name = try reader.string()
        case 4: occurrence = try reader.varint()
        default: return false
        }
        return true
    }

    func origin() throws(WireError) -> ForkRun.Origin {
        guard let runID else { throw WireError(.invalidValue, "a fork without its source") }
        return ForkRun.Origin(
            source: RunAddress(workflowID: workflowID, runID: runID), step: StepKey(name, occurrence))
    }
}

extension WorkflowState {
    fileprivate mutating func addArchive(
        _ archive: ForkArchive?, before moment: Int64, to run: inout Run, _ key: RunKey, _ context: ApplyContext
    ) {
        let owner = run.checkpointRun(key, in: context.group)
        for series in archive?.series ?? [] {
            let records = series.records.filter { $0.recordedAt < moment }
            guard !records.isEmpty else { continue }
            var known = StepArchive()
            for record in records { known.add(record.sequence, recordedAt: record.recordedAt) }
            if run.archives == nil { run.archives = BucketedMap() }
            run.archives?.insert(known, for: series.name)
            let place = CheckpointKey(run: owner, name: StepArchive.series(of: series.name))
            for record in records { changes.checkpoints.append(.append(place, record)) }
        }
    }
}

extension Run {
    /// When a step was recorded; `max` for one that has no result yet.
    /// - Parameter archive: says it of one that is in the history.
    package func moment(of step: StepKey, _ key: RunKey, _ archive: ForkArchive?) throws(Refused) -> Int64 {
        let moment: Int64
        if let recorded = steps[step] {
            moment = recorded.recordedAt
        } else if isArchived(step) {
            guard let archive, archive.isRecorded else {
                throw Refused(.outdatedFork, "step \(step) of '\(key.workflowID)' was recorded meanwhile; try again")
            }
            moment = archive.before
        } else if let tried = attempts[step] {
            moment = tried.nextAt == nil ? tried.failedAt : .max
        } else if progress[step] != nil {
            moment = .max
        } else {
            throw Refused(.noSuchStep, "workflow '\(key.workflowID)' has recorded no step \(step)")
        }
        if let heard = steps[StepKey.endRequest], heard.recordedAt < moment {
            throw Refused(
                .wrongState,
                "workflow '\(key.workflowID)' had heard by then that it is to end; fork it from an earlier step")
        }
        return moment
    }

    /// A run that has recorded what this one had before a moment; what was recorded at that moment is done again.
    ///
    /// The function writes its checkpoints again. Of the children, it has those whose end the body had met;
    /// see `inheritChildren` for the others. Messages that were not received are this run's.
    fileprivate func forked(
        before moment: Int64, with start: WorkflowOperation.StartRun, sequence: UInt64, at time: Int64
    ) -> Run {
        var fork = Run(
            sequence: sequence, runID: start.runID, type: start.type, contentType: contentType, input: start.input,
            startedAt: time, status: .parked)
        (fork.execution, fork.attributes, fork.trace) = (execution, attributes, trace)
        fork.headers = headers
        (fork.lastPlace, fork.semantics) = (lastPlace, semantics)
        fork.gate = gate?.forked
        steps.visit { key, step in
            guard step.recordedAt < moment, !InnerKey.isInner(key) else { return }
            if ChildKey.isStart(key) {
                let end = steps[ChildKey.end(of: key)] ?? steps[ChildKey.end(of: ChildKey.restart(of: key))]
                guard let end, end.recordedAt < moment else { return }
            }
            fork.steps.insert(step, for: key)
        }
        attempts.visit { key, attempts in
            if attempts.nextAt == nil, attempts.failedAt < moment { fork.attempts.insert(attempts, for: key) }
        }
        timers.visit { key, timer in
            guard timer.startedAt < moment else { return }
            var timer = timer
            if let firedAt = timer.firedAt, firedAt >= moment { timer.firedAt = nil }
            fork.timers.insert(timer, for: key)
        }
        fork.messages = messages?.forked(before: moment, keepsRejections: semantics == .v2)
        guard semantics == .v2 else { return fork }
        // A message counts by its arrival, so its rejection comes along even if that was later.
        for key in fork.messages?.messages.members.map({ StepKey.rejection(of: $0.key) }) ?? [] {
            if let rejection = attempts[key] { fork.attempts.insert(rejection, for: key) }
        }
        return fork
    }
}

extension RunMessages {
    /// Returns when the function first got the answer, if a wait is for an awakeable.
    func answerTakenAt(_ ask: StepKey) -> Int64? {
        Mailbox(ask.name)?.kind == .awakeable ? messages[StepKey(ask.name.text, 0)]?.takenAt : nil
    }

    /// Removes the answers that came during the repeated step, if no inherited step can have sent their tokens.
    /// - Parameters:
    ///   - start: an estimate, which is too late by the time that the step's result took to reach the leader.
    ///   - step: from the last outcome to the step's end. It counts for an answer that was awaited only afterwards.
    fileprivate mutating func dropAnswers(
        after start: Int64, during step: Range<Int64>, toAwakeablesAfter lastStepAt: Int64
    ) {
        let late = asks.members.filter { key, ask in
            let isAwaitedLater = answerTakenAt(key) ?? .min >= step.upperBound
            return (ask.recordedAt > start || isAwaitedLater && step.contains(ask.recordedAt))
                && Mailbox(key.name)?.awakeable.flatMap { awakeables[$0] }?.createdAt ?? .min > lastStepAt
        }
        guard !late.isEmpty else { return }
        for (key, _) in late { asks.remove(key) }
        self = forked(before: .max, keepsRejections: true) ?? RunMessages()
    }

    /// Copies the IDs of the fork's updates, and the answers to awakeables whose tokens an inherited step may have sent.
    fileprivate mutating func inheritAnswers(from source: RunMessages, before moment: Int64, lastStepAt: Int64) {
        for (key, var answer) in source.messages.sorted() where messages[key] == nil && answer.sentAt < moment {
            guard let box = Mailbox(key.name), let awakeable = box.awakeable,
                awakeables[awakeable]?.createdAt ?? .max < lastStepAt
            else {
                continue
            }
            answer.takenAt = nil
            _ = add(answer, to: box)
        }
        for (name, sender) in source.senders.sorted() {
            guard let key = sender.message, Mailbox(key.name)?.kind == .update, messages[key] != nil else { continue }
            senders.insert(sender, for: name)
        }
    }

    fileprivate func forked(before moment: Int64, keepsRejections: Bool) -> RunMessages? {
        var fork = RunMessages()
        for (key, ask) in asks.sorted() where ask.recordedAt < moment {
            guard let outcome = ask.outcome else { continue }
            fork.asks.insert(ask, for: key)
            guard case .message(let number) = outcome else { continue }
            let place = StepKey(key.name.text, number)
            guard var message = messages[place] else { preconditionFailure("message \(place) is gone") }
            let isRejected = keepsRejections && message.earlyRejection != nil
            if let reply = message.reply, reply.recordedAt >= moment, !isRejected { message.reply = nil }
            // An awakeable's may have been asked for twice.
            if fork.messages[place] == nil { fork.restore(message, for: place) }
            var box = fork.boxes[key.name] ?? Box()
            box.count = max(box.count, number + 1)
            box.takenCount = box.count
            fork.boxes.insert(box, for: key.name)
        }
        for (key, awakeable) in awakeables.members where awakeable.createdAt < moment {
            fork.awakeables.insert(awakeable, for: key)
        }
        return fork.recordCount == 0 ? nil : fork
    }
}

extension Run {
    /// The first record that a fork drops although it need not follow from its step: that of another handler, or a
    /// message if the fork is only meant to start a saga over.
    fileprivate func otherWork(after step: StepKey, at moment: Int64) -> StepKey? {
        guard let messages else { return nil }
        var later: [(time: Int64, key: StepKey)] = []
        let own = step.inHandler?.message
        steps.visit { key, record in
            if record.recordedAt > moment, RecordKey(.step, key).isEffect, !ChildKey.isStart(key),
                key.inHandler?.message != own
            {
                later.append((record.recordedAt, key))
            }
        }
        if own != nil || step == retryPlan?.forkStep {
            messages.messages.visit { key, message in
                if message.sentAt > moment, message.takenAt != nil { later.append((message.sentAt, key)) }
            }
        }
        return later.min { $0 < $1 }?.key
    }
}

extension WorkflowState {
    /// A fork keeps its source's execution number, so readers would take a pruned run's executions for the fork's own.
    fileprivate func checkFormerIDs(of key: RunKey, before execution: UInt64) throws(Refused) {
        // The bound keeps the loop responsive.
        for number in (0..<execution).dropFirst().prefix(1_000) {
            let id = ExecutionID.text(key.workflowID.text, execution: number)
            guard runs.contains(RunKey(key.namespace.text, id)) else { continue }
            throw Refused(.conflict, "'\(id)' is left of an earlier run with the fork's ID; choose another ID")
        }
    }
}
