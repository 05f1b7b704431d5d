import Foundation
import Testing

@testable import FlotillaFeatures

@Suite("LocalClock")
struct LocalClockTests {
    @Test(
        "clocks change when Foundation's do, before and behind the last change that the database lists",
        arguments: [
            "Europe/Berlin", "Europe/Dublin", "America/New_York", "America/St_Johns", "America/Santiago",
            "Australia/Lord_Howe", "Antarctica/Troll", "Asia/Kolkata", "Pacific/Auckland", "Etc/GMT+5", "EST5EDT",
            "PST",
            "UTC", "GMT+0130", "UTC-3:30", "GMT+2",
        ])
    func agrees(name: String) throws {
        let (clock, zone) = (try #require(LocalClock.named(name)), try #require(TimeZone(identifier: name)))
        // From 2001 to 2064, at every hour of the day.
        for moment in stride(from: Int64(1_000_000_000), to: 3_000_000_000, by: 25 * 3_600) {
            let expected = zone.secondsFromGMT(for: Date(timeIntervalSince1970: Double(moment)))
            try #require(clock.offset(at: moment) == Int64(expected), "\(name) at \(moment)")
        }
    }

    @Test(
        "what is no time zone is none, whatever file it names",
        arguments: [
            "", "Mars/Olympus", "Europe", "europe/berlin", "../zoneinfo/UTC", "/UTC", "Europe/", "tzdata.zi", "GMT+",
            "GMT+25", "GMT+1:75", "UTC+99999",
        ])
    func unknown(name: String) { #expect(LocalClock.named(name) == nil) }

    @Test("a file that is cut off anywhere is refused or says what is left, and harms nobody")
    func damaged() throws {
        let bytes = Array(try Data(contentsOf: URL(fileURLWithPath: "/usr/share/zoneinfo/Europe/Berlin")))
        for count in 0..<bytes.count { _ = LocalClock(Array(bytes[..<count]))?.offset(at: 4_000_000_000) }
        #expect(LocalClock(Array(bytes[..<(bytes.count / 2)])) == nil)
        #expect(LocalClock([UInt8](repeating: 0xFF, count: 4_096)) == nil)
        var counted = bytes
        for index in 20..<44 { counted[index] = 0xFF }
        #expect(LocalClock(counted) == nil)
    }

    @Test(
        "a rule has changes by weekday, by day, and with the day of leap years or without",
        arguments: [
            // 2028-03-01 is day 60 with the leap day, from 0 on, and day 60 without it, from 1 on.
            ("AAA0BBB,60/0,J300/0", Int64(1_835_481_600)),
            ("AAA0BBB,J60/0,J300/0", 1_835_481_600),
            ("<+00>0<+01>-1,M3.1.3/0,M10.5.0/0", 1_835_481_600),
        ])
    func rules(text: String, change: Int64) throws {
        let rule = try #require(ClockRule(text))
        #expect(rule.offset(at: change - 1) == 0 && rule.offset(at: change) == 3_600)
    }

    @Test(
        "a text that is no rule is none",
        arguments: ["", "A0", "AAA", "AAA0BBB", "AAA0BBB,M13.1.0,M1.1.0", "AAA0BBB,J0,J1", "<AAA0", "AAA0BBB,J1,J2x"])
    func noRule(text: String) { #expect(ClockRule(text) == nil) }
}
