import FlotillaAPI
import FlotillaIO
import FlotillaValues

// The commands that say what a job sends, and when.

extension JobCommands {
    static let create = Subcommand(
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
                .value("from", "TIME", "with --cron or --every: start recurring at this time").under("Timing"),
                .value("until", "TIME", "with --cron or --every: stop recurring after this time").under("Timing"),
                .value(
                    "overlap", "POLICY",
                    "if the previous occurrence is still open: allow (the default), skip, queue or cancel"
                ).under("Timing"),
                .value("catch-up", "DURATION", "skip occurrences that are later than this (default: 1h)").under(
                    "Timing"),
                .value("after", "ID,...", "wait until these jobs are delivered").under("Timing"),
                .value("priority", "0-3", "delivery priority when there is a backlog (default: 1)").under("Delivery"),
                .value("tenant", "NAME", "tenant; a backlog is delivered round-robin across tenants").under("Delivery"),
                .value("attempts", "N", "maximum number of attempts (default: 12, over about a day)").under("Delivery"),
                .value("timeout", "DURATION", "timeout of each request (default: 30s)").under("Delivery"),
                .value("redirects", "N", "maximum number of redirects to follow (default: 0)").under("Delivery"),
                SharedOptions.attributes("search attributes"), APIClient.option, SharedOptions.json,
            ])
    ) { options in
        guard options.has("url") else { throw options.fail("--url is missing") }
        try send("POST", "/v1/jobs", options)
    }

    private static let requestChanges: [CommandDescription.Option] = [
        .value("url", "URL", "the new URL"),
        .value("headers", "JSON|@FILE|-", "headers to add or replace, as an object of strings"),
        .value("remove-headers", "NAME,...", "headers to remove"),
        .value("secrets", "WHSEC,...|@FILE", "the new signing secret, or two during a rotation"),
        .flag("no-secrets", "stop signing the requests"),
        .value("priority", "0-3", "delivery priority when there is a backlog"),
        .value("attempts", "N", "maximum number of attempts"),
        .value("timeout", "DURATION", "timeout of each request"),
        .value("redirects", "N", "maximum number of redirects to follow"),
        .value("at", "TIME", "the new due time of a one-time job"),
        .value("delay", "DURATION", "instead of --at: delay from now"), APIClient.option, SharedOptions.json,
    ]

    static let update = Subcommand(
        description: CommandDescription(
            "flotilla job update", summary: "Changes a job's URL, headers, secrets, limits or times.",
            arguments: ["ID"],
            options: requestChanges
                + [
                    .value("cron", "EXPRESSION", "the new cron expression"),
                    .value("time-zone", "NAME", "the new time zone of the cron expression"),
                    .value("every", "DURATION", "instead of --cron: the new interval"),
                    .value("from", "TIME", "start recurring at this time"),
                    .value("until", "TIME|never", "stop recurring after this time"),
                    .value(
                        "overlap", "POLICY", "if the previous occurrence is still open: allow, skip, queue or cancel"),
                    .value("catch-up", "DURATION", "skip occurrences that are later than this"),
                ].under("Recurring jobs"))
    ) { try send("PATCH", path($0), $0) }

    static let redeliver = Subcommand(
        description: CommandDescription(
            "flotilla job redeliver", summary: "Sends a delivered or dead-lettered job again, optionally with changes.",
            arguments: ["ID"], options: requestChanges)
    ) { try send("POST", path($0) + "/redeliver", $0) }

    /// Sends the options that were given as the members of a job.
    private static func send(_ method: String, _ path: String, _ options: ParsedOptions) throws {
        var body: [String: JSONValue] = [:]
        for name in [
            "url", "id", "method", "at", "delay", "cron", "every", "from", "until", "overlap", "tenant", "timeout",
        ] {
            body[name] = options.string(name).map(JSONValue.string)
        }
        body["timeZone"] = options.string("time-zone").map(JSONValue.string)
        body["catchUp"] = options.string("catch-up").map(JSONValue.string)
        body["priority"] = try options.number("priority", in: 0...3).map { (number: Int64) in .integer(number) }
        body["attempts"] = try options.number("attempts", in: 1...100).map { (number: Int64) in .integer(number) }
        body["redirects"] = try options.number("redirects", in: 0...10).map { (number: Int64) in .integer(number) }
        body["after"] = try list("after", options)
        body["removeHeaders"] = try list("remove-headers", options)
        let attributes = try SharedOptions.attributes(options).map { ($0.name, JSONValue.string($0.value)) }
        if !attributes.isEmpty { body["attributes"] = .object(Dictionary(attributes) { $1 }) }
        try addContent(options, to: &body)
        if options.has("no-secrets") {
            guard body["secrets"] == nil else {
                throw options.fail("--secrets and --no-secrets are mutually exclusive")
            }
            body["secrets"] = .array([])
        }
        let answer = try APIClient(options).send(method, path, body: JSONText(.object(body)))
        show(try APIClient.parse(answer.body), options)
    }

    /// An empty entry is usually an unset variable, and must not drop a dependency.
    private static func list(_ name: String, _ options: ParsedOptions) throws -> JSONValue? {
        guard let words = options.string(name)?.split(separator: ",", omittingEmptySubsequences: false) else {
            return nil
        }
        guard !words.contains("") else { throw options.fail("--\(name) has an empty entry") }
        return .array(words.map { .string(String($0)) })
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
            guard !words.isEmpty else { throw options.fail("--secrets is empty") }
            body["secrets"] = .array(words.map { .string(String($0)) })
        }
        guard let text = options.string("body") else { return }
        var bytes =
            text == "-"
            ? try InputFile.read("/dev/stdin")
            : text.hasPrefix("@") ? try InputFile.read(String(text.dropFirst())) : Array(text.utf8)
        // JSON travels as UTF-8 without a byte-order mark (RFC 8259, 8.1), however an editor has saved it.
        if let text = InputFile.text(of: bytes), text != bytes, RawJSON(text) != nil { bytes = text }
        if let text = String(validating: bytes, as: UTF8.self) {
            body["text"] = .string(text)
        } else {
            body["base64"] = .string(Base64Text.encode(bytes))
        }
    }
}
