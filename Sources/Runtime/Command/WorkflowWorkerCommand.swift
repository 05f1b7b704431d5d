import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaTasks
import FlotillaValues
import FlotillaWorkflows

extension WorkerRunCommand {
    /// With the options for payloads, which a worker of workflows has to read and write as nodes do.
    static var fullDescription: CommandDescription {
        var description = description
        description.options += PayloadOptions.options.filter { $0.name != "max-payload" }
        return description
    }

    /// The command with this executable's workflows.
    static func subcommand(workflows: [any RegisterableWorkflow]) -> Subcommand {
        Subcommand(description: fullDescription) { options in
            guard options.has("workflows") else { return try await run(options, bodies: nil) }
            try await run(options, workflows: workflows, logger: LogLines.logger(level: .info))
        }
    }

    static func run(
        _ options: ParsedOptions, workflows: [any RegisterableWorkflow], logger: FlotillaLogger,
        embedding: WorkerEmbedding? = nil
    ) async throws {
        guard !workflows.isEmpty else { throw options.fail("--workflows: this executable has no workflows") }
        var codec = try PayloadOptions.coding(options)
        codec.store = options.string("payload-store").map { DirectoryPayloadStore($0) }
        let loop = EventLoop()
        try loop.start()
        do {
            let bodies = try BodyWorker(workflows, codec: codec, loop: loop, logger: logger)
            try await run(options, bodies: bodies, embedding: embedding)
        } catch {
            await loop.shutdown()
            throw error
        }
        await loop.shutdown()
    }
}
