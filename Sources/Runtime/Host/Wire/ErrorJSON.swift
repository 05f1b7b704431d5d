import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// Errors as the payloads of frames.
enum ErrorJSON {
    /// The code of `CancellationError`, which cancels a branch and not the run.
    static let branchCancelled = "branchCancelled"

    static func bytes(_ error: any Error, ofStepThatHasRun hasRun: Bool = false) -> [UInt8] {
        switch error {
        case let error as WorkflowError:
            return bytes(
                error.code.rawValue, error.message, error.failure, isOwn: error.ending != nil,
                hasAlreadyRun: hasRun && error.code == .cancelled)
        case is CancellationError: return bytes(branchCancelled, "the branch was cancelled")
        case let error as NodeError: return bytes(error.code.rawValue, error.message)
        case let error as UsageError: return bytes(NodeError.Code.invalidConfiguration.rawValue, error.message)
        case let error as ProtocolError: return bytes("protocolError", error.description)
        default:
            let failure = WorkflowFailure(withCauseOf: error)
            return bytes(WorkflowError.Code.stepFailed.rawValue, "\(failure)", failure, isOwn: true)
        }
    }

    /// - Parameter isOwn: `failure` is the very error that a step threw, so the host may restore and throw that.
    private static func bytes(
        _ code: String, _ message: String, _ failure: WorkflowFailure? = nil, isOwn: Bool = false,
        hasAlreadyRun: Bool = false
    ) -> [UInt8] {
        var members: [String: JSONText] = ["code": .string(code), "message": .string(message)]
        members["failure"] = failure.map(WorkflowJSON.verbatim)
        if isOwn { members["isOwn"] = .bool(true) }
        if hasAlreadyRun { members["hasAlreadyRun"] = .bool(true) }
        return JSONText.object(members).bytes
    }

    /// The error behind a response whose status is 400 or more.
    static func bytes(of response: HTTPResponse) -> [UInt8] {
        let problem = (try? JSONText(verbatim: response.body))?.members ?? [:]
        var members: [String: JSONText] = [
            "code": .string(code(of: response)),
            "message": problem["detail"] ?? .string("the request failed with status \(response.status)"),
        ]
        members["failure"] = problem["failure"]
        if problem["type"] == .string(Problem.alreadyRun("").type) { members["hasAlreadyRun"] = .bool(true) }
        return JSONText.object(members).bytes
    }

    /// Routes and older nodes also report problems that have no code.
    static func code(of response: HTTPResponse) -> String {
        let problem = try? JSONValue(parsing: response.body)
        if let code = problem?["code"]?.text { return code }
        let isConflict = [Problem.conflict("").type, Problem.alreadyRun("").type].contains(problem?["type"]?.text)
        let code: WorkflowError.Code =
            switch response.status {
            case 400, 405, 415, 422: .invalidInput
            case 401, 403, 421: .rejected
            case 404: .notFound
            case 409: isConflict ? .conflict : .wrongState
            case 413: .inputTooLarge
            case 429: .tooManyWorkflows
            case 502...504: .unavailable
            default: .unexpectedAnswer
            }
        return code.rawValue
    }

    /// Whether the host says that errors of this kind are nearly always bugs.
    static func isBug(_ payload: [UInt8]) -> Bool { (try? JSONText(parsing: payload).members["isBug"]) == .bool(true) }

    /// The stack that the host has sent with an error.
    static func stack(in payload: [UInt8]) -> String? {
        (try? JSONText(parsing: payload).members["stack"]?.value)?.text
    }

    /// Decodes the error that the host threw. A malformed description is still an error, so this never fails.
    static func error(_ payload: [UInt8]) -> any Error {
        let members = members(ofError: payload)
        func text(_ name: String) -> String? { (try? members[name]?.value)?.text }
        let message = text("message") ?? String(decoding: payload.prefix(1_000), as: UTF8.self)
        if text("code") == branchCancelled { return CancellationError() }
        guard let code = text("code").flatMap(WorkflowError.Code.init) else {
            return WorkflowError(foreign: text("type") ?? "Error", message, value: members["value"]?.bytes)
        }
        return WorkflowError(code, message.cut(WorkflowLimits.failureMessageBytesMax))
    }

    /// A user's field may be beyond the parser's limits. The SDKs write it last, so the type and the message are kept.
    private static func members(ofError payload: [UInt8]) -> [String: JSONText] {
        do {
            return try JSONText(verbatim: payload).members
        } catch {
            let end = payload.indices.first { payload[$0...].starts(with: #","value":"#.utf8) } ?? 0
            var members = (try? JSONText(verbatim: payload[..<end] + [UInt8(ascii: "}")]))?.members ?? [:]
            if let message = (try? members["message"]?.value)?.text {
                members["message"] = .string("\(message) (its fields cannot be recorded: \(error))")
            }
            return members
        }
    }
}
