package import FlotillaAPI
import FlotillaIO
package import FlotillaRuns
package import FlotillaValues
package import FlotillaWorkflows

extension Feature {
    /// Tasks for workers that depend on each other.
    package static let graphs = Feature(
        workflows: { _ in [GraphWorkflow.workflow] }, routes: { GraphRoutes(node: $0).routes(for: $1) },
        access: [
            AccessRule("POST", "/v1/graphs", .writer).says(
                "runGraph", "Starts a task graph (DAG). Returns 200 if a run with this ID and graph already exists.",
                body: [
                    "graph": TaskGraph.schema, "input?": .any, "id?": .text, "attributes?": .map(.text),
                    "namespace?": .text,
                ], answers: [200: .json(.run), 201: .json(.run)]),
            AccessRule("GET", "/v1/graphs/{id}", .reader).says(
                "showGraph", "Returns the progress of a graph's tasks.", query: ["namespace?": .text],
                [
                    "id": .text,
                    "tasks": .list([
                        "name": .text, "status": .choice(GraphTaskState.Status.allCases.map(\.rawValue)),
                        "reason?": .text, "after": .list(.text), "done?": .whole, "count?": .whole,
                        "queued?": .whole, "queue?": .text,
                    ]),
                ]),
        ],
        commands: GraphCommands.all)
}

package protocol GraphOperations: Sendable {
    func startWorkflow(
        _ start: WorkflowStart, id: String?, namespace: String
    ) async throws -> (info: WorkflowInfo, isNew: Bool)
    func queryWorkflow(_ id: String, namespace: String, name: String, input: JSONText) async throws -> [UInt8]
    /// The tasks of a graph that wait for a worker.
    func queuedTasks(ofGraph id: String) async throws -> [QueuedTasks]
}

/// Graphs over HTTP. What else there is to do with one, workflows have.
package struct GraphRoutes: Sendable {
    package let node: any GraphOperations

    package func routes(for path: [String]) -> [HTTPAPI.Route]? {
        guard path.starts(with: ["v1", "graphs"]) else { return nil }
        switch path.count {
        case 2: return [("POST", start)]
        case 3: return [("GET", { try await show(path[2], $0) })]
        default: return nil
        }
    }

    private func start(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["graph", "input", "id", "attributes", "namespace"])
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
            attributes: try body.texts("attributes") ?? [:], trace: request.trace)
        let (info, isNew) = try await node.startWorkflow(
            start, id: try body.string("id"), namespace: try body.string("namespace") ?? HTTPAPI.namespaceDefault)
        return HTTPAPI.started(info, isNew: isNew)
    }

    private func show(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("namespace")
        let answer = try await node.queryWorkflow(
            id, namespace: request.text("namespace") ?? HTTPAPI.namespaceDefault, name: GraphWorkflow.tasksQuery,
            input: .bool(true))
        var tasks = try JSONCoding.decode([GraphTaskState].self, from: answer)
        if tasks.contains(where: { $0.status == .running }) {
            let queued = Dictionary(grouping: try await node.queuedTasks(ofGraph: id), by: \.step)
            for index in tasks.indices where tasks[index].status == .running {
                let waiting = queued[tasks[index].name]?.first
                (tasks[index].queued, tasks[index].queue) = (waiting?.count, waiting?.queue)
            }
        }
        let document = WorkflowJSON.document(try JSONCoding.encode(tasks))
        return .json(JSONText.object(["id": .string(id), "tasks": document]).bytes)
    }
}
