package import FlotillaAPI
import FlotillaIO
package import FlotillaValues

extension Feature {
    /// Workflows that keep a state, which calls read and change one after the other.
    package static let objects = Feature(
        routes: { ObjectRoutes(node: $0).routes(for: $1) },
        access: [
            AccessRule("GET", "/v1/objects/{object}/{key}", .reader).says(
                "readObject", "Returns the state of a durable object.", ["state": .any]),
            AccessRule("POST", "/v1/objects/{object}/{key}/{method}", .writer).says(
                "callObject", "Calls a method of a durable object. Returns 202 until it has replied.",
                query: ["wait?": .duration], body: ["input?": .any, "id?": .text],
                answers: [200: .json(["id": .text, "output": .any]), 202: .json(["id": .text])]),
        ], commands: ObjectCommands.all)
}

package protocol ObjectOperations: Sendable {
    /// - Parameter callID: nil for a new one.
    /// - Returns: the call's id, and what came of it; nil when `wait` is over.
    func callObject(
        _ object: String, _ key: String, _ method: String, input: JSONValue, callID: String?, wait: Duration
    ) async throws -> (id: String, answer: ObjectCall.Answer?)
    /// - Returns: nil if it was never called.
    func objectState(_ object: String, _ key: String) async throws -> JSONValue?
}

/// Durable objects over HTTP.
package struct ObjectRoutes: Sendable {
    package let node: any ObjectOperations

    /// How long the answer of a call is waited for if the request does not say.
    private static let callWaitDefault: Duration = .seconds(10)

    package func routes(for path: [String]) -> [HTTPAPI.Route]? {
        guard path.starts(with: ["v1", "objects"]) else { return nil }
        switch path.count {
        case 4: return [("GET", { try await state(of: path[2], path[3], $0) })]
        case 5: return [("POST", { try await call(path[2], path[3], path[4], $0) })]
        default: return nil
        }
    }

    private func state(of object: String, _ key: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        guard let state = try await node.objectState(object, key) else {
            throw Problem.notFound("object '\(object)' of key '\(key)' was never called")
        }
        return .json(.object(["state": state]))
    }

    private func call(
        _ object: String, _ key: String, _ method: String, _ request: HTTPRequest
    ) async throws -> HTTPResponse {
        try request.allowQuery("wait")
        let body = try request.optionalObject(allowing: ["input", "id"])
        let wait = min(try request.duration("wait") ?? Self.callWaitDefault, HTTPAPI.resultWaitMax)
        let (id, answer) = try await node.callObject(
            object, key, method, input: try body.value("input"), callID: try body.string("id"), wait: wait)
        guard let answer else { return .json(.object(["id": .string(id)]), status: 202) }
        if let failure = answer.failure {
            throw failure.type == "WorkflowError.unknownMethod"
                ? Problem.notFound(failure.message) : Problem.unprocessable("method '\(method)' threw: \(failure)")
        }
        return .json(.object(["id": .string(id), "output": answer.output ?? .null]))
    }
}
