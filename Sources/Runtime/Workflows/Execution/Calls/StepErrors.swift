import FlotillaActors
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues

// What a step threw, as it is recorded and as the body gets it: the same in each life, the first included.

extension WorkflowFailure {
    /// Of an at-most-once step whose task was cancelled while it ran, so that its outcome is unknown.
    static let interruptedStep = WorkflowFailure(
        type: "CancellationError", message: "the task of the step was cancelled while it ran")
}

extension WorkflowError {
    /// One of which only its failure is on record; nil for other failures.
    fileprivate init?(_ failure: WorkflowFailure) {
        let parts = failure.type.split(separator: ".", maxSplits: 1)
        guard parts.count == 2, parts[0] == "WorkflowError", let code = Code(rawValue: String(parts[1])) else {
            return nil
        }
        self.init(code, failure.message)
    }
}

extension RunExecution {
    /// - Parameter pause: until the next attempt, in nanoseconds; nil where there is none.
    package func failure(_ error: any Error, _ effort: StepEffort, _ pause: Int64?) -> StepFailure {
        var failed = StepFailure(failure: WorkflowFailure(error), effort: effort, delay: pause)
        // Older members would not understand it.
        if pause == nil, environment.context.featureLevel.agreed >= FeatureLevel.release2 {
            failed.thrown = thrown(error)
        }
        return failed
    }

    private func thrown(_ error: any Error) -> [UInt8]? {
        // The error of another language has its message three times, beside its value.
        let limit = WorkflowLimits.failureMessageBytesMax * (error is WorkflowError ? 5 : 1)
        guard let thrown = ThrownError(error), let bytes = try? JSONCoding.encode(thrown),
            bytes.count <= limit, self.error(thrown: bytes) != nil
        else { return nil }
        return try? environment.codec.encode(bytes)
    }

    private func error(thrown bytes: [UInt8]) -> (any Error)? {
        (try? JSONCoding.decode(ThrownError.self, from: bytes))?.error
    }

    /// What the body gets of a step that has failed.
    /// - Parameters:
    ///   - call: nil for a record that only looks like a step.
    ///   - original: what was thrown in this life, for fleets with members that could not keep it.
    package func error(
        of failed: StepAttempts, at step: StepKey, _ call: StepCall? = nil, _ original: (any Error)? = nil
    ) -> any Error {
        if failed.failure == .cancelledStep || failed.failure == .interruptedStep { return CancellationError() }
        if failed.failure == .stepOfCancelledRun, semantics == .v2 { return Self.cancelled }
        let thrown: (any Error)?
        do { thrown = try recordedError(failed, at: step) } catch { return error }
        let isUnknown = call?.runs == .atMostOnce && (thrown as? WorkflowError)?.code == .outcomeUnknown
        if call?.policy?.wrapsLastError == true, !isUnknown {
            var last = failed.failure
            last.cause = thrown.flatMap(WorkflowFailure.Cause.init)
            return WorkflowError(.stepFailed, failed.message(for: step), failure: last)
        }
        if let thrown { return thrown }
        if failed.thrown == nil, let original, environment.context.featureLevel.agreed < FeatureLevel.release2 {
            return original
        }
        if failed.failure.type == "CancellationError" { return CancellationError() }
        if let error = WorkflowError(failed.failure) { return error }
        var error = WorkflowError(
            .stepFailed, "step \(step) failed: \(failed.failure)", failure: failed.failure)
        error.ending = failed.failure
        return error
    }

    /// Decodes the error that a step threw; nil if only its description is recorded.
    /// - Throws: if this code cannot decode it. The run is then paused, because another error could take another path.
    private func recordedError(_ failed: StepAttempts, at step: StepKey) throws -> (any Error)? {
        guard let thrown = failed.thrown else { return nil }
        guard semantics == .v2 else { return (try? environment.codec.decode(thrown)).flatMap(error(thrown:)) }
        let bytes = try readable(thrown)
        let decoded: ThrownError
        do {
            decoded = try JSONCoding.decode(ThrownError.self, from: bytes)
        } catch {
            // A Swift node has recorded it, and another language has its own type of that name.
            if isForeign, let value = try? JSONText(verbatim: bytes).members["value"] {
                return WorkflowError(foreign: failed.failure.type, failed.failure.message, value: value.bytes)
            }
            throw mismatch(
                "the recorded error of step \(step) is not a \(failed.failure.type): \(error)",
                at: RecordKey(.step, step))
        }
        try check(.error, named: step.name.text, recorded: bytes, as: decoded)
        return decoded.error
    }
}

/// An error that a step threw, as it is recorded: its type's mangled name, and its value.
private struct ThrownError: Codable {
    private enum Key: CodingKey { case type, value }
    private static let workflowError = "WorkflowError"

    let error: any Error
    private let type: String
    private let value: any Encodable

    /// - Returns: nil for an error that cannot be written, or whose type other processes do not find by its name, such
    ///   as a private one: it would come back in this process alone.
    init?(_ error: any Error) {
        self.error = error
        if let error = error as? WorkflowError {
            (type, value) = (Self.workflowError, RecordedWorkflowError(error))
            return
        }
        guard let own = error as? any (Error & Codable), let name = _mangledTypeName(Swift.type(of: error)),
            _typeByName(name) == Swift.type(of: error)
        else { return nil }
        (type, value) = (name, own)
    }

    init(from decoder: any Decoder) throws {
        let container = try decoder.container(keyedBy: Key.self)
        type = try container.decode(String.self, forKey: .type)
        if type == Self.workflowError {
            let recorded = try container.decode(RecordedWorkflowError.self, forKey: .value)
            (error, value) = (recorded.error, recorded)
            return
        }
        guard let known = _typeByName(type) as? any (Error & Codable).Type else {
            throw DecodingError.dataCorruptedError(
                forKey: .type, in: container, debugDescription: "there is no error \(type)")
        }
        let own = try container.decode(known, forKey: .value)
        (error, value) = (own, own)
    }

    func encode(to encoder: any Encoder) throws {
        var container = encoder.container(keyedBy: Key.self)
        try container.encode(type, forKey: .type)
        try container.encode(value, forKey: .value)
    }
}

private struct RecordedWorkflowError: Codable {
    private var code: String
    private var message: String
    private var failure: WorkflowFailure?
    private var ending: WorkflowFailure?

    init(_ error: WorkflowError) {
        (code, message, failure, ending) = (error.code.rawValue, error.message, error.failure, error.ending)
    }

    var error: WorkflowError {
        var error = WorkflowError(WorkflowError.Code(rawValue: code) ?? .unexpectedAnswer, message, failure: failure)
        error.ending = ending
        return error
    }
}
