import FlotillaAPI
import FlotillaIO
import FlotillaValues

extension Feature {
    /// Limits on how many workflows run at a time. The groups enforce them, so the feature runs nothing itself.
    package static let queues = Feature(routes: QueueRoutes.all, commands: QueueCommands.all)
}

/// Workflow queues over HTTP. `/v1/queues` is taken by task queues.
enum QueueRoutes {
    private static let limits: [String: Schema] = [
        "concurrency?": .whole, "perKey?": .count(WorkflowQueueLimits.countMax), "rate?": .text,
    ]

    private static let description = Schema.named(
        "WorkflowQueue",
        .members(limits).with(["name": .text, "running": .whole, "queued": .whole, "delayed": .whole, "moving": .whole])
    )

    static let all: [Route] = [
        Route(
            "GET /v1/workflow-queues", .reader, "listWorkflowQueues", "Lists workflow queues.",
            returns: ["queues": .list(description), "unavailable?": .list(.text)]
        ) { call in
            let (queues, unavailable) = try await call.queues.listQueues()
            return .json(JSONValue.object(["queues": .array(queues.map(value))], unavailable: unavailable))
        },
        Route(
            "GET /v1/workflow-queues/{name}", .reader, "describeWorkflowQueue", "Returns a workflow queue.",
            returns: description
        ) { .json(value(try await $0.queues.queue($0[0]))) },
        Route(
            "PUT /v1/workflow-queues/{name}", .operator, "setWorkflowQueue",
            "Creates a workflow queue, or replaces all of its limits.", body: limits, traits: .needsBody,
            returns: description
        ) { call in
            let limits = try limits(in: call.body)
            return .json(value(try await call.queues.setQueue(call[0], limits)))
        },
        Route(
            "DELETE /v1/workflow-queues/{name}", .operator, "deleteWorkflowQueue",
            "Deletes a workflow queue that has no open runs.", query: ["force?": .bit]
        ) { call in
            try await call.queues.deleteQueue(call[0], isForced: call.request.flag("force"))
            return .done
        },
        Route(
            "POST /v1/workflows/{id}/requeue", .operator, "requeueRun",
            "Changes the priority or the delay of a queued run.", shard: .run,
            body: ["priority?": .number, "delay?": .duration], returns: .run
        ) { call in
            let info = try await call.queues.requeue(
                call[0], priority: StartOptionsJSON.priority(in: call.body),
                delay: StartOptionsJSON.duration("delay", in: call.body))
            return .json(WorkflowJSON.value(info).bytes)
        },
    ]

    private static func limits(in body: JSONObject) throws(Problem) -> WorkflowQueueLimits {
        var limits = WorkflowQueueLimits(
            concurrency: body["concurrency"] == .integer(0)
                ? 0 : try body.number("concurrency").map { Int(clamping: $0) },
            perKey: try body.number("perKey").map { Int(clamping: $0) })
        guard let text = try body.string("rate") else { return limits }
        limits.rate = WorkflowQueueLimits.Rate(text)
        guard limits.rate != nil else {
            throw .badRequest("rate \(text): expected a rate such as 10/s, 100/m or 5/10s")
        }
        return limits
    }

    private static func value(_ queue: WorkflowQueue) -> JSONValue {
        let numbers: [String: Int?] = [
            "concurrency": queue.limits.concurrency, "perKey": queue.limits.perKey, "running": queue.running,
            "queued": queue.queued, "delayed": queue.delayed, "moving": queue.moving,
        ]
        var object = numbers.compactMapValues { $0.map { JSONValue.integer(Int64($0)) } }
        object["name"] = .string(queue.name)
        object["rate"] = queue.limits.rate.map { JSONValue.string($0.description) }
        return .object(object)
    }
}

extension Call {
    fileprivate var queues: any QueueOperations {
        get async throws { try await node.feature((any QueueOperations).self) }
    }
}
