import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaJobs
import FlotillaNode
import FlotillaServices
import FlotillaValues
import FlotillaWorkflows

/// `flotilla dev`: `node run` with defaults for everything.
enum DevCommand {
    private static let directory = ".flotilla-dev"
    private static let listen = "127.0.0.1:7001"

    static let description = CommandDescription(
        "flotilla dev",
        summary: "Runs one node with the dashboard, for development. It needs no options, listens only on loopback, "
            + "and keeps its data across restarts.",
        options: [
            .value(
                "http", "HOST:PORT", "address of the HTTP API and the dashboard (default: \(APIClient.defaultAddress))"),
            .value("listen", "HOST:PORT", "address for connections from other nodes (default: \(listen))"),
            .value("clients", "HOST:PORT", "address for FlotillaClient connections (default: none)"),
            .value("data", "DIR", "data directory (default: \(directory))"),
            .flag("memory", "keep all data in memory; it is lost when the node stops"),
            .value("log-level", "LEVEL", "trace, debug, info, notice, warning, error or critical (default: notice)"),
        ] + JobSettings.options.filter { $0.name == "jobs-allow" }
            + RetentionOptions.options.filter { ["keep-values", "run-cache"].contains($0.name) })

    static func subcommand(
        workflows: [any RegisterableWorkflow], services: [FleetService], sample: String?
    ) -> Subcommand {
        Subcommand(description: description) { options in
            let configuration = try configuration(options)
            do {
                try await NodeRunCommand.run(configuration, workflows: workflows, services: services) { node in
                    guard let http = try? await node.addresses().http else { return }
                    let names = Set(workflows.map(\.definition.type.name)).sorted()
                    Terminal.write(greeting(http: http, data: configuration.data, workflows: names, sample: sample))
                }
            } catch let error as NodeError {
                throw advising(error)
            }
        }
    }

    /// The user has not typed the default addresses, so the error names the options that change them.
    static func advising(_ error: NodeError) -> NodeError {
        guard error.code == .listenFailed else { return error }
        return NodeError(.listenFailed, "\(error.message). Set the addresses with --http and --listen")
    }

    static func configuration(_ options: ParsedOptions) throws(UsageError) -> NodeConfiguration {
        var options = options
        options.setDefault("id", "1")
        options.setDefault("bootstrap")
        options.setDefault("listen", listen)
        options.setDefault("http", APIClient.defaultAddress)
        options.setDefault("log-level", "notice")
        if !options.has("memory") { options.setDefault("data", directory) }
        for name in ["http", "listen", "clients"] {
            guard let address = options.string(name), !NodeConfiguration.isLoopback(address) else { continue }
            throw options.fail(
                "--\(name) \(address): expected a loopback address such as \(APIClient.defaultAddress); "
                    + "use 'flotilla node run' to serve other machines")
        }
        return try NodeRunCommand.configuration(options)
    }

    static func greeting(
        http: String, data: NodeConfiguration.DataLocation, workflows: [String], sample: String?,
        program: String = CommandLine.arguments[0]
    ) -> String {
        var facts = TextTable(["", ""])
        facts.add(["  Dashboard", "http://\(http)/"])
        if case .directory(let path) = data { facts.add(["  Data", path]) }
        let names = HelpText.lines(of: workflows.joined(separator: ", "), width: HelpText.width - 13)
        for (number, line) in names.enumerated() { facts.add([number == 0 ? "  Workflows" : "", line]) }
        let address = http == APIClient.defaultAddress ? "" : " --http \(http)"
        // The input of somebody else's workflow is unknown, so only the first command can be pasted as it is.
        let commands =
            sample.map { ["workflow start \($0) --wait"] }
            ?? ["status", "workflow start \(workflows.count == 1 ? workflows[0] : "TYPE") --input JSON"]
        return "Flotilla \(FlotillaVersion.current) is running one node for development. Ctrl-C stops it.\n\n"
            + facts.text + "\nTry this in another terminal:\n\n"
            + commands.map { "  \(program) \($0)\(address)\n" }.joined()
    }
}
