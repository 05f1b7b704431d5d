import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// Starting, inspecting and controlling runs.
enum WorkflowRoutes {
    static let all = lists + runs + controls + VersionRoutes.all

    /// How many runs one request deletes.
    private static let pruneLimit = 10_000
    /// A run's description omits further steps that wait for workers.
    private static let queuedStepsMax = 100

    private static let namespace: [String: Schema] = ["namespace?": .text]
    static let page: [String: Schema] = ["limit?": .count(HTTPAPI.listLimitMax), "namespace?": .text]
    private static let filter = HTTPRequest.filterParameters + namespace

    private static let lists: [Route] = [
        Route(
            "GET /v1/workflows", .reader, "listRuns", "Lists runs. Pass 'next' as 'after' to get the next page.",
            shard: .all(isPaged: true),
            query: filter + page + ["after?": .text, "order?": .choice(["oldest", "newest"])],
            returns: .runPage
        ) { call in
            let filter = try call.request.filter()
            let name = call.request.text("order") ?? ListOrder.oldest.rawValue
            guard let order = ListOrder(rawValue: name) else {
                throw Problem.badRequest("order=\(name): expected oldest or newest")
            }
            let page = try await call.node.listWorkflows(
                namespace: call.namespace, filter, order: order, after: call.request.text("after"), limit: call.limit)
            return .json(WorkflowJSON.value(page).bytes)
        },
        Route(
            "POST /v1/workflows", .writer, "startRun",
            "Starts a run. Returns 200 if a run with this ID and input already exists.", shard: .creation(.init()),
            resend: .withID,
            body: [
                "type": .text, "version?": .count(Int(UInt32.max)), "id?": .newRunID, "input?": .any,
                "attributes?": .map(.text), "namespace?": .text, "options?": StartOptionsJSON.schema,
                "signal?": StartOptionsJSON.signalSchema, "headers?": .map(.text),
            ], answers: [200: .json(.run), 201: .json(.run)]
        ) { call in
            guard let type = try call.body.string("type"), !type.isEmpty else {
                throw Problem.badRequest("type is missing: the name of a registered workflow")
            }
            var start = WorkflowStart(
                type, version: try call.body.version("version"), input: call.body.document("input").bytes,
                attributes: try call.body.texts("attributes") ?? [:], trace: call.request.trace)
            start.options = try StartOptionsJSON.options(in: call.body)
            start.signal = try StartOptionsJSON.signal(in: call.body)
            start.headers = try RunHeaders(call.body.texts("headers"))
            try start.checkIsForUsers()
            return .started(
                try await call.node.startWorkflow(start, id: call.body.string("id"), namespace: call.namespace))
        },
        Route(
            "DELETE /v1/workflows", .operator, "removeEndedRuns", "Deletes up to 10,000 finished runs.",
            shard: .all(isPaged: false),
            query: ["finished": .choice(["1"]), "olderThan?": .duration, "keep?": .whole, "namespace?": .text],
            returns: ["pruned": .whole, "hasMore": .flag]
        ) { call in
            guard try call.request.flag("finished") else {
                throw Problem.badRequest("finished=1 is required: only finished workflows can be deleted")
            }
            let keep = try call.request.number("keep", in: 0...Int.max)
            // Without either limit, nothing is kept.
            let age = try call.request.age("olderThan") ?? (keep == nil ? .zero : nil)
            let (count, hasMore) = try await call.node.pruneWorkflows(
                namespace: call.namespace, keeping: WorkflowRetention(age: age, count: keep), limit: pruneLimit)
            return .json(.object(["pruned": .integer(Int64(count)), "hasMore": .bool(hasMore)]))
        },
        Route(
            "GET /v1/workflow-count", .reader, "countRuns", "Counts runs by status.", shard: .all(isPaged: false),
            query: filter,
            returns: [
                "count": .whole, "byStatus": .map(.whole), "queued?": .whole, "timedOut?": .whole, "asOf": .moment,
                "unavailable?": .list(.text),
            ]
        ) { call in
            let count = try await call.node.countWorkflows(namespace: call.namespace, call.request.filter())
            return .json(WorkflowJSON.value(count).bytes)
        },
    ]

    private static let runs: [Route] = [
        Route(
            "GET /v1/workflows/{id}", .reader, "describeRun", "Returns a run, what it waits for, and its latest steps.",
            shard: .run, query: namespace, returns: .runDescription
        ) { call in
            let run = try call.found(await call.node.describeWorkflow(call[0], namespace: call.namespace))
            let queued = try await call.node.feature((any QueuedTaskSource).self)
                .queuedTasks(of: run.info, limit: queuedStepsMax)
            return .json(WorkflowJSON.value(run, queued: queued).bytes)
        },
        Route(
            "DELETE /v1/workflows/{id}", .operator, "removeRun", "Deletes a finished run.", shard: .run,
            query: namespace
        ) { call in
            try await call.node.pruneWorkflow(call[0], namespace: call.namespace)
            return .done
        },
        Route(
            "GET /v1/workflows/{id}/result", .reader, "awaitResult",
            "Returns a run's outcome, or 202 while it is still running.", shard: .run,
            query: ["wait?": .duration, "namespace?": .text], answers: [200: .json(.runResult), 202: .json(.runResult)]
        ) { call in
            let run = try call.found(
                await call.node.awaitWorkflow(call[0], namespace: call.namespace, wait: call.wait(default: .zero)))
            return .json(WorkflowJSON.result(run).bytes, status: run.info.status.isFinished ? 200 : 202)
        },
        Route(
            "GET /v1/workflows/{id}/history", .reader, "readHistory", "Returns a run's history in chronological order.",
            shard: .run, query: page + ["after?": .text, "values?": .bit], returns: .history
        ) { call in
            let history = try await call.node.workflowHistory(
                of: call[0], namespace: call.namespace, after: call.request.text("after"), limit: call.limit,
                withValues: call.request.flag("values"))
            return .json(HistoryJSON.value(try call.found(history)).bytes)
        },
        Route(
            "GET /v1/workflows/{id}/checkpoints/{key}", .reader, "listCheckpoints",
            "Returns the values recorded under a key, in order.", shard: .run, query: page + ["from?": .whole],
            returns: [
                "checkpoints": .list(["number": .whole, "recordedAt": .moment, "value": .any]), "next": .orNull(.whole),
            ]
        ) { call in
            let page = try await call.node.listCheckpoints(
                call[1], of: call[0], namespace: call.namespace,
                from: call.request.number("from", in: 0...UInt64.max) ?? 0, limit: call.limit)
            return .json(WorkflowJSON.value(try call.found(page)).bytes)
        },
        Route(
            "GET /v1/workflows/{id}/checkpoints/{key}/latest", .reader, "awaitCheckpoint",
            "Returns the last value under a key, or 202 while the open run has none.", shard: .run,
            query: ["wait?": .duration, "namespace?": .text],
            answers: [200: .json(["number": .whole, "recordedAt": .moment, "value": .any]), 202: .json([:])]
        ) { call in
            let latest = try await call.node.awaitCheckpoint(
                call[1], of: call[0], namespace: call.namespace, wait: call.wait(default: .zero))
            guard let latest else { return .json(JSONText.object([:]).bytes, status: 202) }
            let members: [String: JSONText] = [
                "number": WorkflowJSON.number(latest.number), "recordedAt": WorkflowJSON.time(latest.recordedAt),
                "value": WorkflowJSON.document(latest.value),
            ]
            return .json(JSONText.object(members).bytes)
        },
        Route(
            "POST /v1/workflows/{id}/fork", .operator, "forkRun",
            "Forks a run: starts a new run from this one's history before a step.", shard: .run, resend: .withID,
            body: ["from": .text, "version?": .count(Int(UInt32.max)), "id?": .newRunID, "namespace?": .text],
            answers: [200: .json(.run), 201: .json(.run)]
        ) { call in
            guard let text = try call.body.string("from"), let step = StepText(text) else {
                throw Problem.badRequest("from is missing: the name of a step, or NAME#N for a later use of the name")
            }
            return .started(
                try await call.node.forkWorkflow(
                    call[0], namespace: call.namespace, from: step.name, occurrence: step.occurrence,
                    newID: call.body.string("id"), version: call.body.version("version")))
        },
    ]

    private static let controls: [Route] = WorkflowAction.allCases.map { action in
        Route(
            "POST /v1/workflows/{id}/\(action)", .operator, "\(action)Run", summary(of: action), shard: .run,
            body: action == .resume
                ? ["reason?": .text, "accept?": .flag, "namespace?": .text] : ["reason?": .text, "namespace?": .text],
            returns: .run
        ) { call in
            let info = try await call.node.controlWorkflow(
                call[0], namespace: call.namespace, action, reason: call.body.string("reason") ?? "",
                accepts: action == .resume && call.body.flag("accept"))
            return .json(WorkflowJSON.value(info).bytes)
        }
    }

    private static func summary(of action: WorkflowAction) -> String {
        switch action {
        case .cancel: "Requests cancellation, which the workflow can handle."
        case .terminate: "Terminates a run immediately."
        case .pause: "Pauses a run."
        case .resume: "Resumes a paused run."
        case .retry: "Retries a failed run from the step that failed."
        }
    }
}

extension Call {
    /// - Throws: 404 if the run that the path names does not exist.
    func found<Value>(_ value: Value?) throws(Problem) -> Value {
        guard let value else {
            throw .notFound("there is no workflow with the ID \(self[0]); GET /v1/workflows lists them")
        }
        return value
    }
}

extension HTTPResponse {
    package static func started(_ run: (info: WorkflowInfo, isNew: Bool)) -> HTTPResponse {
        .json(WorkflowJSON.value(run.info).bytes, status: run.isNew ? 201 : 200).located(
            "/v1/workflows", run.info.workflowID)
    }
}
