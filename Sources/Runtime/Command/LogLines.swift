import FlotillaIO
import FlotillaValues

/// A logger for programs: one line per message on standard error, with time, level, message and key=value pairs. Where
/// systemd's journal reads them, which has a time and a level for each, lines begin with the priority that it takes the level
/// from (sd-daemon(3)).
enum LogLines {
    private static let writer = LineWriter()
    private static let isJournal = Terminal.isJournal(.error)

    static func logger(level: FlotillaLogger.Level) -> FlotillaLogger {
        FlotillaLogger(level: level) { level, message, metadata in
            writer.write(
                line(
                    time: isJournal ? nil : .now, level: level, message: message, metadata: metadata.map { ($0, $1) }))
        }
    }

    /// The last lines of a process leave, unless nobody takes them.
    static func flush() async { await writer.flush(within: .seconds(1)) }

    static func level(named name: String) -> FlotillaLogger.Level? {
        FlotillaLogger.Level.allCases.first { "\($0)" == name }
    }

    /// What a command says beside the log, as the journal takes it: with its level, which people are not shown.
    static func remark(_ text: String, level: FlotillaLogger.Level) -> String {
        isJournal ? priority(level) + flat(text) : text
    }

    /// Ends with a line feed and has no other.
    /// - Parameter time: nil for the journal.
    static func line(
        time: WallTime?, level: FlotillaLogger.Level, message: String, metadata: [(String, String)]
    ) -> String {
        var line = time.map { $0.rfc3339 + " " + "\(level)".uppercased() + " " } ?? priority(level)
        line += flat(message)
        for (key, value) in metadata { line += " \(key)=\(quoted(value))" }
        return line + "\n"
    }

    /// syslog(3) has the numbers.
    private static func priority(_ level: FlotillaLogger.Level) -> String {
        switch level {
        case .trace, .debug: "<7>"
        case .info: "<6>"
        case .notice: "<5>"
        case .warning: "<4>"
        case .error: "<3>"
        case .critical: "<2>"
        }
    }

    /// A value with blanks, quotes or equal signs stands in quotes. Backslashes are escaped there too, so that a value
    /// cannot close its quotes and forge a pair.
    private static func quoted(_ value: String) -> String {
        // By scalars: a quote and a combining mark are one character.
        let scalars = flat(value).unicodeScalars
        guard scalars.isEmpty || scalars.contains(where: { $0.properties.isWhitespace || $0 == "\"" || $0 == "=" })
        else { return String(scalars) }
        var text = "\""
        for scalar in scalars {
            if scalar == "\"" || scalar == "\\" { text += "\\" }
            text.unicodeScalars.append(scalar)
        }
        return text + "\""
    }

    private static func flat(_ text: String) -> String {
        text.split(whereSeparator: \.isNewline).joined(separator: " | ").printable
    }
}
