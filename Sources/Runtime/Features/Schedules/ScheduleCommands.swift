package import FlotillaAPI
import FlotillaIO
package import FlotillaValues

/// `flotilla schedule`: workflows that are started at certain times.
package enum ScheduleCommands {
    package static let all =
        [create, replace, list, describe, delete, backfill]
        + [
            ("pause", "Pauses a schedule until it is resumed."),
            ("resume", "Resumes a paused schedule. The times of the pause are skipped."),
            ("trigger", "Fires a schedule now."),
        ].map(change)

    private static let timing: [CommandDescription.Option] =
        [
            .value("cron", "EXPRESSION", "cron expression (minute hour day month weekday), such as '30 6 * * 1-5'"),
            .value("time-zone", "NAME", "time zone of --cron, such as Europe/Berlin (default: UTC)").alias("timezone"),
            .value("every", "DURATION", "instead of --cron: the interval between firings, such as 90s or 12h"),
            .value("version", "N", "workflow version (default: the newest at each firing)"),
            .value("input", "JSON|@FILE|-", "the input of each workflow (default: null)"),
            SharedOptions.attributes("search attributes of each workflow"),
            .value(
                "overlap", "POLICY",
                "what to do if the previous workflow is still running: skip, queue, cancel or allow"),
            .value("jitter", "DURATION", "delay each firing by a random time up to this"),
            .value("catch-up", "DURATION", "skip firings that are later than this (default: 1h)"),
        ] + StartOptionFlags.all

    private static let create = command(
        "create", "Creates a schedule that starts a workflow by cron or at an interval.", ["NAME", "TYPE"],
        timing + [.flag("paused", "create the schedule in the paused state")]
    ) { options in
        var body = try schedule(options)
        body["name"] = .string(options.arguments[0])
        if options.has("paused") { body["paused"] = .bool(true) }
        return try APIClient.parse(
            try APIClient(options).send("POST", "/v1/schedules", body: withInput(body, options)).body)
    }

    private static let replace = command(
        "replace", "Replaces a schedule's timing and workflow.", ["NAME", "TYPE"], timing
    ) { options in
        try APIClient.parse(
            try APIClient(options).send("PUT", path(options), body: withInput(schedule(options), options)).body)
    }

    private static let describe = command("describe", "Shows a schedule and its recent firings.", ["NAME"], []) {
        options in
        try APIClient(options).get(path(options))
    }

    private static let backfill = command(
        "backfill", "Fires a schedule for a time range.", ["NAME"],
        [
            .value("from", "TIME", "start of the range, such as 2026-11-22T08:00:00Z (required)"),
            .value("to", "TIME", "end of the range, exclusive (required)"),
        ]
    ) { options in
        var body: [String: JSONValue] = [:]
        for name in ["from", "to"] {
            guard let moment = options.string(name) else { throw options.fail("--\(name) is missing: a timestamp") }
            body[name] = .string(moment)
        }
        return try APIClient.parse(
            try APIClient(options).send("POST", path(options) + "/backfill", body: JSONText(.object(body))).body)
    }

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla schedule list", summary: "Lists schedules.", options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/schedules")
        if options.has("json") { Terminal.writeJSON(value) } else { Terminal.write(table(value)) }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static func table(_ value: JSONValue) -> String {
        var table = TextTable(["NAME", "WORKFLOW", "WHEN", "NEXT", "FIRED", "SKIPPED"], rightAligned: [4, 5])
        for schedule in value["schedules"]?.elements ?? [] {
            let idle =
                schedule["problem"]?.text?.hasPrefix(Schedule.timeZoneProblemPrefix) == true ? "unknown" : "never"
            table.add([
                schedule["name"]?.cell ?? "", schedule["workflow"]?.cell ?? "", timing(of: schedule),
                schedule["paused"] == .bool(true) ? "paused" : schedule["next"]?.elements.first?.cell ?? idle,
                schedule["fired"]?.cell ?? "", schedule["skipped"]?.cell ?? "",
            ])
        }
        return table.text
    }

    private static let delete = Subcommand(
        description: CommandDescription(
            "flotilla schedule delete", summary: "Deletes a schedule. Workflows that it started keep running.",
            arguments: ["NAME"],
            options: [APIClient.option])
    ) { options in
        _ = try APIClient(options).send("DELETE", path(options))
        Terminal.writeLine("Deleted \(options.arguments[0]).")
    }

    private static func change(_ verb: String, _ summary: String) -> Subcommand {
        let note = CommandDescription.Option.value("reason", "TEXT", "a reason, which is stored with the schedule")
            .alias("note")
        return command(verb, summary, ["NAME"], verb == "pause" ? [note] : []) { options in
            let body = options.string("reason").map { ["note": JSONValue.string($0)] } ?? [:]
            return try APIClient.parse(
                try APIClient(options).send("POST", path(options) + "/\(verb)", body: JSONText(.object(body))).body)
        }
    }

    // MARK: Parts

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/schedules/" + PercentEncoding.encode(options.arguments[0])
    }

    /// A command that shows the schedule as it then is.
    private static func command(
        _ verb: String, _ summary: String, _ arguments: [String], _ options: [CommandDescription.Option],
        _ body: @escaping @Sendable (ParsedOptions) throws -> JSONValue
    ) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla schedule \(verb)", summary: summary, arguments: arguments,
                options: options + [APIClient.option, SharedOptions.json])
        ) { options in
            let value = try body(options)
            if options.has("json") {
                Terminal.writeJSON(value)
            } else {
                Terminal.write(text(of: value))
            }
        }
    }

    /// Adds the input as it was typed, so that `1.0` and the order of keys reach the workflow.
    private static func withInput(_ body: [String: JSONValue], _ options: ParsedOptions) throws -> JSONText {
        let input = try SharedOptions.input(options)
        do { _ = try input.value } catch { throw options.fail("--input: \(error.message)") }
        return .object(body, ["input": input])
    }

    private static func schedule(_ options: ParsedOptions) throws -> [String: JSONValue] {
        var body: [String: JSONValue] = ["workflow": .string(options.arguments[1])]
        body["options"] = try StartOptionFlags.value(options)
        body["cron"] = options.string("cron").map(JSONValue.string)
        body["timeZone"] = options.string("time-zone").map(JSONValue.string)
        body["overlap"] = options.string("overlap").map(JSONValue.string)
        for (name, member) in [
            ("every", "everySeconds"), ("jitter", "jitterSeconds"), ("catch-up", "catchUpSeconds"),
        ] {
            guard let text = options.string(name) else { continue }
            options.warnOfCapitalMinutes(in: name)
            guard let seconds = DurationText.wholeSeconds(text) else {
                throw options.fail("--\(name) \(text): expected whole seconds, such as 90, 90s, 15m or 12h")
            }
            body[member] = .integer(seconds)
        }
        let overlap = options.string("overlap")
        if overlap == "cancel" || overlap == "allow" && options.string("debounce-max") == nil,
            let every = options.string("every").flatMap({ DurationText.wholeSeconds($0) }),
            let debounce = options.string("debounce").flatMap({ DurationText.wholeSeconds($0) }), debounce >= every
        {
            Terminal.writeLine(
                "warning: --debounce is at least --every, so each run is cancelled before it starts", to: .error)
        }
        if let version = try options.number("version", in: 1...UInt32.max) {
            body["version"] = .integer(Int64(version))
        }
        let attributes = try SharedOptions.attributes(options).map { ($0.name, JSONValue.string($0.value)) }
        if !attributes.isEmpty { body["attributes"] = .object(Dictionary(attributes) { $1 }) }
        return body
    }

    private static func timing(of schedule: JSONValue) -> String {
        guard let cron = schedule["cron"]?.text else { return "every \(schedule["everySeconds"]?.cell ?? "") s" }
        return "\(cron) (\(schedule["timeZone"]?.cell ?? ""))"
    }

    package static func text(of schedule: JSONValue) -> String {
        var facts = TextTable(["", ""])
        facts.add(["name", schedule["name"]?.cell ?? ""])
        facts.add(["workflow", schedule["workflow"]?.cell ?? ""])
        facts.add(["when", timing(of: schedule)])
        for (label, name) in [
            ("overlap", "overlap"), ("options", "options"), ("paused", "paused"), ("note", "note"),
            ("running", "running"),
            ("queued", "queued"), ("fired", "fired"), ("skipped", "skipped"), ("problem", "problem"),
        ] where schedule[name] != nil {
            facts.add([label, schedule[name]?.cell ?? ""])
        }
        for next in schedule["next"]?.elements ?? [] { facts.add(["next", next.cell]) }
        for firing in schedule["recent"]?.elements ?? [] { facts.add(["fired", firing["workflow"]?.cell ?? ""]) }
        return facts.text
    }
}
