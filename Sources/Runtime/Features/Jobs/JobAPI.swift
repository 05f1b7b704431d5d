package import FlotillaAPI
import FlotillaIO
package import FlotillaValues

extension Feature {
    /// HTTP requests that are sent at certain times until they are answered.
    package static let jobs = Feature(
        workflows: { [JobWorkflow.workflow($0.deliveries)] },
        routes: { JobRoutes(node: $0).routes(for: $1) ?? FormerJobRoutes(node: $0).routes(for: $1) },
        access: JobRoutes.access + FormerJobRoutes.access,
        commands: JobCommands.all, figures: { try await $0.deliveryFigures().add(to: &$1) })
}

package protocol JobOperations: Sendable {
    /// - Returns: the job, and whether this call created it.
    func createJob(_ job: Job, id: String?, trace: TraceContext?) async throws -> (job: JobDescription, isNew: Bool)
    func job(_ id: String) async throws -> JobDescription
    /// - Parameter isRecurring: those that are due again and again, of which the filter says nothing.
    func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage
    func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription
    func retryJobs(_ filter: JobFilter, after: String?, limit: Int) async throws -> (count: Int, next: String?)
    func deleteJob(_ id: String) async throws
    func jobDestinations() async throws -> [JobDestination]
    func deliveryFigures() async throws -> DeliveryFigures
}

/// Jobs over HTTP.
package struct JobRoutes: Sendable {
    package let node: any JobOperations

    private static let batchMax = 1_000
    /// Of a batch, so many are created at the same time.
    private static let breadth = 50
    /// How many dead jobs one request retries; whoever wants more retried asks again.
    private static let retryLimit = 1_000

    package func routes(for path: [String]) -> [HTTPAPI.Route]? {
        if path == ["v1", "job-destinations"] { return [("GET", destinations)] }
        guard path.starts(with: ["v1", "jobs"]) else { return nil }
        switch path.count {
        case 2: return [("GET", list), ("POST", create)]
        case 3:
            return [("GET", { try await describe(path[2], $0) }), ("DELETE", { try await delete(path[2], $0) })]
                + (path[2] == "retry" ? [("POST", retryAll)] : [])
        case 4:
            guard let action = JobAction(rawValue: path[3]) else { return nil }
            return [("POST", { try await change(path[2], action, $0) })]
        default: return nil
        }
    }

    // MARK: Creating

    private func create(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let body = try request.object(allowing: JobJSON.members.union(["jobs"]))
        guard let batch = body.documents["jobs"] else {
            let (job, isNew) = try await create(body, trace: request.trace)
            var response = HTTPResponse.json(JobJSON.value(job), status: isNew ? 201 : 200)
            response.headers.append((name: "Location", value: "/v1/jobs/" + PercentEncoding.encode(job.id)))
            return response
        }
        guard body.documents.count == 1 else { throw Problem.badRequest("a batch must have no member other than jobs") }
        let documents = batch.elements
        guard (1...Self.batchMax).contains(documents.count) else {
            throw Problem.badRequest("jobs must be a list of 1 to \(Self.batchMax) jobs")
        }
        return .json(.object(["jobs": .array(await create(documents, trace: request.trace))]))
    }

    private func create(_ body: JSONObject, trace: TraceContext?) async throws -> (job: JobDescription, isNew: Bool) {
        try await node.createJob(try JobJSON.job(body), id: try body.string("id"), trace: trace)
    }

    /// One answer for each, in their order. A job that comes after others is created when those before it are.
    private func create(_ documents: [JSONText], trace: TraceContext?) async -> [JSONValue] {
        var answers: [JSONValue] = []
        while answers.count < documents.count {
            var portion = documents[answers.count...].prefix(Self.breadth)
            let waiting = portion.dropFirst().firstIndex { $0.members["after"] != nil }
            if let waiting { portion = portion[..<waiting] }
            answers += await withTaskGroup(of: (Int, JSONValue).self) { group in
                for (index, document) in zip(portion.indices, portion) {
                    group.addTask { (index, await answer(document, trace: trace)) }
                }
                var made: [(Int, JSONValue)] = []
                for await answer in group { made.append(answer) }
                return made.sorted { $0.0 < $1.0 }.map(\.1)
            }
        }
        return answers
    }

    private func answer(_ document: JSONText, trace: TraceContext?) async -> JSONValue {
        do {
            let request = HTTPRequest(method: "POST", path: "/v1/jobs", segments: [], query: [], body: document.bytes)
            let (job, isNew) = try await create(try request.object(allowing: JobJSON.members), trace: trace)
            return .object(["status": .integer(isNew ? 201 : 200), "id": .string(job.id)])
        } catch {
            let problem = Problem(describing: error)
            return .object(["status": .integer(Int64(problem.status)), "detail": .string(problem.detail)])
        }
    }

    // MARK: Everything else

    private func list(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery(Self.filterNames + ["recurring", "limit", "after"])
        let page = try await node.jobs(
            try filter(request), isRecurring: try request.flag("recurring"), after: request.text("after"),
            limit: try request.number("limit", in: 1...HTTPAPI.listLimitMax) ?? HTTPAPI.listLimitDefault)
        return .json(
            .object(["jobs": .array(page.jobs.map(JobJSON.value)), "next": page.next.map(JSONValue.string) ?? .null]))
    }

    private static let filterNames = ["status", "destination", "madeBy", "tenant", "attribute"]

    private func filter(_ request: HTTPRequest) throws -> JobFilter {
        var filter = JobFilter(destination: request.text("destination"))
        filter.status = try request.text("status").map(JobJSON.status)
        (filter.madeBy, filter.tenant) = (request.text("madeBy"), request.text("tenant"))
        filter.attributes = try request.attributes()
        return filter
    }

    private func retryAll(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery(Self.filterNames + ["after"])
        let filter = try filter(request)
        guard filter.status == nil || filter.status == .dead else {
            throw Problem.badRequest("only dead-lettered jobs can be retried; omit status")
        }
        let (count, next) = try await node.retryJobs(filter, after: request.text("after"), limit: Self.retryLimit)
        return .json(.object(["retried": .integer(Int64(count)), "next": next.map(JSONValue.string) ?? .null]))
    }

    private func describe(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        return .json(JobJSON.value(try await node.job(id)))
    }

    private func change(_ id: String, _ action: JobAction, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        let reason = try request.optionalObject(allowing: ["reason"]).string("reason") ?? ""
        return .json(JobJSON.value(try await node.changeJob(id, action, reason: reason)))
    }

    private func delete(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        try await node.deleteJob(id)
        return HTTPResponse(status: 204)
    }

    private func destinations(_ request: HTTPRequest) async throws -> HTTPResponse {
        try request.allowQuery()
        return .json(.object(["destinations": .array(try await node.jobDestinations().map(JobJSON.value))]))
    }
}
