import FlotillaIO
import FlotillaWorkflows

/// What `flotilla node run` says of how much the node takes on.
enum AdmissionOptions {
    static let options: [CommandDescription.Option] = [
        .value("max-running", "N", "reject starts while this many workflows are unfinished (default: no limit)"),
        .value("max-running-of", "TYPE=N,...", "like --max-running, for each workflow type"),
        .value("max-requests", "N", "maximum number of pending starts and messages on this node (default: 10000)"),
        .value("max-request-bytes", "BYTES", "maximum total size of pending starts and messages (default: 268435456)"),
        .value(
            "max-memory", "BYTES",
            "reject starts and messages while this process uses more memory (default: 80% of the available memory)"),
    ].under("Admission control")

    static func limits(_ options: ParsedOptions) throws(UsageError) -> AdmissionLimits {
        var limits = AdmissionLimits()
        limits.workflows = try options.number("max-running", in: 1...UInt64(Int.max)).map { Int($0) }
        for text in (options.string("max-running-of") ?? "").split(separator: ",") {
            let parts = text.split(separator: "=", omittingEmptySubsequences: false)
            guard parts.count == 2, !parts[0].isEmpty, let number = Int(parts[1]), number > 0 else {
                throw options.fail("--max-running-of \(text): expected TYPE=N, where N is at least 1")
            }
            guard limits.workflowsByType.updateValue(number, forKey: String(parts[0])) == nil else {
                throw options.fail("--max-running-of names \(parts[0]) twice")
            }
        }
        if let requests = try options.number("max-requests", in: 1...UInt64(Int.max)) {
            limits.requests = Int(requests)
        }
        if let bytes = try options.number("max-request-bytes", in: 1...UInt64(Int.max)) {
            limits.requestBytes = Int(bytes)
        }
        if let bytes = try options.number("max-memory", in: 1...UInt64(Int.max)) { limits.memoryBytes = Int(bytes) }
        return limits
    }
}
