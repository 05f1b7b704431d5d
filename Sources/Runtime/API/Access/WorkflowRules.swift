import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The routes of workflows: who may ask, what they take, and what they answer.

extension AccessTable {
    static let workflows: [AccessRule] = runs + controls + messages + lists

    private static let lists: [AccessRule] = [
        AccessRule("GET", "/v1/workflow-versions", .reader).says(
            "listVersions", "Lists workflow versions, the live nodes that have them, and how many runs need them.",
            [
                "versions": .list([
                    "type": .text, "version": .whole, "nodes": .list(.whole), "running": .whole, "parked": .whole,
                    "paused": .whole,
                ]), "unavailable": .list(.text),
            ]),
        AccessRule("GET", "/v1/workflow-count", .reader).says(
            "countRuns", "Counts runs by status.", query: filter,
            ["count": .whole, "byStatus": .map(.whole), "asOf": .moment, "unavailable?": .list(.text)]),
        AccessRule(clientMethod, "start", .writer), AccessRule(clientMethod, "result", .reader),
    ]

    private static let namespace: [String: Schema] = ["namespace?": .text]
    private static let limit: [String: Schema] = ["limit?": .count(HTTPAPI.listLimitMax), "namespace?": .text]
    private static let filter: [String: Schema] = [
        "status?": .choice(WorkflowStatus.allCases.map(\.description)), "type?": .text, "attribute?": .list(.text),
        "idPrefix?": .text, "startedFrom?": .moment, "startedBefore?": .moment, "namespace?": .text,
    ]

    private static let runs: [AccessRule] = [
        AccessRule("GET", "/v1/workflows", .reader).says(
            "listRuns", "Lists runs. Pass 'next' as 'after' to get the next page.",
            query: filter.merging(limit) { $1 }.merging(["after?": .text, "order?": .choice(["oldest", "newest"])]) {
                $1
            }, .runPage),
        AccessRule("POST", "/v1/workflows", .writer).says(
            "startRun", "Starts a run. Returns 200 if a run with this ID and input already exists.",
            body: [
                "type": .text, "version?": .count(Int(UInt32.max)), "id?": .text, "input?": .any,
                "attributes?": .map(.text),
                "namespace?": .text,
            ], answers: [200: .json(.run), 201: .json(.run)]),
        AccessRule("DELETE", "/v1/workflows", .operator).says(
            "removeEndedRuns", "Deletes up to 10,000 finished runs.",
            query: ["finished": .choice(["1"]), "olderThan?": .duration, "keep?": .whole, "namespace?": .text],
            ["pruned": .whole, "hasMore": .flag]),
        AccessRule("GET", "/v1/workflows/{id}", .reader).says(
            "describeRun", "Returns a run, what it waits for, and its latest steps.", query: namespace,
            .runDescription),
        AccessRule("DELETE", "/v1/workflows/{id}", .operator).says(
            "removeRun", "Deletes a finished run.", query: namespace, answers: [204: .nothing]),
        AccessRule("GET", "/v1/workflows/{id}/result", .reader).says(
            "awaitResult", "Returns a run's outcome, or 202 while it is still running.",
            query: ["wait?": .duration, "namespace?": .text],
            answers: [200: .json(.runResult), 202: .json(.runResult)]),
        AccessRule("GET", "/v1/workflows/{id}/history", .reader).says(
            "readHistory", "Returns a run's history in chronological order.",
            query: limit.merging(["after?": .text, "values?": .bit]) { $1 }, .history),
        AccessRule("GET", "/v1/workflows/{id}/stream", .reader).says(
            "followStream", "Returns the events that a run emits, as server-sent events if the client accepts them.",
            query: limit.merging(["stream?": .text, "after?": .text, "wait?": .duration]) { $1 },
            answers: [
                200: .jsonOrEvents([
                    "events": .list(["position": .text, "recordedAt": .moment, "value": .any]),
                    "next": .orNull(.text), "ended": .flag,
                ]), 204: .nothing,
            ]),
        AccessRule("GET", "/v1/workflows/{id}/checkpoints/{key}", .reader).says(
            "listCheckpoints", "Returns the values recorded under a key, in order.",
            query: limit.merging(["from?": .whole]) { $1 },
            [
                "checkpoints": .list(["number": .whole, "recordedAt": .moment, "value": .any]),
                "next": .orNull(.whole),
            ]),
        AccessRule("POST", "/v1/workflows/{id}/fork", .operator).says(
            "forkRun", "Forks a run: starts a new run from this one's history before a step.",
            body: ["from": .text, "id?": .text, "namespace?": .text],
            answers: [200: .json(.run), 201: .json(.run)]),
    ]

    private static let controls: [AccessRule] = WorkflowAction.allCases.map { action in
        AccessRule("POST", "/v1/workflows/{id}/\(action)", .operator).says(
            "\(action)Run", "\(summary(of: action)).", body: ["reason?": .text, "namespace?": .text], .run)
    }

    private static func summary(of action: WorkflowAction) -> String {
        switch action {
        case .cancel: "Requests cancellation, which the workflow can handle"
        case .terminate: "Terminates a run immediately"
        case .pause: "Pauses a run"
        case .resume: "Resumes a paused run"
        case .retry: "Retries a failed run from the step that failed"
        }
    }

    private static let messages: [AccessRule] = [
        AccessRule("POST", "/v1/workflows/{id}/signals/{name}", .writer).says(
            "signalRun", "Sends a durable signal. With a sender and a sequence number, duplicates are dropped.",
            body: ["value": .any, "sender?": .text, "number?": .count(Int.max), "namespace?": .text],
            answers: [204: .nothing]),
        AccessRule("POST", "/v1/workflows/{id}/updates/{name}", .writer).says(
            "updateRun", "Sends an update. Returns 202 until the workflow has replied.",
            query: ["wait?": .duration], body: ["input": .any, "id?": .text, "namespace?": .text],
            answers: [200: .json(update), 202: .json(update)]),
        AccessRule("POST", "/v1/workflows/{id}/queries/{name}", .writer).says(
            "queryRun", "Runs a read-only query.",
            body: ["input?": .any, "namespace?": .text], ["output": .any]),
        AccessRule("POST", "/v1/awakeables/{token}", .itsOwnToken).says(
            "completeAwakeable", "Resolves an awakeable with a value, or rejects it with a reason.",
            body: ["value?": .any, "reject?": .any], answers: [204: .nothing]
        ).needsBody(),
        AccessRule("POST", "/v1/awakeables/{token}/heartbeat", .itsOwnToken).says(
            "heartbeatAwakeable", "Records a heartbeat for an awakeable.", body: [:], answers: [204: .nothing]),
    ]

    private static let update: Schema = [
        "id": .text, "workflow": .text, "status": .choice(["accepted", "completed", "rejected"]), "output?": .any,
        "failure?": ["type": .text, "message": .text],
    ]
}
