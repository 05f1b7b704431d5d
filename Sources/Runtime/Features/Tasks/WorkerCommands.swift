import FlotillaAPI
import FlotillaFleet
import FlotillaIO
import FlotillaValues

/// `flotilla worker`: processes that do tasks for workflows.
enum WorkerCommands {
    static let all = [list, limit]

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla worker list", summary: "Lists workers and the backlog of each queue.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/workers")
        if options.has("json") { Terminal.writeJSON(value) } else { writeTables(value) }
        let missing = (value["unreachableNodes"]?.elements ?? []).map(\.cell).joined(separator: ", ")
        guard missing.isEmpty else { throw CommandError("the list may be incomplete: node \(missing) did not answer") }
    }

    private static func writeTables(_ value: JSONValue) {
        let hasBuilds = value["workers"]?.elements.contains { $0["build"]?.text != nil } == true
        var workers = TextTable(
            ["NAME", "QUEUE", "TASKS", "RUNNING", "FREE", "STATUS"] + (hasBuilds ? ["BUILD"] : []),
            rightAligned: [3, 4])
        for worker in value["workers"]?.elements ?? [] {
            let cells: [String] = [
                worker["name"]?.cell ?? "", worker["queue"]?.cell ?? "",
                (worker["tasks"]?.elements ?? []).map(\.cell).joined(separator: ","), worker["running"]?.cell ?? "",
                worker["free"]?.cell ?? "", worker["status"]?.cell ?? "",
            ]
            workers.add(cells + (hasBuilds ? [worker["build"]?.text ?? ""] : []))
        }
        Terminal.write(workers.text)
        let queues = value["queues"]?.elements ?? []
        guard !queues.isEmpty else { return }
        var lengths = TextTable(["QUEUE", "WAITING", "CONCURRENCY", "PER SECOND"], rightAligned: [1, 2, 3])
        for queue in queues {
            lengths.add(["name", "waiting", "concurrency", "rate"].map { queue[$0]?.cell ?? "" })
        }
        Terminal.write("\n" + lengths.text)
    }

    private static let limit = Subcommand(
        description: CommandDescription(
            "flotilla worker limit",
            summary: "Sets a queue's fleet-wide concurrency limit and rate limit.",
            arguments: ["QUEUE"],
            options: [
                .value("concurrency", "N", "maximum number of concurrent tasks (default: no limit)"),
                .value("rate", "N", "maximum number of tasks started per second, such as 0.5 (default: no limit)"),
                .flag("none", "remove the queue's limits"), APIClient.option,
            ])
    ) { options in
        var body: [String: JSONValue] = [:]
        if let concurrency = try options.number("concurrency", in: QueueLimits.concurrencies) {
            body["concurrency"] = .integer(Int64(concurrency))
        }
        if let text = options.string("rate") {
            guard let rate = Double(text), QueueLimits.rates.contains(rate) else {
                throw options.fail("--rate \(text): expected a number of tasks per second, such as 0.5")
            }
            body["rate"] = .number(rate)
        }
        guard body.isEmpty == options.has("none") else {
            throw options.fail("specify --concurrency, --rate or both, or else --none")
        }
        _ = try APIClient(options).send(
            "PUT", "/v1/queues/" + PercentEncoding.encode(options.arguments[0]), body: JSONText(.object(body)))
    }
}
