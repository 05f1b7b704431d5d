import FlotillaAPI
import FlotillaIO
import Testing

@testable import FlotillaCommands

@Suite("The table of commands")
struct CommandTableTests {
    private let table = CommandTable(workflows: [])

    private func words(_ line: String) -> [String] { line.split(separator: " ").map(String.init) }

    @Test("every command is under a heading, and no two commands or options share a name")
    func complete() {
        #expect(table.sections.flatMap(\.commands).count == table.commands.count)
        let spellings = table.commands.flatMap(\.spellings)
        #expect(Set(spellings).count == spellings.count)
        for command in table.commands {
            let names = command.description.options.flatMap(\.names)
            #expect(Set(names).count == names.count, "\(command.words)")
        }
    }

    @Test("all help fits 100 columns, and none mentions --namespace, which is still accepted")
    func help() throws {
        for text in [table.help()] + table.commands.map(\.description.help) {
            for line in text.split(separator: "\n") { #expect(line.count <= 100, "\(line)") }
            #expect(!text.contains("--namespace"))
        }
        let list = try #require(table.command(for: ["workflow", "list"]))
        #expect(try list.description.parse(["--namespace", "default"])?.string("namespace") == "default")
    }

    @Test(
        "a command is found by its former name too",
        arguments: [
            ("workflow show x", "workflow describe"), ("graph show x", "graph describe"),
            ("object show a b", "object describe"), ("policy show", "policy describe"),
            ("service status", "service describe"), ("service undo x", "service rollback"),
            ("proxy moves", "proxy moves"), ("proxy --listen :1", "proxy"), ("status", "status"),
        ])
    func aliases(line: String, name: String) { #expect(table.command(for: words(line))?.words == words(name)) }

    @Test(
        "an option has one name in all commands, and keeps its former one",
        arguments: [
            ("job create", "timezone", "time-zone"), ("schedule create", "timezone", "time-zone"),
            ("node run", "label", "labels"), ("worker run", "label", "labels"), ("schedule pause", "note", "reason"),
            ("worker run", "time-limit", "timeout"), ("worker run", "processor-limit", "cpu-limit"),
            ("worker run", "patience", "grace-period"),
        ])
    func optionAliases(command: String, alias: String, name: String) throws {
        let options = try #require(table.command(for: words(command))).description.options
        #expect(options.first { $0.aliases.contains(alias) }?.name == name)
    }

    @Test(
        "a mistyped command gets the nearest one as a suggestion, and nonsense gets none",
        arguments: [
            ("workflwo list", "unknown command workflwo; did you mean 'flotilla workflow list'?"),
            ("workflow lsit", "unknown command workflow lsit; did you mean 'flotilla workflow list'?"),
            ("jobs", "unknown command jobs; did you mean 'flotilla job'?"),
            ("signal x", "unknown command signal; did you mean 'flotilla workflow signal'?"),
            ("--verison", "unknown option --verison; did you mean 'flotilla --version'?"),
            ("workflow xyzzy", "unknown command workflow xyzzy"), ("xyzzy", "unknown command xyzzy"),
        ])
    func suggestions(line: String, message: String) {
        #expect(table.command(for: words(line)) == nil)
        #expect(table.unknown(words(line)).message == message)
    }
}
