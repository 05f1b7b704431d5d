import FlotillaAPI
public import FlotillaFeatures
import FlotillaIO
import FlotillaValues
public import FlotillaWorkflows
import Glibc

/// The `flotilla` command-line interface, for use in an executable that has its own workflows.
///
/// ```swift
/// @main struct Main {
///     static func main() async { await FlotillaCommand.main(workflows: [orderProcessing]) }
/// }
/// ```
public enum FlotillaCommand {
    /// Runs the command in the process's arguments, and exits the process.
    ///
    /// The exit status is 0 on success, 1 on failure, 64 for invalid arguments, and 130 if the command was interrupted.
    /// - Parameter workflows: the workflows that a node of this executable can run.
    public static func main(workflows: [any RegisterableWorkflow]) async -> Never {
        await main(workflows: workflows, services: [])
    }

    /// Runs the command in the process's arguments and exits, for an executable that also has services.
    public static func main(workflows: [any RegisterableWorkflow], services: [FleetService]) async -> Never {
        let status = await run(Array(CommandLine.arguments.dropFirst()), workflows: workflows, services: services)
        await LogLines.flush()
        exit(status)
    }

    static func subcommands(workflows: [any RegisterableWorkflow], services: [FleetService] = []) -> [Subcommand] {
        [
            NodeRunCommand.subcommand(workflows: workflows, services: services),
            WorkerRunCommand.subcommand(workflows: workflows).asking,
        ] + ClientCommands.all.map(\.asking)
            + BackupCommands.all + StorageCommands.all
            + CertificateCommands.all + ProxyCommands.all
    }

    static func run(
        _ words: [String], workflows: [any RegisterableWorkflow], services: [FleetService] = []
    ) async -> Int32 {
        do {
            return try await run(words, subcommands(workflows: workflows, services: services))
        } catch let error as UsageError {
            Terminal.writeLine(LogLines.remark("\(error)", level: .error), to: .error)
            return UsageError.exitCode
        } catch is CancellationError {
            Terminal.writeLine("Interrupted.", to: .error)
            return 130
        } catch {
            Terminal.writeLine(LogLines.remark("flotilla: \(error)", level: .error), to: .error)
            return (error as? CommandError)?.exitStatus ?? 1
        }
    }

    private static func run(_ words: [String], _ subcommands: [Subcommand]) async throws -> Int32 {
        switch words.first {
        case "--version":
            Terminal.writeLine("flotilla \(FlotillaVersion.current)")
            return 0
        case nil, "--help", "-h", "help":
            Terminal.write(help(subcommands))
            return 0
        default: break
        }
        // A word that several commands begin with is no command alone, though one of them may have no other word.
        let isGroup = words.count == 1 && subcommands.count { $0.words.first == words[0] } > 1
        guard !isGroup, let subcommand = subcommands.first(where: { words.starts(with: $0.words) }) else {
            return try helpForGroup(words, subcommands)
        }
        guard
            let options = try subcommand.description.parse(
                Array(words.dropFirst(subcommand.words.count)))
        else {
            Terminal.write(subcommand.description.help)
            return 0
        }
        try await subcommand.run(options)
        return 0
    }

    /// "flotilla node --help" and the like.
    private static func helpForGroup(_ words: [String], _ subcommands: [Subcommand])
        throws(UsageError) -> Int32
    {
        let group = subcommands.filter { $0.words.first == words[0] }
        if !group.isEmpty, words.count == 1 || words[1] == "--help" || words[1] == "-h" {
            Terminal.write(help(group))
            return 0
        }
        let isOption = words[0].hasPrefix("-")
        throw UsageError(
            "flotilla",
            (isOption ? "unknown option " : "unknown command ")
                + words.prefix(group.isEmpty ? 1 : 2).joined(separator: " "))
    }

    private static func help(_ subcommands: [Subcommand]) -> String {
        var table = TextTable(["", ""])
        for subcommand in subcommands {
            let description = subcommand.description
            table.add([
                "  " + ([description.name] + description.arguments).joined(separator: " "),
                description.summary,
            ])
        }
        table.add(["  flotilla --version", "Shows the version."])
        return "Durable workflows on their own replication.\n\n" + table.text
            + "\n'flotilla COMMAND --help' shows a command's options.\n"
    }
}
