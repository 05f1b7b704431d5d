import FlotillaAPI
package import FlotillaIO
package import FlotillaNode
package import FlotillaTasks
package import FlotillaWorkflows

/// The commands' options as the settings of a program in another language, so that each setting is defined once.
package enum EmbeddedCommands {
    /// Reads the options of `node run`. Without any, the node is a fleet of one that opens no port.
    /// - Returns: also the queue whose workers run the workflow code, if there is one.
    package static func node(_ words: [String]) throws(UsageError) -> (NodeConfiguration, workflowsOn: String?) {
        // The variables are meant for the command, which the same shell may run beside this program.
        var options = try NodeSettings.complete(try parse(words, NodeRunCommand.description)) { _ in nil }
        let listens = options.has("listen")
        for name in ["join", "advertise", "clients"] where options.has(name) && !listens {
            throw options.fail("--\(name) needs --listen, the address at which other nodes reach this one")
        }
        guard options.has("id") || !options.has("join") else {
            throw options.fail("--join needs --id, a number that no other node of the fleet has")
        }
        options.setDefault("id", "1")
        options.setDefault("listen", "127.0.0.1:0")
        if !options.has("join") { options.setDefault("bootstrap") }
        var configuration = try NodeRunCommand.configuration(options)
        // Programs are supervised by a second copy of the executable, which here is the host's interpreter.
        guard !configuration.runsPrograms else {
            throw options.fail("an embedded node cannot run the programs of services; use 'flotilla node run'")
        }
        configuration.listensForPeers = listens
        return (configuration, options.string("workflows-on"))
    }

    /// Runs workflow code for other nodes, with the options of `worker run`.
    package static func runWorker(
        _ words: [String], workflows: [any RegisterableWorkflow], logger: FlotillaLogger, embedding: WorkerEmbedding
    ) async throws {
        var description = WorkerRunCommand.fullDescription
        description.options += APIClient.connectionOptions
        try await WorkerRunCommand.run(
            try parse(words, description), workflows: workflows, logger: logger, embedding: embedding)
    }

    package static func parse(_ words: [String], _ command: CommandDescription) throws(UsageError) -> ParsedOptions {
        guard let options = try command.parse(words) else { throw UsageError(command.name, "unknown option --help") }
        return options
    }
}
