import FlotillaAPI
import FlotillaActors
import FlotillaFeatures
import FlotillaFleet
import FlotillaIO
import FlotillaNode
import FlotillaServices
import FlotillaValues
import FlotillaWorkflows

/// `flotilla node run`
enum NodeRunCommand {
    static let description = CommandDescription(
        "flotilla node run",
        summary: "Runs a node. On SIGTERM or SIGINT, it hands over its work and shuts down gracefully.",
        options: [
            .value("id", "N", "this node's ID in the fleet, a positive integer (required)"),
            .value("listen", "HOST:PORT", "address for connections from other nodes (required)").under("Network"),
            .value(
                "advertise", "HOST:PORT", "address that this node advertises to its peers (default: --listen)"
            ).under("Network"),
            .value("http", "HOST:PORT", "address of the HTTP API and the dashboard (default: none)").under("Network"),
            .value("clients", "HOST:PORT", "address for FlotillaClient connections (default: none)").under("Network"),
            .value("data", "DIR", "data directory; either this or --memory is required").under("Storage"),
            .value(
                "storage", "log|rocksdb", "storage format of --data (default: the existing format, or log)"
            ).under("Storage"),
            .value(
                "executor-timeout", "DURATION",
                "in clusters that this node leads, reassign a node's workflows after it has been unreachable for this "
                    + "long (default: 1s, or --election-timeout if that is longer)"
            ).under("Fleet membership"),
            .value(
                "step-grace-period", "DURATION",
                "how long running steps may take to finish when the node stops or a run is paused (default: 10s)"
            ).under("Execution"),
            .flag(
                "strict-replay", "pause an open run if new code starts a call before the end of its history"
            ).under("Execution"),
            .value(
                "payload-file-limit", "BYTES", "store larger commands in files outside the log (default: 262144)"
            ).under("Storage"),
            .flag(
                "disk-may-stall",
                "write the log only from its own thread, so that a slow disk cannot delay heartbeats"
            ).under("Storage"),
            .flag("memory", "keep all data in memory; it is lost when the node stops").under("Storage"),
            .flag(
                "bootstrap",
                "create a new fleet, unless the data already belongs to one or a --join node does"
            ).under("Fleet membership"),
            .value(
                "join", "HOST:PORT,...",
                "nodes of the fleet to join; a member uses them only to find peers that have moved"
            ).under("Fleet membership"),
            .value(
                "role", "voter|learner",
                "this node's role in the management group (default: chosen by the policy)"
            ).under("Fleet membership"),
            .flag(
                "leave-on-stop",
                "drain this node and remove it from the fleet when it stops; it cannot restart on its data"
            ).under("Fleet membership"),
            .value(
                "workflows-on", "QUEUE", "run workflow code on the workers of this queue (default: on this node)"
            ).under("Execution"),
            .value("labels", "KEY=VALUE,...", "labels of this node, such as zone=b").under("Fleet membership").alias(
                "label"),
            .value(
                "certs", "DIR",
                "enable mTLS with the certificates that 'flotilla certs' created for this node (default: none)"
            ).under("TLS"),
            .flag(
                "accept-plain",
                "with --certs: also accept connections without TLS, while a running fleet migrates to TLS"
            ).under("TLS"),
            .flag(
                "insecure",
                "listen beyond loopback without certificates; anybody who can connect has full control"
            ).under("TLS"),
            .value(
                "otlp", "URL",
                "OpenTelemetry collector for the spans of traced runs, such as http://collector:4318 (default: none)"
            ).under("Observability"),
            .value(
                "log-level", "LEVEL",
                "trace, debug, info, notice, warning, error or critical (default: info)"
            ).under("Observability"),
            NodeSettings.option,
        ] + AccessOptions.options + PayloadOptions.options + AdmissionOptions.options
            + ConsensusOptions.options + RetentionOptions.options + Feature.settings.flatMap { $0.options }
            + PolicyCommands.options.under("Placement policy (only with --bootstrap)"))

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
        case (nil, false): throw options.fail("specify --data DIR or --memory")
        case (_?, true): throw options.fail("--data and --memory are mutually exclusive")
        }
        var format: StorageFormat?
        if let name = options.string("storage") {
            guard !options.has("memory") else { throw options.fail("--memory and --storage are mutually exclusive") }
            format = try StorageFormat(option: name, options)
        }
        let payloadFileLimit = try options.number("payload-file-limit", in: 0...1 << 30)
        let seeds = (options.string("join") ?? "").split(separator: ",").map(String.init)
        let levelName = options.string("log-level") ?? "info"
        guard let level = LogLines.level(named: levelName) else {
            throw options.fail(
                "--log-level \(levelName): expected trace, debug, info, notice, warning, error or critical")
        }
        var configuration = NodeConfiguration(
            id: id, listen: listen, http: options.string("http"), data: data, join: seeds,
            logger: LogLines.logger(level: level))
        // Neither is fine as well, where the data belongs to a cluster; where it does not, the node says so.
        configuration.founds = options.has("bootstrap")
        configuration.executionClusterPolicy = try policy(options)
        if let name = options.string("role") {
            guard let role = NodeRole(name: name) else {
                throw options.fail("--role \(name): expected voter or learner")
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
        for type in Feature.settings { try configuration.features.apply(options, to: type) }
        try RetentionOptions.apply(options, to: &configuration)
        if let payloadFileLimit { configuration.payloadFileLimit = Int(payloadFileLimit) }
        configuration.advertise = options.string("advertise")
        configuration.leavesOnStop = options.has("leave-on-stop")
        configuration.clients = options.string("clients")
        configuration.collector = try collector(options)
        if let text = options.string("executor-timeout") {
            guard let timeout = DurationText.parse(text), timeout >= .milliseconds(100) else {
                throw options.fail(
                    "--executor-timeout \(text): expected a duration such as 300ms or 2s (at least 100ms)")
            }
            configuration.executorFailureTimeout = timeout
        }
        if let text = options.string("step-grace-period") {
            guard let period = DurationText.parse(text), period <= .days(1) else {
                throw options.fail("--step-grace-period \(text): expected a duration such as 30s or 5m (at most 24h)")
            }
            configuration.limits.stepGracePeriod = period
        }
        if options.has("strict-replay") { configuration.limits.isReplayStrict = true }
        configuration.allowsInsecureListening = options.has("insecure")
        if let folder = options.string("certs") {
            var certificates = NodeCertificates(folder: folder, node: id)
            certificates.acceptsPlain = options.has("accept-plain")
            configuration.certificates = certificates
        } else if options.has("accept-plain") {
            throw options.fail("--accept-plain requires --certs")
        }
        try ConsensusOptions.apply(options, to: &configuration)
        try AccessOptions.apply(options, to: &configuration)
        return configuration
    }

    private static func labels(_ options: ParsedOptions) throws(UsageError) -> [String: String] {
        var labels: [String: String] = [:]
        for text in (options.string("labels") ?? "").split(separator: ",") {
            guard let label = NodeLabel(String(text)) else {
                throw options.fail("--labels \(text): expected KEY=VALUE")
            }
            guard labels.updateValue(label.value.text, forKey: label.key.text) == nil else {
                throw options.fail("--labels names \(label.key.text) twice")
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
                "\(named.joined(separator: ", ")): policy options require --bootstrap; use 'flotilla policy set' on a "
                    + "running fleet"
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

    /// - Parameter onReady: called each time the node has become ready.
    static func run(
        _ configuration: NodeConfiguration, workflows: [any RegisterableWorkflow], services: [FleetService],
        onReady: @escaping @Sendable (Node) async -> Void = { _ in }
    ) async throws {
        warnLoudly(configuration)
        try await NodeProcess().run(configuration, workflows: workflows, services: services, onReady: onReady)
    }

    private static func warnLoudly(_ configuration: NodeConfiguration) {
        var warnings: [String] = []
        if case .memory = configuration.data {
            warnings.append(
                "NOTHING IS KEPT ON DISK (--memory): this node's data is lost when it stops.")
        }
        if configuration.certificates?.acceptsPlain == true {
            warnings.append(
                "CONNECTIONS WITHOUT TLS ARE ACCEPTED (--accept-plain): remove this option once all nodes have "
                    + "--certs."
            )
        }
        if configuration.allowsInsecureListening, configuration.certificates == nil {
            warnings.append(
                "CONNECTIONS ARE NEITHER ENCRYPTED NOR AUTHENTICATED (--insecure): anybody who can connect has full "
                    + "control."
            )
        }
        for warning in warnings {
            let isColored = Terminal.usesColor(.error)
            Style.writeLine(
                isColored ? "\u{1B}[1;33m\(warning)\u{1B}[0m" : LogLines.remark(warning, level: .warning), to: .error)
        }
    }
}
