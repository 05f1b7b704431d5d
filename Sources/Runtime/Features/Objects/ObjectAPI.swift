import FlotillaAPI
import FlotillaIO
import FlotillaRouting
package import FlotillaValues

extension Feature {
    /// Workflows that keep a state, which calls read and change one after the other.
    package static let objects = Feature(
        routes: ObjectRoutes.all, commands: ObjectCommands.all)
}

package protocol ObjectOperations: Sendable {
    /// - Parameter callID: nil for a new one.
    /// - Returns: the call's id, and what came of it; nil when `wait` is over.
    func callObject(
        _ object: String, _ key: String, _ method: String, input: JSONText, callID: String?, wait: Duration
    ) async throws -> (id: String, answer: ObjectCall.Answer?)
    /// - Returns: nil if it was never called.
    func objectState(_ object: String, _ key: String) async throws -> JSONText?
}

extension WorkflowRouter: ObjectOperations {
    package func callObject(
        _ object: String, _ key: String, _ method: String, input: JSONText, callID: String?, wait: Duration
    ) async throws -> (id: String, answer: ObjectCall.Answer?) {
        let (id, request) = (callID ?? randomName(), ObjectCall(method: method, input: input))
        let answer = try await call(object, version: nil, key, request, callID: id, timeout: wait)
        return (id, answer)
    }
}

/// Durable objects over HTTP.
enum ObjectRoutes {
    static let all: [Route] = [
        Route(
            "GET /v1/objects/{object}/{key}", .reader, "readObject", "Returns the state of a durable object.",
            shard: .object, returns: ["state": .any]
        ) { call in
            guard let state = try await call.node.feature((any ObjectOperations).self).objectState(call[0], call[1])
            else {
                throw Problem.notFound("object '\(call[0])' of key '\(call[1])' was never called")
            }
            return .json(JSONText.object(["state": WorkflowJSON.document(state.bytes)]).bytes)
        },
        Route(
            "POST /v1/objects/{object}/{key}/{method}", .writer, "callObject",
            "Calls a method of a durable object. Returns 202 until it has replied.", shard: .object,
            resend: .withID, query: ["wait?": .duration], body: ["input?": .any, "id?": .text],
            answers: [200: .json(["id": .text, "output": .any]), 202: .json(["id": .text])]
        ) { call in
            _ = try call.body.value("input", bytesMax: WorkflowLimits.messageBytesMax)
            let (id, answer) = try await call.node.feature((any ObjectOperations).self).callObject(
                call[0], call[1], call[2], input: call.body.document("input"), callID: call.body.string("id"),
                wait: call.wait(default: .seconds(10)))
            guard let answer else { return .json(.object(["id": .string(id)]), status: 202) }
            if let failure = answer.failure {
                throw answer.lacksMethod
                    ? WorkflowError(.unknownMethod, failure.message)
                    : WorkflowError(.rejected, "method '\(call[2])' threw: \(failure)", failure: failure)
            }
            let output = WorkflowJSON.document((answer.output ?? .null).bytes)
            return .json(JSONText.object(["id": .string(id), "output": output]).bytes)
        },
    ]
}
