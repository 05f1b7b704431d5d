/// The reason why a command was rejected. The raw value is stored in `Answer.code`, so it must never change.
public enum WorkflowRefusal: UInt32, Sendable {
    /// The proposer no longer owns the run in this epoch.
    case staleOwner = 1
    /// The ID belongs to a run with a different type, version or input.
    case conflict = 2
    /// No node ever registered this type and version.
    case unknownWorkflow = 3
    /// The timer is not due yet.
    case notYet = 4
    /// No run has this ID.
    case noSuchRun = 5
    /// The run has ended.
    case runEnded = 6
    /// The run has no such timer.
    case noSuchTimer = 7
    /// A later boot of the same node has registered.
    case staleExecutor = 8
    /// The previous value of the checkpoint has not been recorded.
    case checkpointOutOfOrder = 9
    /// The run's status does not allow the command.
    case wrongState = 10
    /// The group is sealed and accepts nothing new. Use another group.
    case sealed = 32
    /// The run has moved, or is moving, to another group.
    case moved = 33
    /// The group cannot be sealed because it is not empty.
    case notEmpty = 34
    /// The previous transfer has not arrived.
    case transferOutOfOrder = 35
    /// This group is not, or not yet, the home of the workflow ID. This says nothing about whether the run exists.
    case notHome = 36
    /// The run is not in this group and will never start here. If the ID's home group has only reserved the ID for this
    /// run, it can reserve the ID for another run instead.
    case notReserved = 37
    /// The limit on unfinished runs has been reached.
    case full = 38
    /// The sender's previous message has not arrived.
    case messageOutOfOrder = 64
    /// The run's pending messages exceed the limit on their number or size.
    case mailboxFull = 65
    /// The reply is for a message that the run has not received.
    case noSuchMessage = 66
    /// No awakeable has this token.
    case wrongToken = 67
    /// The awakeable was already completed with a different outcome.
    case alreadyCompleted = 68
    /// The run would have too many attributes.
    case invalidAttribute = 70
    /// The run has too many undelivered outgoing messages, or too many children.
    case outboxFull = 71
    /// The start's limit on unfinished runs has been reached. A later start can still succeed.
    case overLimit = 80
    /// The run has not recorded the step to fork from.
    case noSuchStep = 85
    /// The fork is missing steps, because its source has advanced since the steps were read.
    case outdatedFork = 86
}

/// A refusal with its words. A refused command changed nothing.
///
/// Client sessions keep the message, so it is replicated state: see `StoredWording`.
package struct Refused: Error, Hashable {
    package var code: WorkflowRefusal
    package var message: String
    package init(_ code: WorkflowRefusal, _ message: String) {
        self.code = code
        self.message = message
    }
}

extension Refused {
    /// The owner is still the owner: the body did what cannot be done now, or ever.
    package var concernsBody: Bool {
        switch code {
        case .notYet, .invalidAttribute, .unknownWorkflow, .outboxFull: true
        case .staleOwner, .conflict, .noSuchRun, .runEnded, .noSuchTimer, .staleExecutor,
            .checkpointOutOfOrder, .wrongState, .sealed, .moved, .notEmpty, .transferOutOfOrder, .notHome, .notReserved,
            .full, .messageOutOfOrder, .mailboxFull, .noSuchMessage, .wrongToken, .alreadyCompleted, .overLimit,
            .noSuchStep, .outdatedFork:
            false
        }
    }
}
