import FlotillaActors
import FlotillaIO
import FlotillaValues

extension Problem {
    /// What an error of a node means to an HTTP client.
    package init(describing error: any Error) {
        switch error {
        case let problem as Problem: self = problem
        case let error as WorkflowError: self.init(error)
        case let error as GroupError: self.init(error)
        case let error as NodeError: self.init(error)
        case let error as JSONError: self = .badRequest(error.message)
        case is CancellationError:
            self = .unavailable("this node is shutting down; use another node")
        default:
            self.init("internal", "Internal error", status: 500, "\(error)")
        }
    }

    private init(_ error: WorkflowError) {
        switch error.code {
        case .invalidName, .invalidInput, .invalidAttribute, .invalidPage, .unencodable, .undecodableInput:
            self = .badRequest(error.message)
        case .notFound: self = .notFound(error.message)
        case .conflict where error.hasAlreadyRun: self = .alreadyRun(error.message)
        case .conflict: self = .conflict(error.message)
        case .wrongState, .messageOutOfOrder, .alreadyCompleted: self = .wrongState(error.message)
        case .unknownQuery, .unknownMethod: self = .notFound(error.message)
        case .rejected: self = .unprocessable(error.message)
        case .mailboxFull: self = .unavailable("\(error.message); retry later")
        case .unknownWorkflow: self = .unprocessable(error.message)
        case .unknownPayloadKey, .damagedPayload:
            self.init("unreadable-payload", "Unreadable payload", status: 500, error.message)
        case .inputTooLarge, .resultTooLarge: self = .tooLarge(error.message)
        case .overloaded: self = .unavailable("overloaded: \(error.message)")
        case .tooManyWorkflows: self = .tooMany(error.message)
        case .diskFull: self = .unavailable("a disk is full; another node may have free space: \(error.message)")
        case .timedOut, .unavailable:
            self = .unavailable(
                "\(error.message). The outcome is unknown; it is safe to retry with the same ID, on any node")
        case .stopped: self = .unavailable("\(error.message); use another node")
        case .duplicateStep, .contextEnded, .outboxFull, .undecodableResult, .failed, .cancelled, .terminated,
            .stepFailed, .stepTimedOut, .outcomeUnknown, .compensationFailed, .duplicateWorkflow,
            .unexpectedAnswer, .payloadUnavailable:
            self.init("internal", "Internal error", status: 500, error.description)
        }
    }

    private init(_ error: GroupError) {
        switch error.code {
        case .tooLarge: self = .tooLarge(error.message)
        case .overloaded: self = .unavailable("overloaded: \(error.message)")
        case .diskFull: self = .unavailable("a disk is full; another node may have free space: \(error.message)")
        case .timedOut:
            self = .unavailable(
                "no majority responded in time, so the outcome is unknown: \(error.message). It is safe to retry on "
                    + "any node")
        case .stopped, .unknownGroup: self = .unavailable("\(error.message); use another node")
        }
    }

    private init(_ error: NodeError) {
        switch error.code {
        case .unknownNode, .unknownGroup, .unknownCluster: self = .notFound(error.message)
        case .refused: self = .refused(error.message)
        case .invalidConfiguration, .joinRefused: self = .unprocessable(error.message)
        case .dataUnusable, .listenFailed, .alreadyRunning, .stopped:
            self = .unavailable("\(error.message); use another node")
        }
    }
}
