import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Signals, updates, queries and awakeables.
enum MessageRoutes {
    private static let update: Schema = [
        "id": .text, "workflow": .text, "status": .choice(["accepted", "completed", "rejected"]), "output?": .any,
        "failure?": ["type": .text, "message": .text, "cause?": ["type": .text, "value": .any]],
    ]

    static let all: [Route] = [
        Route(
            "POST /v1/workflows/{id}/signals/{name}", .writer, "signalRun",
            "Sends a durable signal. With a sender and a sequence number, duplicates are dropped.", shard: .run,
            resend: .withSender,
            body: [
                "value": .any, "sender?": .text, "number?": .count(Int.max), "headers?": .map(.text),
                "namespace?": .text,
            ]
        ) { call in
            let (sender, number) = (try call.body.string("sender"), try call.body.number("number"))
            guard (sender == nil) == (number == nil) else {
                throw Problem.badRequest("sender and number must be given together; number starts at 1")
            }
            try await call.node.signalWorkflow(
                call[0], namespace: call.namespace, name: call[1], value: call.body.document("value"),
                from: sender.map { ($0, number ?? 0) }, headers: RunHeaders(call.body.texts("headers")))
            return .done
        },
        Route(
            "POST /v1/workflows/{id}/updates/{name}", .writer, "updateRun",
            "Sends an update. Returns 202 until the workflow has replied.", shard: .run, resend: .withID,
            query: ["wait?": .duration],
            body: ["input": .any, "id?": .text, "headers?": .map(.text), "namespace?": .text],
            answers: [200: .json(update), 202: .json(update)]
        ) { call in
            let (updateID, outcome) = try await call.node.updateWorkflow(
                call[0], namespace: call.namespace, name: call[1], input: call.body.document("input"),
                updateID: call.body.string("id"), headers: RunHeaders(call.body.texts("headers")),
                wait: call.wait(default: HTTPAPI.updateWaitDefault))
            return response(outcome, to: updateID, of: call[0])
        },
        Route(
            "GET /v1/workflows/{id}/updates/{name}", .reader, "awaitUpdate",
            "Returns the answer to the update with an ID, or 202 until the workflow has replied.", shard: .run,
            query: ["updateId": .text, "wait?": .duration, "namespace?": .text],
            answers: [200: .json(update), 202: .json(update)]
        ) { call in
            guard let updateID = call.request.text("updateId") else { throw Problem.badRequest("updateId is missing") }
            let outcome = try await call.node.awaitUpdate(
                updateID, name: call[1], of: call[0], namespace: call.namespace, wait: call.wait(default: .zero))
            return response(outcome, to: updateID, of: call[0])
        },
        Route(
            "POST /v1/workflows/{id}/queries/{name}", .writer, "queryRun", "Runs a read-only query.", shard: .run,
            resend: .always,
            body: ["input?": .any, "namespace?": .text], returns: ["output": .any]
        ) { call in
            let output = try await call.node.queryWorkflow(
                call[0], namespace: call.namespace, name: call[1], input: call.body.document("input"))
            return .json(JSONText.object(["output": WorkflowJSON.document(output)]).bytes)
        },
        Route(
            "POST /v1/awakeables/{token}", .itsOwnToken, "completeAwakeable",
            "Resolves an awakeable with a value, or rejects it with a reason.", shard: .awakeable, resend: .always,
            body: ["value?": .any, "reject?": .any], traits: .needsBody
        ) { call in
            let refusal = try refusal(call.body["reject"])
            guard call.body.given(of: "value", "reject") == [refusal == nil ? "value" : "reject"] else {
                throw Problem.badRequest("specify either value, to resolve the awakeable, or reject, with a reason")
            }
            try await call.node.completeAwakeable(
                call[0], value: refusal == nil ? call.body.document("value") : nil, reason: refusal?.reason ?? "",
                type: refusal?.type)
            return .done
        },
        Route(
            "POST /v1/awakeables/{token}/heartbeat", .itsOwnToken, "heartbeatAwakeable",
            "Records a heartbeat for an awakeable.", shard: .awakeable, resend: .always, body: [:]
        ) { call in
            try await call.node.heartbeat(call[0])
            return .done
        },
    ]

    private static func response(_ outcome: UpdateOutcome?, to updateID: String, of id: String) -> HTTPResponse {
        var object: [String: JSONText] = ["id": .string(updateID), "workflow": .string(id)]
        switch outcome {
        case nil: object["status"] = .string("accepted")
        case .replied(let output)?:
            object["status"] = .string("completed")
            WorkflowJSON.addEnd(output: output, failure: nil, to: &object)
        case .rejected(let failure)?:
            object["status"] = .string("rejected")
            WorkflowJSON.addEnd(output: nil, failure: failure, to: &object)
        }
        return .json(JSONText.object(object).bytes, status: outcome == nil ? 202 : 200)
    }

    /// A text, or an object with a type that the workflow can match on.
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
}
