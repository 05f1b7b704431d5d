package import FlotillaIO
import FlotillaValues

extension ParsedOptions {
    /// - Throws: `UsageError` if the value is not a duration within `range`.
    package func duration(_ name: String, in range: ClosedRange<Duration>) throws(UsageError) -> Duration? {
        guard let text = string(name) else { return nil }
        guard let duration = DurationText.parse(text, limit: range.upperBound), range.contains(duration) else {
            let (lowest, highest) = (DurationText.text(range.lowerBound), DurationText.text(range.upperBound))
            throw fail("--\(name) \(text): expected a duration from \(lowest) to \(highest)")
        }
        return duration
    }

    /// Warns of a value such as `1M`, which reads as a month or a million. Released versions take it for minutes.
    package func warnOfCapitalMinutes(in names: String...) {
        for name in names {
            for part in string(name)?.split(separator: ",") ?? []
            where part.last == "M" && Double(part.dropLast()) != nil {
                Terminal.writeLine(
                    "warning: --\(name) \(part) means minutes; write \(part.lowercased()) for that, or 30d for a month",
                    to: .error)
            }
        }
    }
}
