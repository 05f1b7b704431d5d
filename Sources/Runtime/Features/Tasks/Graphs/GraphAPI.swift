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
            "Starts a task graph (DAG). Returns 200 if a run with this ID and graph already exists.",
            shard: .creation(.init()),
            body: [
                "graph": TaskGraph.schema, "input?": .any, "id?": .newRunID, "attributes?": .map(.text),
                "namespace?": .text,
            ],
            answers: [200: .json(.run), 201: .json(.run)], handler: start),
        Route(
            "GET /v1/graphs/{id}", .reader, "showGraph", "Returns the progress of a graph's tasks.", shard: .run,
            query: ["namespace?": .text],
            returns: [
                "id": .text,
                "tasks": .list([
                    "name": .text, "status": .choice(GraphTaskState.Status.allCases.map(\.rawValue)),
                    "reason?": .text, "after": .list(.text), "done?": .whole, "count?": .whole,
                    "queued?": .whole, "queue?": .text,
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
        try graph.check(input: input)
        let start = WorkflowStart(
            GraphWorkflow.typeName, input: try encodeValue(GraphStart(graph, input: input), "a graph"),
            attributes: try body.texts("attributes") ?? [:], trace: call.request.trace)
        return .started(try await call.node.startWorkflow(start, id: body.string("id"), namespace: call.namespace))
    }

    private static func show(_ call: Call) async throws -> HTTPResponse {
        let id = call[0]
        let answer = try await call.node.queryWorkflow(
            id, namespace: call.namespace, name: GraphWorkflow.tasksQuery,
            input: .bool(true))
        var tasks = try JSONCoding.decode([GraphTaskState].self, from: answer)
        if tasks.contains(where: { $0.status == .running }) {
            let queued = Dictionary(grouping: try await call.tasks.queuedTasks(ofGraph: id), by: \.step)
            for index in tasks.indices where tasks[index].status == .running {
                let waiting = queued[tasks[index].name]?.first
                (tasks[index].queued, tasks[index].queue) = (waiting?.count, waiting?.queue)
            }
        }
        let document = WorkflowJSON.document(try JSONCoding.encode(tasks))
        return .json(JSONText.object(["id": .string(id), "tasks": document]).bytes)
    }
}
