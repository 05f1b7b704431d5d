import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns
import FlotillaValues
import FlotillaWorkflows

/// The commands about what has happened: `flotilla workflow history` and `prune`.
enum HistoryCommands {
    static let all = [history, follow, prune.withAll(.prune)]

    // MARK: Streams

    private static let follow = Subcommand(
        description: CommandDescription(
            "flotilla workflow follow",
            summary: "Prints a workflow's stream, one event per line, until it ends.", arguments: ["ID"],
            options: [
                .value("stream", "NAME", "(default: \(WorkflowStreams.standard))"),
                .value("after", "PLACE", "resume after the event at this position; a final ~ skips dropped values"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        let client = APIClient(options)
        var after = options.string("after")
        while true {
            let page = try client.get(
                ClientCommands.path(options.arguments[0]) + "/stream",
                query: [
                    ("stream", options.string("stream")), ("after", after), ("namespace", options.string("namespace")),
                ], wait: HTTPAPI.streamWaitDefault)
            for event in page["events"]?.elements ?? [] {
                if options.has("json") {
                    Terminal.writeJSON(event)
                } else {
                    Terminal.writeLine("\(event["position"]?.cell ?? "")  \(event["value"]?.cell ?? "")")
                }
            }
            try Terminal.checkOutput()
            after = page["next"]?.text ?? after
            if page["ended"] == .bool(true) { return }
        }
    }

    // MARK: History

    private static let history = Subcommand(
        description: CommandDescription(
            "flotilla workflow history",
            summary:
                "Shows a workflow's history. With --json, it exports the whole history with its values, for replay "
                + "tests.",
            arguments: ["ID"],
            options: [
                .value(
                    "limit", "N", "maximum number of events (default: \(HTTPAPI.listLimitDefault); with --json: all)"),
                .value("after", "PLACE", "pagination cursor from the previous page"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        try ListCommands.checkLimit(options)
        let client = APIClient(options)
        let path = ClientCommands.path(options.arguments[0]) + "/history"
        func page(after: String?, limit: String?) throws -> [UInt8] {
            let answer = try client.send(
                "GET", path,
                query: [
                    ("after", after), ("limit", limit), ("values", options.has("json") ? "1" : nil),
                    ("namespace", options.string("namespace")),
                ], headers: [HTTPRequest.verbatimHeader])
            return answer.body
        }
        if !options.has("json") {
            let first = try page(after: options.string("after"), limit: options.string("limit"))
            Terminal.write(ClientTables.history(try APIClient.parse(first)))
        } else if options.has("limit") || options.has("after") {
            let page = try page(after: options.string("after"), limit: options.string("limit"))
            Terminal.writeJSON(try APIClient.document(page))
        } else {
            try export { try APIClient.document(try page(after: $0, limit: "\(HTTPAPI.listLimitMax)")).members }
        }
    }

    /// Writes one document, page by page: it may be larger than memory.
    private static func export(_ page: (_ after: String?) throws -> [String: JSONText]) throws {
        var current = try page(nil)
        Terminal.write("{\"events\":[")
        var isFirst = true
        while true {
            for event in current["events"]?.elements ?? [] {
                Terminal.write((isFirst ? "" : ",\n") + String(decoding: event.bytes, as: UTF8.self))
                isFirst = false
            }
            guard let next = try current["next"]?.value.text else { break }
            current = try page(next)
        }
        // The last page knows best how the run stands.
        let workflow = current["workflow"] ?? .null
        Terminal.writeLine(
            "],\"next\":null,\"workflow\":\(String(decoding: workflow.bytes, as: UTF8.self))}")
    }

    // MARK: Prune

    private static let prune = Subcommand(
        description: CommandDescription(
            "flotilla workflow prune",
            summary: "Deletes finished workflows and their history, and frees their IDs.",
            arguments: ["[ID]"],
            options: [
                .flag(
                    "finished", "delete all finished workflows instead of one; narrow it with --older-than and --keep"),
                .value(
                    "older-than", "DURATION", "only workflows that finished at least this long ago, such as 12h or 7d"),
                .value("keep", "N", "keep the N workflows that finished last"),
                SharedOptions.namespace, APIClient.option,
            ])
    ) { options in
        let client = APIClient(options)
        guard options.has("finished") else {
            guard let id = options.arguments.first else {
                throw options.fail("specify an ID or --finished, or --all with a filter")
            }
            guard !options.has("older-than"), !options.has("keep") else {
                throw options.fail("--older-than and --keep require --finished")
            }
            let query = [("namespace", options.string("namespace"))]
            _ = try client.send("DELETE", ClientCommands.path(id), query: query)
            return Terminal.writeLine("Removed \(id).")
        }
        guard options.arguments.isEmpty else { throw options.fail("an ID and --finished are mutually exclusive") }
        options.warnOfCapitalMinutes(in: "older-than")
        if let age = options.string("older-than"), DurationText.parse(age, limit: DurationText.ageLimit) == nil {
            throw options.fail("--older-than \(age): expected a duration such as 30m, 12h or 7d (at most 3650d)")
        }
        _ = try options.number("keep", in: 0...Int.max)
        var count: Int64 = 0
        var unavailable: Set<String> = []
        while true {
            try Task.checkCancellation()
            let answer = try APIClient.parse(
                try client.send(
                    "DELETE", "/v1/workflows",
                    query: [
                        ("finished", "1"), ("olderThan", options.string("older-than")),
                        ("keep", options.string("keep")), ("namespace", options.string("namespace")),
                    ]
                ).body)
            if case .integer(let pruned)? = answer["pruned"] { count += pruned }
            unavailable.formUnion(answer.unavailableParts)
            guard answer["hasMore"] == .bool(true) else { break }
        }
        Terminal.writeLine("Removed \(count) workflows.")
        try CommandError.requireComplete(unavailable.sorted())
    }
}
