import FlotillaActors
package import FlotillaIO
package import FlotillaValues

extension WorkflowOperation {
    /// Replaces the input and the attributes of a run whose work is one step, such as a job. From
    /// `FeatureLevel.release3` on.
    ///
    /// A running run gets a new epoch, so its function starts again with the new input. The caller must know that the
    /// function replays its record with that input.
    package struct ReviseRun: Hashable, Sendable {
        package enum Mode: UInt8, Codable, Sendable {
            /// The run is open or failed, and its record is kept.
            case keep
            /// The run is open, and its timers and failed attempts are dropped.
            case restart
            /// The run is completed or failed. It is reopened, and runs the step again.
            case reopen
        }

        package var address: RunAddress
        package var step: StepKey
        package var mode: Mode
        /// The `Run.identity` that the revision was computed from.
        package var identity: SHA256Digest
        /// The epoch that `progress` was computed from. Only `reopen` checks it.
        package var epoch: UInt64
        package var input: [UInt8]
        package var attributes: RunAttributes
        /// What a reopened step continues with. Empty keeps its progress.
        package var progress: [UInt8]
        /// A new ID for the run's history, in case the old input is archived there.
        package var historyID: RunID

        package init(
            address: RunAddress, step: StepKey, mode: Mode, identity: SHA256Digest, epoch: UInt64, input: [UInt8],
            attributes: RunAttributes, progress: [UInt8], historyID: RunID
        ) {
            (self.address, self.step, self.mode, self.identity) = (address, step, mode, identity)
            (self.epoch, self.input, self.attributes) = (epoch, input, attributes)
            (self.progress, self.historyID) = (progress, historyID)
        }
    }
}

extension WorkflowOperation.ReviseRun: ReplicatedOperation {
    static var number: OperationNumber { .reviseRun }
    var subject: String? { address.workflowID }

    func write(to writer: inout ProtobufWriter) {
        writer.write(address, step)
        writer.varint(5, UInt64(mode.rawValue))
        writer.bytes(6, identity.bytes)
        writer.varint(7, epoch)
        writer.bytes(8, input)
        attributes.write(to: &writer, 9)
        writer.bytes(10, progress)
        writer.write(11, historyID)
    }

    init(from reader: inout ProtobufReader) throws(WireError) {
        var fields = StepFields()
        var (mode, identity, historyID) = (Mode?.some(.keep), SHA256Digest?.none, RunID?.none)
        var (epoch, input, progress, attributes) = (UInt64(0), [UInt8](), [UInt8](), RunAttributes())
        while let field = try reader.next() {
            switch field {
            case 5: mode = UInt8(exactly: try reader.varint()).flatMap(Mode.init(rawValue:))
            case 6: identity = SHA256Digest(try reader.bytes())
            case 7: epoch = try reader.varint()
            case 8: input = try reader.bytes()
            case 9:
                var inner = try reader.message()
                try attributes.read(from: &inner)
            case 10: progress = try reader.bytes()
            case 11: historyID = try reader.withBytes(RunID.init(raw:))
            default: try fields.read(field, of: Self.number, from: &reader)
            }
        }
        guard let mode, let identity, let historyID else {
            throw WireError(.invalidValue, "a revision lacks a known mode, an identity or a history ID")
        }
        self.init(
            address: try fields.address(), step: fields.key, mode: mode, identity: identity, epoch: epoch, input: input,
            attributes: attributes, progress: progress, historyID: historyID)
    }

    private func check(_ run: Run) throws(Refused) {
        let id = address.workflowID
        guard run.runID == address.runID, run.identity == identity, mode != .reopen || run.epoch == epoch else {
            throw Refused(.conflict, "workflow '\(id)' has changed since it was read")
        }
        let isDone = run.steps[step] != nil || run.isArchived(step)
        let isAllowed =
            switch mode {
            case .keep: !isDone && (!run.status.isFinished || run.status == .failed)
            case .restart: !isDone && !run.status.isFinished
            case .reopen: run.status == .completed || run.status == .failed
            }
        // The history is dropped, so it must hold nothing that is still needed.
        let needsHistory = run.checkpoints.count > 0 || run.archives?.members.contains { $0.key != step.name } == true
        guard isAllowed, !needsHistory else {
            throw Refused(.wrongState, "workflow '\(id)' is \(run.status), and cannot be revised")
        }
        guard mode != .reopen || !run.hasUndeliveredMessages else {
            throw Refused(.notYet, "workflow '\(id)' is still reporting its end; try again")
        }
    }

    func apply(to state: inout WorkflowState, _ context: ApplyContext) throws(Refused) -> OperationResult {
        let key = RunKey(context.namespace, address.workflowID)
        guard let old = state.runs[key] else { throw state.absence(of: key) }
        try check(old)
        if old.hasHistory { state.changes.checkpoints.append(.remove(old.checkpointRun(key, in: context.group))) }
        state.transition(key) { run in
            if run.hasHistory { (run.content, run.archives, run.checkpointID) = (nil, nil, historyID) }
            // A paused owner still has the old input.
            (run.input, run.attributes, run.pausedOwner) = (input, attributes, nil)
            guard mode != .keep else { return }
            run.timers = BucketedMap()
            for (failed, _) in old.attempts.members { run.forgetAttempts(at: failed) }
            guard mode == .reopen else { return }
            run.steps.remove(step)
            if !progress.isEmpty, let owner = old.owner {
                run.progress[step] = StepProgress(
                    value: progress, attempt: 1, recordedAt: context.time, owner: owner, begunAt: 0)
            }
            run.status = .parked
            (run.owner, run.output, run.failure, run.finishedAt, run.retryPlan) = (nil, nil, nil, nil, nil)
            run.note(.retry, context)
        }
        state.reindexAttributes(of: key, from: old.attributes)
        if mode == .reopen {
            state.assign(old.sequence)
        } else if old.status == .running {
            state.reassign(old.sequence, at: context.time)
        }
        return OperationResult()
    }
}
