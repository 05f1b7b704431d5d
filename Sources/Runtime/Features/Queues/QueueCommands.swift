import FlotillaAPI
import FlotillaIO
import FlotillaValues

/// `flotilla queue`: limits on how many workflows run at a time.
enum QueueCommands {
    static let all = [set, list, describe, delete, requeue]

    private static let set = Subcommand(
        description: CommandDescription(
            "flotilla queue set", summary: "Creates a workflow queue, or replaces all of its limits.",
            arguments: ["NAME"],
            options: [
                .value("concurrency", "N", "maximum number of runs at a time; 0 holds the queue (default: no limit)"),
                .value("per-key", "N", "maximum number of runs at a time for each key (default: no limit)"),
                .value("rate", "N/PERIOD", "maximum rate of starts, such as 100/m or 5/10s (default: no limit)"),
                APIClient.option, SharedOptions.json,
            ])
    ) { options in
        let most = Int64(WorkflowQueueLimits.countMax)
        var body: [String: JSONValue] = [:]
        body["concurrency"] = try options.number("concurrency", in: 0...most).map(JSONValue.integer)
        body["perKey"] = try options.number("per-key", in: 1...most).map(JSONValue.integer)
        if let rate = options.string("rate") {
            guard WorkflowQueueLimits.Rate(rate) != nil else {
                throw options.fail("--rate \(rate): expected a rate such as 10/s, 100/m or 5/10s")
            }
            body["rate"] = .string(rate)
        }
        let queue = try APIClient.parse(
            try APIClient(options).send("PUT", path(options), body: JSONText(.object(body))).body)
        show(queue, rows: [queue], options)
    }

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla queue list", summary: "Lists workflow queues.", options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/workflow-queues")
        show(value, rows: value["queues"]?.elements ?? [], options)
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static let describe = Subcommand(
        description: CommandDescription(
            "flotilla queue describe", summary: "Shows a workflow queue's limits and counts.", arguments: ["NAME"],
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let queue = try APIClient(options).get(path(options))
        show(queue, rows: [queue], options)
    }

    private static let delete = Subcommand(
        description: CommandDescription(
            "flotilla queue delete", summary: "Deletes a workflow queue that has no open runs.", arguments: ["NAME"],
            options: [
                .flag("force", "delete it despite open runs; queued ones wait until it is set again"), APIClient.option,
            ])
    ) { options in
        _ = try APIClient(options).send("DELETE", path(options), query: [("force", options.has("force") ? "1" : nil)])
        Terminal.writeLine("Deleted \(options.arguments[0]).")
    }

    private static let requeue = Subcommand(
        description: CommandDescription(
            "flotilla workflow requeue", summary: "Changes the priority or the delay of a queued run.",
            arguments: ["ID"],
            options: [
                .value("priority", "N", "order within the key, from -1000 to 1000, highest first"),
                .value("delay", "DURATION", "wait this long from now on; 0s ends a delay"), APIClient.option,
                SharedOptions.json,
            ])
    ) { options in
        var body: [String: JSONValue] = [:]
        body["priority"] = try options.number("priority", in: StartOptions.priorities).map {
            JSONValue.integer(Int64($0))
        }
        options.warnOfCapitalMinutes(in: "delay")
        body["delay"] = options.string("delay").map(JSONValue.string)
        guard !body.isEmpty else { throw options.fail("give --priority or --delay") }
        let path = "/v1/workflows/\(PercentEncoding.encode(options.arguments[0]))/requeue"
        let run = try APIClient.parse(try APIClient(options).send("POST", path, body: JSONText(.object(body))).body)
        guard !options.has("json") else { return Terminal.writeJSON(run) }
        Terminal.writeLine("Requeued \(options.arguments[0]).".printable)
    }

    private static func path(_ options: ParsedOptions) -> String {
        "/v1/workflow-queues/" + PercentEncoding.encode(options.arguments[0])
    }

    private static func show(_ value: JSONValue, rows: [JSONValue], _ options: ParsedOptions) {
        guard !options.has("json") else { return Terminal.writeJSON(value) }
        var table = TextTable(
            ["NAME", "CONCURRENCY", "PER KEY", "RATE", "RUNNING", "QUEUED", "DELAYED", "MOVING"],
            rightAligned: [1, 2, 3, 4, 5, 6, 7])
        let members = ["name", "concurrency", "perKey", "rate", "running", "queued", "delayed", "moving"]
        for queue in rows { table.add(members.map { queue[$0]?.cell ?? "-" }) }
        Terminal.write(table.text)
    }
}
