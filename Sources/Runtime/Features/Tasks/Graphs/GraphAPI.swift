import FlotillaAPI
package import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

extension Feature {
    /// Tasks for workers that depend on each other.
    package static let graphs = Feature(
        workflows: [GraphWorkflow.workflow], routes: GraphRoutes.all, commands: GraphCommands.all)
}

/// Graphs over HTTP. A graph is a workflow, so the routes of workflows do the rest.
enum GraphRoutes {
    static let all = [
        Route(
            "POST /v1/graphs", .writer, "runGraph",
            "Starts a task graph (DAG). Returns 200 if a run with this ID and graph already exists. "
                + "With dryRun, only validates the graph and returns 204.",
            shard: .creation(.init()), resend: .withID,
            body: [
                "graph": TaskGraph.schema, "input?": .any, "id?": .newRunID, "attributes?": .map(.text),
                "namespace?": .text, "dryRun?": .flag,
            ],
            answers: [200: .json(.run), 201: .json(.run), 204: .nothing], handler: start),
        Route(
            "GET /v1/graphs/{id}", .reader, "showGraph", "Returns the progress of a graph's tasks.", shard: .run,
            query: ["namespace?": .text],
            returns: [
                "id": .text,
                "tasks": .list([
                    "name": .text, "status": .choice(GraphTaskState.Status.allCases.map(\.rawValue)),
                    "reason?": .text, "after": .list(.text), "done?": .whole, "count?": .whole,
                    "failed?": .whole, "queued?": .whole, "queue?": .text,
                ]),
            ], handler: show),
    ]

    private static func start(_ call: Call) async throws -> HTTPResponse {
        let body = call.body
        let value = try body.value("graph")
        guard value != .null else {
            throw Problem.badRequest(
                #"graph is missing, such as {"tasks": {"fetch": {}, "resize": {"after": ["fetch"]}}}"#)
        }
        let input = try body.value("input")
        let graph = try TaskGraph(value)
        try graph.validate(input: input)
        switch body["dryRun"] {
        case .bool(true)?: return .done
        case .bool(false)?, nil: break
        case _?: throw Problem.badRequest("dryRun must be true or false")
        }
        // A node of an earlier version could not decode the graph, and would fail the run.
        if graph.tasks.values.contains(where: { $0.isPartial || !$0.timeouts.isEmpty }),
            try await !call.tasks.runsAllGraphs
        {
            throw WorkflowError(
                .unavailable, "some nodes do not support 'timeouts' and 'partial': upgrade them, and try again")
        }
        let start = WorkflowStart(
            GraphWorkflow.typeName, input: try encodeValue(GraphStart(graph, input: input), "a graph"),
            attributes: try body.texts("attributes") ?? [:], trace: call.request.trace)
        return .started(try await call.node.startWorkflow(start, id: body.string("id"), namespace: call.namespace))
    }

    private static func show(_ call: Call) async throws -> HTTPResponse {
        let id = call[0]
        func replay() async throws -> [GraphTaskState] {
            let answer = try await call.node.queryWorkflow(
                id, namespace: call.namespace, name: GraphWorkflow.tasksQuery, input: .bool(true))
            return try JSONCoding.decode([GraphTaskState].self, from: answer)
        }
        var tasks = try await replay()
        if tasks.contains(where: { $0.status == .running || $0.status == .waiting }) {
            let activity = try await call.tasks.activity(ofGraph: id)
            // The run may have finished its tasks since the first replay.
            if activity.status.isFinished { tasks = try await replay() }
            activity.apply(to: &tasks)
        }
        let document = WorkflowJSON.document(try JSONCoding.encode(tasks))
        return .json(JSONText.object(["id": .string(id), "tasks": document]).bytes)
    }
}
