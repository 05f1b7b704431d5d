import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaValues

/// The options of `flotilla node run` for finished runs and their IDs.
enum RetentionOptions {
    static let options: [CommandDescription.Option] = [
        .value(
            "keep-finished", "DURATION,N|forever",
            "maximum age of finished workflows, their maximum number, or both (default: 30d,100000)"),
        .value(
            "keep-failed", "DURATION,N|forever",
            "the same for failed workflows and dead jobs, which are counted separately (default: as --keep-finished)"),
        .value(
            "keep-values", "N",
            "keep only the last N values of each checkpoint and stream, unless the workflow sets a number (default: all)"
        ),
        .value(
            "id-window", "DURATION",
            "how long an ID cannot be started again after retention has removed its workflow "
                + "(default: 24h, or 0s with --keep-finished)"),
        .value(
            "max-remembered-ids", "N",
            "cap on those IDs per execution cluster, at up to 64 bytes each "
                + "(default: \(RetentionPolicy().rememberedIDsMax))"),
        .value(
            "run-cache", "BYTES",
            "memory for workflows that are finished or only wait; the others are on disk "
                + "(default: \(WorkflowLimits().runCacheBytes))"),
    ].under("Retention")

    static func apply(_ options: ParsedOptions, to configuration: inout NodeConfiguration) throws(UsageError) {
        options.warnOfCapitalMinutes(in: "keep-finished", "keep-failed", "id-window")
        if let retention = try retention("keep-finished", options) { configuration.retention = retention }
        configuration.failedRetention = try retention("keep-failed", options)
        if let text = options.string("id-window") {
            guard let window = text == "0" ? .zero : DurationText.parse(text, limit: DurationText.ageLimit) else {
                throw options.fail("--id-window \(text): expected a duration such as 24h or 7d (3650d at most), or 0s")
            }
            configuration.idWindow = window
        }
        if let cap = try options.number("max-remembered-ids", in: 0...Int.max) { configuration.rememberedIDsMax = cap }
        if let count = try options.number("keep-values", in: 1...Int.max) { configuration.limits.keptValues = count }
        if let bytes = try options.number("run-cache", in: 0...Int.max) { configuration.limits.runCacheBytes = bytes }
    }

    private static func retention(_ name: String, _ options: ParsedOptions) throws(UsageError) -> WorkflowRetention? {
        guard let text = options.string(name) else { return nil }
        var retention = WorkflowRetention.forever
        guard text != "forever" else { return retention }
        for part in text.split(separator: ",", omittingEmptySubsequences: false) {
            if retention.count == nil, let count = Int(part), count >= 0 {
                retention.count = count
            } else if retention.age == nil, let age = DurationText.parse(part, limit: DurationText.ageLimit) {
                retention.age = age
            } else {
                throw options.fail(
                    "--\(name) \(text): expected an age such as 7d (3650d at most), a number, both as 7d,50000, or forever"
                )
            }
        }
        return retention
    }
}
