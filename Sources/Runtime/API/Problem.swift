package import FlotillaValues

/// An error as HTTP tells it: `application/problem+json` (RFC 9457).
package struct Problem: Error, Hashable, Sendable {
    /// A name that programs can rely on, such as "urn:flotilla:conflict".
    package var type: String
    package var title: String
    /// The HTTP status.
    package var status: Int
    /// What was wrong this time, and what to do.
    package var detail: String

    /// The name of the `WorkflowError.Code` behind the problem, if there is one.
    package var code: String?
    /// The error that workflow code threw.
    package var failure: WorkflowFailure?
    /// What 405 answers in `Allow`.
    package var allowedMethods: String?
    /// What 401 answers in `WWW-Authenticate`.
    package var challenge: String?
    /// For requests that may be sent again: after how many seconds.
    package var retryAfter: Int? {
        switch status {
        case 503: 1
        case 429: 5
        default: nil
        }
    }

    package init(_ name: String, _ title: String, status: Int, _ detail: String) {
        type = "urn:flotilla:" + name
        self.title = title
        self.status = status
        self.detail = detail
    }

    package static func badRequest(_ detail: String) -> Problem {
        Problem("bad-request", "Bad request", status: 400, detail)
    }
    package static func notFound(_ detail: String) -> Problem {
        Problem("not-found", "Not found", status: 404, detail)
    }
    package static func methodNotAllowed(_ method: String, allowed: [String]) -> Problem {
        let allowed = allowed.joined(separator: ", ")
        var problem = Problem(
            "method-not-allowed", "Method not allowed", status: 405,
            "this path takes \(allowed), not \(method)")
        problem.allowedMethods = allowed
        return problem
    }
    package static func conflict(_ detail: String) -> Problem {
        Problem("conflict", "The ID is in use", status: 409, detail)
    }
    package static func alreadyRun(_ detail: String) -> Problem {
        Problem("already-run", "The ID has already run", status: 409, detail)
    }
    package static func wrongState(_ detail: String) -> Problem {
        Problem("wrong-state", "The workflow's state does not allow it", status: 409, detail)
    }
    package static func refused(_ detail: String) -> Problem {
        Problem("refused", "The fleet's state does not allow it", status: 409, detail)
    }
    package static func tooLarge(_ detail: String) -> Problem {
        Problem("too-large", "Too large", status: 413, detail)
    }
    package static func unsupportedMedia(_ detail: String) -> Problem {
        Problem("unsupported-media", "Unsupported content encoding", status: 415, detail)
    }
    package static func unprocessable(_ detail: String) -> Problem {
        Problem("unprocessable", "The request cannot be processed", status: 422, detail)
    }
    package static func tooMany(_ detail: String) -> Problem {
        Problem("too-many-workflows", "Too many unfinished workflows", status: 429, detail)
    }
    package static func unavailable(_ detail: String) -> Problem {
        Problem("unavailable", "Temporarily unavailable", status: 503, detail)
    }
}
