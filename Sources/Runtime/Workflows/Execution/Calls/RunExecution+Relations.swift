import FlotillaActors
import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
package import FlotillaValues

// How a body reaches other runs. What it tells them is in its record before they hear of it, and the group's leader
// delivers it there; the answer is recorded like a step's result, by that leader.

extension RunExecution {
    package func signal(_ id: String, name: String, _ value: [UInt8]) async throws {
        try checkOutsideStep("a signal to '\(id)'")
        // Signals that are sent at the same time to different runs are told apart.
        let value = try environment.recordedForm(of: value)
        let step = try stepKey("$signal/\(id)/\(name)", arguments: JSONCoding.canonical(value))
        _ = try await closing(step) {
            let content = OutboxMessage.Content.signal(name: name, value: try environment.codec.encode(value))
            var message = OutboxMessage(workflowID: id, content: content, step: step, createdAt: 0)
            message.headers = try outgoingHeaders()
            return try await outcome(of: message, step)
        }
    }

    /// - Parameter policy: nil for a child whose end is nothing to this run.
    package func startChild(
        _ type: WorkflowType, name: String, id: String?, _ input: [UInt8], _ attributes: [String: String],
        _ policy: ParentClosePolicy?, options: StartOptions? = nil
    ) async throws -> (key: StepKey, id: String, runID: RunID) {
        try checkName(name)
        try options?.check()
        try checkOutsideStep("child '\(name)'")
        let name = BranchScope.name(name)
        try begin("child", name, counter: .steps)
        defer { finish("child", name) }
        let step = try stepKey(
            ChildKey.start(name), arguments: Fingerprint.arguments("\(type.name) \(id ?? "")", input))
        return try await closing(step) {
            if let id { return try await startChild(type, id, as: step, input, attributes, policy, options) }
            return try await startUnnamedChild(type, as: step, input, attributes, policy, options)
        }
    }

    /// Starts a child with an ID that is derived from its key.
    private func startUnnamedChild(
        _ type: WorkflowType, as step: StepKey, _ input: [UInt8], _ attributes: [String: String],
        _ policy: ParentClosePolicy?, _ options: StartOptions?
    ) async throws -> (key: StepKey, id: String, runID: RunID) {
        let execution = recorded.execution == 1 ? "" : "\(recorded.execution)."
        // In a fork, an inherited child has the ID that the source gave it.
        let source: [String]? = try recorded.steps[.parent(ofInherited: step)].map { try decode($0.value, "a parent") }
        let (parent, runID) = (source?.first ?? key.workflowID.text, source?.last ?? "\(runID)")
        let id = "\(parent)/\(execution)\(ChildKey.name(of: step))/\(step.occurrence)"
        do {
            return try await startChild(type, id, as: step, input, attributes, policy, options)
        } catch let error as WorkflowError where error.code == .conflict && semantics == .v2 {
            // A child of an earlier, pruned run with this workflow ID still has the ID.
            return try await startChild(
                type, "\(id)/\(runID)", as: ChildKey.restart(of: step), input, attributes, policy, options)
        }
    }

    private func startChild(
        _ type: WorkflowType, _ id: String, as step: StepKey, _ input: [UInt8], _ attributes: [String: String],
        _ policy: ParentClosePolicy?, _ options: StartOptions?
    ) async throws -> (key: StepKey, id: String, runID: RunID) {
        try WorkflowLimits.checkID(id)
        let limit = environment.limits.inputBytesMax
        guard input.count <= limit else {
            throw WorkflowError(
                .resultTooLarge, "the input of child '\(id)' takes \(input.count) bytes, the limit is \(limit)")
        }
        let content = OutboxMessage.Content.startChild(
            type: type, input: try environment.codec.encode(environment.recordedForm(of: input)),
            attributes: try RunAttributes(checking: attributes))
        var message = OutboxMessage(workflowID: id, content: content, step: step, createdAt: 0)
        (message.options, message.headers) = (options, try outgoingHeaders())
        markIfShielded(child: step)
        if options?.queue != nil, followsRelease4, recorded.type.name != scheduleTypeName {
            recordOnce(.queuedChildren)
        }
        let outcome: DeliveryOutcome
        do {
            outcome = try await self.outcome(of: message, step, policy)
        } catch let error as WorkflowError where error.code == .cancelled && BranchScope.current.cancelsChild {
            // The start may be in the outbox, which keeps the order of the two.
            try await cancelChild(id, withCaller: true)
            throw error
        }
        guard let runID = outcome.runID else {
            throw WorkflowError(.undecodableResult, "the record of child '\(id)' has no run ID")
        }
        return (step, id, runID)
    }

    /// Marks the child as cleanup. A bulk cancellation spares it, and it continues with cleanup that a timeout has cut off.
    private func markIfShielded(child: StepKey) {
        guard BranchScope.current.isShielded, followsRelease4 else { return }
        if recorded.steps[ChildKey.end(of: child)] == nil {
            recordOnce(ReplayMarker(.shielded, RecordKey(.step, child)))
        }
    }

    func recordOnce(_ marker: ReplayMarker) {
        guard recorded.steps[marker.key] == nil else { return }
        if state.withLock({ $0.markers.insert(marker).inserted }) { record(marker) }
    }

    /// Waits for the end of a child, and decodes its output.
    func result<Output: Decodable>(of child: RetryPlan.Child, as type: Output.Type, cancelsWithCaller: Bool)
        async throws -> Output
    {
        try checkOutsideStep("a wait for child '\(child.workflowID)'")
        var redo = RetryPlan(children: [child])
        if cancelsWithCaller { redo.steps = [StepKey(ChildKey.cancel(child.workflowID, withCaller: true), 0)] }
        let outcome: WorkflowOutcome
        do {
            outcome =
                try await cancelsWithCaller
                ? endOrCancellation(of: child.key, id: child.workflowID) : end(of: child.key, id: child.workflowID)
        } catch let error as CancellationError {
            state.withLock { $0.failures.noteCancelled(redo) }
            throw error
        }
        do {
            return try outcome.value(of: child.workflowID, as: type)
        } catch let error as WorkflowError where error.code == .undecodableResult {
            throw mismatch(error.message, at: RecordKey(.step, ChildKey.end(of: child.key)))
        } catch {
            state.withLock { $0.failures.note(error, redo: redo) }
            throw error
        }
    }

    /// Waits for the end of a child.
    package func end(of child: StepKey, id: String) async throws -> WorkflowOutcome {
        markIfShielded(child: child)
        let step = ChildKey.end(of: child)
        let record = RecordKey(.step, step)
        let look: @Sendable (Run) -> Void = { [self] run in
            guard run.relations?.children[child]?.end != nil else { return }
            // The wait may be cancelled before that is recorded, and be made again.
            state.withLock { _ = $0.scheduler.expected.insert(record) }
            submit(.relation(.takeEnd(address, child: child)))
        }
        let position = state.withLock { $0.scheduler.position.ofRecords }
        let watcher = PendingCall.Watcher(child: child, check: look)
        var traits = PendingCall.Traits(mayBeOver: { [self] in
            recorded.relations?.children[child]?.end != nil || state.withLock { $0.mayHaveNewChildEnd }
        })
        if let end = recorded.relations?.children[child]?.end, cancel.isMade, followsRelease4 {
            traits.hasResult = Run.isCompletion(end)
        }
        let reply = try await schedule(record, .wait, watcher: watcher, traits: traits) { [self] in
            guard !isOrphan(child) else {
                note(
                    mismatch: "the fork waits for the child '\(id)', whose result only the source run gets; "
                        + "fork again from a step before the child's start")
                return fail(record, halt(.mismatch))
            }
            waitForChild(record, since: position)
            // An overdue timeout would fire during a worker's round trip.
            guard recorded.relations?.children[child]?.end == nil else { return look(recorded) }
            let isUrgent = state.withLock { $0.mayHaveNewChildEnd && $0.scheduler.hasOverdueWait }
            if isUrgent { holdDeliveries() }
            inspect(about: child) { [self] run in
                look(run)
                if isUrgent { releaseDeliveries() }
            }
        }
        switch reply {
        case .outcome(.value(let end)):
            // Asked for again it is the same.
            state.withLock { $0.childEnds[step] = end }
            return try readable(try decode(end, "the end of child '\(id)'") as WorkflowOutcome)
        case .cancelled: throw Self.cancelled
        case .outcome, .begin: throw unexpected(record)
        }
    }

    /// Records a long wait, which proves to a replay that the function got this far. One record serves all waits that had
    /// begun by then.
    private func waitForChild(_ end: RecordKey, since position: Int64) {
        let isCovered: @Sendable () -> Bool = { [self] in state.withLock { position <= $0.awaitedChildAt } }
        guard followsRelease4, !isCovered() else { return wait(end, until: nil) }
        wait(end, until: announcementTime, isToBeAnnounced: true) { [self] in
            guard !isCovered() else { return wait(end, until: nil) }
            state.withLock { $0.awaitedChildAt = $0.scheduler.position.ofRecords }
            submit(
                .recordStep(address, ReplayMarker(.awaited, end).key, value: Array("true".utf8)),
                refused: { _ in self.wait(end, until: nil) }, done: { _ in self.wait(end, until: nil) })
        }
    }

    /// Whether a fork has inherited a child's start without its end.
    private func isOrphan(_ child: StepKey) -> Bool {
        recorded.steps[.parent(ofInherited: child)] != nil && recorded.relations?.children[child] == nil
    }

    /// Sends something to another run, unless that was done, and waits for what came of it.
    package func outcome(
        of message: OutboxMessage, _ step: StepKey, _ policy: ParentClosePolicy? = nil
    ) async throws -> DeliveryOutcome {
        let record = RecordKey(.step, step)
        let send: @Sendable () -> Void = { [self] in
            wait(record, until: nil)
            guard recorded.relations?.number(of: step) == nil else { return }
            do { try recordOldSDKPatches() } catch { return fail(record, error) }
            do throws(WorkflowError) {
                if message.options != nil { try environment.context.featureLevel.requireStartOptions(message.options) }
            } catch {
                // Recorded, so that a replay after the upgrade fails in the same way.
                return submitFailure(failure(error, StepEffort(), nil), of: step)
            }
            submit(
                .relation(.send(address, message, policy)),
                refused: { error in
                    // So that each life of the body gets it.
                    let error = (error as? Refused).map { WorkflowError(.outboxFull, $0.message) } ?? error
                    self.submitFailure(self.failure(error, StepEffort(), nil), of: step)
                })
        }
        let reply = try await schedule(record, .wait) { [self] in
            guard message.headers != nil || message.cancelsChild else { return send() }
            // The interval lets a worker evict the run. It learns the feature level only with the next execution.
            whenAllAreUpgraded(record, to: FeatureLevel.release4, every: .seconds(30), send)
        }
        if case .cancelled = reply { throw Self.cancelled }
        noteOutcome(of: step, in: BranchScope.current)
        do {
            switch reply {
            case .outcome(.value(let value)): return try DeliveryOutcome(recorded: value)
            case .outcome(.failure(let failed)): throw error(of: failed, at: step)
            case .outcome, .begin, .cancelled: throw unexpected(record)
            }
        } catch {
            noteFailure(error, of: step)
            throw error
        }
    }
}

/// The outcome of a message to another run, as it is recorded.
package struct DeliveryOutcome: Codable, Hashable, Sendable {
    /// The run id of a child that was started.
    package var runID: RunID?
    /// Why it cannot be done, and never will.
    package var code: String?
    package var message: String?
    /// Nil instead of false, which keeps the bytes of all other outcomes as they were.
    package var hasAlreadyRun: Bool?

    package init(runID: RunID? = nil) { self.runID = runID }

    package init(_ error: WorkflowError) {
        (code, message, hasAlreadyRun) = (error.code.rawValue, error.message, error.hasAlreadyRun ? true : nil)
    }

    /// - Throws: `WorkflowError` with what it is about, where it could not be done.
    package init(recorded value: [UInt8]) throws {
        do {
            self = try JSONCoding.decode(DeliveryOutcome.self, from: value)
        } catch {
            throw WorkflowError(.undecodableResult, "the record of a message to another run is damaged: \(error)")
        }
        guard let code else { return }
        if hasAlreadyRun == true { throw WorkflowError.alreadyRun(message: message ?? "") }
        throw WorkflowError(WorkflowError.Code(rawValue: code) ?? .unexpectedAnswer, message ?? "")
    }
}
