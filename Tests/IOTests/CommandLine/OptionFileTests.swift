import Glibc
import Testing

@testable import FlotillaIO

@Suite("OptionFile")
struct OptionFileTests {
    let command = CommandDescription(
        "tool run", summary: "Runs.",
        options: [
            .value("listen", "HOST:PORT", "where"), .value("keep-finished", "DURATION", "how long"),
            .value("id", "N", "the id"), .flag("memory", "forget"), .flag("bootstrap", "found"),
            .value("data", "DIR", "where"), .value("labels", "KEY=VALUE,...", "labels"),
        ])

    private func options(
        _ words: [String] = [], file: String = "", environment: [String: String] = [:]
    ) throws -> ParsedOptions {
        var settings = OptionFile(for: command)
        try settings.read(file, path: "f")
        try settings.readVariables(named: { "T_" + $0.uppercased() }, { environment[$0] })
        return settings.complete(try #require(try command.parse(words)))
    }

    @Test(
        "quotes and the blanks in a list are no part of a value",
        arguments: [
            ("data", #""my #1 store" # it's here"#, "my #1 store"), ("data", "'a, b'", "a, b"), ("id", "“7”", "7"),
            ("data", "bob's # store", "bob's"), ("labels", "a=1 , b = 2", "a=1,b=2"),
            ("labels", #""a=1, b=2""#, "a=1,b=2"), ("labels", #""a=1", b="x y""#, "a=1,b=x y"),
            ("labels", "[::1], [::2]", "[::1],[::2]"), ("memory", "'True'", ""),
        ])
    func typed(name: String, text: String, value: String) throws {
        #expect(try options(file: "\(name) = \(text)").string(name) == value)
    }

    @Test("variables may have quotes, and a list on the command line may have blanks")
    func otherSources() throws {
        let options = try options(["--labels", "a=1, b=2"], environment: ["T_ID": "'7'"])
        #expect(options.string("labels") == "a=1,b=2" && options.string("id") == "7")
    }

    @Test(
        "a value that could be misread is refused",
        arguments: [
            "data = 'a", "data = 'a' b", "data = ''", "labels = ['a=1']", "labels = {a=1}", "labels = a='1,b=2'",
        ])
    func ambiguous(line: String) {
        #expect(throws: UsageError.self) { try options(file: line) }
    }

    @Test("an existing directory with quotes in its name stays in use")
    func literalPath() async {
        await #expect(processExitsWith: .success) {
            let name = "'flotilla-quoted-\(getpid())'"
            #expect(chdir("/tmp") == 0 && mkdir(name, 0o700) == 0)
            defer { rmdir(name) }
            #expect(OptionValue.read(name[...], for: .value("data", "DIR", "")) == name)
        }
    }

    @Test("the command line goes before variables, and those before the file")
    func order() throws {
        let file = "listen = a\nid = 1\nkeep-finished = 1d"
        let options = try options(["--listen", "c"], file: file, environment: ["T_LISTEN": "b", "T_ID": "2"])
        #expect(options.string("listen") == "c")
        #expect(options.string("id") == "2")
        #expect(options.string("keep-finished") == "1d")
    }

    @Test("a switch is true or false, so that a variable can take back what the file says")
    func switches() throws {
        let file = "memory = true\nbootstrap = false"
        #expect(try options(file: file).has("memory"))
        #expect(try !options(file: file).has("bootstrap"))
        #expect(try !options(file: file, environment: ["T_MEMORY": "false"]).has("memory"))
        #expect(try options(["--bootstrap"], file: file).has("bootstrap"))
    }

    @Test("comments, blanks, empty lines and the line ends of other systems are no part of a value")
    func form() throws {
        let options = try options(file: "# first\r\n\r\n  listen=a#b:1  # the address\r\n\tid\t= 7\t\r\n#id = 8\r\n")
        #expect(options.string("listen") == "a#b:1")
        #expect(options.string("id") == "7")
    }

    @Test("a value may contain equal signs, and an empty variable counts as none")
    func values() throws {
        let options = try options(file: "listen = a=1,b=2", environment: ["T_LISTEN": ""])
        #expect(options.string("listen") == "a=1,b=2")
    }

    @Test(
        "what cannot be understood is named with its line",
        arguments: [
            ("id = 1\nlistn = a", "f, line 2: unknown option 'listn'; did you mean 'listen'?"),
            ("keep_finished = 1d", "f, line 1: unknown option 'keep_finished'; did you mean 'keep-finished'?"),
            ("\r\n\r\nlisten a", "f, line 3: expected NAME = VALUE"),
            ("id =", "f, line 1: id needs a value: id = N"),
            ("id = 1\nid = 2", "f, line 2: id is already set in f, line 1"),
            ("memory = yes", "f, line 1: memory must be true or false, not 'yes'"),
        ])
    func errors(file: String, message: String) {
        #expect(throws: UsageError("tool run", message)) { try options(file: file) }
    }

    @Test("a value that is refused later is named with where it stands")
    func places() throws {
        let options = try options(file: "id = x", environment: ["T_LISTEN": "y"])
        #expect(throws: UsageError("tool run", "--id x: not a number from 1 to 9 (f, line 1)")) {
            try options.number("id", in: 1...9)
        }
        #expect(options.fail("--listen y: no").message == "--listen y: no (T_LISTEN)")
        #expect(options.fail("--memory").message == "--memory")
    }
}
