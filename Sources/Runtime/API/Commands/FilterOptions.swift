package import FlotillaIO
import FlotillaRuns

/// The options that select workflows, for lists, counts and bulk operations.
package enum FilterOptions {
    package static let all: [CommandDescription.Option] = [
        .value(
            "status", "STATUS,...",
            "only workflows with one of these statuses: "
                + WorkflowStatus.allCases.map(\.description).joined(separator: ", ") + "; or only queued or timed-out"),
        .value("type", "TYPE", "only workflows of this type"),
        .value("version", "N", "only workflows of this version"),
        .value("build", "BUILD", "only workflows that are pinned to this build"),
        .value("id-prefix", "TEXT", "only workflows whose ID starts with this text"),
        SharedOptions.attributes("only those with all of these attributes"),
        .value("since", "DURATION", "only workflows started at most this long ago, such as 1h"),
        .value("until", "DURATION", "only workflows started more than this long ago"),
        .value("started-from", "TIME", "only workflows started at or after this time, such as 2026-11-22T08:00:00Z"),
        .value("started-before", "TIME", "only workflows started before this time"),
        .value("finished-from", "TIME", "only workflows that finished at or after this time"),
        .value("finished-before", "TIME", "only workflows that finished before this time"),
        .value("parent", "ID", "only the children of this workflow"),
        .value("queue-key", "KEY", "only workflows that were started with this key of a queue"),
        .value("attribute-prefixes", "NAME=TEXT,...", "only those whose attributes start with these texts"),
        .value("attributes-from", "NAME=VALUE,...", "only those whose attributes are at least these numbers or texts"),
        .value("attributes-before", "NAME=VALUE,...", "only those whose attributes are below these numbers or texts"),
    ]

    package static func query(_ options: ParsedOptions) throws -> [(String, String?)] {
        options.warnOfCapitalMinutes(in: "since", "until")
        let names = [
            ("status", "status"), ("type", "type"), ("idPrefix", "id-prefix"), ("since", "since"), ("until", "until"),
            ("startedFrom", "started-from"), ("startedBefore", "started-before"), ("version", "version"),
            ("build", "build"), ("finishedFrom", "finished-from"), ("finishedBefore", "finished-before"),
            ("parent", "parent"), ("queueKey", "queue-key"),
        ]
        var query = names.map { ($0, options.string($1)) }
        let lists = [
            ("attribute", "attributes"), ("attributePrefix", "attribute-prefixes"),
            ("attributeFrom", "attributes-from"),
            ("attributeBefore", "attributes-before"),
        ]
        for (parameter, option) in lists {
            let attributes = try SharedOptions.attributes(options, option)
            // An unset variable must not select everything. Released versions accept an empty --attributes.
            guard !attributes.isEmpty || options.string(option) == nil || option == "attributes" else {
                throw options.fail("--\(option) is empty")
            }
            for attribute in attributes { query.append((parameter, "\(attribute.name)=\(attribute.value)")) }
        }
        return query
    }
}
