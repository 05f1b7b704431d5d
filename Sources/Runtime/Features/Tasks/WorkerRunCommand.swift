import FlotillaAPI
package import FlotillaIO
import FlotillaValues

/// `flotilla worker run`
package enum WorkerRunCommand {
    package static let description = CommandDescription(
        "flotilla worker run",
        summary:
            "Runs a worker that executes tasks or workflow code. Each task is a shell command that reads JSON from "
            + "standard input.",
        arguments: ["[TASK=COMMAND ...]"],
        options: [
            .value("queue", "NAME", "the queue to poll (default: default)"),
            .value("task", "TASK=COMMAND", "a task and its shell command; pass further tasks as arguments"),
            .value(
                "join", "HOST:PORT,...",
                "HTTP addresses of one or more nodes (default: $FLOTILLA_HTTP or \(APIClient.defaultAddress))"
            ).alias("http").under(APIClient.heading),
            .value("concurrency", "N", "maximum number of concurrent tasks (default: 1; with --workflows 100)"),
            .value("name", "NAME", "display name of this worker"),
            .value("labels", "NAME=VALUE,...", "labels that tasks can select this worker by").alias("label"),
            .value("resources", "NAME=N,...", "resources that tasks can reserve on this worker, such as gpu=1"),
            .value("timeout", "DURATION", "time limit per task; exceeding it fails the attempt").under(
                "Limits for commands"
            ).alias("time-limit"),
            .value("cpu-limit", "DURATION", "CPU time limit per task; exceeding it fails the attempt").under(
                "Limits for commands"
            ).alias("processor-limit"),
            .value("memory-limit", "BYTES", "memory limit per task, such as 500000000; exceeding it fails the attempt")
                .under("Limits for commands"),
            .value("kill-after", "DURATION", "time from SIGTERM to SIGKILL when a command is stopped (default: 5s)")
                .under("Limits for commands"),
            .flag("sandbox", "run commands under bubblewrap, without a network, and with only a private /tmp writable")
                .under("Limits for commands"),
            .flag("network", "with --sandbox: allow network access").under("Limits for commands"),
            .values(
                "sandbox-env", "NAME,...",
                "with --sandbox: environment variables that commands inherit, such as AWS_*; may be repeated"
            ).under("Limits for commands"),
            .values("sandbox-path", "PATH", "with --sandbox: a file or folder that commands may read; may be repeated")
                .under("Limits for commands"),
            .value(
                "grace-period", "DURATION",
                "how long running tasks or steps may take to finish after SIGTERM (default: 30s)"
            )
            .alias("patience"),
            .flag("no-watch", "keep the tasks until their heartbeat timeout when this worker's connection closes"),
            .flag(
                "workflows",
                "instead of tasks: run workflows for stock nodes, or for nodes with --workflows-on"),
            .value("build", "NAME", "the name of this code, such as a Git commit; runs of pinned workflows stay on it")
                .under("With --workflows"),
            .value("health", "HOST:PORT", "serve /health/live, /health/ready and /metrics here").under(
                "With --workflows"),
            .value(
                "reconnect-window", "DURATION",
                "how long this worker keeps its runs after its connection has closed, up to 10s (default: 500ms)"
            ).under("With --workflows"),
        ])

    /// - Parameter bodies: set with --workflows.
    package static func run(_ options: ParsedOptions, bodies: BodyWorker?, embedding: WorkerEmbedding? = nil)
        async throws
    {
        let given = options.string("join") ?? Terminal.environment(APIClient.environmentName)
        let hosts = (given ?? APIClient.defaultAddress).split(separator: ",").map(String.init)
        guard !hosts.isEmpty else { throw options.fail("--join names no node") }
        // Sharing the loop saves each request of a stream two changes of thread.
        var connection = try WorkerConnection(hosts, options, on: bodies?.loop as? EventLoop)
        if let logger = embedding?.logger { connection.warn = { logger.warning($0) } }
        do {
            let commands = try commands(options, runsWorkflows: bodies != nil)
            if let bodies {
                try await program(options, connection, bodies, embedding).run()
            } else {
                try await program(options, connection, commands).run()
            }
        } catch {
            await connection.close()
            throw error
        }
        await connection.close()
    }

    /// Also refuses the options that this kind of worker would ignore.
    private static func commands(_ options: ParsedOptions, runsWorkflows: Bool) throws -> [String: String] {
        var commands: [String: String] = [:]
        for text in [options.string("task")].compactMap(\.self) + options.arguments {
            guard let pair = AttributeText(text), !pair.value.isEmpty else {
                throw options.fail("'\(text)' is not TASK=COMMAND, such as resize=./resize.sh")
            }
            guard commands.updateValue(pair.value, forKey: pair.name) == nil else {
                throw options.fail("the task '\(pair.name)' has two commands")
            }
        }
        guard commands.isEmpty == runsWorkflows else {
            throw options.fail("specify either tasks, such as --task resize=./resize.sh, or --workflows")
        }
        for name in ["sandbox", "network", "timeout", "cpu-limit", "memory-limit", "kill-after", "no-watch"]
        where runsWorkflows && (options.has(name) || options.string(name) != nil) {
            throw options.fail("--\(name) applies only to commands; workflows run in the worker's own process")
        }
        for name in ["sandbox-env", "sandbox-path"] where !options.has("sandbox") && !options.strings(name).isEmpty {
            throw options.fail("--\(name) needs --sandbox")
        }
        if let text = options.strings("sandbox-env").first(where: { $0.contains("=") }) {
            throw options.fail("--sandbox-env \(text): expected names; set the value in the worker's environment")
        }
        for name in ["build", "health", "reconnect-window"] where !runsWorkflows && options.string(name) != nil {
            throw options.fail("--\(name) needs --workflows")
        }
        return commands
    }

    private static func worker(_ options: ParsedOptions, tasks: [String]) throws -> TaskWorker {
        let id = "worker-\(String(UInt64.random(in: .min ... .max), radix: 36))"
        var worker = TaskWorker(
            id: id, queue: options.string("queue") ?? "default", tasks: tasks,
            slots: 0)
        worker.name = options.string("name") ?? id
        for label in try pairs(options, "labels") { worker.labels[label.name] = label.value }
        for resource in try pairs(options, "resources") {
            guard let amount = Int(resource.value), amount >= 0 else {
                throw options.fail("--resources \(resource.name)=\(resource.value): expected a non-negative integer")
            }
            worker.resources[resource.name] = amount
        }
        return worker
    }

    private static func program(
        _ options: ParsedOptions, _ connection: WorkerConnection, _ code: BodyWorker, _ embedding: WorkerEmbedding?
    ) throws -> WorkflowWorkerProgram {
        for name in ["queue", "build"]
        where !(1...TaskOffer.nameBytesMax).contains(options.string(name)?.utf8.count ?? 1) {
            throw options.fail("--\(name) must have 1 to \(TaskOffer.nameBytesMax) bytes")
        }
        var (worker, code) = (try worker(options, tasks: []), code)
        worker.labels[TaskWorker.buildLabel] = options.string("build")
        if worker.build == nil, let pinned = code.profile(worker).pinned?.first {
            throw options.fail(
                "the workflow \(pinned) is pinned, so its worker needs a build, such as a Git commit (--build)")
        }
        code.gracePeriod = try duration(options, "grace-period") ?? code.gracePeriod
        let window = try duration(options, "reconnect-window") ?? WorkerWatches.returnTime
        guard (WorkerWatches.returnTime...OwnerTasks.silenceMax).contains(window) else {
            throw options.fail("--reconnect-window must be from 500ms to 10s")
        }
        return WorkflowWorkerProgram(
            worker: worker, code: code, concurrency: try options.number("concurrency", in: 1...100_000) ?? 100,
            reconnectWindow: window, healthAddress: options.string("health"), connection: connection,
            embedding: embedding)
    }

    private static func program(_ options: ParsedOptions, _ connection: WorkerConnection, _ commands: [String: String])
        async throws -> WorkerProgram
    {
        var program = WorkerProgram(
            commands: commands, worker: try worker(options, tasks: commands.keys.sorted()),
            concurrency: try options.number("concurrency", in: 1...1_000) ?? 1, connection: connection)
        program.isWatched = !options.has("no-watch")
        program.limits.time = try duration(options, "timeout")
        program.limits.processor = try duration(options, "cpu-limit")
        program.limits.memory = try options.number("memory-limit", in: 1...Int.max)
        program.killAfter = try duration(options, "kill-after") ?? program.killAfter
        program.patience = try duration(options, "grace-period") ?? program.patience
        if options.has("sandbox") {
            let client = APIClient(options)
            let sandbox = Sandbox(
                folder: Terminal.workingDirectory, hasNetwork: options.has("network"),
                hiddenFolder: client.certificates.map { $0.authorities + "/.." }, hiddenFile: client.token.file,
                paths: options.strings("sandbox-path"),
                variables: options.strings("sandbox-env").flatMap { $0.split(separator: ",").map(String.init) },
                temporaryBytes: program.limits.memory)
            try await sandbox.check()
            program.sandbox = sandbox
        }
        return program
    }

    private static func duration(_ options: ParsedOptions, _ name: String) throws -> Duration? {
        guard let text = options.string(name) else { return nil }
        guard let duration = DurationText.parse(text) else {
            throw options.fail("--\(name) \(text): expected a duration such as 500ms, 30s, 10m or 2h")
        }
        return duration
    }

    private static func pairs(_ options: ParsedOptions, _ name: String) throws -> [AttributeText] {
        try (options.string(name) ?? "").split(separator: ",").map { text in
            guard let pair = AttributeText(text) else { throw options.fail("--\(name) \(text): expected NAME=VALUE") }
            return pair
        }
    }
}
