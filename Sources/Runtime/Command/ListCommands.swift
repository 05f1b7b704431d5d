import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns

/// `flotilla workflow list` and `count`.
enum ListCommands {
    static let all = [list, count]

    private static let filter =
        FilterOptions.all + [.flag("no-internal", "leave out the runs of jobs, schedules and bulk operations")]

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla workflow list", summary: "Lists workflows, oldest first by default.",
            options: filter + [
                .value("order", "ORDER", "oldest or newest first (default: oldest)"),
                .value("limit", "N", "maximum number of results (default: \(HTTPAPI.listLimitDefault))"),
                .value("after", "PLACE", "pagination cursor from the previous page"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        try checkLimit(options)
        let value = try APIClient(options).get(
            "/v1/workflows", query: try query(options) + ["order", "limit", "after"].map { ($0, options.string($0)) })
        if options.has("json") {
            Terminal.writeJSON(value)
        } else {
            Terminal.write(ClientTables.list(value))
        }
        try CommandError.requireComplete(value.unavailableParts)
    }

    private static let count = Subcommand(
        description: CommandDescription(
            "flotilla workflow count", summary: "Counts workflows by status.",
            options: filter + [SharedOptions.namespace, APIClient.option, SharedOptions.json])
    ) { options in
        let value = try APIClient(options).get("/v1/workflow-count", query: try query(options))
        if options.has("json") {
            Terminal.writeJSON(value)
        } else {
            Terminal.write(ClientTables.count(value))
        }
        try CommandError.requireComplete(value.unavailableParts)
    }

    /// - Throws: `UsageError` where `--limit` is no number that a node takes.
    static func checkLimit(_ options: ParsedOptions) throws(UsageError) {
        _ = try options.number("limit", in: 1...HTTPAPI.listLimitMax)
    }

    private static func query(_ options: ParsedOptions) throws -> [(String, String?)] {
        try FilterOptions.query(options) + [
            ("internal", options.has("no-internal") ? "0" : nil), ("namespace", options.string("namespace")),
        ]
    }
}
