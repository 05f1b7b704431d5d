import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaServices
import FlotillaTasks
import FlotillaWorkflows

/// All commands of the tool. Help, suggestions, shell completion and the reference pages are derived from it.
struct CommandTable {
    static let summary = "Durable workflows, replicated with Raft."

    /// The first words of the commands under each heading, in the order of the help.
    private static let headings: [(heading: String, nouns: [String])] = [
        ("Getting started", ["dev", "status", "completion"]),
        ("Workflows", ["workflow", "bulk", "awakeable", "queue", "schedule", "object"]),
        ("Jobs, tasks and services", ["job", "worker", "graph", "service"]),
        ("Nodes and clusters", ["node", "cluster", "policy", "fleet", "proxy"]),
        ("Security", ["certs", "token"]),
        ("Backup and storage", ["backup", "storage"]),
    ]

    /// Other last words of a command, beside "show" for every "describe".
    private static let aliases = ["service describe": "status", "service rollback": "undo"]

    private(set) var commands: [Subcommand]

    /// - Parameter sample: the arguments of a `workflow start` that `dev` suggests.
    init(workflows: [any RegisterableWorkflow], services: [FleetService] = [], sample: String? = nil) {
        commands =
            [
                DevCommand.subcommand(workflows: workflows, services: services, sample: sample),
                NodeRunCommand.subcommand(workflows: workflows, services: services),
                WorkerRunCommand.subcommand(workflows: workflows).asking,
            ] + ClientCommands.all.map(\.asking)
        commands += BackupCommands.all + StorageCommands.all + CertificateCommands.all + ProxyCommands.all
        commands.append(ShellCompletion.subcommand)
        for index in commands.indices {
            let words = commands[index].words
            let verbs = [words.last == "describe" ? "show" : nil, Self.aliases[words.joined(separator: " ")]]
            commands[index].description.aliases = verbs.compactMap(\.self).map { "flotilla \(words[0]) \($0)" }
        }
    }

    var nouns: [String] { Self.headings.flatMap(\.nouns) }

    var sections: [(heading: String, commands: [Subcommand])] {
        Self.headings.map { ($0.heading, $0.nouns.flatMap(commands(under:))) }
    }

    func commands(under noun: String) -> [Subcommand] { commands.filter { $0.words[0] == noun } }

    /// The command that the words begin with. A word that several commands begin with is not a command by itself.
    func command(for words: [String]) -> Subcommand? {
        let group = commands(under: words.first ?? "")
        guard words.count > 1 || group.count == 1 else { return nil }
        return group.filter { $0.spellings.contains { words.starts(with: $0) } }.max { $0.words.count < $1.words.count }
    }

    /// The error for words that begin with no command.
    func unknown(_ words: [String]) -> UsageError {
        let group = commands(under: words[0])
        let typed = words.prefix(group.isEmpty ? 1 : 2).joined(separator: " ")
        let advice = suggestion(for: words).map { "; did you mean 'flotilla \($0)'?" } ?? ""
        return UsageError(
            group.isEmpty ? "flotilla" : "flotilla \(words[0])",
            "unknown \(typed.hasPrefix("-") ? "option" : "command") \(typed)\(advice)")
    }

    private func suggestion(for words: [String]) -> String? {
        func nearest(verb: String, in commands: [Subcommand]) -> String? {
            let spellings = commands.flatMap(\.spellings).filter { $0.count == 2 }
            let verb = Spelling.nearest(to: verb, among: spellings.map { $0[1] })
            return spellings.first { $0[1] == verb }?.joined(separator: " ")
        }
        if let option = Spelling.nearest(to: words[0], among: ["--help", "--version"]) { return option }
        guard let noun = Spelling.nearest(to: words[0], among: nouns) else {
            // The noun may be missing, as in "flotilla start".
            return nearest(verb: words[0], in: sections.flatMap(\.commands))
        }
        let command = words.count > 1 ? nearest(verb: words[1], in: commands(under: noun)) : nil
        return command ?? (noun == words[0] ? nil : noun)
    }

    /// - Parameter noun: lists only the commands that begin with it.
    func help(under noun: String? = nil) -> String {
        let rows = sections.map { heading, commands in
            let shown = commands.filter { noun == nil || $0.words[0] == noun }
            return (heading: heading, rows: shown.map { (term: $0.description.name, explanation: $0.abstract) })
        }
        return "\(Self.summary)\n\nUsage: flotilla COMMAND [options]\n"
            + HelpText.sections(rows.filter { !$0.rows.isEmpty })
            + "\n'flotilla COMMAND --help' shows a command's options. 'flotilla --version' shows the version.\n"
    }
}

extension Subcommand {
    /// The words after "flotilla" of its name, and of each alias.
    var spellings: [[String]] {
        [words] + description.aliases.map { $0.split(separator: " ").dropFirst().map(String.init) }
    }

    /// The first sentence of the summary, for lists.
    var abstract: String {
        let words = description.summary.split(separator: " ")
        let end = words.firstIndex { $0.hasSuffix(".") } ?? words.count - 1
        return words[...end].joined(separator: " ")
    }
}
