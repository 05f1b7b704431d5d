import FlotillaActors
import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The differences between code and history that a replay can prove. Each pauses the run before it has an effect.
// docs/guarantees.md has the rules.

extension RunExecution {
    /// The number of added calls that a run marks. Past it, the rest of the old history counts as dropped.
    private static let addedCallsMax = 100

    /// Returns the records that a replay is checked against.
    static func recordsToCheck(of run: Run, _ key: RunKey, in environment: EngineEnvironment) -> UnclaimedRecords {
        // Flotilla's own workflows and durable objects have no workflow function of the user's. Below this level, a
        // pause could not be accepted.
        guard run.lastPlace != 0, run.semantics != .v1, run.type.name.utf8.first != UInt8(ascii: "$"),
            !run.isObjectWithRecordedState(key), environment.context.featureLevel.agreed >= FeatureLevel.release4
        else { return UnclaimedRecords() }
        return UnclaimedRecords(run, after: run.replayBaseline) { value in
            (try? environment.codec.decode(value)) == Array("true".utf8)
        }
    }

    /// The earliest record that proves that an earlier execution got further than this one.
    var laterRecord: RecordKey? {
        state.withLock { state in
            let position = state.scheduler.position.ofWaits
            return state.unclaimed.first(after: position)
        }
    }

    /// Decides whether a call that is not in the history may start.
    /// - Parameters:
    ///   - position: where the function made the call.
    ///   - cause: the error that an undo step compensates for.
    /// - Throws: `CancellationError` if the run is paused.
    func admit(_ call: RecordKey, madeAt position: Int64, undoing cause: (any Error)? = nil) throws {
        if let cause, let later = laterRecord, !mutated(.failsDuringReplay) {
            throw pause(afterError: cause, before: later, "would start the undo step \(call.key)")
        }
        if let marker = state.withLock({ $0.unclaimed.passedPatch(at: position) }), !mutated(.ignoresPatchMarkers) {
            let patch = marker.name.text.dropFirst(StepKey.patchPrefix.count)
            throw pause(
                "the run took the patch '\(patch)', and this code starts \(call.kind) \(call.key) without asking for it",
                remedy: "deploy the code that has the patch", accepting: "starts the call")
        }
        // A wait for a message or a condition has no effect that could happen twice.
        guard call.kind != .receipt, ConditionKey(step: call.key) == nil, let later = laterRecord else { return }
        guard state.withLock({ $0.scheduler.position.markAdded(call, limit: Self.addedCallsMax) }) else { return }
        submit(.recordStep(address, AddedCall.marker(of: call), value: try encode(true, "a marker")))
        environment.logger.log(
            .warning,
            "run \(key) starts \(call.kind) \(call.key), which is new before the recorded \(later.kind) \(later.key); if "
                + "it replaces a recorded call, its effect happens twice", metadata)
    }

    /// Pauses the run if its function has failed before the end of the history.
    /// - Returns: whether it did.
    func pausesForEarlyFailure(_ error: any Error) -> Bool {
        guard !isOver, let later = laterRecord, !mutated(.failsDuringReplay) else { return false }
        _ = pause(afterError: error, before: later, "would fail")
        return true
    }

    /// Pauses the run if it would continue as new before the end of its history, and so repeat the rest.
    func checkContinuation() throws {
        guard let later = laterRecord else { return }
        throw pause(
            "this code continues as new before the recorded \(later.kind) \(later.key)",
            accepting: "drops the rest of the history")
    }

    /// Pauses the run if it accepts an update that it has rejected, or the reverse.
    func checkAnswer(_ content: MessageContent, to message: StepKey) throws {
        // Only the first answer counts, and that one claims the record.
        guard let known = recorded.messages?.messages[message], let reply = known.reply,
            (reply.content.value == nil) != (content.value == nil),
            state.withLock({ $0.unclaimed.contains(RecordKey(.reply, message)) })
        else { return }
        let (was, now) = content.value == nil ? ("accepted", "rejects") : ("rejected", "accepts")
        throw pause(
            "update '\(Mailbox(message.name)?.name ?? "")' with the ID '\(known.sender)' was \(was), and this code \(now) it",
            accepting: "keeps the recorded answer and follows this code")
    }

    /// Keeps the stack of an error in another language, in case that error pauses the run.
    package func note(stack: String) { state.withLock { $0.lifecycle.errorStack = stack } }

    private func pause(afterError error: any Error, before later: RecordKey, _ effect: String) -> CancellationError {
        let failure = "\(WorkflowFailure(error))".cut(600)
        return pause(
            "the run \(effect) during replay, before the recorded \(later.kind) \(later.key): \(failure)",
            accepting: "lets the error take effect", stack: state.withLock { $0.lifecycle.errorStack })
    }

    private func pause(
        _ difference: String, remedy: String = "roll back or fix the code", accepting: String, stack: String? = nil
    ) -> CancellationError {
        let text =
            "nondeterminism: \(difference); \(remedy), then resume the run. If the change is intended, "
            + "'workflow resume --accept' \(accepting)"
        note(mismatch: (text + (stack.map { "\n" + $0 } ?? "")).cut(WorkflowLimits.reasonBytesMax - 64))
        notes?.end.fulfill(.failure(WorkflowFailure(WorkflowError(.undecodableResult, difference))))
        return halt(.mismatch)
    }
}
