import FlotillaActors
package import FlotillaIO
package import FlotillaRaft
package import FlotillaValues

/// The failed attempts at a step that has no result yet. Times are the group's, in nanoseconds since 1970.
package struct StepAttempts: Hashable, Sendable {
    /// When the first one began.
    package var startedAt: Int64
    /// When the last one failed; what follows is also the last one's.
    package var failedAt: Int64
    /// When the next one may begin; nil where there is none: the step has failed, for good.
    package var nextAt: Int64?
    package var failure: WorkflowFailure
    /// The error, where it can be thrown again; see `ThrownError`.
    package var thrown: [UInt8]?
    package var owner: NodeID
    package var epoch: UInt64
    package var effort: StepEffort
    /// As in `Run.Step`.
    package var fingerprint: UInt64 = 0

    /// The body's error for a step that has failed; the same each time.
    package func message(for step: StepKey) -> String {
        "step \(step) failed at attempt \(effort.attempt): \(failure)"
    }

    package init(
        startedAt: Int64, failedAt: Int64, nextAt: Int64? = nil, failure: WorkflowFailure, thrown: [UInt8]? = nil,
        owner: NodeID, epoch: UInt64, effort: StepEffort
    ) {
        self.startedAt = startedAt
        self.failedAt = failedAt
        self.nextAt = nextAt
        self.failure = failure
        self.thrown = thrown
        self.owner = owner
        self.epoch = epoch
        self.effort = effort
    }
}

extension StepAttempts {
    package func write(_ key: StepKey, to writer: inout ProtobufWriter) {
        writer.string(1, key.name.text)
        writer.varint(2, key.occurrence)
        writer.signed(3, startedAt)
        writer.signed(4, failedAt)
        if let nextAt { writer.varintAlways(5, UInt64(bitPattern: nextAt)) }
        writer.message(6) { failure.write(to: &$0) }
        writer.varint(7, owner.rawValue)
        writer.varint(8, UInt64(effort.attempt))
        writer.signed(9, effort.duration)
        writer.varint(10, epoch)
        if let thrown { writer.bytesAlways(11, thrown) }
        writer.fixed64(12, fingerprint)
    }

    package static func read(from reader: inout ProtobufReader) throws(WireError) -> (StepKey, StepAttempts) {
        var (name, occurrence) = ("", UInt64(0))
        var attempts = StepAttempts(
            startedAt: 0, failedAt: 0, failure: WorkflowFailure(type: "", message: ""), owner: NodeID(0), epoch: 0,
            effort: StepEffort(attempt: 0, duration: 0))
        while let field = try reader.next() {
            switch field {
            case 1: name = try reader.string()
            case 2: occurrence = try reader.varint()
            case 3: attempts.startedAt = try reader.signed()
            case 4: attempts.failedAt = try reader.signed()
            case 5: attempts.nextAt = Int64(bitPattern: try reader.varint())
            case 6:
                var inner = try reader.message()
                attempts.failure = try WorkflowFailure(from: &inner)
            case 7: attempts.owner = NodeID(try reader.varint())
            case 8: attempts.effort.attempt = try reader.uint32()
            case 9: attempts.effort.duration = try reader.signed()
            case 10: attempts.epoch = try reader.varint()
            case 11: attempts.thrown = try reader.bytes()
            case 12: attempts.fingerprint = try reader.fixed64()
            default: throw reader.unknownField(in: "attempts at a step")
            }
        }
        return (StepKey(name, occurrence), attempts)
    }
}

extension Run {
    /// Guesses what a retry must redo of a run that failed without a `RetryPlan`. Old logs are applied by this rule, so
    /// it cannot change.
    package mutating func forgetFailedSteps(_ context: ApplyContext) {
        if TasksFailed.isCause(of: failure), context.featureLevel >= FeatureLevel.release2 {
            var failed: [StepKey] = []
            attempts.visit { key, attempts in if attempts.nextAt == nil { failed.append(key) } }
            for step in failed { forgetAttempts(at: step) }
            return
        }
        var last: (key: StepKey, failedAt: Int64)?
        var cause: StepKey?
        attempts.visit { key, attempts in
            guard attempts.nextAt == nil else { return }
            if let known = last, (known.failedAt, known.key) > (attempts.failedAt, key) { return }
            last = (key, attempts.failedAt)
        }
        attempts.visit { key, attempts in
            guard attempts.nextAt == nil, let failure else { return }
            if WorkflowFailure(WorkflowError(.stepFailed, attempts.message(for: key))) == failure { cause = key }
        }
        guard let key = cause ?? last?.key else { return }
        forgetAttempts(at: key)
    }

    mutating func forgetAttempts(at step: StepKey) {
        attempts.remove(step)
        progress[step]?.begunAt = 0
    }
}

extension WorkflowFailure {
    /// The failure of a step whose task was cancelled.
    package static let cancelledStep = WorkflowFailure(
        type: "CancellationError", message: "the task of the step was cancelled")
    /// The failure of a step that would have continued if its run had not been cancelled.
    package static let stepOfCancelledRun = WorkflowFailure(WorkflowError.runCancelled)
}

extension WorkflowError {
    package static let runCancelled = WorkflowError(
        .cancelled, "the workflow was cancelled; clean up and rethrow this error")
}
