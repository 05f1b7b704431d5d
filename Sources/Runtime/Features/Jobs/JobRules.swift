package import FlotillaAPI
import FlotillaIO

// The routes of jobs: who may ask, what they take, and what they answer.

extension JobRoutes {
    package static let access: [AccessRule] =
        [
            AccessRule("GET", "/v1/jobs", .reader).says(
                "listJobs", "Lists jobs, or recurring jobs with recurring=1.",
                query: filter.merging(["recurring?": .bit, "limit?": .count(HTTPAPI.listLimitMax)]) { $1 },
                ["jobs": .list(description), "next": .orNull(.text)]),
            AccessRule("POST", "/v1/jobs", .writer).says(
                "createJob",
                "Creates a job, or each job in the list 'jobs'. Returns 200 if a job with this ID and content already "
                    + "exists, or with the results of the list.",
                body: JobJSON.schema.merging(["url?": .text, "jobs?": .list(.members(JobJSON.schema))]) { $1 }
                    .filter { $0.key != "url" },
                answers: [
                    200: .json(
                        description.optional.with(["jobs?": .list(["status": .whole, "id?": .text, "detail?": .text])])),
                    201: .json(description),
                ]
            ).needsBody(),
            AccessRule("POST", "/v1/jobs/retry", .operator).says(
                "retryJobs",
                "Retries up to 1,000 dead-lettered jobs. Pass 'next' as 'after' to continue.",
                query: filter, ["retried": .whole, "next": .orNull(.text)]),
            AccessRule("GET", "/v1/jobs/{id}", .reader).says(
                "describeJob", "Returns a job and its attempts.", description),
            AccessRule("DELETE", "/v1/jobs/{id}", .writer).says(
                "deleteJob", "Cancels and deletes a job.", answers: [204: .nothing]),
        ]
        + JobAction.allCases.map { action in
            AccessRule("POST", "/v1/jobs/{id}/\(action)", action == .cancel ? .writer : .operator).says(
                "\(action)Job", summary(of: action), body: ["reason?": .text], description)
        } + [
            AccessRule("GET", "/v1/job-destinations", .reader).says(
                "listJobDestinations", "Returns the state of each destination on this node.",
                [
                    "destinations": .list([
                        "destination": .text, "down": .flag, "failures": .whole, "running": .whole, "waiting": .whole,
                        "triesInSeconds?": .whole,
                    ])
                ])
        ]

    private static func summary(of action: JobAction) -> String {
        switch action {
        case .cancel: "Cancels a job that has not been delivered."
        case .pause: "Pauses a job."
        case .resume: "Resumes a paused job."
        case .retry: "Retries a dead-lettered job."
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
            "every?": .duration,
        ])
}

extension FormerJobRoutes {
    package static let access: [AccessRule] = [
        AccessRule("GET", "/jobs", .reader).says(
            "listFormerJobs", "Lists jobs by status.", query: ["status": .choice(FormerJobJSON.statuses.keys.sorted())],
            ["jobs": .list(state), "total": .whole]),
        AccessRule("POST", "/jobs", .writer).says(
            "createFormerJob", "Creates a job in the format of scheduled-db.",
            body: [
                "type": .choice(["unico", "recurrente"]), "webhook_url": .text, "id?": .text, "payload?": .any,
                "timestamp?": .any, "cron_expression?": .text, "last_date?": .any,
            ], job),
        AccessRule("GET", "/jobs/{id}", .reader).says("describeFormerJob", "Returns a job.", job),
        AccessRule("DELETE", "/jobs/{id}", .writer).says(
            "deleteFormerJob", "Cancels and deletes a job.", answers: [204: .nothing]),
        AccessRule("GET", "/jobs/{id}/status", .reader).says(
            "readFormerJobStatus", "Returns a job's status and attempts.", state),
        AccessRule("GET", "/jobs/{id}/executions", .reader).says(
            "listFormerJobExecutions", "Returns a job's attempts.", ["job_id": .text, "attempts": attempts]),
        AccessRule("POST", "/jobs/{id}/cancel", .writer).says(
            "cancelFormerJob", "Cancels a job that has not been delivered.", body: ["reason?": .text],
            ["job_id": .text, "status": .text, "cancelled_at": .orNull(.whole)]),
    ].map { $0.isFormer() }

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
}
