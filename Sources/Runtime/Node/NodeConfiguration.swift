public import FlotillaActors
package import FlotillaFeatures
public import FlotillaFleet
public import FlotillaIO
public import FlotillaRaft
public import FlotillaValues
public import FlotillaWorkflows

/// The settings of a node, such as its addresses, its data directory and the fleet that it joins.
public struct NodeConfiguration: Sendable {
    /// Where a node keeps its log.
    public enum DataLocation: Hashable, Sendable {
        /// A dedicated directory, which is created if it is missing. No other process may use it while the node runs.
        case directory(String)
        /// Nothing is written to disk. The node's data is lost when it stops, so it gives its votes to nodes with a
        /// disk.
        case memory
        /// The directory `./flotilla_data/{node id}/`.
        case standard
    }

    /// The node's ID. It must be unique in the fleet, and must never be used with another machine's data.
    public var id: NodeID
    /// The address on which the node listens for peers, as "host:port". Port 0 selects a free port.
    public var listen: String
    /// The address that peers should connect to, if it differs from `listen`.
    public var advertise: String?
    /// The address of the HTTP API, or nil to disable it.
    public var http: String?
    /// The address on which the node listens for `FlotillaClient`s, as "host:port", or nil to disable it.
    public var clients: String?
    /// Where the log is kept.
    public var data: DataLocation
    /// The storage format of the log. Nil uses the directory's existing format, or `.log` for a new directory.
    public var storage: StorageFormat?
    /// The size in bytes above which a command, such as a large step result, is stored in a separate file.
    ///
    /// Separate files keep the log compact. You can change this value between restarts. The RocksDB format handles
    /// large values itself.
    public var payloadFileLimit = DiskLogStore.defaultPayloadFileLimit
    /// The seed nodes through which this node joins a fleet, each as "host:port".
    ///
    /// If the list is empty, the node bootstraps a new fleet. The setting has no effect if the node's data already
    /// belongs to a fleet.
    public var join: [String]
    /// Whether the node bootstraps a new fleet. If a node in `join` already belongs to a fleet, this node joins that
    /// fleet instead.
    public var founds: Bool
    /// Labels that describe the node, such as zone = b.
    ///
    /// Clusters are spread across zones, and a policy can select the management group's voters by label. You can change
    /// the labels between restarts.
    public var labels: [String: String] = [:]
    /// The node's preferred role in the management group. Nil lets the policy decide.
    ///
    /// A node that asks to be a learner does not vote. A node that asks to be a voter is promoted before other nodes,
    /// as soon as it has caught up. The number of voters stays odd and within the policy's limit. You can change the
    /// role between restarts. A learner also gives its votes in execution clusters to other nodes that can take them.
    public var managementRole: NodeRole?
    /// The initial policy of a fleet that this node bootstraps, or nil for the default.
    ///
    /// It applies only at bootstrap. After that, use `Node.setPolicy`.
    public var executionClusterPolicy: ExecutionClusterPolicy?
    /// The certificates that encrypt and authenticate all connections, or nil to disable TLS.
    public var certificates: NodeCertificates?
    /// An external identity provider whose JWTs the node accepts. Requires `certificates`.
    public var tokenIssuer: TokenIssuer?
    /// The path of the audit log, in JSON Lines format. It records denied requests and the changes that operators and
    /// administrators make.
    public var auditLog: String?
    /// Whether `/metrics` is readable without authentication, even if other requests need a token or a certificate.
    public var showsMetrics = false
    /// Whether the node may listen on a non-loopback address without `certificates`. Anyone who can reach such a node
    /// has full control of it.
    public var allowsInsecureListening = false
    /// The host names by which the HTTP API is reached, beside localhost and IP addresses.
    ///
    /// A node that has no `certificates` and listens on loopback refuses other names, which prevents DNS rebinding.
    /// Any other node does so if this list is not empty.
    public var allowedHosts: [String] = []
    /// The origins whose pages may read streams with a `StreamToken`, such as "https://shop.example", or "*" for all.
    public var allowedOrigins: [String] = []
    /// How long a node can be unreachable before its runs fail over to other nodes.
    public var executorFailureTimeout: Duration = .seconds(1)
    /// How long a stopping node tries to hand over leadership and workflows before it stops anyway.
    public var handoverTimeLimit: Duration = .seconds(3)
    /// Whether a graceful shutdown also removes the node from its fleet. See `Node.leave()`.
    public var leavesOnStop = false
    /// The size and time limits of workflows, such as the maximum result size (4 MiB).
    public var limits = WorkflowLimits()
    /// The admission control limits, above which this node rejects starts and messages.
    public var admission = AdmissionLimits()
    package var features = FeatureSettings()
    /// The encoding of inputs, results and messages: plain JSON, compressed or encrypted.
    ///
    /// All nodes need the same keys. You can change the encoding between restarts. See `PayloadCoding`.
    public var codec = PayloadCoding.json
    /// The store for payloads that are too large to record (`StepContext.store`), or nil for none. All nodes must use
    /// the same store.
    public var payloadStore: (any PayloadStore)?
    /// The maximum age and number of the finished runs that are retained.
    ///
    /// Setting it, or one of its limits, makes the default of `idWindow` zero.
    public var retention = WorkflowRetention() {
        didSet { isRetentionSet = true }
    }
    /// The maximum age and number of the failed runs and dead jobs that are retained. Nil uses the limits of `retention`.
    ///
    /// They are always counted separately, so successful runs never evict them.
    public var failedRetention: WorkflowRetention?
    /// How long a workflow ID is remembered after retention has removed its run.
    ///
    /// Starting a remembered ID fails with an error whose `hasAlreadyRun` is true. The default is 24 hours, or zero if you
    /// have set `retention`. A change applies to the runs that are removed afterwards.
    public var idWindow: Duration {
        get { chosenIDWindow ?? (isRetentionSet ? .zero : RetentionPolicy().idWindow) }
        set { chosenIDWindow = newValue }
    }
    /// The maximum number of remembered IDs per execution cluster. The default is 2,000,000, at up to 64 bytes each.
    ///
    /// Above it, the oldest IDs are forgotten before their window ends.
    public var rememberedIDsMax = RetentionPolicy().rememberedIDsMax
    private var isRetentionSet = false
    private var chosenIDWindow: Duration?
    /// The settings of this node's Raft groups, such as the election timeout.
    public var groups = GroupSettings()
    /// Receives the node's log lines. It can be called from any thread.
    public var logger: FlotillaLogger
    /// Receives the spans of traced workflows. Nil means no sink.
    public var spans: (any SpanSink)?
    /// The URL of an OpenTelemetry collector that also receives the spans, over OTLP/HTTP, such as
    /// "http://collector:4318".
    public var collector: String?
    /// The highest feature level that this node understands. Tests lower or raise it, so that nodes of several versions
    /// meet.
    package var featureLevel = FeatureLevel.newest
    /// False for a fleet of one node that opens no port for peers.
    package var listensForPeers = true
    /// How long a node listens for an existing fleet before it bootstraps one. It exceeds the peers' longest backoff.
    package var bootstrapDelay: Duration = Backoff.delayMax + .milliseconds(250)

    /// Creates a configuration with default settings.
    /// - Parameters:
    ///   - id: the node's ID. The default of 1 suits a single-node fleet.
    ///   - listen: the address on which the node listens for peers, as "host:port".
    ///   - data: where the node keeps its log. The default is `./flotilla_data/{id}/`.
    ///   - join: the seed nodes of the fleet to join. An empty list bootstraps a new fleet.
    public init(
        id: UInt64 = 1, listen: String, http: String? = nil, data: DataLocation = .standard, join: [String] = [],
        logger: FlotillaLogger = .silent
    ) {
        self.id = NodeID(id)
        self.listen = listen
        self.http = http
        self.data = data
        self.join = join
        founds = join.isEmpty
        self.logger = logger
    }

    /// The path of the data directory, or nil if the data is kept in memory.
    public var dataDirectory: String? {
        switch data {
        case .directory(let path): path
        case .memory: nil
        case .standard: "./flotilla_data/\(id.rawValue)"
        }
    }

    var payloads: PayloadCoding {
        var payloads = codec
        payloads.store = payloadStore
        return payloads
    }

    var retentionPolicy: RetentionPolicy {
        RetentionPolicy(
            finished: retention, failed: failedRetention ?? retention, idWindow: idWindow,
            rememberedIDsMax: rememberedIDsMax)
    }

    var nodeLabels: [NodeLabel] { labels.map { NodeLabel($0.key, $0.value) }.sorted() }

    func validate() throws {
        guard id.rawValue > 0 else {
            throw NodeError(.invalidConfiguration, "the node ID must be at least 1")
        }
        guard payloadFileLimit >= 0 else {
            throw NodeError(.invalidConfiguration, "the limit for payloads in the log is \(payloadFileLimit) bytes")
        }
        guard groups.tickInterval > .zero, groups.electionTicks > 1, groups.snapshotThreshold > 0 else {
            throw NodeError(
                .invalidConfiguration,
                "in groups, tickInterval and snapshotThreshold must be positive, and electionTicks at least 2")
        }
        try validateAccess()
        if let problem = executionClusterPolicy?.problem {
            throw NodeError(
                .invalidConfiguration, "the policy cannot be used: \(StoredWording.management.display(problem))")
        }
        guard executionClusterPolicy == nil || founds else {
            throw NodeError(
                .invalidConfiguration,
                "a joining node cannot set a policy: set it on the node that bootstraps, or with flotilla policy set")
        }
        if let problem = codec.problem {
            throw NodeError(.invalidConfiguration, "the payload codec cannot be used: \(problem)")
        }
        if let collector {
            do throws(OutgoingError) {
                _ = try OutgoingURL(collector)
            } catch {
                throw NodeError(.invalidConfiguration, "the collector: \(error.message)")
            }
        }
        if let problem = retentionPolicy.problem { throw NodeError(.invalidConfiguration, problem) }
        for type in Feature.settings {
            if let problem = features.value(of: type).problem { throw NodeError(.invalidConfiguration, problem) }
        }
        if let problem = admission.problem { throw NodeError(.invalidConfiguration, problem) }
        for (key, value) in labels where !(1...128).contains(key.utf8.count) || value.utf8.count > 256 {
            throw NodeError(
                .invalidConfiguration,
                "label '\(key)' = '\(value)': a key must have 1 to 128 bytes, and a value at most 256")
        }
        for (name, bytes) in [("resultBytesMax", limits.resultBytesMax), ("inputBytesMax", limits.inputBytesMax)] {
            guard (1...WorkflowLimits.payloadBytesMax).contains(bytes) else {
                throw NodeError(
                    .invalidConfiguration,
                    "limits.\(name) is \(bytes); it must be from 1 to \(WorkflowLimits.payloadBytesMax)")
            }
        }
        guard limits.replayedBodiesMax > 0 else {
            throw NodeError(
                .invalidConfiguration,
                "limits.replayedBodiesMax is \(limits.replayedBodiesMax); it must be at least 1")
        }
        for address in [listen, http, clients].compactMap({ $0 })
        where certificates == nil && !allowsInsecureListening && !Self.isLoopback(address) {
            throw NodeError(
                .invalidConfiguration,
                "\(address) can be reached from other machines, and without certificates anybody who can connect has "
                    + "full control. Create a CA, and start each node with its own certificate:\n  flotilla certs "
                    + "create-ca\n  flotilla certs create-node \(id.rawValue) \(Self.host(address))\n  flotilla node "
                    + "run --id \(id.rawValue) --certs certs ...\nIn a trusted network, pass --insecure "
                    + "(allowsInsecureListening).")
        }
    }

    /// As it would stand in a certificate.
    private static func host(_ address: String) -> String {
        let host = address[..<(address.lastIndex(of: ":") ?? address.endIndex)]
        return ["0.0.0.0", "[::]", "", "*"].contains(host) ? "NAME" : host.filter { $0 != "[" && $0 != "]" }
    }

    package static func isLoopback(_ address: String) -> Bool {
        guard let colon = address.lastIndex(of: ":") else { return true }
        let host = address[..<colon]
        return host.hasPrefix("127.") || host == "localhost" || host == "[::1]" || host.hasPrefix("sim-")
    }
}
