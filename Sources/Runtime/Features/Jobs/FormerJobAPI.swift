import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
package import FlotillaValues

/// Jobs as users of scheduled-db know them, at /jobs: its requests, answers and errors, so that they only change the
/// address. What receivers get is what that one sent, and the headers of all jobs.
struct FormerJobRoutes: Sendable {
    private let node: any JobOperations

    /// A list is cut here.
    private static let listLimit = 1_000
    /// So many of a list are read at the same time.
    private static let breadth = 50

    static let all: [Route] = [
        Route(
            "GET /jobs", .reader, "listFormerJobs", "Lists jobs by status.", shard: .all(isPaged: false),
            query: ["status": .choice(FormerJobJSON.statuses.keys.sorted())], traits: .former,
            returns: ["jobs": .list(state), "total": .whole, "truncated?": .flag, "unavailable?": .list(.text)],
            handler: telling { try await $0.list($1.request) }),
        Route(
            "POST /jobs", .writer, "createFormerJob", "Creates a job in the format of scheduled-db.",
            shard: .creation(.init()),
            body: [
                "type": .choice(["unico", "recurrente"]), "webhook_url": .text, "id?": .text, "payload?": .any,
                "timestamp?": .any, "cron_expression?": .text, "last_date?": .any,
            ], traits: .former, returns: job, handler: telling { try await $0.create($1.request) }),
        Route(
            "GET /jobs/{id}", .reader, "describeFormerJob", "Returns a job.", shard: .name, traits: .former,
            returns: job,
            handler: telling { .json(FormerJobJSON.value(try await $0.node.job($1[0])).bytes) }),
        Route(
            "DELETE /jobs/{id}", .writer, "deleteFormerJob", "Cancels and deletes a job.", shard: .name,
            traits: .former,
            handler: telling { jobs, call in
                try await jobs.node.deleteJob(call[0])
                return .done
            }),
        Route(
            "GET /jobs/{id}/status", .reader, "readFormerJobStatus", "Returns a job's status and attempts.",
            shard: .name,
            traits: .former, returns: state,
            handler: telling { .json(FormerJobJSON.state(try await $0.node.job($1[0]))) }),
        Route(
            "GET /jobs/{id}/executions", .reader, "listFormerJobExecutions", "Returns a job's attempts.", shard: .name,
            traits: .former, returns: ["job_id": .text, "attempts": attempts],
            handler: telling { .json(try await $0.executions($1[0])) }),
        Route(
            "POST /jobs/{id}/cancel", .writer, "cancelFormerJob", "Cancels a job that has not been delivered.",
            shard: .name, body: ["reason?": .text], traits: .former,
            returns: ["job_id": .text, "status": .text, "cancelled_at": .orNull(.whole)],
            handler: telling { try await $0.cancel($1[0], $1.request) }),
    ]

    private static let job = Schema.named(
        "FormerJob",
        [
            "id": .text, "created_at": .whole, "webhook_url": .text, "type": .text, "timestamp?": .whole,
            "cron_expression?": .text, "last_date?": .whole, "payload?": .any,
        ])

    private static let attempts = Schema.list([
        "attempt_num": .whole, "start_time": .whole, "end_time": .whole, "node_id": .text, "status": .text,
        "response_time_ms": .whole, "http_status?": .whole, "error_message?": .text,
    ])

    private static let state = Schema.named(
        "FormerJobStatus",
        [
            "job_id": .text, "status": .text, "attempt_count": .whole, "created_at": .whole, "attempts": attempts,
            "first_attempt_at?": .whole, "last_attempt_at?": .whole, "cancelled_at?": .whole, "completed_at?": .whole,
        ])

    /// Errors as that system told them.
    private static func telling(_ handler: @escaping @Sendable (Self, Call) async throws -> HTTPResponse)
        -> Route.Handler
    {
        { call in
            do {
                return try await handler(Self(node: call.node.jobOperations), call)
            } catch {
                let problem = Problem(describing: error)
                var members: [String: JSONValue] = ["error": .string(problem.detail)]
                // Its way to say that too many jobs have not ended.
                if problem.status == 429 { members["type"] = "job_count" }
                var response = HTTPResponse.json(.object(members), status: problem.status == 429 ? 507 : problem.status)
                if let seconds = problem.retryAfter { response.headers.append(("Retry-After", "\(seconds)")) }
                return response
            }
        }
    }

    private func create(_ request: HTTPRequest) async throws -> HTTPResponse {
        // As before, members that nobody knows say nothing.
        let body = try request.object(nil)
        guard let kind = try body.string("type").flatMap(JobOrder.Envelope.init) else {
            throw Problem.badRequest("type must be unico or recurrente")
        }
        guard let url = try body.string("webhook_url"), !url.isEmpty else {
            throw Problem.badRequest("webhook_url is required")
        }
        var job = Job(url, body: RawJSON(request.body)?["payload"].map { Array($0.bytes) } ?? [])
        job.envelope = kind
        switch kind {
        case .unico:
            guard let time = try moment("timestamp", body) else {
                throw Problem.badRequest("timestamp is required for unico jobs")
            }
            job.time = .at(time)
        case .recurrente:
            guard let cron = try body.string("cron_expression") else {
                throw Problem.badRequest("cron_expression is required for recurrente jobs")
            }
            job.time = .cron(cron)
            // The timestamp was ignored here before, so a zero time must still be accepted.
            if body["timestamp"]?.text?.hasPrefix("0001-") != true {
                job.from = try moment("timestamp", body).flatMap { $0.nanoseconds > 0 ? $0 : nil }
            }
            job.until = try moment("last_date", body)
        }
        let (made, _) = try await node.createJob(job, id: try body.string("id"), trace: request.trace)
        return .json(FormerJobJSON.value(made).bytes)
    }

    /// RFC 3339, or seconds since 1970 as a number or as text.
    private func moment(_ name: String, _ body: JSONObject) throws(Problem) -> WallTime? {
        let text: String
        switch body[name] {
        case nil, .null?, .string("")?: return nil
        case .string(let given)?: text = given
        case .integer(let seconds)?: text = "\(seconds)"
        case _?: throw .badRequest("\(name) is neither RFC 3339 nor seconds since 1970")
        }
        if let seconds = Int64(text) {
            let (time, isTooFar) = seconds.multipliedReportingOverflow(by: 1_000_000_000)
            if !isTooFar { return WallTime(nanoseconds: time) }
        }
        // "2024-12-25 10:00:00" is a time of UTC.
        guard let time = WallTime(rfc3339: text) ?? WallTime(rfc3339: text + "Z") else {
            throw .badRequest("\(name) is neither RFC 3339 nor seconds since 1970")
        }
        return time
    }

    private func executions(_ id: String) async throws -> JSONValue {
        let state = FormerJobJSON.state(try await node.job(id))
        return .object(["job_id": .string(id), "attempts": state["attempts"] ?? .array([])])
    }

    private func cancel(_ id: String, _ request: HTTPRequest) async throws -> HTTPResponse {
        // As before, a body that makes no sense is none.
        let reason = (try? request.object(nil).string("reason")) ?? ""
        let state = FormerJobJSON.state(try await node.changeJob(id, .cancel, reason: reason))
        return .json(
            .object([
                "job_id": .string(id), "status": state["status"] ?? .null,
                "cancelled_at": state["cancelled_at"] ?? .null,
            ]))
    }

    private func list(_ request: HTTPRequest) async throws -> HTTPResponse {
        guard let name = request.text("status") else {
            throw Problem.badRequest("status query parameter is required")
        }
        guard let status = FormerJobJSON.statuses[name] else { throw Problem.badRequest("invalid status parameter") }
        var states: [JSONValue] = []
        var page = JobPage(jobs: [])
        if let status {
            page = try await node.jobs(
                JobFilter(status: status), isRecurring: false, after: nil, limit: Self.listLimit)
            for start in stride(from: 0, to: page.jobs.count, by: Self.breadth) {
                let portion = page.jobs[start..<min(page.jobs.count, start + Self.breadth)]
                states += try await withThrowingTaskGroup(of: Keyed<Int, JSONValue?>.self) { group in
                    for (index, job) in zip(portion.indices, portion) {
                        group.addTask { Keyed(index, try await state(of: job.id)) }
                    }
                    var found: [Keyed<Int, JSONValue?>] = []
                    for try await state in group { found.append(state) }
                    return found.sorted { $0.key < $1.key }.compactMap(\.value)
                }
            }
        }
        var members: [String: JSONValue] = ["jobs": .array(states), "total": .integer(Int64(states.count))]
        if page.next != nil { members["truncated"] = true }
        return .json(JSONValue.object(members, unavailable: page.unavailable))
    }

    /// - Returns: nil for one that was removed meanwhile.
    private func state(of id: String) async throws -> JSONValue? {
        do {
            return FormerJobJSON.state(try await node.job(id))
        } catch let error as WorkflowError where error.code == .notFound {
            return nil
        }
    }
}

/// Jobs as scheduled-db wrote them. Times are seconds since 1970.
package enum FormerJobJSON {
    /// What its statuses are here; nil for those that no job has.
    package static let statuses: [String: JobStatus?] = [
        "pending": .open, "in_progress": nil, "completed": .delivered, "failed": .dead, "cancelled": .cancelled,
        "timeout": nil,
    ]

    private static func seconds(_ nanoseconds: Int64) -> JSONValue { .integer(nanoseconds / 1_000_000_000) }

    package static func value(_ job: JobDescription) -> JSONText {
        var object: [String: JSONValue] = [
            "id": .string(job.id), "created_at": seconds(job.createdAt), "webhook_url": .string(job.url),
        ]
        if let recurrence = job.recurrence {
            object["type"] = "recurrente"
            object["cron_expression"] = recurrence.schedule.cron.map(JSONValue.string)
            object["timestamp"] = recurrence.from.map(seconds)
            object["last_date"] = recurrence.schedule.until.map(seconds)
        } else {
            object["type"] = "unico"
            object["timestamp"] = job.due.map(seconds)
        }
        return .object(object, (try? JSONText(parsing: job.body)).map { ["payload": $0] } ?? [:])
    }

    package static func state(_ job: JobDescription) -> JSONValue {
        let name =
            switch job.status {
            case .open, .paused: "pending"
            case .delivered: "completed"
            case .dead: "failed"
            case .cancelled: "cancelled"
            }
        var object: [String: JSONValue] = [
            "job_id": .string(job.id), "status": .string(name), "attempt_count": .integer(Int64(job.attempts.count)),
            "created_at": seconds(job.createdAt),
            "attempts": .array(job.attempts.enumerated().map { attempt($1, number: $0 + 1) }),
        ]
        object["first_attempt_at"] = job.attempts.first.map { seconds($0.time) }
        object["last_attempt_at"] = job.attempts.last.map { seconds($0.time) }
        object[job.status == .cancelled ? "cancelled_at" : "completed_at"] = job.finishedAt.map(seconds)
        return .object(object)
    }

    private static func attempt(_ attempt: JobAttempt, number: Int) -> JSONValue {
        let isDone = attempt.status.map { (200...299).contains($0) } ?? false
        var object: [String: JSONValue] = [
            "attempt_num": .integer(Int64(number)), "start_time": seconds(attempt.time),
            "end_time": seconds(attempt.time + Int64(attempt.milliseconds) * 1_000_000),
            "node_id": .string("\(attempt.node)"), "status": .string(isDone ? "completed" : "failed"),
            "response_time_ms": .integer(Int64(attempt.milliseconds)),
        ]
        object["http_status"] = attempt.status.map { .integer(Int64($0)) }
        object["error_message"] = attempt.error.map(JSONValue.string)
        return .object(object)
    }
}
