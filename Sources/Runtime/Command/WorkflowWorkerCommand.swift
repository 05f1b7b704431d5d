import FlotillaAPI
import FlotillaFeatures
import FlotillaIO
import FlotillaTasks
import FlotillaValues
import FlotillaWorkflows

extension WorkerRunCommand {
    /// The command with this executable's workflows, whose payloads a worker has to read and write as nodes do.
    static func subcommand(workflows: [any RegisterableWorkflow]) -> Subcommand {
        var description = description
        description.options += PayloadOptions.options.filter { $0.name != "max-payload" }
        return Subcommand(description: description) { options in
            guard options.has("workflows") else { return try await run(options, bodies: nil) }
            guard !workflows.isEmpty else { throw options.fail("--workflows: this executable has no workflows") }
            var codec = try PayloadOptions.coding(options)
            codec.store = options.string("payload-store").map { DirectoryPayloadStore($0) }
            let loop = EventLoop()
            try loop.start()
            do {
                let logger = LogLines.logger(level: .info)
                try await run(options, bodies: BodyWorker(workflows, codec: codec, loop: loop, logger: logger))
            } catch {
                await loop.shutdown()
                throw error
            }
            await loop.shutdown()
        }
    }
}
