import FlotillaPOSIX

/// The calendar's way to write a moment, RFC 3339 in UTC with microseconds: "2025-11-21T03:08:12.123456Z".
extension WallTime {
    private static let nanosecondsPerDay: Int64 = 86_400 * 1_000_000_000

    /// The machine's clock, for programs around a node; inside one, the loop tells the time.
    package static var now: WallTime {
        var time = timespec()
        clock_gettime(CLOCK_REALTIME, &time)
        return WallTime(nanoseconds: Int64(time.tv_sec) * 1_000_000_000 + Int64(time.tv_nsec))
    }

    /// The moment as text. What is finer than a microsecond is cut.
    package var rfc3339: String {
        let (day, rest) = nanoseconds.flooredDivision(by: Self.nanosecondsPerDay)
        let date = Self.civilDate(daysSince1970: day)
        let seconds = rest / 1_000_000_000
        let time = [seconds / 3_600, seconds / 60 % 60, seconds % 60].map { Self.digits($0, 2) }
        return
            "\(Self.digits(date.year, 4))-\(Self.digits(date.month, 2))-\(Self.digits(date.day, 2))T"
            + time.joined(separator: ":") + "." + Self.digits(rest / 1_000 % 1_000_000, 6) + "Z"
    }

    /// Reads a moment as people and programs write it: RFC 3339 with "Z" or an offset such as "+02:00", with or without
    /// seconds, or a date alone, which is its midnight in UTC. Nil for anything else, also for a day that its month does not
    /// have.
    package init?(rfc3339 text: String) {
        var rest = Array(text.utf8)[...]
        guard let year = Self.number(&rest, 4), Self.take(&rest, "-"), let month = Self.number(&rest, 2),
            Self.take(&rest, "-"), let day = Self.number(&rest, 2), (1...12).contains(month)
        else { return nil }
        let days = Self.daysSince1970(year: year, month: month, day: day)
        let next = month == 12 ? (year + 1, 1) : (year, month + 1)
        guard day >= 1, days < Self.daysSince1970(year: next.0, month: next.1, day: 1) else { return nil }
        var (seconds, fraction): (Int64, Int64) = (0, 0)
        if !rest.isEmpty {
            guard Self.take(&rest, "Tt "), let hour = Self.number(&rest, 2), Self.take(&rest, ":"),
                let minute = Self.number(&rest, 2), hour < 24, minute < 60
            else { return nil }
            seconds = hour * 3_600 + minute * 60
            if Self.take(&rest, ":") {
                // A leap second is the next one.
                guard let second = Self.number(&rest, 2), second <= 60 else { return nil }
                seconds += second
                if Self.take(&rest, ".,") {
                    let count = rest.prefix { (48...57).contains($0) }.count
                    guard (1...9).contains(count), let digits = Self.number(&rest, count) else { return nil }
                    fraction = (count..<9).reduce(digits) { value, _ in value * 10 }
                }
            }
            guard let offset = Self.offset(&rest), rest.isEmpty else { return nil }
            seconds -= offset
        }
        // A nanosecond count in 64 bits ends in 1677 and in 2262.
        let (midnight, isTooFar) = days.multipliedReportingOverflow(by: Self.nanosecondsPerDay)
        let (time, isBeyond) = midnight.addingReportingOverflow(seconds * 1_000_000_000 + fraction)
        guard !isTooFar, !isBeyond else { return nil }
        self.init(nanoseconds: time)
    }

    /// What a local time is ahead of UTC, in seconds.
    private static func offset(_ rest: inout ArraySlice<UInt8>) -> Int64? {
        if take(&rest, "Zz") { return 0 }
        // A plus in a URL's query arrives as a blank.
        let isBehind = rest.first == UInt8(ascii: "-")
        guard take(&rest, "+- "), let hour = number(&rest, 2) else { return nil }
        _ = take(&rest, ":")
        guard let minute = number(&rest, 2), hour < 24, minute < 60 else { return nil }
        return (hour * 3_600 + minute * 60) * (isBehind ? -1 : 1)
    }

    private static func number(_ rest: inout ArraySlice<UInt8>, _ count: Int) -> Int64? {
        let digits = rest.prefix(count)
        guard digits.count == count, digits.allSatisfy({ (48...57).contains($0) }) else { return nil }
        rest.removeFirst(count)
        return digits.reduce(0) { $0 * 10 + Int64($1 - 48) }
    }

    /// Whether the next byte is one of some.
    private static func take(_ rest: inout ArraySlice<UInt8>, _ bytes: StaticString) -> Bool {
        let isThere = bytes.withUTF8Buffer { known in rest.first.map { known.contains($0) } ?? false }
        if isThere { rest.removeFirst() }
        return isThere
    }

    /// Howard Hinnant's `civil_from_days` (chrono-compatible low-level date algorithms): years start in March, so
    /// that the leap day is the last one.
    package static func civilDate(daysSince1970: Int64) -> (year: Int64, month: Int64, day: Int64) {
        let (era, dayOfEra) = (daysSince1970 + 719_468).flooredDivision(by: 146_097)
        let yearOfEra = (dayOfEra - dayOfEra / 1_460 + dayOfEra / 36_524 - dayOfEra / 146_096) / 365
        let dayOfYear = dayOfEra - (365 * yearOfEra + yearOfEra / 4 - yearOfEra / 100)
        let shiftedMonth = (5 * dayOfYear + 2) / 153
        let month = shiftedMonth < 10 ? shiftedMonth + 3 : shiftedMonth - 9
        let day = dayOfYear - (153 * shiftedMonth + 2) / 5 + 1
        return (yearOfEra + era * 400 + (month <= 2 ? 1 : 0), month, day)
    }

    /// `days_from_civil` of the same source.
    package static func daysSince1970(year: Int64, month: Int64, day: Int64) -> Int64 {
        let (era, yearOfEra) = (month <= 2 ? year - 1 : year).flooredDivision(by: 400)
        let dayOfYear = (153 * (month > 2 ? month - 3 : month + 9) + 2) / 5 + day - 1
        return era * 146_097 + yearOfEra * 365 + yearOfEra / 4 - yearOfEra / 100 + dayOfYear
            - 719_468
    }

    private static func digits(_ value: Int64, _ count: Int) -> String {
        let text = "\(value)"
        return String(repeating: "0", count: max(0, count - text.count)) + text
    }
}

extension Int64 {
    /// Quotient and remainder with 0 <= remainder < divisor, also for what is negative.
    fileprivate func flooredDivision(by divisor: Int64) -> (quotient: Int64, remainder: Int64) {
        let (quotient, remainder) = quotientAndRemainder(dividingBy: divisor)
        return remainder < 0 ? (quotient - 1, remainder + divisor) : (quotient, remainder)
    }
}
