import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
public import FlotillaServices
import FlotillaValues
public import FlotillaWorkflows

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
    /// A command whose output could not be written has failed.
    /// - Parameter workflows: the workflows that a node of this executable can run.
    public static func main(workflows: [any RegisterableWorkflow]) async -> Never {
        await main(workflows: workflows, services: [])
    }

    /// Runs the command in the process's arguments and exits, for an executable that also has services.
    public static func main(workflows: [any RegisterableWorkflow], services: [FleetService]) async -> Never {
        await main(workflows: workflows, services: services, sample: nil)
    }

    /// - Parameter sample: the arguments of a `workflow start` that `dev` suggests.
    package static func main(
        workflows: [any RegisterableWorkflow], services: [FleetService], sample: String?
    ) async -> Never {
        Terminal.reserveClosedStreams()
        Terminal.ignoreFileSizeSignal()
        let table = CommandTable(workflows: workflows, services: services, sample: sample)
        let status = await run(Array(CommandLine.arguments.dropFirst()), table)
        await LogLines.flush()
        exitProcess(status)
    }

    static func run(_ words: [String], workflows: [any RegisterableWorkflow]) async -> Int32 {
        await run(words, CommandTable(workflows: workflows))
    }

    private static func run(_ words: [String], _ table: CommandTable) async -> Int32 {
        do {
            // Swift finds the arguments through /proc. Without them, every command would print the help and succeed.
            if CommandLine.arguments.isEmpty { throw CommandError("cannot read its arguments; mount /proc") }
            if let position = Terminal.firstInvalidArgument {
                throw CommandError("argument \(position) is not valid UTF-8; convert it, or rename the file")
            }
            try await dispatch(words, table)
            try Terminal.checkOutput()
            return 0
        } catch let error as Terminal.LostOutput where error.isUnwanted {
            // As if SIGPIPE had ended the process, which it does unless it is ignored.
            return 141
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

    private static func dispatch(_ words: [String], _ table: CommandTable) async throws {
        switch words.first {
        case "--version": return Terminal.writeLine("flotilla \(FlotillaVersion.current)")
        case nil, "--help", "-h": return Terminal.write(table.help())
        case "help": return try await dispatch(Array(words.drop { $0 == "help" }) + ["--help"], table)
        default: break
        }
        guard let command = table.command(for: words) else {
            let asksForHelp = words.count == 1 || words[1] == "--help" || words[1] == "-h"
            guard asksForHelp, table.nouns.contains(words[0]) else { throw table.unknown(words) }
            return Terminal.write(table.help(under: words[0]))
        }
        guard let options = try command.description.parse(Array(words.dropFirst(command.words.count))) else {
            return Terminal.write(command.description.help)
        }
        try await command.run(options)
    }
}
