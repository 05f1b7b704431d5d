import Testing

@testable import FlotillaValues

@Suite("DurationText")
struct DurationTextTests {
    @Test(
        "numbers with their units are durations, also several together",
        arguments: [
            ("0s", Duration.zero), ("500ms", .milliseconds(500)), ("30s", .seconds(30)),
            ("2m", .seconds(120)),
            ("24h", .seconds(86_400)), ("1.5h", .seconds(5_400)), ("1h30m", .seconds(5_400)), ("2M", .seconds(120)),
            ("0.25s", .milliseconds(250)), ("1m500ms", .milliseconds(60_500)),
        ])
    func parsed(text: String, duration: Duration) { #expect(DurationText.parse(text) == duration) }

    @Test(
        "everything else is not",
        arguments: [
            "", "s", "ms", "30", "-1s", "+1s", "1.s", ".5s", "1 s", "1h30", "1y", "25h", "9223372036854775807h",
            "99999999999999999999s", "٣s",
        ])
    func refused(text: String) { #expect(DurationText.parse(text) == nil) }

    @Test("an age may be longer than a wait")
    func ages() {
        #expect(DurationText.parse("30d", limit: DurationText.ageLimit) == .seconds(30 * 86_400))
        #expect(DurationText.parse("1d") == .seconds(86_400) && DurationText.parse("2d") == nil)
        #expect(DurationText.parse("3651d", limit: DurationText.ageLimit) == nil)
        #expect(DurationText.parse("2w", limit: DurationText.ageLimit) == .seconds(14 * 86_400))
    }

    @Test("what has always been a number of seconds may have a unit as well")
    func wholeSeconds() {
        #expect(DurationText.wholeSeconds("90") == 90 && DurationText.wholeSeconds("1m30s") == 90)
        for text in ["-1", "1.5s", "500ms", "soon", "9999999999999"] {
            #expect(DurationText.wholeSeconds(text) == nil, "\(text)")
        }
    }
}
