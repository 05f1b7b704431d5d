import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaNode
import FlotillaValues
import FlotillaWorkflows

/// `flotilla node run`
enum NodeRunCommand {
    static let description = CommandDescription(
        "flotilla node run",
        summary: "Runs a node until SIGTERM or SIGINT, which hand its work over first.",
        options: [
            .value("id", "N", "this node's number in the cluster, from 1 on (required)"),
            .value("listen", "HOST:PORT", "where peers connect (required)"),
            .value(
                "advertise", "HOST:PORT", "what peers are told to connect to (default: --listen)"),
            .value("http", "HOST:PORT", "where the HTTP interface listens (default: none)"),
            .value("clients", "HOST:PORT", "where programs connect that use FlotillaClient (default: nowhere)"),
            .value("data", "DIR", "where the log is kept; this or --memory"),
            .value(
                "storage", "FORMAT", "how --data keeps the log: log, or rocksdb (default: what is there, else log)"),
            .value(
                "executor-timeout", "DURATION",
                "a node that was silent for this long loses the workflows that it runs, where this one leads "
                    + "(default: 1s)"),
            .value(
                "step-grace-period", "DURATION",
                "how long running steps may take to finish when the node stops or a run is paused (default: 10s)"),
            .value(
                "payload-file-limit", "BYTES", "longer commands are in files beside the log (default: 262144)"),
            .flag(
                "disk-may-stall",
                "make all writes to the log on its own thread, so that no heartbeat waits for the disk"),
            .flag("memory", "keep nothing on disk: what this node held is lost when it ends"),
            .flag(
                "bootstrap",
                "found a cluster, unless the data belongs to one; with --join, unless one of those does"
            ),
            .value(
                "join", "HOST:PORT,...",
                "nodes to ask for membership, unless the data belongs to a cluster"),
            .value(
                "role", "voter|learner",
                "whether this node is to vote in the management group (default: as the policy chooses)"),
            .value(
                "workflows-on", "QUEUE", "leave the code of workflows to that queue's workers (default: it runs here)"),
            .value("label", "KEY=VALUE,...", "what is to be known of this node, such as zone=b"),
            .flag(
                "programs",
                "run programs as services: whoever may apply blueprints chooses what runs here, with this node's rights"
            ),
            .value(
                "certs", "DIR",
                "encrypt all connections, with the files that 'flotilla certs' has made for this node (default: none)"),
            .flag(
                "accept-plain", "with --certs: take connections without TLS as well, while a running fleet changes over"
            ),
            .flag(
                "insecure",
                "listen beyond loopback without certificates: whoever reaches this node rules it"
            ),
            .value(
                "otlp", "URL",
                "an OpenTelemetry collector that gets the spans of traced runs, such as http://collector:4318 (default: none)"
            ),
            .value(
                "log-level", "LEVEL",
                "trace, debug, info, notice, warning, error or critical (default: info)"),
            NodeSettings.option,
        ] + AccessOptions.options + PayloadOptions.options + AdmissionOptions.options
            + RetentionOptions.options + JobOptions.options
            + PolicyCommands.options.map { .value($0.name, $0.placeholder ?? "", "with --bootstrap: \($0.help)") })

    static func subcommand(workflows: [any RegisterableWorkflow], services: [FleetService]) -> Subcommand {
        Subcommand(description: description) { options in
            let options = try NodeSettings.complete(options)
            let lent = options.string("workflows-on").map { queue in workflows.map { $0.onWorkers(queue: queue) } }
            try await run(try configuration(options), workflows: lent ?? workflows, services: services)
        }
    }

    /// - Throws: `UsageError` for what is missing or does not go together.
    static func configuration(_ options: ParsedOptions) throws(UsageError) -> NodeConfiguration {
        guard let id = try options.number("id", in: 1...UInt64.max) else {
            throw options.fail("--id is missing")
        }
        guard let listen = options.string("listen") else {
            throw options.fail("--listen is missing")
        }
        let data: NodeConfiguration.DataLocation
        switch (options.string("data"), options.has("memory")) {
        case (let directory?, false): data = .directory(directory)
        case (nil, true): data = .memory
        case (nil, false): throw options.fail("say where the data is kept: --data DIR, or --memory")
        case (_?, true): throw options.fail("--data and --memory exclude each other")
        }
        var format: StorageFormat?
        if let name = options.string("storage") {
            guard !options.has("memory") else { throw options.fail("--memory and --storage exclude each other") }
            format = try StorageFormat(option: name, options)
        }
        let payloadFileLimit = try options.number("payload-file-limit", in: 0...1 << 30)
        let seeds = (options.string("join") ?? "").split(separator: ",").map(String.init)
        let levelName = options.string("log-level") ?? "info"
        guard let level = LogLines.level(named: levelName) else {
            throw options.fail("--log-level \(levelName): no such level")
        }
        var configuration = NodeConfiguration(
            id: id, listen: listen, http: options.string("http"), data: data, join: seeds,
            logger: LogLines.logger(level: level))
        // Neither is fine as well, where the data belongs to a cluster; where it does not, the node says so.
        configuration.founds = options.has("bootstrap")
        configuration.executionClusterPolicy = try policy(options)
        if let name = options.string("role") {
            guard let role = NodeRole(name: name) else {
                throw options.fail("--role \(name): there are voter and learner")
            }
            configuration.managementRole = role
        }
        configuration.labels = try labels(options)
        configuration.storage = format
        configuration.groups.writesOnLoop = !options.has("disk-may-stall")
        configuration.codec = try PayloadOptions.coding(options)
        if let path = options.string("payload-store") { configuration.payloadStore = DirectoryPayloadStore(path) }
        if let most = try options.number("max-payload", in: 1...UInt64(WorkflowLimits.payloadBytesMax)) {
            (configuration.limits.inputBytesMax, configuration.limits.resultBytesMax) = (Int(most), Int(most))
        }
        configuration.admission = try AdmissionOptions.limits(options)
        configuration.jobs = try JobOptions.settings(options)
        configuration.runsPrograms = options.has("programs")
        try RetentionOptions.apply(options, to: &configuration)
        if let payloadFileLimit { configuration.payloadFileLimit = Int(payloadFileLimit) }
        configuration.advertise = options.string("advertise")
        configuration.clients = options.string("clients")
        configuration.collector = try collector(options)
        if let text = options.string("executor-timeout") {
            guard let timeout = DurationText.parse(text), timeout >= .milliseconds(100) else {
                throw options.fail("--executor-timeout \(text): write 300ms or 2s, 100ms at least")
            }
            configuration.executorFailureTimeout = timeout
        }
        if let text = options.string("step-grace-period") {
            guard let period = DurationText.parse(text), period <= .days(1) else {
                throw options.fail("--step-grace-period \(text): write a duration such as 30s or 5m, 24h at most")
            }
            configuration.limits.stepGracePeriod = period
        }
        configuration.allowsInsecureListening = options.has("insecure")
        if let folder = options.string("certs") {
            var certificates = NodeCertificates(folder: folder, node: id)
            certificates.acceptsPlain = options.has("accept-plain")
            configuration.certificates = certificates
        } else if options.has("accept-plain") {
            throw options.fail("--accept-plain goes with --certs")
        }
        try AccessOptions.apply(options, to: &configuration)
        return configuration
    }

    private static func labels(_ options: ParsedOptions) throws(UsageError) -> [String: String] {
        var labels: [String: String] = [:]
        for text in (options.string("label") ?? "").split(separator: ",") {
            guard let label = NodeLabel(String(text)) else { throw options.fail("--label \(text): write KEY=VALUE") }
            guard labels.updateValue(label.value.text, forKey: label.key.text) == nil else {
                throw options.fail("--label names \(label.key.text) twice")
            }
        }
        return labels
    }

    private static func collector(_ options: ParsedOptions) throws(UsageError) -> String? {
        guard let text = options.string("otlp") else { return nil }
        do throws(OutgoingError) {
            _ = try OutgoingURL(text)
            return text
        } catch {
            throw options.fail("--otlp: \(error.message)")
        }
    }

    private static func policy(_ options: ParsedOptions) throws(UsageError) -> ExecutionClusterPolicy? {
        let members = try PolicyCommands.members(options)
        guard !members.isEmpty else { return nil }
        guard options.has("bootstrap") else {
            let named = PolicyField.all.filter { members[$0.name] != nil }.map { "--\($0.option)" }
            throw options.fail(
                "\(named.joined(separator: ", ")): a policy goes with --bootstrap; flotilla policy set changes it later"
            )
        }
        var policy = ExecutionClusterPolicy()
        do throws(PolicyFieldError) {
            try PolicyField.apply(members, to: &policy)
        } catch {
            throw options.fail("\(error.field.option): \(error.message)")
        }
        return policy
    }

    private static func run(
        _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow], services: [FleetService]
    ) async throws {
        warnLoudly(configuration)
        let (hangUps, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let reload: @Sendable () -> Void = { continuation.yield() }
        do {
            // A terminal that is closed sends SIGHUP too, and then the node ends.
            try await TerminationSignals.cancelling(onHangUp: Terminal.isInteractive(.error) ? nil : reload) {
                while true {
                    let node = Node(configuration, workflows: workflows, services: services)
                    do {
                        return try await withThrowingTaskGroup { group in
                            group.addTask { await report(node, to: ServiceManager(), hangUps: hangUps) }
                            try await node.run()
                            group.cancelAll()
                        }
                    } catch let error as NodeError where error.needsRestart {}
                }
            }
        } catch is CancellationError {
            // What a signal asked for: an orderly stop is a success.
        }
    }

    /// Tells what started the process how far it is, until the task is cancelled.
    private static func report(_ node: Node, to manager: ServiceManager, hangUps: AsyncStream<Void>) async {
        // What keeps it from getting ready is thrown by the node's own task.
        guard (try? await node.untilReady()) != nil else { return }
        defer { manager.noteStop() }
        manager.noteReady()
        for await _ in hangUps {
            manager.noteReload()
            node.renewCertificates()
            manager.noteReady()
        }
    }

    private static func warnLoudly(_ configuration: NodeConfiguration) {
        var warnings: [String] = []
        if case .memory = configuration.data {
            warnings.append(
                "NOTHING IS KEPT ON DISK (--memory): what this node held is lost when it ends.")
        }
        if configuration.certificates?.acceptsPlain == true {
            warnings.append(
                "CONNECTIONS WITHOUT TLS ARE TAKEN AS WELL (--accept-plain): start all nodes without it once all have --certs."
            )
        }
        if configuration.allowsInsecureListening, configuration.certificates == nil {
            warnings.append(
                "CONNECTIONS ARE NEITHER ENCRYPTED NOR AUTHENTICATED (--insecure): whoever reaches this node rules it."
            )
        }
        for warning in warnings {
            let isColored = Terminal.usesColor(.error)
            Terminal.writeLine(
                isColored ? "\u{1B}[1;33m\(warning)\u{1B}[0m" : LogLines.remark(warning, level: .warning), to: .error)
        }
    }
}
