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

    @Test("a file that is cut off anywhere is refused, also within its closing rule")
    func damaged() throws {
        let bytes = Array(try Data(contentsOf: URL(fileURLWithPath: "/usr/share/zoneinfo/Europe/Berlin")))
        #expect((0..<bytes.count).filter { LocalClock(Array(bytes[..<$0])) != nil } == [])
        #expect(LocalClock([UInt8](repeating: 0xFF, count: 4_096)) == nil)
        var counted = bytes
        for index in 20..<44 { counted[index] = 0xFF }
        #expect(LocalClock(counted) == nil)
    }

    @Test("a file with an unreadable rule, unordered transitions or an impossible offset is refused")
    func inconsistent() {
        func file(_ moments: [Int64] = [100, 200], offset: Int32 = 3_600, rule: String = "CET-1") -> [UInt8] {
            func bytes(_ number: some FixedWidthInteger) -> [UInt8] {
                withUnsafeBytes(of: number.bigEndian, Array.init)
            }
            func header(_ counts: [Int32]) -> [UInt8] {
                Array("TZif2".utf8) + [UInt8](repeating: 0, count: 15) + counts.flatMap { bytes($0) }
            }
            let parts: [[UInt8]] = [
                header([0, 0, 0, 0, 0, 0]), header([0, 0, 0, Int32(moments.count), 1, 1]),
                moments.flatMap { bytes($0) },
                moments.map { _ in 0 }, bytes(offset), [0, 0, 0], Array("\n\(rule)\n".utf8),
            ]
            return parts.flatMap { $0 }
        }
        #expect(LocalClock(file())?.offset(at: 300) == 3_600)
        #expect(LocalClock(file(rule: ""))?.offset(at: 300) == 3_600)
        #expect(LocalClock(file(rule: "CET-1CEST,M3")) == nil)
        #expect(LocalClock(file([100, 0])) == nil)
        #expect(LocalClock(file(offset: 1 << 24)) == nil)
    }

    @Test("every zone of the system's database is accepted")
    func wholeDatabase() throws {
        let folder = "/usr/share/zoneinfo"
        let refused = try FileManager.default.subpathsOfDirectory(atPath: folder).filter { name in
            guard let data = FileManager.default.contents(atPath: "\(folder)/\(name)") else { return false }
            return data.starts(with: "TZif".utf8) && LocalClock(Array(data)) == nil
        }
        #expect(refused == [])
    }

    @Test("UTC needs no database, under any of its names", arguments: ["UTC", "GMT", "Etc/UTC", "Etc/GMT", "Zulu"])
    func utc(name: String) { #expect(LocalClock.load(name, from: [])?.offset(at: 1_800_000_000) == 0) }

    @Test("a link to a zone is followed, and a named pipe is no zone")
    func specialFiles() throws {
        let folder = FileManager.default.temporaryDirectory.appendingPathComponent(UUID().uuidString)
        try FileManager.default.createDirectory(at: folder, withIntermediateDirectories: false)
        defer { try? FileManager.default.removeItem(at: folder) }
        try #require(mkfifo(folder.path + "/Pipe", 0o600) == 0)
        try FileManager.default.createSymbolicLink(
            atPath: folder.path + "/Link", withDestinationPath: "/usr/share/zoneinfo/Asia/Tokyo")
        #expect(LocalClock.load("Pipe", from: [folder.path]) == nil)
        #expect(LocalClock.load("Link", from: [folder.path])?.offset(at: 1_800_000_000) == 32_400)
    }

    @Test("TZDIR is searched first, and the system's database has what is missing there")
    func tzdir() {
        let folders = LocalClock.folders(tzdir: "/usr/share/zoneinfo/Asia")
        #expect(folders == ["/usr/share/zoneinfo/Asia", "/usr/share/zoneinfo"])
        #expect(LocalClock.load("Tokyo", from: folders)?.offset(at: 1_800_000_000) == 32_400)
        #expect(LocalClock.load("Europe/Berlin", from: folders) != nil)
        #expect(LocalClock.folders(tzdir: "") == LocalClock.folders(tzdir: nil))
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
