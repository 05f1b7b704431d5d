import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues

/// Runs a workflow's body against a recorded history: what is recorded is handed to it, nothing else happens.
package struct HistoryReplay {
    /// Where code and history part.
    package struct Difference: Sendable {
        /// What the history has, in its order, and what the code asks for besides; those that only one of them has
        /// begin with "-" (recorded only) or "+" (asked for only).
        package var lines: [String]
        /// How the run ended, where the code ends otherwise.
        package var end: String?
        /// Why the code would pause an open run.
        package var pause: String?
        /// The call that an open run would start before the end of its history.
        package var newCall: String?
        /// Recorded data that an open run would lose.
        package var loss: String?
    }

    private let history: WorkflowHistory
    private let definition: WorkflowDefinition

    /// - Throws: `WorkflowError` with `invalidInput` where the history cannot be replayed.
    package init(_ history: WorkflowHistory, against definition: WorkflowDefinition) throws {
        guard history.next == nil, history.input != nil, history.events.allSatisfy(\.isReplayable) else {
            throw WorkflowError(
                .invalidInput,
                "a replay needs a whole history with its values: wholeHistory(of:), or flotilla workflow history ID --json"
            )
        }
        guard !history.isUnreadable else {
            throw WorkflowError(
                .invalidInput,
                "the history has payloads that its node could not read; export it from a node that has their keys")
        }
        self.history = history
        self.definition = definition
    }

    /// - Returns: nil where the code does what is recorded.
    package func difference() async throws -> Difference? {
        if let fault = SwiftRuntime.fault { throw NodeError(.invalidConfiguration, fault) }
        let journal = CheckpointJournal.standAlone()
        var (key, run) = try record(in: journal)
        let environment = EngineEnvironment(
            withoutReplicaOf: Self.group,
            context: EngineContext(boot: 0, definitions: [:], checkpoints: journal, loop: ReplayLoop(), random: { 0 }))
        while true {
            let notes = ReplayNotes(isComplete: history.info.status.isFinished)
            let execution = RunExecution(key: key, recorded: run, environment: environment, mode: .replay(notes))
            let end = await execution.replayFunction(definition, input: run.input) {
                if !history.info.status.isFinished { execution.forecast() }
            }
            // Each repetition adds a marker, and a history allows only so many.
            if let marker = notes.marker, run.steps[marker.key] == nil {
                run.steps.insert(
                    Run.Step(value: [], epoch: 1, recordedAt: run.lastPlace, owner: NodeID(0)), for: marker.key)
                continue
            }
            let obsolete = execution.state.withLock { $0.unclaimed.obsolete(isRetried: run.checkedUntil > .min) }
            var difference = compare(notes.used + obsolete, end, run)
            guard !history.info.status.isFinished, execution.mismatch ?? notes.newCall ?? notes.loss != nil else {
                return difference
            }
            difference = difference ?? Difference(lines: [])
            difference?.pause = execution.mismatch
            difference?.newCall = notes.newCall
            difference?.loss = notes.loss
            return difference
        }
    }

    // MARK: The record

    private static let group = GroupID(0)

    private func record(in journal: CheckpointJournal) throws -> (RunKey, Run) {
        let key = RunKey(defaultNamespace, history.info.workflowID)
        var run = Run(
            sequence: 1, runID: history.info.runID, type: definition.type, contentType: definition.contentType,
            input: history.input ?? [], startedAt: history.info.startedAt, status: .running)
        run.epoch = 1
        guard let semantics = SemanticsVersion(rawValue: UInt8(clamping: history.semantics ?? 1)) else {
            throw WorkflowError(.invalidInput, "the history was recorded by a newer version of Flotilla")
        }
        run.semantics = semantics
        (run.headers, run.deeds) = (history.headers, history.deeds)
        run.execution = max(1, UInt64(clamping: history.info.execution))
        if let id = history.info.parent {
            // A replay reads only the ID.
            let parent = RunRelations.Parent(workflowID: id, runID: run.runID, execution: 1, child: StepKey("", 0))
            run.withRelations { $0.parent = parent }
        }
        let owner = run.checkpointRun(key, in: Self.group)
        for event in history.events {
            let step = StepKey(event.name, event.occurrence)
            switch event.detail {
            case .step(let owner, let epoch, let attempt, let duration):
                let effort = StepEffort(
                    attempt: UInt32(clamping: attempt), duration: duration.clampedNanoseconds)
                run.steps.insert(
                    Run.Step(
                        value: event.value ?? [], epoch: epoch, recordedAt: event.recordedAt, owner: owner,
                        effort: effort), for: step)
            case .failedStep(let owner, let epoch, let attempt, let duration, let failure):
                let effort = StepEffort(
                    attempt: UInt32(clamping: attempt), duration: duration.clampedNanoseconds)
                run.attempts.insert(
                    StepAttempts(
                        startedAt: event.recordedAt, failedAt: event.recordedAt, failure: failure, owner: owner,
                        epoch: epoch, effort: effort), for: step)
                run.attempts.update(step) { $0.thrown = event.value }
            case .sleep(let deadline, let firedAt):
                run.timers.insert(
                    Run.Timer(deadline: deadline, startedAt: event.recordedAt, firedAt: firedAt), for: step)
                run.lastPlace = max(run.lastPlace, firedAt ?? .min)
            case .checkpoint:
                guard event.occurrence == run.checkpoints[step.name]?.count ?? 0 else {
                    throw WorkflowError(.invalidInput, "the history lacks a checkpoint before \(step)")
                }
                let isDropped = event.bytes == 0 && event.value == PayloadCoding.droppedValue
                let record = CheckpointRecord(
                    sequence: event.occurrence, value: isDropped ? [] : event.value ?? [], recordedAt: event.recordedAt)
                run.checkpoints.insert(
                    Run.Checkpoint(
                        count: event.occurrence + 1, value: record.value, recordedAt: event.recordedAt,
                        dropped: isDropped ? event.occurrence + 1 : run.checkpoints[step.name]?.dropped ?? 0),
                    for: step.name)
                journal.append([.append(CheckpointKey(run: owner, name: step.name), record)])
            case .message, .receipt, .reply, .awakeable: try run.restoreMessages(event)
            }
            if let fingerprint = event.fingerprint { run.set(fingerprint, of: event) }
            run.lastPlace = max(run.lastPlace, event.recordedAt)
        }
        for call in history.startedCalls ?? [] {
            call.restore(in: &run)
            run.lastPlace = max(run.lastPlace, call.recordedAt)
        }
        return (key, run)
    }

    // MARK: The comparison

    private func compare(_ claimed: [RecordKey], _ replayed: ReplayedFunction, _ run: Run) -> Difference? {
        var used = Set(claimed)
        // No call asks for these: the position of a cancellation, and what steps wrote.
        if run.semantics == .v2 { used.insert(RecordKey(.step, .endRequest)) }
        run.steps.visit { key, _ in if InnerKey.isInner(key) { used.insert(RecordKey(.step, key)) } }
        run.checkpoints.visit { name, _ in
            for number in CheckpointWriter(name, in: run).writtenBySteps.joined() {
                used.insert(RecordKey(.checkpoint, StepKey(name.text, number)))
            }
        }
        // Nor for the values that the handler of a retried failure wrote.
        let retried = CallMatcher(run).retriedWrites
        for event in history.events {
            guard case .checkpoint = event.detail, let retries = retried[event.record.key.name] else { continue }
            if retries.contains(where: { $0.failedAt < event.recordedAt && event.recordedAt < $0.retriedAt }) {
                used.insert(event.record)
            }
        }
        var lines: [String] = []
        var differs = false
        for event in history.events {
            // What others told the run is theirs; what it received counts.
            if case .message = event.detail { continue }
            let isUsed = used.contains(event.record)
            differs = differs || !isUsed
            lines.append((isUsed ? "  " : "- ") + Self.text(event.record))
        }
        let end = endDifference(replayed)
        // A run that has not ended goes on behind what is recorded, and a terminated one would have.
        if let first = replayed.unanswered.first, history.info.status.isFinished, history.info.status != .terminated,
            first.key != .continuation, !first.key.isContinuing
        {
            differs = true
            lines.append("+ " + Self.text(first))
        }
        return differs || end != nil ? Difference(lines: lines, end: end) : nil
    }

    private func endDifference(_ replayed: ReplayedFunction) -> String? {
        // Flotilla's own errors are identified by their code, because their wording changes between versions.
        if history.info.status == .failed, case .failure(let failure)? = replayed.result,
            failure.type == history.failure?.type, failure.isOfFlotilla
        {
            return nil
        }
        let recorded: String
        switch history.info.status {
        case .completed: recorded = Self.text(.success(history.output ?? []))
        case .failed: recorded = history.failure.map { Self.text(.failure($0)) } ?? ""
        case .cancelled: recorded = Self.text(.cancelled)
        case .continued:
            // A successor follows an execution that has returned or thrown.
            recorded =
                history.output.map { Self.text(.success($0)) } ?? history.failure.map { Self.text(.failure($0)) }
                ?? Self.continued
        case .running, .parked, .paused, .terminated: return nil
        }
        let hasContinued = replayed.unanswered.contains { $0.key == .continuation || $0.key.isContinuing }
        let end = hasContinued ? Self.continued : replayed.result.map(Self.text) ?? "still running"
        return recorded == end ? nil : "recorded: \(recorded)\nreplayed: \(end)"
    }

    private static let continued = "continued as a new execution"

    private static func text(_ record: RecordKey) -> String { UnclaimedRecords.text(record) }

    private static func text(_ result: RunResult) -> String {
        switch result {
        case .success(let output):
            "completed with \(String(decoding: (try? JSONCoding.canonical(output)) ?? output, as: UTF8.self))"
        case .failure(let failure): "failed with \(failure)"
        case .cancelled: "cancelled"
        }
    }
}

extension Run {
    fileprivate mutating func set(_ fingerprint: UInt64, of event: WorkflowEvent) {
        let key = StepKey(event.name, event.occurrence)
        switch event.detail {
        case .step: steps.update(key) { $0.fingerprint = fingerprint }
        case .failedStep: attempts.update(key) { $0.fingerprint = fingerprint }
        case .sleep: timers.update(key) { $0.fingerprint = fingerprint }
        case .checkpoint, .message, .receipt, .reply, .awakeable: break
        }
    }
}

extension WorkflowEvent {
    fileprivate var record: RecordKey {
        let kind: EventPosition.Kind =
            switch detail {
            case .step, .failedStep: .step
            case .sleep: .sleep
            case .checkpoint: .checkpoint
            case .message: .message
            case .receipt: .receipt
            case .reply: .reply
            case .awakeable: .awakeable
            }
        return RecordKey(kind, StepKey(name, occurrence))
    }

    fileprivate var isReplayable: Bool {
        switch detail {
        case .step, .checkpoint, .message(_, _, nil), .reply(nil): value != nil
        case .failedStep, .sleep, .message, .reply, .receipt, .awakeable: true
        }
    }
}
