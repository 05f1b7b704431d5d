import Testing

@testable import FlotillaIO

@Suite("OptionParser")
struct OptionParserTests {
    let command = CommandDescription(
        "tool run", summary: "Runs.", arguments: ["TYPE"],
        options: [
            .value("id", "N", "the id"), .value("input", "JSON", "the input"),
            .flag("wait", "waits"),
        ])

    @Test("values come after a space or an equal sign, and switches alone")
    func values() throws {
        let parsed = try #require(
            try command.parse(["--id", "7", "order", "--input={\"a\":\"b=c\"}", "--wait"]))
        #expect(parsed.string("id") == "7")
        #expect(parsed.string("input") == "{\"a\":\"b=c\"}")
        #expect(parsed.has("wait"))
        #expect(parsed.arguments == ["order"])
    }

    @Test("an option that may stand there more than once keeps all its values, in their order")
    func repeatedOption() throws {
        let command = CommandDescription("tool", summary: "Runs.", options: [.values("add", "NAME", "more")])
        let parsed = try #require(try command.parse(["--add", "b", "--add=a", "--add", "b"]))
        #expect(parsed.strings("add") == ["b", "a", "b"] && parsed.has("add"))
        #expect(try command.parse([])?.strings("add") == [])
    }

    @Test("an option that was not given has no value")
    func missingOption() throws {
        let parsed = try #require(try command.parse(["order"]))
        #expect(parsed.string("id") == nil)
        #expect(!parsed.has("wait"))
    }

    @Test(
        "help is asked for by --help and -h, whatever stands beside it",
        arguments: ["--help", "-h"])
    func help(word: String) throws {
        #expect(try command.parse(["--id", "7", word]) == nil)
    }

    @Test(
        "what cannot be understood is named",
        arguments: [
            (["order", "--nonsense"], "unknown option --nonsense"),
            (["order", "--nonsense=3"], "unknown option --nonsense"),
            (["order", "-x"], "unknown option -x"),
            (["order", "--inptu", "1"], "unknown option --inptu; did you mean --input?"),
            (["order", "-wait"], "unknown option -wait; did you mean --wait?"),
            (["order", "--inp=1"], "unknown option --inp; did you mean --input?"),
            (["order", "--id"], "--id needs a value: --id N"),
            (["order", "--id", "--wait"], "--id needs a value: --id N"),
            (["order", "--wait=1"], "--wait takes no value"),
            (["order", "--id", "1", "--id", "2"], "--id is given twice"),
            ([], "TYPE is missing"),
            (["order", "more"], "unexpected argument more"),
        ])
    func errors(words: [String], message: String) {
        #expect(throws: UsageError("tool run", message)) { try command.parse(words) }
    }

    @Test("the last argument may stand for any number of them")
    func repeatedArgument() throws {
        let command = CommandDescription("tool add", summary: "Adds.", arguments: ["ID", "[NAME ...]"])
        for words in [["1"], ["1", "a"], ["1", "a", "b", "c"]] {
            #expect(try #require(try command.parse(words)).arguments == words)
        }
        #expect(throws: UsageError("tool add", "ID is missing")) { try command.parse([]) }
    }

    @Test("a lone hyphen is an argument, and so is everything after --")
    func hyphens() throws {
        #expect(try #require(try command.parse(["-"])).arguments == ["-"])
        #expect(try #require(try command.parse(["--", "--wait"])).arguments == ["--wait"])
    }

    @Test("a value may be negative or a hyphen")
    func hyphenValues() throws {
        #expect(try #require(try command.parse(["order", "--id", "-5"])).string("id") == "-5")
        #expect(try #require(try command.parse(["order", "--input", "-"])).string("input") == "-")
    }

    @Test("numbers stand within their range, or the message says which one it is")
    func numbers() throws {
        let parsed = try #require(try command.parse(["order", "--id", "7"]))
        #expect(try parsed.number("id", in: 1...UInt64.max) == 7)
        #expect(throws: UsageError("tool run", "--id 7: not a number from 8 to 9")) {
            try parsed.number("id", in: 8...9)
        }
        let text = try #require(try command.parse(["order", "--id", "seven"]))
        #expect(throws: UsageError("tool run", "--id seven: not a number from 1 to 9")) {
            try text.number("id", in: 1...9)
        }
        #expect(try parsed.number("input", in: 1...9) == nil)
    }

    @Test("an alias sets the same option, and a hidden option is accepted but neither listed nor suggested")
    func aliasesAndHiddenOptions() throws {
        let command = CommandDescription(
            "tool", summary: "Runs.",
            options: [.value("timeout", "N", "a limit").alias("time-limit"), .flag("secret", "unused").hidden])
        let parsed = try #require(try command.parse(["--time-limit", "3", "--secret"]))
        #expect(parsed.string("timeout") == "3" && parsed.has("secret"))
        #expect(throws: UsageError("tool", "--time-limit is given twice")) {
            try command.parse(["--timeout=1", "--time-limit=2"])
        }
        #expect(throws: UsageError("tool", "unknown option --secrt")) { try command.parse(["--secrt"]) }
        #expect(command.help.contains("a limit (alias: --time-limit)") && !command.help.contains("secret"))
    }

    @Test("the help groups options under headings, wraps long text, and gives a long term a line of its own")
    func helpLayout() {
        let words = Array(repeating: "word", count: 20)
        let command = CommandDescription(
            "tool", summary: "Runs.",
            options: [
                .flag("a", words.joined(separator: " ")).under("Late"), .flag("b", "first"),
                .value("c", String(repeating: "X", count: 30), "below").under("Late"),
            ])
        let expected: [String] = [
            "Options:", "  --b     first", "  --help  show this text", "Late:",
            "  --a     \(words.prefix(18).joined(separator: " "))", "          word word",
            "  --c \(String(repeating: "X", count: 30))", "          below",
        ]
        let lines: [String] = command.help.split(separator: "\n").dropFirst(2).map { String($0) }
        #expect(lines == expected)
    }

    @Test("the help text has the usage and a line for each option")
    func helpText() {
        #expect(
            command.help == """
                Runs.

                Usage: tool run TYPE [options]

                Options:
                  --id N        the id
                  --input JSON  the input
                  --wait        waits
                  --help        show this text

                """)
    }
}

@Suite("TextTable")
struct TextTableTests {
    @Test("columns are as wide as their widest cell, and numbers stand at the right")
    func alignment() {
        var table = TextTable(["NAME", "COUNT"], rightAligned: [1])
        table.add(["a", "1"])
        table.add(["longer", "100000"])
        #expect(table.text == "NAME     COUNT\na            1\nlonger  100000\n")
    }

    @Test("a header of empty names is not shown, and no line ends with blanks")
    func noHeader() {
        var table = TextTable(["", ""])
        table.add(["ab", "c"])
        table.add(["d", ""])
        #expect(table.text == "ab  c\nd\n")
    }
}

@Suite("WallTime as text")
struct WallTimeTextTests {
    @Test(
        "a moment is written as RFC 3339 and read back",
        arguments: [
            (Int64(0), "1970-01-01T00:00:00.000000Z"),
            (951_782_400_000_000_000, "2000-02-29T00:00:00.000000Z"),
            (1_763_694_492_123_456_000, "2025-11-21T03:08:12.123456Z"),
            (-1_000, "1969-12-31T23:59:59.999999Z"),
            (4_107_542_399_000_000_000, "2100-02-28T23:59:59.000000Z"),
        ])
    func roundTrip(nanoseconds: Int64, text: String) {
        #expect(WallTime(nanoseconds: nanoseconds).rfc3339 == text)
        #expect(WallTime(rfc3339: text)?.nanoseconds == nanoseconds)
    }

    @Test("every day of 800 years comes back, in order")
    func allDays() {
        let day: Int64 = 86_400 * 1_000_000_000
        var last = ""
        for number in stride(from: Int64(-100_000), to: 106_000, by: 1) {
            let time = WallTime(nanoseconds: number * day)
            let text = time.rfc3339
            #expect(WallTime(rfc3339: text) == time)
            #expect(text > last)
            last = text
        }
    }

    @Test(
        "what is no moment is refused",
        arguments: [
            "9999-12-31T23:59:59Z", "0001-01-01T00:00:00Z", "2262-04-11T23:47:17Z", "1677-09-21T00:12:43Z",
            "", "2025-11-21T", "2025-11-21T03:08:12", "2025-13-21T03:08:12Z", "2025-11-21T24:08:12Z",
            "2025-11-21T03:08:12.Z", "2025-11-21T03:08:12.1234567890Z", "2025-11-21T03:08:12Z ", "2025-11-21Z",
            "x025-11-21T03:08:12Z", "2026-02-31", "2026-02-29", "2026-04-31T00:00:00Z", "2026-11-00",
        ])
    func refused(text: String) { #expect(WallTime(rfc3339: text) == nil) }

    @Test(
        "a moment may have an offset, no seconds, or no time at all",
        arguments: [
            ("2026-12-18T15:00+01:00", "2026-12-18T14:00:00.000000Z"), ("2026-12-18", "2026-12-18T00:00:00.000000Z"),
            ("2028-02-29", "2028-02-29T00:00:00.000000Z"), ("2026-12-18 15:00:30z", "2026-12-18T15:00:30.000000Z"),
            ("2026-12-31T22:30:00.5-0430", "2027-01-01T03:00:00.500000Z"),
            ("2026-12-31T23:59:60Z", "2027-01-01T00:00:00.000000Z"),
            // As a query of a URL has a plus.
            ("2026-12-18T15:00 01:00", "2026-12-18T14:00:00.000000Z"),
        ])
    func forms(text: String, moment: String) { #expect(WallTime(rfc3339: text)?.rfc3339 == moment) }
}

@Suite("PercentEncoding")
struct PercentEncodingTests {
    @Test("all but the unreserved characters is escaped, byte by byte")
    func encode() {
        #expect(PercentEncoding.encode("order-17_a.b~c") == "order-17_a.b~c")
        #expect(PercentEncoding.encode("a/b c?é") == "a%2Fb%20c%3F%C3%A9")
    }
}
