import FlotillaAPI
import FlotillaIO
import FlotillaNode
import FlotillaProxy
import FlotillaRuns
import FlotillaValues

/// `flotilla proxy`, and what is asked of a running one.
enum ProxyCommands {
    static let all = [moves.asking, Subcommand(description: description) { try await run(try configuration($0)) }]

    static let description = CommandDescription(
        "flotilla proxy",
        summary: "Runs a proxy that shards requests across independent fleets. It stops on SIGTERM or SIGINT.",
        options: [
            .value("listen", "HOST:PORT", "address for clients; :PORT listens on all interfaces (required)"),
            .values(
                "shard", "NAME[:WEIGHT]=URL,...",
                "a fleet and the HTTP addresses of its nodes; repeat for each shard (required)"),
            .value(
                "by", "RULE",
                "how IDs map to shards: ring (consistent hashing), modulo (of the FNV-1a hash), or hint (IDs that end "
                    + "in -NAME) (default: ring)"),
            .value(
                "previous", "NAME[:WEIGHT],...", "the previous shards, so that runs started under them are still found"),
            .flag(
                "failover-named",
                "if a shard is down, create client-chosen IDs in the next shard too; this can create duplicates"),
            .value("probe-every", "DURATION", "interval between readiness checks of each node (default: 5s)"),
            .value(
                "certs", "DIR",
                "directory with the ca.crt that signed the shards' certificates, and the proxy's certificate from "
                    + "'flotilla certs create-proxy' (default: the system's CAs, and plain HTTP)"),
            .flag("insecure", "listen beyond loopback without a certificate; tokens then travel unencrypted"),
            AccessOptions.allowHost,
            .value(
                "log-level", "LEVEL", "trace, debug, info, notice, warning, error or critical (default: info)"),
        ])

    /// - Throws: `UsageError` for what is missing or does not go together.
    static func configuration(_ options: ParsedOptions) throws(UsageError) -> ProxyConfiguration {
        guard var listen = options.string("listen") else { throw options.fail("--listen is missing") }
        if listen.hasPrefix(":") { listen = "0.0.0.0" + listen }
        var configuration = ProxyConfiguration(listen: listen, shards: [], table: .all)
        try addShards(options, to: &configuration)
        if let text = options.string("probe-every") {
            guard let interval = DurationText.parse(text), interval >= .milliseconds(100) else {
                throw options.fail("--probe-every \(text): expected a duration such as 500ms or 5s (at least 100ms)")
            }
            configuration.probeInterval = interval
        }
        let levelName = options.string("log-level") ?? "info"
        guard let level = LogLines.level(named: levelName) else {
            throw options.fail(
                "--log-level \(levelName): expected trace, debug, info, notice, warning, error or critical")
        }
        configuration.logger = LogLines.logger(level: level)
        try addCertificates(options, to: &configuration)
        configuration.browsers = BrowserGuard(
            hosts: try AccessOptions.hosts(options),
            isLoopbackOnly: configuration.certificate == nil && !options.has("insecure"))
        guard configuration.certificate != nil || options.has("insecure") || NodeConfiguration.isLoopback(listen) else {
            throw options.fail(
                "--listen \(listen) can be reached from other machines, and without TLS tokens and data travel "
                    + "unencrypted: create a certificate with 'flotilla certs create-proxy' and pass its directory "
                    + "with --certs, or pass --insecure if the network is trusted or TLS terminates before this proxy")
        }
        let isOpen = configuration.shards.flatMap(\.nodes).contains { $0.lowercased().hasPrefix("http://") }
        guard !isOpen || options.has("insecure") || NodeConfiguration.isLoopback(listen) else {
            throw options.fail(
                "--listen \(listen) can be reached from other machines, and nodes at http:// do not authenticate "
                    + "callers: give them certificates, or pass --insecure if the network is trusted")
        }
        return configuration
    }

    private static func addShards(
        _ options: ParsedOptions, to configuration: inout ProxyConfiguration
    ) throws(UsageError) {
        guard options.has("shard") else {
            throw options.fail("--shard is missing: pass --shard a=https://HOST:PORT,https://HOST:PORT for each shard")
        }
        if let name = options.string("by") {
            guard let rule = ShardMap.Rule(rawValue: name) else {
                let rules = ShardMap.Rule.allCases.map(\.rawValue).joined(separator: ", ")
                throw options.fail("--by \(name): expected one of \(rules)")
            }
            configuration.rule = rule
        }
        configuration.movesNamed = options.has("failover-named")
        do throws(ProxyError) {
            for text in options.strings("shard") { configuration.shards.append(try Shard(text)) }
            if let text = options.string("previous") {
                var former: [ShardMap.Member] = []
                for member in text.split(separator: ",") { former.append(try Shard.member(String(member))) }
                configuration.former = former
            }
            try configuration.check()
        } catch {
            throw options.fail("\(error)")
        }
    }

    private static func addCertificates(
        _ options: ParsedOptions, to configuration: inout ProxyConfiguration
    ) throws(UsageError) {
        guard let path = options.string("certs") else { return }
        let folder = CertificateFolder(path)
        func file(_ name: String) -> String? {
            FileStamp(folder.path(of: name)) != nil ? folder.path(of: name) : nil
        }
        configuration.authorities = file(CertificateFolder.authorityCertificate)
        // The second name is that of Kubernetes' secrets.
        for name in ["proxy", "tls"] where configuration.certificate == nil {
            configuration.certificate = file("\(name).crt").map { ($0, folder.path(of: "\(name).key")) }
        }
        guard configuration.authorities != nil || configuration.certificate != nil else {
            throw options.fail("--certs \(path): the directory contains neither ca.crt nor proxy.crt")
        }
    }

    private static func run(_ configuration: ProxyConfiguration) async throws {
        OpenFiles.raiseLimit()
        if configuration.rule == .modulo, configuration.shards.count > 5 {
            configuration.logger.warning(
                "with --by modulo, adding a shard to these \(configuration.shards.count) moves nearly all IDs"
            )
        }
        let (hangUps, continuation) = AsyncStream.makeStream(of: Void.self, bufferingPolicy: .bufferingNewest(1))
        let reload: @Sendable () -> Void = { continuation.yield() }
        do {
            // A terminal that is closed sends SIGHUP too, and then the proxy ends.
            try await TerminationSignals.cancelling(onHangUp: Terminal.isInteractive(.error) ? nil : reload) {
                try await withProxy(configuration) { proxy in
                    let manager = SystemdNotifier()
                    defer { manager.noteStop() }
                    configuration.logger.info("the proxy has started", ["address": proxy.address])
                    manager.noteReady()
                    for await _ in hangUps {
                        manager.noteReload()
                        proxy.renewCertificate()
                        manager.noteReady()
                    }
                }
            }
        } catch is CancellationError {
            // What a signal asked for: an orderly stop is a success.
        }
    }

    // MARK: Moves

    private static let moves = Subcommand(
        description: CommandDescription(
            "flotilla proxy moves",
            summary:
                "Counts the runs whose IDs now map to another shard. Point --http at the proxy.",
            options: [APIClient.option, SharedOptions.json])
    ) { options in
        let client = APIClient(options)
        let counts = try ShardMoves(try client.get("/shards")).count { shard, status, after in
            try client.get(
                "/shards/\(shard)/v1/workflows", query: [("status", "\(status)"), ("limit", "1000"), ("after", after)])
        }
        if options.has("json") {
            let rows = counts.map { move in
                JSONValue.object([
                    "from": .string(move.from), "to": .string(move.to), "count": .integer(Int64(move.count)),
                    "finished": .integer(Int64(move.finished)),
                ])
            }
            return Terminal.writeJSON(.object(["moves": .array(rows)]))
        }
        guard !counts.isEmpty else {
            return Terminal.writeLine("Every run is in its current shard: restart the proxies without --previous.")
        }
        var table = TextTable(["FROM", "TO", "UNFINISHED", "FINISHED"], rightAligned: [2, 3])
        for move in counts { table.add([move.from, move.to, "\(move.count)", "\(move.finished)"]) }
        Terminal.write(table.text)
        Terminal.writeLine("Keep --previous until these runs are deleted, or a repeated creation runs them again.")
    }
}
