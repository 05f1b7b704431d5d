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
    ]

    package static func query(_ options: ParsedOptions) throws -> [(String, String?)] {
        let names = [
            ("status", "status"), ("type", "type"), ("idPrefix", "id-prefix"), ("since", "since"), ("until", "until"),
            ("startedFrom", "started-from"), ("startedBefore", "started-before"), ("version", "version"),
            ("build", "build"),
        ]
        return names.map { ($0, options.string($1)) }
            + (try SharedOptions.attributes(options).map { ("attribute", "\($0.name)=\($0.value)") })
    }
}
