package import FlotillaIO
package import FlotillaValues

/// Start options on the command line.
package enum StartOptionFlags {
    package static let all: [CommandDescription.Option] = [
        .value("queue", "NAME", "wait for the limits of this queue (see flotilla queue set)"),
        .value("key", "KEY", "key in the queue, such as a customer"),
        .value("priority", "N", "order within the key, from -1000 to 1000, highest first (default: 0)"),
        .value("delay", "DURATION", "wait this long before starting"),
        .value("debounce", "DURATION", "a delay that also cancels the previous debounced run of this workflow and key"),
        .value("debounce-max", "DURATION", "the longest time for which later debounced starts can postpone the work"),
        .value("timeout", "DURATION", "cancel the run this long after it has left the queue"),
        .value("grace-period", "DURATION", "terminate the run this long after its timeout (default: 1m)"),
        .value("reuse-id", "POLICY", "take the ID of a finished run: never (default), if-unsuccessful or always"),
    ]

    /// The member `options` of a request; nil if no flag is given.
    package static func value(_ flags: ParsedOptions) throws -> JSONValue? {
        func duration(_ name: String) throws -> Duration? {
            guard let text = flags.string(name) else { return nil }
            flags.warnOfCapitalMinutes(in: name)
            guard let duration = DurationText.parse(text, limit: DurationText.ageLimit) else {
                throw flags.fail("--\(name) \(text): expected a duration such as 30s, 5m or 2d")
            }
            return duration
        }
        var options = StartOptions(
            queue: flags.string("queue"), key: flags.string("key"),
            priority: try flags.number("priority", in: StartOptions.priorities) ?? 0, delay: try duration("delay"),
            debounce: try duration("debounce"), timeout: try duration("timeout"),
            gracePeriod: try duration("grace-period"))
        options.debounceMax = try duration("debounce-max")
        switch flags.string("reuse-id") {
        case nil, "never"?: break
        case "if-unsuccessful"?: options.reuseID = .ifUnsuccessful
        case "always"?: options.reuseID = .always
        case let other?: throw flags.fail("--reuse-id \(other): expected never, if-unsuccessful or always")
        }
        return options.unlessDefault.map(StartOptionsJSON.value)
    }
}
