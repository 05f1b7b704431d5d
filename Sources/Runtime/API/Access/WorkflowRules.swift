import FlotillaIO
import FlotillaRuns
import FlotillaValues

// The routes of workflows: who may ask, what they take, and what they answer.

extension AccessTable {
    static let workflows: [AccessRule] = runs + controls + messages + lists

    private static let lists: [AccessRule] = [
        AccessRule("GET", "/v1/workflow-versions", .reader).says(
            "listVersions", "Versions of workflows, which live nodes have them, and how many runs need them.",
            [
                "versions": .list([
                    "type": .text, "version": .whole, "nodes": .list(.whole), "running": .whole, "parked": .whole,
                    "paused": .whole,
                ]), "unavailable": .list(.text),
            ]),
        AccessRule("GET", "/v1/workflow-count", .reader).says(
            "countRuns", "How many runs there are, by status.", query: filter,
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
            "listRuns", "Runs, page by page: 'next' is the 'after' of the next one.",
            query: filter.merging(limit) { $1 }.merging(["after?": .text, "order?": .choice(["oldest", "newest"])]) {
                $1
            }, .runPage),
        AccessRule("POST", "/v1/workflows", .writer).says(
            "startRun", "Starts a run; 200 names the one that has this id and input already.",
            body: [
                "type": .text, "version?": .count(Int(UInt32.max)), "id?": .text, "input?": .any,
                "attributes?": .map(.text),
                "namespace?": .text,
            ], answers: [200: .json(.run), 201: .json(.run)]),
        AccessRule("DELETE", "/v1/workflows", .operator).says(
            "removeEndedRuns", "Removes runs that have ended, 10,000 at most.",
            query: ["finished": .choice(["1"]), "olderThan?": .duration, "keep?": .whole, "namespace?": .text],
            ["pruned": .whole, "hasMore": .flag]),
        AccessRule("GET", "/v1/workflows/{id}", .reader).says(
            "describeRun", "The run, what it waits for, and its latest steps.", query: namespace,
            .runDescription),
        AccessRule("DELETE", "/v1/workflows/{id}", .operator).says(
            "removeRun", "Removes a run that has ended.", query: namespace, answers: [204: .nothing]),
        AccessRule("GET", "/v1/workflows/{id}/result", .reader).says(
            "awaitResult", "How a run has ended; 202 while it has not.",
            query: ["wait?": .duration, "namespace?": .text],
            answers: [200: .json(.runResult), 202: .json(.runResult)]),
        AccessRule("GET", "/v1/workflows/{id}/history", .reader).says(
            "readHistory", "What a run recorded, in the order of time.",
            query: limit.merging(["after?": .text, "values?": .bit]) { $1 }, .history),
        AccessRule("GET", "/v1/workflows/{id}/stream", .reader).says(
            "followStream", "What a run emits; as server-sent events for who accepts those.",
            query: limit.merging(["stream?": .text, "after?": .text, "wait?": .duration]) { $1 },
            answers: [
                200: .jsonOrEvents([
                    "events": .list(["position": .text, "recordedAt": .moment, "value": .any]),
                    "next": .orNull(.text), "ended": .flag,
                ]), 204: .nothing,
            ]),
        AccessRule("GET", "/v1/workflows/{id}/checkpoints/{key}", .reader).says(
            "listCheckpoints", "The values recorded under a key, in their order.",
            query: limit.merging(["from?": .whole]) { $1 },
            [
                "checkpoints": .list(["number": .whole, "recordedAt": .moment, "value": .any]),
                "next": .orNull(.whole),
            ]),
        AccessRule("POST", "/v1/workflows/{id}/fork", .operator).says(
            "forkRun", "Starts another run with what this one had recorded before a step.",
            body: ["from": .text, "id?": .text, "namespace?": .text],
            answers: [200: .json(.run), 201: .json(.run)]),
    ]

    private static let controls: [AccessRule] = WorkflowAction.allCases.map { action in
        AccessRule("POST", "/v1/workflows/{id}/\(action)", .operator).says(
            "\(action)Run", "\(summary(of: action)).", body: ["reason?": .text, "namespace?": .text], .run)
    }

    private static func summary(of action: WorkflowAction) -> String {
        switch action {
        case .cancel: "Asks a run to end, which its code hears of"
        case .terminate: "Ends a run at once"
        case .pause: "Takes a run from its node until it is resumed"
        case .resume: "Lets a paused run go on"
        case .retry: "Runs a failed run again from the step that failed"
        }
    }

    private static let messages: [AccessRule] = [
        AccessRule("POST", "/v1/workflows/{id}/signals/{name}", .writer).says(
            "signalRun", "Tells a run something, durably; a sender that numbers its signals may repeat them.",
            body: ["value": .any, "sender?": .text, "number?": .count(Int.max), "namespace?": .text],
            answers: [204: .nothing]),
        AccessRule("POST", "/v1/workflows/{id}/updates/{name}", .writer).says(
            "updateRun", "Asks a run's code to do something; 202 while it has not answered.",
            query: ["wait?": .duration], body: ["input": .any, "id?": .text, "namespace?": .text],
            answers: [200: .json(update), 202: .json(update)]),
        AccessRule("POST", "/v1/workflows/{id}/queries/{name}", .writer).says(
            "queryRun", "Asks a run's code something that changes nothing.",
            body: ["input?": .any, "namespace?": .text], ["output": .any]),
        AccessRule("POST", "/v1/awakeables/{token}", .itsOwnToken).says(
            "completeAwakeable", "Completes what a run waits for with a value, or refuses it with a reason.",
            body: ["value?": .any, "reject?": .any], answers: [204: .nothing]
        ).needsBody(),
        AccessRule("POST", "/v1/awakeables/{token}/heartbeat", .itsOwnToken).says(
            "heartbeatAwakeable", "Says that it is still worked on.", body: [:], answers: [204: .nothing]),
    ]

    private static let update: Schema = [
        "id": .text, "workflow": .text, "status": .choice(["accepted", "completed", "rejected"]), "output?": .any,
        "failure?": ["type": .text, "message": .text],
    ]
}
