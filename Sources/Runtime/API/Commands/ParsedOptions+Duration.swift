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
}
