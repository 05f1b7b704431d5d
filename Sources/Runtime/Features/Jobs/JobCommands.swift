package import FlotillaAPI
import FlotillaIO
package import FlotillaValues

/// `flotilla job`: HTTP requests that are sent at certain times until they are answered.
package enum JobCommands {
    package static let all =
        [create, list, describe, retry, delete, destinations]
        + [
            ("cancel", "Cancels a job that has not been delivered."), ("pause", "Pauses a job until it is resumed."),
            ("resume", "Resumes a paused job."),
        ].map(change)

    private static let create = Subcommand(
        description: CommandDescription(
            "flotilla job create",
            summary: "Schedules a one-time or recurring HTTP request, with retries.",
            options: [
                .value("url", "URL", "the URL to call (required)"),
                .value("id", "ID", "job ID, which makes the creation idempotent (default: generated)"),
                .value("method", "METHOD", "HTTP method (default: POST)").under("Request"),
                .value("body", "TEXT|@FILE|-", "request body, sent unchanged, except that JSON is converted to UTF-8")
                    .under("Request"),
                .value(
                    "headers", "JSON|@FILE|-",
                    "request headers as an object of strings; their values are never shown again"
                ).under("Request"),
                .value(
                    "secrets", "WHSEC,...|@FILE", "Standard Webhooks signing secret, or two during a rotation"
                ).under("Request"),
                .value("at", "TIME", "due time, such as 2026-12-24T18:00:00+01:00 (default: now)").under("Timing"),
                .value("delay", "DURATION", "instead of --at: delay from now, such as 90s or 12h").under("Timing"),
                .value(
                    "cron", "EXPRESSION",
                    "recur by a cron expression (minute hour day month weekday), such as '0 9 * * mon-fri'"
                ).under("Timing"),
                .value("time-zone", "NAME", "time zone of --cron, such as Europe/Berlin (default: UTC)").under("Timing")
                    .alias("timezone"),
                .value("every", "DURATION", "instead of --cron: recur at this interval").under("Timing"),
                .value("until", "TIME", "with --cron or --every: stop recurring after this time").under("Timing"),
                .value("after", "ID,...", "wait until these jobs are delivered").under("Timing"),
                .value("priority", "0-3", "delivery priority when there is a backlog (default: 1)").under("Delivery"),
                .value("tenant", "NAME", "tenant; a backlog is delivered round-robin across tenants").under("Delivery"),
                .value("attempts", "N", "maximum number of attempts (default: 12, over about a day)").under("Delivery"),
                .value("timeout", "DURATION", "timeout of each request (default: 30s)").under("Delivery"),
                .value("redirects", "N", "maximum number of redirects to follow (default: 0)").under("Delivery"),
                SharedOptions.attributes("search attributes"), APIClient.option, SharedOptions.json,
            ])
    ) { options in
        guard let url = options.string("url") else { throw options.fail("--url is missing") }
        var body: [String: JSONValue] = ["url": .string(url)]
        for (option, member) in [
            ("id", "id"), ("method", "method"), ("at", "at"), ("delay", "delay"), ("cron", "cron"),
            ("time-zone", "timeZone"), ("every", "every"), ("until", "until"), ("tenant", "tenant"),
            ("timeout", "timeout"),
        ] {
            body[member] = options.string(option).map(JSONValue.string)
        }
        body["priority"] = try options.number("priority", in: 0...3).map { (number: Int64) in .integer(number) }
        body["attempts"] = try options.number("attempts", in: 1...100).map { (number: Int64) in .integer(number) }
        body["redirects"] = try options.number("redirects", in: 0...10).map { (number: Int64) in .integer(number) }
        body["after"] = options.string("after").map { .array($0.split(separator: ",").map { .string(String($0)) }) }
        let attributes = try SharedOptions.attributes(options).map { ($0.name, JSONValue.string($0.value)) }
        if !attributes.isEmpty { body["attributes"] = .object(Dictionary(attributes) { $1 }) }
        try addContent(options, to: &body)
        let answer = try APIClient(options).send("POST", "/v1/jobs", body: JSONText(.object(body)))
        show(try APIClient.parse(answer.body), options)
    }

    /// What may be long, or a secret: the process's arguments show none of it from here on.
    private static func addContent(_ options: ParsedOptions, to body: inout [String: JSONValue]) throws {
        for name in ["headers", "secrets"] {
            if let text = options.string(name), !text.hasPrefix("@") { ProcessArguments.hide(text) }
        }
        if options.has("headers") { body["headers"] = try SharedOptions.value(options, "headers") }
        if let text = options.string("secrets") {
            let secrets = text.hasPrefix("@") ? try InputFile.readText(String(text.dropFirst())) : Array(text.utf8)
            let words = String(decoding: secrets, as: UTF8.self).split { $0 == "," || $0.isWhitespace }
            body["secrets"] = .array(words.map { .string(String($0)) })
        }
        guard let text = options.string("body") else { return }
        var bytes =
            text == "-"
            ? try InputFile.read("/dev/stdin")
            : text.hasPrefix("@") ? try InputFile.read(String(text.dropFirst())) : Array(text.utf8)
        // JSON travels as UTF-8 without a byte-order mark (RFC 8259, 8.1), however an editor has saved it.
        if let text = InputFile.text(of: bytes), text != bytes, (try? JSONText(parsing: text)) != nil { bytes = text }
        if let text = String(validating: bytes, as: UTF8.self) {
            body["text"] = .string(text)
        } else {
            body["base64"] = .string(Base64Text.encode(bytes))
        }
    }

    private static let filter: [CommandDescription.Option] = [
        .value("destination", "URL", "only jobs for this scheme, host and port, such as https://shop.example"),
        .value("made-by", "ID", "only the occurrences of this recurring job"),
        .value("tenant", "NAME", "only jobs of this tenant"),
        SharedOptions.attributes("only those with all of these attributes"),
    ]

    private static func query(_ options: ParsedOptions) throws -> [(String, String?)] {
        [
            ("destination", options.string("destination")), ("madeBy", options.string("made-by")),
            ("tenant", options.string("tenant")), ("after", options.string("after")),
        ] + (try SharedOptions.attributes(options).map { ("attribute", "\($0.name)=\($0.value)") })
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
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        Terminal.write(table(value))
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
            return show(try APIClient.parse(try client.send("POST", path(options) + "/retry").body), options)
        }
        var count: Int64 = 0
        var after: String?
        repeat {
            let query = try query(options).filter { $0.0 != "after" } + [("after", after)]
            let answer = try APIClient.parse(try client.send("POST", "/v1/jobs/retry", query: query).body)
            if case .integer(let retried)? = answer["retried"] { count += retried }
            after = answer["next"]?.text
        } while after != nil
        if options.has("json") { return Terminal.writeJSON(JSONValue.object(["retried": .integer(count)])) }
        Terminal.writeLine("Retrying \(count) jobs.")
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
        guard !options.has("json") else { return Terminal.writeJSON(value) }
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
        Terminal.write(table.text)
    }

    // MARK: Parts

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/jobs/" + PercentEncoding.encode(options.arguments[0])
    }

    private static func show(_ job: JSONValue, _ options: ParsedOptions) {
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
            ("every", "every"), ("until", "until"), ("due", "due"), ("created", "createdAt"), ("ended", "finishedAt"),
            ("next attempt", "nextAttemptAt"), ("problem", "problem"), ("made", "made"),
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
