import FlotillaAPI
import FlotillaIO

/// How far the clocks of a time zone are from UTC, by the system's time zone database (tzfile(5), RFC 9636).
package struct LocalClock: Sendable {
    /// When clocks change, in seconds since 1970, and what they are ahead of UTC from each change on.
    private var changes: [(moment: Int64, offset: Int64)] = []
    /// Before the first change.
    private var firstOffset: Int64 = 0
    /// Behind the last one.
    private var rule: ClockRule?

    /// The folders that may hold the database, in the order of their use.
    static let folders = folders(tzdir: Terminal.environment("TZDIR"))
    /// Only successes are cached, so that a zone that is installed later is found without a restart.
    static let known = Lock<[String: LocalClock]>([:])

    /// - Parameter name: such as "Europe/Berlin", or an offset such as "GMT+2".
    /// - Returns: nil if the zone is unknown, or its file is damaged.
    package static func named(_ name: String) -> LocalClock? {
        if let clock = known.withLock({ $0[name] }) { return clock }
        guard let clock = load(name, from: folders) else { return nil }
        known.withLock { $0[name] = clock }
        return clock
    }

    static func folders(tzdir: String?) -> [String] {
        [tzdir ?? "", "/usr/share/zoneinfo"].filter { !$0.isEmpty }
    }

    static func load(_ name: String, from folders: [String]) -> LocalClock? {
        if utcAliases.contains(name) { return LocalClock() }
        return fixed(name) ?? folders.lazy.compactMap { read(formerNames[name] ?? name, in: $0) }.first
    }

    /// "UTC", "GMT", and these with an offset: "GMT+0200", "UTC-3:30", "GMT+2".
    private static func fixed(_ name: String) -> LocalClock? {
        guard name.hasPrefix("UTC") || name.hasPrefix("GMT") else { return nil }
        let digits = name.dropFirst(4).filter { $0 != ":" }
        var clock = LocalClock()
        guard name.count > 3 else { return clock }
        guard let sign = name.dropFirst(3).first, sign == "+" || sign == "-", (1...4).contains(digits.count),
            digits.allSatisfy({ $0.isASCII && $0.isNumber }), let number = Int64(digits)
        else { return nil }
        let (hours, minutes) = digits.count > 2 ? (number / 100, number % 100) : (number, 0)
        guard hours <= 23, minutes <= 59 else { return nil }
        clock.firstOffset = (hours * 3_600 + minutes * 60) * (sign == "-" ? -1 : 1)
        return clock
    }

    private static func read(_ name: String, in folder: String) -> LocalClock? {
        // Nothing but names leads into the folder, and none out of it.
        let isName = name.split(separator: "/", omittingEmptySubsequences: false).allSatisfy { part in
            part.first?.isLetter == true
                && part.allSatisfy { $0.isASCII && ($0.isLetter || $0.isNumber || "_+-".contains($0)) }
        }
        let path = "\(folder)/\(name)"
        // Opening a named pipe would block.
        guard isName, PosixFileSystem.isRegularFile(path), let bytes = try? InputFile.read(path) else { return nil }
        return LocalClock(bytes)
    }

    /// - Returns: nil unless it is a whole file of version 2 or later.
    package init?(_ bytes: [UInt8]) {
        // The first part has times of 32 bits, for old programs.
        guard let old = Header(bytes[...], timeSize: 4), old.size <= bytes.count,
            let header = Header(bytes[old.size...], timeSize: 8), old.size + header.size <= bytes.count
        else { return nil }
        let part = Array(bytes[old.size..<old.size + header.size])
        let indexes = Header.byteCount + header.changes * 8
        let types = indexes + header.changes
        func offset(_ type: Int) -> Int64? {
            guard type < header.types else { return nil }
            let offset = Int64(Int32(truncatingIfNeeded: Self.number(part, at: types + type * 6, size: 4)))
            return abs(offset) < 26 * 3_600 ? offset : nil
        }
        guard let first = offset(0) else { return nil }
        firstOffset = first
        for index in 0..<header.changes {
            guard let offset = offset(Int(part[indexes + index])) else { return nil }
            changes.append((Self.number(part, at: Header.byteCount + index * 8, size: 8), offset))
        }
        guard zip(changes, changes.dropFirst()).allSatisfy({ $0.moment < $1.moment }) else { return nil }
        // The rule stands between two newlines. Without all of it, times after the last transition would be wrong.
        let footer = bytes[(old.size + header.size)...]
            .split(separator: UInt8(ascii: "\n"), omittingEmptySubsequences: false)
        guard footer.count >= 3, footer[0].isEmpty else { return nil }
        rule = ClockRule(String(decoding: footer[1], as: UTF8.self))
        guard rule != nil || footer[1].isEmpty else { return nil }
    }

    private init() {}

    /// What the clock is ahead of UTC at a moment, both in seconds.
    package func offset(at moment: Int64) -> Int64 {
        guard let last = changes.last else { return rule?.offset(at: moment) ?? firstOffset }
        if moment >= last.moment { return rule?.offset(at: moment) ?? last.offset }
        var (low, high) = (0, changes.count)
        while low < high {
            let middle = (low + high) / 2
            if changes[middle].moment <= moment { low = middle + 1 } else { high = middle }
        }
        return low == 0 ? firstOffset : changes[low - 1].offset
    }

    fileprivate static func number(_ bytes: [UInt8], at index: Int, size: Int) -> Int64 {
        Int64(bitPattern: bytes[index..<index + size].reduce(0) { $0 << 8 | UInt64($1) })
    }

    /// What a part of the file begins with.
    private struct Header {
        static let byteCount = 44
        let changes: Int
        let types: Int
        /// Of the part, with the header.
        let size: Int

        init?(_ bytes: ArraySlice<UInt8>, timeSize: Int) {
            guard bytes.count >= Self.byteCount, bytes.starts(with: "TZif".utf8), bytes[bytes.startIndex + 4] >= 0x32
            else { return nil }
            let fields = Array(bytes.prefix(Self.byteCount))
            let counts = (0..<6).map { Int(LocalClock.number(fields, at: 20 + $0 * 4, size: 4)) }
            (changes, types) = (counts[3], counts[4])
            let leapSeconds = counts[2] * (timeSize + 4)
            size =
                Self.byteCount + changes * (timeSize + 1) + types * 6 + counts[5] + leapSeconds + counts[1] + counts[0]
        }
    }

    /// The database's other names for UTC, which work without it.
    private static let utcAliases = Set(
        ["UTC", "UCT", "Universal", "Zulu", "GMT", "GMT0", "GMT+0", "GMT-0", "Greenwich"].flatMap { [$0, "Etc/\($0)"] })

    /// Names that schedules could always have, and that the database does not.
    private static let formerNames = [
        "ACT": "Australia/Darwin", "AET": "Australia/Sydney", "AGT": "America/Argentina/Buenos_Aires",
        "ART": "Africa/Cairo", "AST": "America/Anchorage", "BET": "America/Sao_Paulo", "BST": "Asia/Dhaka",
        "CAT": "Africa/Harare", "CNT": "America/St_Johns", "CST": "America/Chicago", "CTT": "Asia/Shanghai",
        "EAT": "Africa/Addis_Ababa", "ECT": "Europe/Paris", "IET": "America/Indiana/Indianapolis",
        "IST": "Asia/Kolkata", "JST": "Asia/Tokyo", "MIT": "Pacific/Apia", "NET": "Asia/Yerevan",
        "NST": "Pacific/Auckland", "PLT": "Asia/Karachi", "PNT": "America/Phoenix", "PRT": "America/Puerto_Rico",
        "PST": "America/Los_Angeles", "SST": "Pacific/Guadalcanal", "VST": "Asia/Ho_Chi_Minh",
    ]
}
