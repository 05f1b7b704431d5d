/// When a server wants to be asked again: seconds, or a date in one of HTTP's three forms (RFC 9110, 5.6.7 and 10.2.3).
package enum RetryAfter {
    /// Whoever asks for more gets a day.
    package static let pauseMax: Duration = .seconds(86_400)

    /// - Returns: nil for a text that says neither.
    package static func pause(_ text: String, now: WallTime) -> Duration? {
        let text = text.trimming
        if !text.isEmpty, text.utf8.allSatisfy({ (48...57).contains($0) }) {
            return min(.seconds(Int64(text) ?? .max), pauseMax)
        }
        guard let date = date(text, now: now) else { return nil }
        // Their difference may be more than 64 bits have room for.
        return min(max(.zero, .nanoseconds(date.nanoseconds) - .nanoseconds(now.nanoseconds)), pauseMax)
    }

    private static let months = [
        "Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec",
    ]

    /// "Sun, 06 Nov 1994 08:49:37 GMT", "Sunday, 06-Nov-94 08:49:37 GMT" or "Sun Nov  6 08:49:37 1994".
    package static func date(_ text: String, now: WallTime) -> WallTime? {
        let words = text.split { $0 == " " || $0 == "," || $0 == "-" }.dropFirst()
        guard words.count >= 4, let place = words.firstIndex(where: { months.contains(String($0)) }),
            let month = months.firstIndex(of: String(words[place])),
            let clock = words.first(where: { $0.contains(":") })
        else { return nil }
        let others = words.filter { $0.utf8.allSatisfy { (48...57).contains($0) } }
        guard others.count == 2, let day = Int(others[0]), var year = Int(others[1]) else { return nil }
        if others[1].count == 2 {
            // More than 50 years ahead is a year of the past.
            let thisYear = WallTime.civilDate(daysSince1970: now.nanoseconds / 86_400_000_000_000).year
            year += Int(thisYear) / 100 * 100
            if year > Int(thisYear) + 50 { year -= 100 }
        }
        func digits(_ number: Int, _ count: Int) -> String {
            String(repeating: "0", count: max(0, count - "\(number)".count)) + "\(number)"
        }
        return WallTime(rfc3339: "\(digits(year, 4))-\(digits(month + 1, 2))-\(digits(day, 2))T\(clock)Z")
    }
}

extension String {
    /// Without the blanks and tabs at both ends.
    fileprivate var trimming: String {
        let rest = drop { $0 == " " || $0 == "\t" }
        return String(rest.reversed().drop { $0 == " " || $0 == "\t" }.reversed())
    }
}
