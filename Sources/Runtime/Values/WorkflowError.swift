/// An error in a workflow, or in a request that concerns a workflow.
public struct WorkflowError: Error, Hashable, Sendable, CustomStringConvertible {
    /// The machine-readable kind of a workflow error.
    public enum Code: String, Sendable, CaseIterable {
        // In a run: the body may catch these; otherwise the run fails with them.
        /// Two concurrent steps or sleeps have the same name.
        case duplicateStep
        /// A result, a checkpoint or an output is larger than the limit.
        case resultTooLarge
        /// The name of a workflow, a step or another call is empty, is too long, or starts with "$".
        case invalidName
        /// A value cannot be encoded as JSON.
        case unencodable
        /// An input cannot be decoded as the type that the workflow takes.
        case undecodableInput
        /// A recorded value cannot be decoded as the requested type.
        ///
        /// If a run's code cannot decode its recorded steps, the run does not fail. It is paused, with the mismatch as
        /// the reason.
        case undecodableResult
        /// A payload was written with a codec or a key that this node does not have.
        ///
        /// A run that encounters such a payload does not fail. It stops on this node until the node is restarted with
        /// the key.
        case unknownPayloadKey
        /// A recorded payload cannot be decoded with its key. The effect on a run is the same as for
        /// `unknownPayloadKey`.
        case damagedPayload
        /// A stored payload is missing from the node's `PayloadStore` or does not match its hash, or the node has no
        /// store.
        case payloadUnavailable
        /// The context was used after its run had ended.
        case contextEnded
        /// A step exhausted its retry policy, or threw an error that cannot be recorded as its own type.
        ///
        /// `failure` describes the last attempt. This error is recorded.
        case stepFailed
        /// An at-most-once step had started when its owner was lost, or its attempt timed out. Whether it had its
        /// effect is unknown. This error is recorded.
        case outcomeUnknown
        /// An attempt of a step exceeded a timeout of its retry policy.
        case stepTimedOut
        /// The run was cancelled. Each branch gets this error once; the cleanup steps that follow are recorded.
        case cancelled

        /// An attribute's name or value is invalid, or there are too many attributes.
        case invalidAttribute
        /// The run has too many undelivered outgoing messages, or too many children.
        case outboxFull

        /// An undo step failed permanently. `failure` is the error that triggered the compensation.
        case compensationFailed
        /// A workflow rejected an update, an external system rejected an awakeable, or a node denied a client's
        /// request. A query handler or an object's method that throws causes this error too.
        case rejected

        // From requests.
        /// An input is larger than the limit.
        case inputTooLarge
        /// The input is not valid JSON, or an argument is invalid.
        case invalidInput
        /// The ID belongs to a run with a different type, version or input, or it has already run: see `hasAlreadyRun`.
        case conflict
        /// No node ever registered this type and version.
        case unknownWorkflow
        /// The run, or the requested part of it, does not exist.
        case notFound
        /// The run's state does not allow the call: for example, pruning an open run, retrying a run that has
        /// compensated, or waiting for a message inside a step.
        case wrongState
        /// The run's pending messages exceed the limit on their number or size. Retry after the run has received some.
        case mailboxFull
        /// The sender's previous message has not arrived.
        case messageOutOfOrder
        /// The workflow has no handler for a query of that name.
        case unknownQuery
        /// The object has no method of that name.
        case unknownMethod
        /// The awakeable was already completed with a different outcome.
        case alreadyCompleted
        /// The pagination cursor is invalid.
        case invalidPage
        /// The disk of the node that received the request is full. The request had no effect, and you can retry it on
        /// another node.
        case diskFull
        /// The run failed; `failure` says why.
        case failed
        /// The run was terminated. The message gives the reason.
        case terminated
        /// A wait or `WorkflowContext.withTimeout` timed out. The run itself continues.
        case timedOut
        /// The node has too many pending requests, uses too much memory, or waits for slow disks. Retry later. See
        /// `AdmissionLimits`.
        case overloaded
        /// The limit on unfinished runs in `AdmissionLimits` has been reached. No run was started, and you can retry
        /// the start.
        case tooManyWorkflows
        /// The group did not answer, so the outcome of the request is unknown. It is safe to retry with the same ID.
        case unavailable
        /// The node is stopping or has stopped.
        case stopped
        /// Two registered workflows have the same name and version.
        case duplicateWorkflow
        /// The group sent an answer that this version does not recognize.
        case unexpectedAnswer
    }
    /// The machine-readable error code.
    public var code: Code
    /// A human-readable description of the error and its remedy.
    public var message: String
    /// The underlying failure: the workflow function's error for `failed`, or the step closure's error for
    /// `stepFailed`.
    public var failure: WorkflowFailure?
    /// How a run ends that does not catch it; nil for the error itself.
    package var ending: WorkflowFailure?
    /// A step that throws this error is not retried, whatever its policy says.
    package var isPermanent = false
    /// The backoff that the error of a step in another language has chosen.
    package var chosenBackoff: Duration?

    /// Creates an error from a code and a message.
    public init(_ code: Code, _ message: String, failure: WorkflowFailure? = nil) {
        self.code = code
        self.message = message
        self.failure = failure
    }

    /// Stands for an error of code in another language. A run that does not catch it fails with that error's type.
    /// - Parameter value: the error as JSON, if its type can be restored from that.
    package init(foreign type: String, _ message: String, value: [UInt8]?) {
        let ending = WorkflowFailure(
            type: type.cut(WorkflowLimits.nameBytesMax), message: message.cut(WorkflowLimits.failureMessageBytesMax))
        self.init(.stepFailed, "\(ending)", failure: ending)
        self.ending = ending
        guard let value, value.count <= WorkflowLimits.failureMessageBytesMax else { return }
        failure?.cause = WorkflowFailure.Cause(type: ending.type, value: value)
    }

    public var description: String { "\(code.rawValue): \(message)" }

    /// The same error, marked so that no retry policy repeats the step that throws it.
    package var permanent: WorkflowError {
        var error = self
        error.isPermanent = true
        return error
    }

    /// Whether this `conflict` says that the ID has already run, and that retention has removed the run.
    ///
    /// Nothing was started. The earlier run's input and outcome are no longer known. See `NodeConfiguration.idWindow`.
    public var hasAlreadyRun: Bool { code == .conflict && failure?.type == Self.alreadyRunType }

    /// The mark is a `failure`, because that travels between nodes and to clients of all versions.
    private static let alreadyRunType = "AlreadyRun"

    package static func alreadyRun(message: String) -> WorkflowError {
        WorkflowError(.conflict, message, failure: WorkflowFailure(type: alreadyRunType, message: message))
    }

    package static func alreadyRun(_ id: String) -> WorkflowError {
        alreadyRun(
            message: "workflow '\(id)' has already run, and retention has removed it; "
                + "choose another ID, or prune this one to run it again")
    }

    /// The suggested delay before you retry the request, or nil if the error is not transient.
    public var retryAfter: Duration? {
        switch code {
        case .tooManyWorkflows: .seconds(5)
        case .overloaded, .mailboxFull, .diskFull, .unavailable, .stopped, .timedOut: .seconds(1)
        default: nil
        }
    }
}

extension WorkflowFailure {
    /// Whether it records a `WorkflowError`.
    package var isOfFlotilla: Bool { type.hasPrefix("WorkflowError.") }

    /// What is recorded of an error: its type's name and its description, cut at
    /// `WorkflowLimits.failureMessageBytesMax`.
    package init(_ error: any Error) {
        if let error = error as? WorkflowError {
            if let ending = error.ending {
                self = ending
                return
            }
            self.init(
                type: "WorkflowError.\(error.code.rawValue)",
                message: error.message.cut(WorkflowLimits.failureMessageBytesMax))
        } else {
            self.init(type: "\(Swift.type(of: error))", message: "\(error)".cut(WorkflowLimits.failureMessageBytesMax))
        }
    }
}

extension String {
    /// The text, or its beginning if it has more bytes.
    package func cut(_ limit: Int) -> String {
        guard utf8.count > limit else { return self }
        return String(decoding: Array(utf8.prefix(limit)), as: UTF8.self) + " [cut]"
    }
}
