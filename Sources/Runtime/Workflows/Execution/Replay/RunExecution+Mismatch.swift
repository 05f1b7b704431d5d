import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// Code that does not fit what is recorded. Steps that were added, removed or moved are none of that: they have names.
// A recorded value that is not of the type that the code asks for is.

extension RunExecution {
    /// A value that is recorded under a name, as the type that the code asks for under that name. Where it is none,
    /// the run stops here, and is paused: code that fits can go on with it, and nothing is lost.
    package func recordedValue<Value: Decodable>(
        _ bytes: [UInt8], of use: RecordKey, _ what: @autoclosure () -> String
    ) throws -> Value {
        do {
            return try decode(bytes, what())
        } catch let error as WorkflowError where error.code == .undecodableResult {
            throw stop(for: error, at: use)
        }
    }

    /// Pauses the run because this code cannot read something that is recorded.
    /// - Returns: the error to throw. A `SemanticsVersion.v1` run is not paused, since it may have caught this error.
    package func mismatch(_ message: String, at use: RecordKey? = nil) -> any Error {
        let error = WorkflowError(.undecodableResult, message)
        return semantics == .v2 ? stop(for: error, at: use) : error
    }

    /// A replay stops too, so that code which catches the error answers no query from another path.
    private func stop(for error: WorkflowError, at use: RecordKey?) -> any Error {
        let cancellation = stopForMismatch(error, at: use)
        guard let notes else { return cancellation }
        notes.end.fulfill(.failure(WorkflowFailure(error)))
        return error
    }

    /// - Parameter use: nil where the run's input is meant.
    package func stopForMismatch(_ error: WorkflowError, at use: RecordKey?) -> CancellationError {
        let text = mismatchText(error, at: use)
        note(mismatch: text)
        return haltForMismatch()
    }

    static func reason(forLostHistory error: LogError) -> String {
        let text =
            "history is missing: \(error.message). Replace the data of the run's node and resume the run. If every "
            + "replica lacks the record, terminate the run"
        return text.cut(textMax)
    }

    /// What kept the body from going on; nil where nothing did.
    package var mismatch: String? { state.withLock { $0.lifecycle.mismatch } }

    package func note(mismatch: String) { state.withLock { $0.lifecycle.note(mismatch: mismatch) } }

    /// The body has made no call, although earlier code may have accepted its input.
    var hasLostInput: Bool {
        state.withLock { state in
            let claims = state.claims
            let hasRun =
                claims.recordCount > 0 || claims.hadStartedCalls || recorded.interruptedAt != 0
                || recorded.execution > 1
                // Other code has started such a run, and would compensate for its failure or never see it.
                || state.matcher.isStrict && (recorded.relations?.parent != nil || recorded.gate != nil)
            return hasRun && claims.claimedCount == 0 && state.names.counts.isEmpty
        }
    }

    /// Why the run is paused. Any node tells it, in a list of paused runs too.
    package func pauseForMismatch() async {
        guard let mismatch else { return }
        environment.logger.log(.error, "run \(key) stops: \(mismatch)", metadata)
        var pause = WorkflowOperation.ControlRun(workflowID: key.workflowID.text, action: .pause, reason: mismatch)
        pause.isInOrder = hasStoppedInOrder && environment.context.featureLevel.agreed >= FeatureLevel.release4
        do {
            _ = try await environment.proposeUntilAnswered(.controlRun(pause), ownerEpoch: epoch)
        } catch {
            // It has another owner, or will have one, who meets the same or has other code.
            environment.logger.log(.info, "run \(key) was not paused: \(error)", metadata)
        }
    }

    // MARK: The difference

    /// Lines of each kind that are shown.
    private static let linesMax = 16

    private func mismatchText(_ error: WorkflowError, at use: RecordKey?) -> String {
        var lines = use.map { ["! \($0.kind) \($0.key)"] } ?? []
        lines += Self.list(unmet.map { "- \($0.kind) \($0.key)" })
        lines += Self.list(unrecorded.map { "+ \($0.kind) \($0.key)" })
        let difference = lines.isEmpty ? "" : "\n" + lines.joined(separator: "\n")
        let text =
            Run.differencePrefix + "\(error.message); fix or roll back the code of \(recorded.type), then "
            + "resume the run"
            + (use == nil ? "" : ". If the code is unchanged, the value never had the declared type")
            + (lines.isEmpty ? "" : " (! recorded as something else, - recorded and not called yet, + new call)")
        return text.cut(Self.textMax) + difference.cut(WorkflowLimits.reasonBytesMax - Self.textMax - 64)
    }

    private static let textMax = 2_048

    private static func list(_ lines: [String]) -> [String] {
        guard lines.count > linesMax else { return lines }
        return lines.prefix(linesMax) + ["  and \(lines.count - linesMax) more"]
    }

    /// What the run recorded before this life of its body, and the body has not asked for, in the order of time.
    private var unmet: [RecordKey] {
        let counts = state.withLock { $0.names.counts }
        var found: [(time: Int64, use: RecordKey)] = []
        func look(_ kind: EventPosition.Kind, _ key: StepKey, _ time: Int64, _ counter: CallNames.Counter) {
            let count = counts[CallNames.Name(counter: counter, text: key.name)] ?? 0
            guard !key.name.text.hasPrefix("$"), key.occurrence >= count else { return }
            found.append((time, RecordKey(kind, key)))
        }
        recorded.steps.visit { look(.step, $0, $1.recordedAt, .steps) }
        recorded.archives?.visit { name, archive in
            guard archive.end > 0 else { return }
            // The last one of many stands for them.
            look(.step, StepKey(name.text, archive.end - 1), archive.lastAt, .steps)
        }
        recorded.attempts.visit { if $1.nextAt == nil { look(.step, $0, $1.failedAt, .steps) } }
        recorded.timers.visit { look(.sleep, $0, $1.startedAt, .timers) }
        recorded.checkpoints.visit { name, latest in
            let count = CheckpointWriter(name, in: recorded).functionWriteCount
            if count > 0 { look(.checkpoint, StepKey(name.text, count - 1), latest.recordedAt, .checkpoints) }
        }
        return found.sorted { ($0.time, $0.use.key) < ($1.time, $1.use.key) }.map(\.use)
    }

    /// What the body asked for and the run had not recorded before this life of it: the last time of each name.
    private var unrecorded: [RecordKey] {
        let counts = state.withLock { $0.names.counts }.sorted { $0.key.text < $1.key.text }
        func uses(_ kind: EventPosition.Kind, _ counter: CallNames.Counter, _ isRecorded: (StepKey) -> Bool)
            -> [RecordKey]
        {
            // An inserted call leaves the count of its name at 0.
            counts.filter { $0.key.counter == counter && $0.value > 0 }.compactMap { counted, count in
                let last = StepKey(counted.text.text, count - 1)
                guard !counted.text.text.hasPrefix("$"), !isRecorded(last) else { return nil }
                return RecordKey(kind, last)
            }
        }
        return uses(.step, .steps) {
            recorded.steps[$0] != nil || recorded.isArchived($0) || recorded.attempts[$0] != nil
        }
            + uses(.sleep, .timers) { recorded.timers[$0] != nil }
            + uses(.checkpoint, .checkpoints) { $0.occurrence < recorded.checkpoints[$0.name]?.count ?? 0 }
    }
}
