package import FlotillaIO
import FlotillaValues
import FlotillaWorkflows

// What is told to workflows over HTTP, and asked of them.

extension HTTPAPI {
    /// How long an update's answer is waited for if the request does not say.
    package static let updateWaitDefault: Duration = .seconds(10)

    package func signal(_ id: String, _ name: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["value", "sender", "number", "namespace"])
        let (sender, number) = (try body.string("sender"), try body.number("number"))
        guard (sender == nil) == (number == nil) else {
            throw Problem.badRequest("sender and number must be given together; number starts at 1")
        }
        var from: (String, UInt64)?
        if let sender, let number { from = (sender, number) }
        try await node.signalWorkflow(
            id, namespace: try body.string("namespace") ?? Self.namespaceDefault, name: name,
            value: body.documents["value"] ?? .null, from: from)
        return HTTPResponse(status: 204)
    }

    package func update(_ id: String, _ name: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("wait")
        let body = try request.object(allowing: ["input", "id", "namespace"])
        let wait = min(try request.duration("wait") ?? Self.updateWaitDefault, Self.resultWaitMax)
        let (updateID, outcome) = try await node.updateWorkflow(
            id, namespace: try body.string("namespace") ?? Self.namespaceDefault, name: name,
            input: body.documents["input"] ?? .null, updateID: try body.string("id"), wait: wait)
        var object: [String: JSONText] = ["id": .string(updateID), "workflow": .string(id)]
        switch outcome {
        case nil:
            object["status"] = .string("accepted")
            return .json(JSONText.object(object).bytes, status: 202)
        case .replied(let output)?:
            object["status"] = .string("completed")
            WorkflowJSON.addEnd(output: output, failure: nil, to: &object)
        case .rejected(let failure)?:
            object["status"] = .string("rejected")
            WorkflowJSON.addEnd(output: nil, failure: failure, to: &object)
        }
        return .json(JSONText.object(object).bytes)
    }

    package func query(_ id: String, _ name: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let names: Set<String> = ["input", "namespace"]
        let body = request.body.isEmpty ? JSONObject(documents: [:]) : try request.object(allowing: names)
        let output = try await node.queryWorkflow(
            id, namespace: try body.string("namespace") ?? Self.namespaceDefault, name: name,
            input: body.documents["input"] ?? .null)
        return .json(JSONText.object(["output": WorkflowJSON.document(output)]).bytes)
    }

    package func complete(_ token: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["value", "reject"])
        let value = body.documents["value"]
        let refusal = try Self.refusal(body["reject"])
        guard (value == nil) != (refusal == nil) else {
            throw Problem.badRequest("specify either value, to resolve the awakeable, or reject, with a reason")
        }
        try await node.completeAwakeable(token, value: value, reason: refusal?.reason ?? "", type: refusal?.type)
        return HTTPResponse(status: 204)
    }

    /// A text, or an object with a type that the workflow tells from others.
    private static func refusal(_ value: JSONValue?) throws(Problem) -> (reason: String, type: String?)? {
        switch value {
        case nil, .null?: return nil
        case .string(let reason)?: return (reason, nil)
        case .object(let members)?:
            guard members.keys.allSatisfy(["type", "message"].contains), let type = members["type"]?.text,
                !type.isEmpty, let reason = members["message", default: ""].text
            else { break }
            return (reason, type)
        case _?: break
        }
        throw .badRequest(#"reject is a text, or an object such as {"type": "CardDeclined", "message": "no money"}"#)
    }

    package func heartbeat(_ token: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        _ = try request.optionalObject(allowing: [])
        try await node.heartbeat(token)
        return HTTPResponse(status: 204)
    }
}
