import FlotillaFleet
package import FlotillaIO
import FlotillaRaft
package import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The HTTP/JSON interface of a node: which path does what, and how errors are told.
package struct HTTPAPI: Sendable {
    /// How long `/result` waits if the request does not say.
    package static let resultWaitDefault: Duration = .zero
    /// What is waited for at most; whoever asks for more is answered after it, and may ask again.
    package static let resultWaitMax: Duration = .seconds(60)
    package static let listLimitDefault = 100
    package static let listLimitMax = 1_000
    /// How many workflows one request removes; whoever wants more gone asks again.
    package static let pruneLimit = 10_000
    /// A run's description omits further steps that wait for workers.
    private static let queuedStepsMax = 100
    /// Scrapes reuse facts of this age, so that frequent scrapes do not multiply the requests between nodes.
    package static let scrapedFactsAgeMax: Duration = .seconds(2)

    package typealias Handler = @Sendable (HTTPRequest) async throws -> HTTPResponse
    package typealias Route = (method: String, handler: Handler)

    package let node: any NodeOperations
    /// What stands beside workflows and the fleet: each gives the routes of a path, or nil where it has none.
    package let features: [@Sendable (_ path: [String]) -> [Route]?]
    /// What they add to the metrics.
    package let figures: [@Sendable (inout MetricsPage) async throws -> Void]
    /// Who may ask what; nil lets everybody ask everything.
    package let access: AccessControl?

    package init(
        node: any NodeOperations, features: [@Sendable (_ path: [String]) -> [Route]?],
        figures: [@Sendable (inout MetricsPage) async throws -> Void] = [], access: AccessControl? = nil
    ) {
        self.node = node
        self.features = features
        self.figures = figures
        self.access = access
    }

    /// Answers one request; never throws, whatever comes.
    package func respond(to request: HTTPRequest) async -> HTTPResponse {
        do {
            let routes = try routes(for: request.segments)
            let method = request.method == "HEAD" ? "GET" : request.method
            guard let handler = routes.first(where: { $0.method == method })?.handler else {
                throw Problem.methodNotAllowed(request.method, allowed: routes.map(\.method))
            }
            guard let access else { return try await handler(request) }
            return try await access.answer(request, by: handler)
        } catch {
            var problem = Problem(describing: error)
            if (error as? WorkflowError)?.code == .notFound, request.concernsWorkflow {
                problem.detail += "; GET /v1/workflows lists them"
            }
            if problem.retryAfter != nil, request.wantsEvents { return .retryingEvents(problem.detail) }
            return .problem(problem)
        }
    }

    func routes(for path: [String]) throws(Problem) -> [Route] {
        switch path.count {
        case 2 where path == ["v1", "workflows"]: return [("GET", list), ("POST", start), ("DELETE", pruneFinished)]
        case 3 where path.starts(with: ["v1", "workflows"]):
            return [("GET", { try await describe(path[2], $0) }), ("DELETE", { try await prune(path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workflows"]) && path[3] == "result":
            return [("GET", { try await result(of: path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workflows"]) && path[3] == "history":
            return [("GET", { try await history(of: path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workflows"]) && path[3] == "stream":
            return [("GET", { try await stream(of: path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workflows"]) && path[3] == "fork":
            return [("POST", { try await fork(path[2], $0) })]
        case 4 where path.starts(with: ["v1", "workflows"]) && WorkflowAction(name: path[3]) != nil:
            return [("POST", { try await control(path[2], path[3], $0) })]
        case 5 where path.starts(with: ["v1", "workflows"]) && path[3] == "signals":
            return [("POST", { try await signal(path[2], path[4], $0) })]
        case 5 where path.starts(with: ["v1", "workflows"]) && path[3] == "updates":
            return [("POST", { try await update(path[2], path[4], $0) })]
        case 5 where path.starts(with: ["v1", "workflows"]) && path[3] == "queries":
            return [("POST", { try await query(path[2], path[4], $0) })]
        case 3 where path.starts(with: ["v1", "awakeables"]):
            return [("POST", { try await complete(path[2], $0) })]
        case 4 where path.starts(with: ["v1", "awakeables"]) && path[3] == "heartbeat":
            return [("POST", { try await heartbeat(path[2], $0) })]
        case 5 where path.starts(with: ["v1", "workflows"]) && path[3] == "checkpoints":
            return [("GET", { try await checkpoints(path[4], of: path[2], $0) })]
        case 2 where path == ["v1", "workflow-versions"]: return [("GET", versions)]
        case 2 where path == ["v1", "workflow-count"]: return [("GET", count)]
        case 2 where path == ["v1", "caller"]: return [("GET", describeCaller)]
        case 2 where path == ["v1", "status"]: return [("GET", status)]
        case 1 where path == ["openapi.json"]: return [("GET", describeAPI)]
        case 1 where path == ["health"]: return [("GET", health)]
        case 2 where path == ["health", "live"]: return [("GET", live)]
        case 2 where path == ["health", "ready"]: return [("GET", ready)]
        case 1 where path == ["metrics"]: return [("GET", metrics)]
        default:
            if let routes = fleetRoutes(for: path) ?? tokenRoutes(for: path) ?? recoveryRoutes(for: path) {
                return routes
            }
            if let routes = features.lazy.compactMap({ $0(path) }).first { return routes }
            throw .notFound(
                "no route matches /\(path.joined(separator: "/")); workflows are at /v1/workflows, schedules at "
                    + "/v1/schedules, jobs at /v1/jobs, the node's state at /v1/status, the fleet at /v1/nodes, "
                    + "/v1/clusters and /v1/policy")
        }
    }

    // MARK: Workflows

    private func start(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["type", "version", "id", "input", "attributes", "namespace"])
        guard let type = try body.string("type"), !type.isEmpty else {
            throw Problem.badRequest("type is missing: the name of a registered workflow")
        }
        let start = WorkflowStart(
            type, version: try body.version("version"), input: (body.documents["input"] ?? .null).bytes,
            attributes: try body.texts("attributes") ?? [:], trace: request.trace)
        try start.checkIsForUsers()
        let (info, isNew) = try await node.startWorkflow(
            start, id: try body.string("id"), namespace: try body.string("namespace") ?? Self.namespaceDefault)
        return Self.started(info, isNew: isNew)
    }

    package static func started(_ info: WorkflowInfo, isNew: Bool) -> HTTPResponse {
        var response = HTTPResponse.json(WorkflowJSON.value(info).bytes, status: isNew ? 201 : 200)
        response.headers.append(
            (name: "Location", value: "/v1/workflows/" + PercentEncoding.encode(info.workflowID)))
        return response
    }

    private func fork(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: ["from", "id", "namespace"])
        guard let text = try body.string("from"), let step = StepText(text) else {
            throw Problem.badRequest("from is missing: the name of a step, or NAME#N for a later use of the name")
        }
        let (info, isNew) = try await node.forkWorkflow(
            id, namespace: try body.string("namespace") ?? Self.namespaceDefault, from: step.name,
            occurrence: step.occurrence, newID: try body.string("id"))
        return Self.started(info, isNew: isNew)
    }

    private func describe(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("namespace")
        let namespace = request.text("namespace") ?? Self.namespaceDefault
        guard let description = try await node.describeWorkflow(id, namespace: namespace) else {
            throw Self.unknown(id)
        }
        let queued = try await node.queuedTasks(of: description.info, limit: Self.queuedStepsMax)
        return .json(WorkflowJSON.value(description, queued: queued).bytes)
    }

    private func checkpoints(_ key: String, of id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("from", "limit", "namespace")
        let page = try await node.listCheckpoints(
            key, of: id, namespace: request.text("namespace") ?? Self.namespaceDefault,
            from: try request.number("from", in: 0...UInt64.max) ?? 0,
            limit: try request.number("limit", in: 1...Self.listLimitMax) ?? Self.listLimitDefault)
        guard let page else { throw Self.unknown(id) }
        return .json(WorkflowJSON.value(page).bytes)
    }

    private func history(of id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("after", "limit", "values", "namespace")
        let history = try await node.workflowHistory(
            of: id, namespace: request.text("namespace") ?? Self.namespaceDefault, after: request.text("after"),
            limit: try request.number("limit", in: 1...Self.listLimitMax) ?? Self.listLimitDefault,
            withValues: try request.flag("values"))
        guard let history else { throw Self.unknown(id) }
        return .json(HistoryJSON.value(history).bytes)
    }

    private func control(_ id: String, _ action: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let names: Set<String> = ["reason", "namespace"]
        let body = try request.optionalObject(allowing: names)
        guard let action = WorkflowAction(name: action) else { throw Problem.badRequest("unknown action \(action)") }
        let info = try await node.controlWorkflow(
            id, namespace: try body.string("namespace") ?? Self.namespaceDefault, action,
            reason: try body.string("reason") ?? "")
        return .json(WorkflowJSON.value(info).bytes)
    }

    private func prune(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("namespace")
        try await node.pruneWorkflow(id, namespace: request.text("namespace") ?? Self.namespaceDefault)
        return HTTPResponse(status: 204)
    }

    private func pruneFinished(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("finished", "olderThan", "keep", "namespace")
        guard try request.flag("finished") else {
            throw Problem.badRequest("finished=1 is required: only finished workflows can be deleted")
        }
        let keep = try request.number("keep", in: 0...Int.max)
        // Whoever says nothing of what to keep keeps nothing.
        let age = try request.age("olderThan") ?? (keep == nil ? .zero : nil)
        let (count, hasMore) = try await node.pruneWorkflows(
            namespace: request.text("namespace") ?? Self.namespaceDefault,
            keeping: WorkflowRetention(age: age, count: keep), limit: Self.pruneLimit)
        return .json(.object(["pruned": .integer(Int64(count)), "hasMore": .bool(hasMore)]))
    }

    private func result(of id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("wait", "namespace")
        let wait = min(try request.duration("wait") ?? Self.resultWaitDefault, Self.resultWaitMax)
        let namespace = request.text("namespace") ?? Self.namespaceDefault
        guard let run = try await node.awaitWorkflow(id, namespace: namespace, wait: wait) else {
            throw Self.unknown(id)
        }
        return .json(WorkflowJSON.result(run).bytes, status: run.info.status.isFinished ? 200 : 202)
    }

    private func list(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery(Self.filterNames + ["order", "limit", "after"])
        let filter = try request.filter()
        let name = request.text("order") ?? ListOrder.oldest.rawValue
        guard let order = ListOrder(rawValue: name) else {
            throw Problem.badRequest("order=\(name): expected oldest or newest")
        }
        let page = try await node.listWorkflows(
            namespace: request.text("namespace") ?? Self.namespaceDefault, filter, order: order,
            after: request.text("after"),
            limit: try request.number("limit", in: 1...Self.listLimitMax) ?? Self.listLimitDefault)
        return .json(WorkflowJSON.value(page).bytes)
    }

    private func count(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery(Self.filterNames)
        let count = try await node.countWorkflows(
            namespace: request.text("namespace") ?? Self.namespaceDefault, try request.filter())
        return .json(WorkflowJSON.value(count).bytes)
    }

    /// The query parameters of what concerns some of all workflows.
    private static let filterNames = [
        "status", "type", "idPrefix", "attribute", "startedFrom", "startedBefore", "namespace",
    ]

    private func versions(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let known = try await node.workflowVersions()
        let versions = known.versions.map { version -> JSONValue in
            .object([
                "type": .string(version.type), "version": .integer(Int64(version.version)),
                "nodes": .array(version.nodes.map { JSONValue.whole($0.rawValue) }),
                "running": .integer(Int64(version.running)), "parked": .integer(Int64(version.parked)),
                "paused": .integer(Int64(version.paused)),
            ])
        }
        return .json(
            .object(["versions": .array(versions), "unavailable": .array(known.unavailable.map(JSONValue.string))]))
    }

    package static let namespaceDefault = "default"

    package static func unknown(_ id: String) -> Problem {
        .notFound("there is no workflow with the ID \(id); GET /v1/workflows lists them")
    }

    // MARK: Nodes

    private func status(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery("hash", "fleet")
        let status = try JSONValue(
            parsing: try JSONCoding.encode(try await node.status(withHashes: try request.flag("hash"))))
        guard try request.flag("fleet"), case .object(var members) = status else { return .json(status) }
        members["fleet"] = try FleetJSON.value(try await node.facts(maxAge: .zero))
        return .json(.object(members))
    }

    /// Who asks, and which requests their role allows: for programs that offer no more than that.
    private func describeCaller(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let caller = try access?.caller(try Credentials(request)) ?? .anybody
        let allowed = (access?.table.rules ?? []).filter { $0.isFor(caller.role) }
        return .json(
            .object([
                "name": .string(caller.name), "role": .string(caller.role.rawValue),
                "may": .array(allowed.map { .string("\($0.method) \($0.path)") }),
            ]))
    }

    private func describeAPI(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        return .json(OpenAPI.document(of: access?.table ?? AccessTable()))
    }

    // MARK: Health

    private func health(_ request: HTTPRequest) async throws -> HTTPResponse {
        let status = try await node.status(withHashes: false)
        return .json(
            .object([
                "status": .string(status.ready ? "ready" : "starting"),
                "node": .integer(Int64(clamping: status.node)),
                "version": .string(status.version),
                "warnings": .array(status.warnings.map(JSONValue.string)),
            ]))
    }

    private func live(_ request: HTTPRequest) async throws -> HTTPResponse {
        .json(.object(["status": .string("live")]))
    }

    private func ready(_ request: HTTPRequest) async throws -> HTTPResponse {
        guard try await node.status(withHashes: false).ready else {
            throw Problem.unavailable(
                "node \(node.id.rawValue) has not caught up with its groups yet; try again soon")
        }
        return .json(.object(["status": .string("ready")]))
    }

    private func metrics(_ request: HTTPRequest) async throws -> HTTPResponse {
        let status = try await node.status(withHashes: false)
        var page = MetricsPage()
        Metrics.add(try await node.facts(maxAge: Self.scrapedFactsAgeMax), to: &page)
        for add in figures { try await add(&page) }
        return .text(
            Metrics.text(status, try await node.counters(), try await node.figures()) + page.text,
            contentType: "text/plain; version=0.0.4; charset=utf-8")
    }
}

extension HTTPRequest {
    /// Whether the path names a workflow by its ID. A graph is a workflow too.
    fileprivate var concernsWorkflow: Bool { segments.count > 2 && ["workflows", "graphs"].contains(segments[1]) }
}
