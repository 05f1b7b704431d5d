import FlotillaActors
import FlotillaIO
package import FlotillaValues

extension CompositionOperation {
    /// Ends an execution of a run and begins the next one: with new input and nothing recorded, under the same workflow
    /// id and run id, so that nobody who knows where the run is has to hear of it. Under the run's epoch.
    ///
    /// The record of the former execution is kept as a run that has ended, under an id of its own, until retention
    /// removes it.
    package struct Continuation: Hashable, Sendable {
        package var run: RunAddress
        /// The next execution's type.
        package var type: WorkflowType
        /// Canonical, as an input.
        package var input: [UInt8]
        /// A new id, for what is kept of the execution that ends.
        package var formerID: RunID
        /// Children that the next execution goes on with, by what their starts are recorded as.
        package var kept: [StepKey] = []
        /// From `FeatureLevel.release4` on: only checks the type, and records `StepKey.continuing` with this occurrence.
        package var announcement: UInt64?
        /// The run's headers under the current payload key, so that an old key can be retired. Nil keeps them.
        package var headers: RunHeaders?
        /// From `FeatureLevel.release4` on.
        package var transcripts: [TranscriptChange] = []

        package init(run: RunAddress, type: WorkflowType, input: [UInt8], formerID: RunID, kept: [StepKey] = []) {
            self.run = run
            self.type = type
            self.input = input
            self.formerID = formerID
            self.kept = kept
        }
    }
}

extension CompositionOperation.Continuation: ReplicatedOperation {
    static var number: OperationNumber { .continueRun }
    var subject: String? { run.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(run)
        writer.message(3) { type.write(to: &$0) }
        writer.bytes(4, input)
        writer.bytes(5, formerID.bytes)
        for child in kept {
            writer.message(6) { writer in
                writer.string(1, child.name.text)
                writer.varint(2, child.occurrence)
            }
        }
        if let announcement { writer.varintAlways(7, announcement) }
        if let headers { writer.bytes(8, headers.payload) }
        for change in transcripts { writer.message(9) { change.write(to: &$0) } }
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var workflowID = ""
        var (runID, formerID): (RunID?, RunID?) = (nil, nil)
        var type: WorkflowType?
        var input: [UInt8] = []
        var kept: [StepKey] = []
        var announcement: UInt64?
        var headers: RunHeaders?
        var transcripts: [TranscriptChange] = []
        while let field = try reader.next() {
            switch field {
            case 1: workflowID = try reader.string()
            case 2: runID = try reader.withBytes(RunID.init(raw:))
            case 3:
                var inner = try reader.message()
                type = try WorkflowType(from: &inner)
            case 4: input = try reader.bytes()
            case 5: formerID = try reader.withBytes(RunID.init(raw:))
            case 6:
                var inner = try reader.message()
                kept.append(try Self.readChild(from: &inner))
            case 7: announcement = try reader.varint()
            case 8: headers = RunHeaders(payload: try reader.bytes())
            case 9:
                var inner = try reader.message()
                transcripts.append(try TranscriptChange(from: &inner))
            default: throw reader.unknownField(in: "continueRun")
            }
        }
        guard let runID, let formerID, let type else {
            throw WireError(.invalidValue, "a continuation without its type, or with an id that is not 16 bytes")
        }
        self.init(
            run: RunAddress(workflowID: workflowID, runID: runID), type: type, input: input, formerID: formerID,
            kept: kept)
        (self.announcement, self.headers, self.transcripts) = (announcement, headers, transcripts)
    }

    private static func readChild(from reader: inout ProtobufReader) throws(WireError) -> StepKey {
        var (name, occurrence) = ("", UInt64(0))
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: occurrence = try reader.varint()
            default: throw reader.unknownField(in: "a child of continueRun")
            }
        }
        return StepKey(name, occurrence)
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, run.workflowID)
        guard state.knownTypes.contains(type) else {
            throw Refused(.unknownWorkflow, "no node ever registered \(type); continue as a version that one has")
        }
        if let announcement {
            return try WorkflowOperation.RecordStep(
                address: run, step: .continuing(announcement), value: Array("true".utf8), effort: StepEffort(),
                keeping: 0
            ).apply(to: &state, context)
        }
        _ = try state.withOwnedRun(run, context, whilePaused: false) { run in
            run.carrySuccessorOver()
            if let headers { run.headers = headers }
            return OperationResult()
        }
        state.beginNextExecution(
            of: key, type: type, input: input, formerID: formerID, keeping: kept, transcripts: transcripts, context)
        return OperationResult(runID: run.runID)
    }
}

extension WorkflowState {
    /// - Parameter transcripts: nil if the execution stands for a new run, which begins without any.
    mutating func beginNextExecution(
        of key: RunKey, type: WorkflowType, input: [UInt8], formerID: RunID, keeping kept: [StepKey] = [],
        transcripts: [TranscriptChange]? = nil, _ context: ApplyContext
    ) {
        var former = takeOut(key)
        if context.featureLevel >= FeatureLevel.release4, !former.isObject(key) { former.failOpenUpdates(context) }
        startCount += 1
        var next = Run(
            sequence: startCount, runID: former.runID, type: type, contentType: former.contentType, input: input,
            startedAt: context.time, status: .parked)
        next.semantics = SemanticsVersion(context)
        next.epoch = former.epoch
        next.lastPlace = former.lastPlace
        next.execution = former.execution + 1
        next.origin = former.origin ?? former.identity
        next.checkpointID = formerID
        (next.attributes, next.headers) = (former.attributes, former.headers)
        (next.trace, next.fork, next.deeds) = (former.trace, former.fork, former.deeds)
        next.isListed = former.isListed
        (next.gate, next.successor) = (former.gate, former.successor)
        if next.gate?.delayedUntil ?? 0 != 0 { next.gate?.follow(.parked) }
        next.messages = former.messages?.continued(
            at: context.time, keepsNames: context.featureLevel >= FeatureLevel.release4)
        next.relations = closingRelations(former, at: context.time, isLast: false, keeping: Set(kept))?
            .continued(from: former.execution, keeping: kept)
        if !former.hasAnsweredCancellation, former.status != .cancelled { next.cancellation = former.cancellation }
        if context.featureLevel >= FeatureLevel.release4 {
            next.formerCancellationAt = former.cancellation?.requestedAt ?? former.formerCancellationAt
            next.formerPauseAt = former.formerPauseAt
            if former.cancellation == nil, !former.expectsCancellation { next.relations?.cancelsChildrenFrom = 0 }
            next.expectsCancellation = former.expectsCancellation && former.cancellation == nil
        }
        if let transcripts { next.takeTranscripts(from: &former, applying: transcripts, context) }
        keep(&former, as: formerID, of: key, context)
        restore(next, for: key)
        assign(next.sequence)
    }

    /// Keeps an execution that is over, unless somebody has its id.
    private mutating func keep(_ former: inout Run, as id: RunID, of key: RunKey, _ context: ApplyContext) {
        let formerKey = RunKey(
            key.namespace.text, ExecutionID.text(key.workflowID.text, execution: former.execution))
        // It belongs to a pruned run that had the same ID.
        if context.featureLevel >= FeatureLevel.release4, runs.outline(formerKey)?.status == .continued {
            remove(formerKey, group: context.group)
        }
        guard !runs.contains(formerKey), transfers.frozen[formerKey] == nil else {
            if former.hasHistory {
                changes.checkpoints.append(.remove(former.checkpointRun(key, in: context.group)))
            }
            return
        }
        var kept = former.renamed(id)
        kept.checkpointID = former.checkpointID ?? former.runID
        kept.status = .continued
        kept.finishedAt = context.time
        kept.cancellation = nil
        kept.isListed = false
        if kept.type.name == scheduleTypeName, context.featureLevel >= FeatureLevel.release4 {
            // The search for failing schedules is bounded, so former executions would hide current ones.
            kept.attributes = kept.attributes.merging([ByteText(scheduleFailingAttribute): nil])
        }
        restore(kept, for: formerKey)
        changes.runs.append(formerKey)
    }
}

extension Run {
    /// Whether the function observed its cancellation before it decided to continue.
    fileprivate var hasAnsweredCancellation: Bool {
        guard let observed = steps[StepKey.endRequest] else { return false }
        var announcedAt: Int64?
        steps.visit { key, step in
            if key.name == StepKey.continuing(0).name { announcedAt = max(announcedAt ?? .min, step.recordedAt) }
        }
        return observed.recordedAt < announcedAt ?? .max
    }

    /// Rejects the updates that the execution has received and not answered, because their effects may be half done.
    fileprivate mutating func failOpenUpdates(_ context: ApplyContext) {
        let failure = WorkflowFailure(
            WorkflowError(.rejected, "the execution ended after it received the update, and before it answered"))
        var open: [StepKey] = []
        messages?.messages.visit { key, message in
            if message.takenAt != nil, message.reply == nil, Mailbox(key.name)?.kind == .update { open.append(key) }
        }
        for key in open.sorted() {
            let reply = RunMessages.Reply(content: .failure(failure), recordedAt: place(context))
            withMessages { _ = $0.messages.update(key) { $0.reply = reply } }
        }
    }

    /// The same under another id.
    fileprivate func renamed(_ id: RunID) -> Run {
        var renamed = Run(
            sequence: sequence, runID: id, type: type, contentType: contentType, input: input, startedAt: startedAt,
            status: status)
        renamed.owner = owner
        renamed.epoch = epoch
        renamed.lastPlace = lastPlace
        renamed.steps = steps
        renamed.archives = archives
        renamed.attempts = attempts
        renamed.timers = timers
        renamed.checkpoints = checkpoints
        renamed.messages = messages
        renamed.attributes = attributes
        (renamed.trace, renamed.headers) = (trace, headers)
        renamed.deeds = deeds
        renamed.execution = execution
        renamed.origin = origin
        renamed.content = content
        (renamed.semantics, renamed.build) = (semantics, build)
        (renamed.output, renamed.failure) = (output, failure)
        return renamed
    }
}
