package import FlotillaAPI
package import FlotillaIO
import FlotillaRuns
import FlotillaValues

/// `flotilla bulk`: inspects and controls the operations that `--all` has started.
package enum BulkCommands {
    static let all = [list, describe] + controls.map(control)

    static let controls: [(WorkflowAction, String)] = [
        (.cancel, "Cancels a bulk operation. The changes that it has made stay."),
        (.pause, "Pauses a bulk operation until it is resumed."), (.resume, "Resumes a paused bulk operation."),
    ]

    /// What a command takes beside `--all` and its filter.
    package static let options: [CommandDescription.Option] = [
        .flag("yes", "do not ask for confirmation"), .flag("dry-run", "show the count and change nothing"),
        .value("rate", "N", "maximum number of changes per second (default: \(BulkRequest.rateDefault))"),
        .flag("detach", "start the operation and do not wait for it"),
    ]

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla bulk list", summary: "Lists bulk operations, newest first.",
            options: [
                .value("limit", "N", "maximum number of results (default: \(HTTPAPI.listLimitDefault))"),
                .value("after", "PLACE", "pagination cursor from the previous page"), APIClient.option,
                SharedOptions.json,
            ])
    ) { options in
        _ = try options.number("limit", in: 1...HTTPAPI.listLimitMax)
        let page = try APIClient(options).get(
            "/v1/bulk-operations", query: ["limit", "after"].map { ($0, options.string($0)) })
        let names = ["id", "action", "subject", "status", "total", "done", "skipped", "failed", "selection"]
        var table = TextTable(names.map { $0.uppercased() }, rightAligned: [4, 5, 6, 7])
        for operation in page["operations"]?.elements ?? [] { table.add(names.map { operation[$0]?.cell ?? "" }) }
        if options.has("json") {
            Terminal.writeJSON(page)
        } else {
            Terminal.write(table.text + (page["next"]?.text.map { "More: --after \($0)\n" } ?? ""))
        }
        try CommandError.requireComplete(page.unavailableParts)
    }

    private static let describe = Subcommand(
        description: CommandDescription(
            "flotilla bulk describe", summary: "Shows a bulk operation and its progress.", arguments: ["ID"],
            options: [.flag("wait", "wait until the operation has ended"), APIClient.option, SharedOptions.json])
    ) { options in
        let id = options.arguments[0]
        if options.has("wait") { return try follow(id, options) }
        show(try APIClient(options).get(path(id)), options)
    }

    private static func control(_ action: WorkflowAction, _ summary: String) -> Subcommand {
        Subcommand(
            description: CommandDescription(
                "flotilla bulk \(action)", summary: summary, arguments: ["ID"],
                options: [APIClient.option, SharedOptions.json])
        ) { options in
            let id = options.arguments[0]
            guard !id.isEmpty else { throw options.fail("the ID is empty") }
            show(try APIClient.parse(try APIClient(options).send("POST", path(id) + "/\(action)").body), options)
        }
    }

    /// Names the open operations that would undo a stop. A stop does not select the paused and failed runs that they
    /// have yet to reach.
    package static func warnOfRestarts(_ client: APIClient) {
        // An outage of the list must neither prevent nor delay the stop.
        var client = client
        client.timeLimit = .seconds(3)
        let page = try? client.get("/v1/bulk-operations", query: [("limit", "\(HTTPAPI.listLimitMax)")])
        if page?.unavailableParts.isEmpty != true {
            Terminal.writeLine(
                "warning: an open resume or retry could undo this; check 'flotilla bulk list'", to: .error)
        }
        for operation in page?["operations"]?.elements ?? [] where operation["finishedAt"] == nil {
            func cell(_ name: String) -> String { operation[name]?.cell ?? "" }
            guard ["resume", "retry"].contains(cell("action")) else { continue }
            Terminal.writeLine(
                "warning: a \(cell("status")) operation has yet to \(cell("action")) \(cell("subject")) (\(cell("selection"))), "
                    + "even during a hold; to keep them stopped, run 'flotilla bulk cancel \(cell("id"))', "
                    + "and then pause or end those that it has reached", to: .error)
        }
    }

    private static func path(_ id: String) -> String { "/v1/bulk-operations/" + PercentEncoding.encode(id) }

    private static func show(_ operation: JSONValue, _ options: ParsedOptions) {
        if options.has("json") { return Terminal.writeJSON(operation) }
        var facts = TextTable(["", ""])
        for (label, name) in [
            ("id", "id"), ("action", "action"), ("subject", "subject"), ("selection", "selection"),
            ("status", "status"),
            ("problem", "problem"), ("started by", "principal"), ("started", "startedAt"), ("finished", "finishedAt"),
            ("total", "total"), ("done", "done"), ("skipped", "skipped"), ("failed", "failed"),
        ] where operation[name] != nil {
            facts.add([label, operation[name]?.cell ?? ""])
        }
        for failure in operation["failures"]?.elements ?? [] { facts.add(["refused", text(ofFailure: failure)]) }
        Terminal.write(facts.text)
    }

    private static func text(ofFailure failure: JSONValue) -> String {
        "\(failure["id"]?.cell ?? ""): \(failure["message"]?.cell ?? "")"
    }

    /// Shows an operation's progress until it has ended.
    /// - Throws: `CommandError` unless it has completed and no run has refused.
    static func follow(_ id: String, _ options: ParsedOptions) throws {
        let (client, progress) = (APIClient(options), Progress(on: .error))
        defer { progress.clear() }
        var problem: String?
        while true {
            try Task.checkCancellation()
            let operation: JSONValue
            do {
                operation = try client.get(path(id), query: [("wait", "1s")], wait: .seconds(1))
            } catch let error as CommandError where error.status ?? 500 >= 500 {
                throw CommandError(
                    "\(error). The operation continues; follow it on any node with: flotilla bulk describe \(id) --wait"
                )
            }
            func cell(_ name: String) -> String { operation[name]?.cell ?? "" }
            let counts =
                "\(cell("done")) of \(cell("total")) done, \(cell("skipped")) skipped, \(cell("failed")) failed"
            guard operation["finishedAt"] != nil else {
                let now = cell("status") == "paused" ? "the operation is paused" : operation["problem"]?.text
                if let now, now != problem { progress.line("Waiting: \(now.escapedForTerminals)") }
                problem = now
                progress.update(counts)
                continue
            }
            progress.clear()
            if options.has("json") { Terminal.writeJSON(operation) } else { Terminal.writeLine(counts + ".") }
            guard cell("status") == "completed" else { throw CommandError("operation \(id) is \(cell("status"))") }
            guard cell("failed") != "0" else { return }
            for failure in operation["failures"]?.elements ?? [] {
                Terminal.writeLine(text(ofFailure: failure), to: .error)
            }
            throw CommandError("\(cell("failed")) of the \(cell("subject")) refused the action")
        }
    }
}
