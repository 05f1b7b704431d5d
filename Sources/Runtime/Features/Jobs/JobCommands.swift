package import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
package import FlotillaValues

/// `flotilla job`: HTTP requests that are sent at certain times until they are answered.
package enum JobCommands {
    package static let all =
        [create, list, describe, update, retryWithBulk, redeliver, trigger, withAll(delete, .prune), destinations]
        + [
            (BulkAction.cancel, "Cancels a job that has not been delivered."),
            (.pause, "Pauses a job until it is resumed."), (.resume, "Resumes a paused job."),
        ].map { withAll(change($0.rawValue, $1), $0) }

    private static func withAll(_ command: Subcommand, _ action: BulkAction) -> Subcommand {
        let status = CommandDescription.Option.value("status", "STATUS", "only jobs with this status")
        return command.withAll(action, of: .jobs, filter: filter + [status]) {
            try query($0) + [("status", $0.string("status"))]
        }
    }

    /// Released scripts call `job retry --all` without `--yes`, also through a proxy. It must not ask them.
    private static var retryWithBulk: Subcommand {
        var command = withAll(retry, .retry)
        command.run = { [bulk = command.run] options in
            let isBulk = (BulkCommands.options.map(\.name) + ["status"]).contains(where: options.has)
            try await (isBulk ? bulk : retry.run)(options)
        }
        return command
    }

    private static let filter: [CommandDescription.Option] = [
        .value("destination", "URL", "only jobs for this scheme, host and port, such as https://shop.example"),
        .value("made-by", "ID", "only the occurrences of this recurring job"),
        .value("tenant", "NAME", "only jobs of this tenant"),
        SharedOptions.attributes("only those with all of these attributes"),
    ]

    private static func query(_ options: ParsedOptions) throws -> [(String, String?)] {
        let attributes = try SharedOptions.attributes(options).map { ("attribute", "\($0.name)=\($0.value)") }
        guard !attributes.isEmpty || !options.has("attributes") else { throw options.fail("--attributes is empty") }
        return [
            ("destination", options.string("destination")), ("madeBy", options.string("made-by")),
            ("tenant", options.string("tenant")), ("after", options.string("after")),
        ] + attributes
    }

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla job list", summary: "Lists jobs, oldest first.",
            options: [
                .value(
                    "status", "STATUS", "only " + JobStatus.allCases.map(\.rawValue).joined(separator: ", ") + " ones"),
                .flag("recurring", "list recurring jobs instead of their occurrences"),
                .value("limit", "N", "maximum number of results (default: \(HTTPAPI.listLimitDefault))"),
                .value("after", "PLACE", "pagination cursor from the previous page"),
            ] + filter + [APIClient.option, SharedOptions.json])
    ) { options in
        _ = try options.number("limit", in: 1...HTTPAPI.listLimitMax)
        let more = [
            ("status", options.string("status")), ("limit", options.string("limit")),
            ("recurring", options.has("recurring") ? "1" : nil),
        ]
        let value = try APIClient(options).get("/v1/jobs", query: try query(options) + more)
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.write(table(value)) }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static let describe = Subcommand(
        description: CommandDescription(
            "flotilla job describe", summary: "Shows a job and its attempts.", arguments: ["ID"],
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        show(try APIClient(options).get(path(options)), options)
    }

    private static let retry = Subcommand(
        description: CommandDescription(
            "flotilla job retry",
            summary: "Retries a dead-lettered job. With --all, it retries every one that matches the filter.",
            arguments: ["[ID]"],
            options: [.flag("all", "retry all dead-lettered jobs that match the filter")] + filter
                + [APIClient.option, SharedOptions.json])
    ) { options in
        guard options.arguments.isEmpty == options.has("all") else {
            throw options.fail("specify either a job ID or --all")
        }
        let client = APIClient(options)
        guard options.has("all") else {
            guard try query(options).allSatisfy({ $0.1 == nil }) else { throw options.fail("a filter requires --all") }
            return show(try APIClient.parse(try client.send("POST", path(options) + "/retry").body), options)
        }
        var count: Int64 = 0
        var after: String?
        var unavailable: Set<String> = []
        repeat {
            let query = try query(options).filter { $0.0 != "after" } + [("after", after)]
            let answer = try APIClient.parse(try client.send("POST", "/v1/jobs/retry", query: query).body)
            if case .integer(let retried)? = answer["retried"] { count += retried }
            unavailable.formUnion(answer.unavailableParts)
            after = answer["next"]?.text
        } while after != nil
        if options.has("json") {
            Terminal.writeJSON(JSONValue.object(["retried": .integer(count)], unavailable: unavailable.sorted()))
        } else {
            Terminal.writeLine("Retrying \(count) jobs.")
        }
        try CommandError.requireComplete(unavailable.sorted())
    }

    private static let trigger = Subcommand(
        description: CommandDescription(
            "flotilla job trigger", summary: "Creates an occurrence of a recurring job now.", arguments: ["ID"],
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        show(try APIClient.parse(try APIClient(options).send("POST", path(options) + "/trigger").body), options)
    }

    private static let delete = Subcommand(
        description: CommandDescription(
            "flotilla job delete", summary: "Deletes a job, and cancels it if it is unfinished.", arguments: ["ID"],
            options: [APIClient.option])
    ) { options in
        _ = try APIClient(options).send("DELETE", path(options))
        Terminal.writeLine("Deleted \(options.arguments[0]).")
    }

    private static func change(_ verb: String, _ summary: String) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla job \(verb)", summary: summary, arguments: ["ID"],
                options: [
                    .value("reason", "TEXT", "a reason, which is stored with the job"), APIClient.option,
                    SharedOptions.json,
                ])
        ) { options in
            let body = options.string("reason").map { ["reason": JSONValue.string($0)] } ?? [:]
            let answer = try APIClient(options).send("POST", path(options) + "/\(verb)", body: JSONText(.object(body)))
            show(try APIClient.parse(answer.body), options)
        }
    }

    private static let destinations = Subcommand(
        description: CommandDescription(
            "flotilla job destinations", summary: "Shows the state of each job destination on one node.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/job-destinations")
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.write(table(ofDestinations: value)) }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static func table(ofDestinations value: JSONValue) -> String {
        var table = TextTable(["DESTINATION", "STATE", "FAILURES", "RUNNING", "WAITING"], rightAligned: [2, 3, 4])
        for destination in value["destinations"]?.elements ?? [] {
            let isDown = destination["down"] == .bool(true)
            table.add([
                destination["destination"]?.cell ?? "",
                isDown ? "down, retry in \(destination["triesInSeconds"]?.cell ?? "0") s" : "up",
                destination["failures"]?.cell ?? "", destination["running"]?.cell ?? "",
                destination["waiting"]?.cell ?? "",
            ])
        }
        return table.text
    }

    // MARK: Parts

    static func path(_ options: ParsedOptions) -> String {
        "/v1/jobs/" + PercentEncoding.encode(options.arguments[0])
    }

    static func show(_ job: JSONValue, _ options: ParsedOptions) {
        if options.has("json") { Terminal.writeJSON(job) } else { Terminal.write(text(of: job)) }
    }

    package static func table(_ page: JSONValue) -> String {
        var table = TextTable(["ID", "STATUS", "DUE", "URL"])
        for job in page["jobs"]?.elements ?? [] {
            table.add(["id", "status", "due", "url"].map { job[$0]?.cell ?? "" })
        }
        return table.text + (page["next"]?.text.map { "More: --after \($0)\n" } ?? "")
    }

    package static func text(of job: JSONValue) -> String {
        var facts = TextTable(["", ""])
        for (label, name) in [
            ("id", "id"), ("status", "status"), ("url", "url"), ("cron", "cron"), ("time zone", "timeZone"),
            ("every", "every"), ("from", "from"), ("until", "until"), ("overlap", "overlap"), ("catch-up", "catchUp"),
            ("due", "due"), ("created", "createdAt"), ("ended", "finishedAt"),
            ("next attempt", "nextAttemptAt"), ("problem", "problem"), ("reason", "reason"), ("made", "made"),
            ("skipped", "skipped"), ("queued", "queued"),
        ] where job[name] != nil {
            facts.add([label, job[name]?.cell ?? ""])
        }
        for id in job["recent"]?.elements ?? [] { facts.add(["made", id.cell]) }
        let attempts = job["attempts"]?.elements ?? []
        guard !attempts.isEmpty else { return facts.text }
        var table = TextTable(["ATTEMPT", "MS", "NODE", "STATUS", "ANSWER"], rightAligned: [1, 2])
        for attempt in attempts {
            let answer =
                attempt["sameAnswer"] == true ? "(the same)" : attempt["answer"]?.cell ?? attempt["error"]?.cell
            let line = (answer ?? "").split(whereSeparator: \.isNewline).joined(separator: " ")
            table.add(
                ["time", "milliseconds", "node", "status"].map { attempt[$0]?.cell ?? "" }
                    + [line.count > 60 ? line.prefix(59) + "…" : line])
        }
        return facts.text + "\n" + table.text
    }
}
