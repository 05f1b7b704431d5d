import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaRuns

/// `flotilla workflow list` and `count`, and the options that say which workflows are meant.
enum ListCommands {
    static let all = [list, count]

    private static let filter: [CommandDescription.Option] = [
        .value(
            "status", "STATUS",
            "only " + WorkflowStatus.allCases.map(\.description).joined(separator: ", ") + " ones"),
        .value("type", "TYPE", "only workflows of this type"),
        .value("id-prefix", "TEXT", "only workflows whose ID starts with this text"),
        SharedOptions.attributes("only those with all of these attributes"),
        .value("started-from", "TIME", "only workflows started at or after this time, such as 2026-11-22T08:00:00Z"),
        .value("started-before", "TIME", "only workflows started before this time"),
    ]

    private static let list = Subcommand(
        description: CommandDescription(
            "flotilla workflow list", summary: "Lists workflows, oldest first.",
            options: filter + [
                .value("limit", "N", "maximum number of results (default: \(HTTPAPI.listLimitDefault))"),
                .value("after", "PLACE", "pagination cursor from the previous page"),
                SharedOptions.namespace, APIClient.option, SharedOptions.json,
            ])
    ) { options in
        try checkLimit(options)
        let value = try APIClient(options).get(
            "/v1/workflows", query: try query(options) + ["limit", "after"].map { ($0, options.string($0)) })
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
        [
            ("status", options.string("status")), ("type", options.string("type")),
            ("startedFrom", options.string("started-from")), ("startedBefore", options.string("started-before")),
            ("idPrefix", options.string("id-prefix")), ("namespace", options.string("namespace")),
        ] + (try SharedOptions.attributes(options).map { ("attribute", "\($0.name)=\($0.value)") })
    }
}
