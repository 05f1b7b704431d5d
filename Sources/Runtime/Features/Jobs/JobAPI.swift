import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
package import FlotillaValues

/// How many jobs were retried, where to continue, and the clusters that did not respond.
package typealias RetriedJobs = (count: Int, next: String?, unavailable: [String])

package protocol JobOperations: Sendable {
    /// - Returns: the job, and whether this call created it.
    func createJob(_ job: Job, id: String?, trace: TraceContext?) async throws -> (job: JobDescription, isNew: Bool)
    func job(_ id: String) async throws -> JobDescription
    func jobs(_ filter: JobFilter, isRecurring: Bool, after: String?, limit: Int) async throws -> JobPage
    func changeJob(_ id: String, _ action: JobAction, reason: String) async throws -> JobDescription
    func retryJobs(_ filter: JobFilter, after: String?, limit: Int) async throws -> RetriedJobs
    func updateJob(_ id: String, _ update: JobUpdate, redelivers: Bool) async throws -> JobDescription
    func deleteJob(_ id: String) async throws
}

package protocol JobDestinationSource: Sendable {
    var jobDestinations: [JobDestination] { get }
}

extension NodeOperations {
    var jobOperations: any JobOperations { get async throws { try await feature((any JobOperations).self) } }
}

/// Jobs over HTTP.
enum JobRoutes {

    private static let batchMax = 1_000
    /// Of a batch, so many are created at the same time.
    private static let breadth = 50
    /// How many dead jobs one request retries; whoever wants more retried asks again.
    private static let retryLimit = 1_000

    static let all =
        jobs + actions
        + BulkRoutes.routes(for: .jobs, query: filter.filter { $0.key != "after?" }) {
            try BulkRequest($0, jobs: filter(of: $1))
        }

    private static let jobs: [Route] = [
        Route(
            "GET /v1/jobs", .reader, "listJobs", "Lists jobs, or recurring jobs with recurring=1.",
            shard: .all(isPaged: true), query: filter + ["recurring?": .bit, "limit?": .count(HTTPAPI.listLimitMax)],
            returns: ["jobs": .list(description), "next": .orNull(.text), "unavailable?": .list(.text)]
        ) { call in
            let page = try await call.node.jobOperations.jobs(
                filter(of: call.request), isRecurring: call.request.flag("recurring"),
                after: call.request.text("after"),
                limit: call.limit)
            return .json(
                JSONValue.object(
                    ["jobs": .array(page.jobs.map(JobJSON.value)), "next": page.next.map(JSONValue.string) ?? .null],
                    unavailable: page.unavailable))
        },
        Route(
            "POST /v1/jobs", .writer, "createJob",
            "Creates a job, or each job in the list 'jobs'. Returns 200 if a job with this ID and content already "
                + "exists, or with the results of the list.", shard: .creation(.init(takesBatches: true)),
            resend: .withID,
            body: JobJSON.schema.filter { $0.key != "url" } + [
                "url?": .text, "jobs?": .list(.members(JobJSON.schema)),
            ],
            traits: .needsBody,
            answers: [
                200: .json(
                    description.optional.with(["jobs?": .list(["status": .whole, "id?": .text, "detail?": .text])])),
                201: .json(description),
            ], handler: create),
        Route(
            "POST /v1/jobs/retry", .operator, "retryJobs",
            "Retries up to 1,000 dead-lettered jobs. Pass 'next' as 'after' to continue.", shard: .all(isPaged: true),
            query: filter, returns: ["retried": .whole, "next": .orNull(.text), "unavailable?": .list(.text)]
        ) { call in
            let filter = try filter(of: call.request)
            guard filter.status == nil || filter.status == .dead else {
                throw Problem.badRequest("only dead-lettered jobs can be retried; omit status")
            }
            let (count, next, unavailable) = try await call.node.jobOperations.retryJobs(
                filter, after: call.request.text("after"), limit: retryLimit)
            return .json(
                JSONValue.object(
                    ["retried": .integer(Int64(count)), "next": next.map(JSONValue.string) ?? .null],
                    unavailable: unavailable))
        },
        Route(
            "GET /v1/jobs/{id}", .reader, "describeJob", "Returns a job and its attempts.", shard: .name,
            returns: description
        ) {
            .json(JobJSON.value(try await $0.node.jobOperations.job($0[0])))
        },
        Route(
            "PATCH /v1/jobs/{id}", .operator, "updateJob", "Changes the given fields of a job.", shard: .name,
            body: JobJSON.updateSchema, traits: .needsBody, returns: description
        ) { try await update($0, redelivers: false) },
        Route(
            "POST /v1/jobs/{id}/redeliver", .operator, "redeliverJob",
            "Sends a delivered or dead-lettered job again, after changing the given fields.", shard: .name,
            body: JobJSON.requestSchema, returns: description
        ) { try await update($0, redelivers: true) },
        Route("DELETE /v1/jobs/{id}", .writer, "deleteJob", "Cancels and deletes a job.", shard: .name) { call in
            try await call.node.jobOperations.deleteJob(call[0])
            return .done
        },
        Route(
            "GET /v1/job-destinations", .reader, "listJobDestinations",
            "Returns the state of each destination on this node.", shard: .all(isPaged: false),
            returns: [
                "destinations": .list([
                    "destination": .text, "down": .flag, "failures": .whole, "running": .whole, "waiting": .whole,
                    "triesInSeconds?": .whole,
                ])
            ]
        ) { call in
            let destinations = try await call.node.feature((any JobDestinationSource).self).jobDestinations
            return .json(.object(["destinations": .array(destinations.map(JobJSON.value))]))
        },
    ]

    private static let actions: [Route] = JobAction.allCases.map { action in
        Route(
            "POST /v1/jobs/{id}/\(action)", action == .cancel ? .writer : .operator, "\(action)Job",
            summary(of: action),
            shard: .name, body: action == .trigger ? [:] : ["reason?": .text], returns: description
        ) { call in
            let job = try await call.node.jobOperations.changeJob(
                call[0], action, reason: call.body.string("reason") ?? "")
            return .json(JobJSON.value(job))
        }
    }

    private static func update(_ call: Call, redelivers: Bool) async throws -> HTTPResponse {
        let update = try JobJSON.update(call.body)
        return .json(
            JobJSON.value(try await call.node.jobOperations.updateJob(call[0], update, redelivers: redelivers)))
    }

    private static func summary(of action: JobAction) -> String {
        switch action {
        case .cancel: "Cancels a job that has not been delivered."
        case .pause: "Pauses a job."
        case .resume: "Resumes a paused job."
        case .retry: "Retries a dead-lettered job."
        case .trigger: "Creates an occurrence of a recurring job now."
        }
    }

    private static let filter: [String: Schema] = [
        "status?": .choice(JobStatus.allCases.map(\.rawValue)), "destination?": .text, "madeBy?": .text,
        "tenant?": .text, "attribute?": .list(.text), "after?": .text,
    ]

    private static let description = Schema.named(
        "Job",
        [
            "id": .text, "status": .choice(JobStatus.allCases.map(\.rawValue)), "url": .text, "createdAt": .moment,
            "due?": .moment, "finishedAt?": .moment, "tenant?": .text, "attributes?": .map(.text), "method?": .text,
            "attempts?": .list([
                "time": .moment, "milliseconds": .whole, "node": .whole, "status?": .whole, "error?": .text,
                "answer?": .text, "sameAnswer?": .flag,
            ]),
            "nextAttemptAt?": .moment, "problem?": .text, "text?": .text, "base64?": .text, "next?": .list(.moment),
            "recent?": .list(.text), "made?": .whole, "until?": .moment, "cron?": .text, "timeZone?": .text,
            "every?": .duration, "from?": .moment, "overlap?": JobJSON.overlap, "catchUp?": .duration,
            "skipped?": .whole, "queued?": .whole, "reason?": .text,
        ])

    private static func filter(of request: HTTPRequest) throws -> JobFilter {
        var filter = JobFilter(destination: request.text("destination"))
        filter.status = try request.text("status").map(JobJSON.status)
        (filter.madeBy, filter.tenant) = (request.text("madeBy"), request.text("tenant"))
        filter.attributes = try request.attributes()
        return filter
    }

    // MARK: Creating

    private static let members = Schema.byName(JobJSON.schema)

    private static func create(_ call: Call) async throws -> HTTPResponse {
        let (body, jobs) = (call.body, try await call.node.jobOperations)
        guard let batch = body.documents["jobs"] else {
            let raw = body.documents["body"] == nil ? nil : RawJSON(call.request.body)
            let (job, isNew) = try await jobs.createJob(
                JobJSON.job(body, raw: raw), id: body.string("id"), trace: call.request.trace)
            return .json(JobJSON.value(job), status: isNew ? 201 : 200).located("/v1/jobs", job.id)
        }
        guard body.documents.count(where: { $0.value != .null }) == 1 else {
            throw Problem.badRequest("a batch must have no member other than jobs")
        }
        let documents =
            batch.bytes.first == UInt8(ascii: "[") ? RawJSON(call.request.body)?["jobs"]?.elements ?? [] : []
        guard (1...batchMax).contains(documents.count) else {
            throw Problem.badRequest("jobs must be a list of 1 to \(batchMax) jobs")
        }
        return .json(.object(["jobs": .array(await create(documents, by: jobs, trace: call.request.trace))]))
    }

    /// A job of a batch, parsed once.
    private struct Entry {
        let raw: RawJSON
        let body: Result<JSONObject, Problem>

        init(_ raw: RawJSON) {
            self.raw = raw
            let request = HTTPRequest(method: "POST", path: "/v1/jobs", body: Array(raw.bytes))
            body = Result { () throws(Problem) in try request.object(members) }
        }

        subscript(name: String) -> JSONText? { try? body.get().documents[name] }
    }

    /// One answer for each, in their order. A job that comes after others, or that repeats an ID, is created
    /// when those before it are.
    private static func create(
        _ documents: [RawJSON], by jobs: any JobOperations, trace: TraceContext?
    ) async -> [JSONValue] {
        var answers: [JSONValue] = []
        var held: Entry?
        while answers.count < documents.count {
            answers += await withTaskGroup(of: Keyed<Int, JSONValue>.self) { group in
                var ids: Set<JSONText> = []
                for (index, document) in documents[answers.count...].prefix(breadth).enumerated() {
                    let entry = held.take() ?? Entry(document)
                    let isRepeated = entry["id"].map { !ids.insert($0).inserted } ?? false
                    guard index == 0 || !isRepeated && entry["after"] == nil else {
                        held = entry
                        break
                    }
                    group.addTask { Keyed(index, await answer(entry, by: jobs, trace: trace)) }
                }
                var made: [Keyed<Int, JSONValue>] = []
                for await answer in group { made.append(answer) }
                return made.sorted { $0.key < $1.key }.map(\.value)
            }
        }
        return answers
    }

    private static func answer(_ entry: Entry, by jobs: any JobOperations, trace: TraceContext?) async -> JSONValue {
        do {
            let body = try entry.body.get()
            let (job, isNew) = try await jobs.createJob(
                JobJSON.job(body, raw: entry.raw), id: body.string("id"), trace: trace)
            return .object(["status": .integer(isNew ? 201 : 200), "id": .string(job.id)])
        } catch {
            let problem = Problem(describing: error)
            return .object(["status": .integer(Int64(problem.status)), "detail": .string(problem.detail)])
        }
    }
}
